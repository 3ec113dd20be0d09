//! The JSON Schema of one version of an event type.

use std::fmt;
use std::sync::OnceLock;

use bellwether_text::without_middle;
use boon::{CompileError, Compiler, Draft, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value;

use super::problems::{self, Problem};
use super::standalone::{DECIMAL_FORMATS, Dialect, standalone};

/// Largest schema, in bytes of JSON without spaces.
pub const MAX_SCHEMA_BYTES: usize = 64 * 1024;
/// Maximum depth of lists and objects in a schema. Common parsers read 128 levels, of which answers need some.
const MAX_JSON_DEPTH: usize = 80;
/// The validator needs an address for each schema.
const ADDRESS: &str = "urn:bellwether:schema";

/// A JSON Schema, as its author has written it.
pub struct Schema {
    json: Value,
    bytes: usize,
    /// Compiled for the first message, so that a node with many types starts as quickly as any.
    validator: OnceLock<Result<(Schemas, SchemaIndex), SchemaError>>,
}

impl Schema {
    /// Checks a new schema.
    ///
    /// # Errors
    /// [`SchemaError`]
    pub fn new(json: Value) -> Result<Self, SchemaError> {
        if is_deeper(&json, MAX_JSON_DEPTH) {
            let words = format!("it has lists or objects in more than {MAX_JSON_DEPTH} levels");
            return Err(SchemaError::at("", words));
        }
        let schema = Self::known(json);
        if schema.bytes > MAX_SCHEMA_BYTES {
            let words = format!("it has {} bytes; the maximum is {MAX_SCHEMA_BYTES}", schema.bytes);
            return Err(SchemaError::at("", words));
        }
        schema.validator().map_err(Clone::clone)?;
        Ok(schema)
    }

    /// A schema that a node has accepted before. If this program cannot use the schema, no payload matches.
    pub fn known(json: Value) -> Self {
        Self {
            bytes: json.to_string().len(),
            json,
            validator: OnceLock::new(),
        }
    }

    /// The schema as it was given.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Its size as JSON without spaces.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first of its `examples`.
    pub fn example(&self) -> Option<&Value> {
        self.json.get("examples")?.get(0)
    }

    /// The schema without references, so that it can be a part of another document.
    pub fn standalone(&self, dialect: Dialect) -> Value {
        standalone(&self.json, dialect).unwrap_or(Value::Bool(false))
    }

    /// The first problems of a payload, and the number of further problems. A payload without any matches.
    pub(super) fn problems(&self, payload: &[u8]) -> (Vec<Problem>, usize) {
        let only = |words| (vec![Problem::of_whole(words)], 0);
        let (schemas, index) = match self.validator() {
            Ok(validator) => validator,
            Err(err) => return only(format!("this node has to be updated: {err}")),
        };
        let payload = payload.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(payload);
        match serde_json::from_slice(payload) {
            Ok(value) => match schemas.validate(&value, *index) {
                Ok(()) => (Vec::new(), 0),
                Err(err) => problems::of(&err),
            },
            Err(err) => only(format!("it is not JSON: {err}")),
        }
    }

    fn validator(&self) -> Result<&(Schemas, SchemaIndex), &SchemaError> {
        self.validator.get_or_init(|| compile(&self.json)).as_ref()
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schema({})", self.json)
    }
}

/// Why a schema cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the schema cannot be used: {}", problems::listed(problems, 0))]
#[non_exhaustive]
pub struct SchemaError {
    /// What is wrong, with paths in the schema. Below a `$ref`, a path goes on as if the target stood there.
    pub problems: Vec<Problem>,
}

impl SchemaError {
    pub(super) fn at(path: &str, words: impl Into<String>) -> Self {
        let (path, words) = (path.to_owned(), words.into());
        let problems = vec![Problem { path, words }];
        Self { problems }
    }
}

fn compile(json: &Value) -> Result<(Schemas, SchemaIndex), SchemaError> {
    let mut compiler = Compiler::new();
    // The default loader reads files. The standalone schema has no references, and this loader knows no source.
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler.set_default_draft(Draft::V2020_12);
    compiler.enable_format_assertions();
    for format in DECIMAL_FORMATS {
        compiler.register_format(format);
    }
    let mut schemas = Schemas::new();
    let added = compiler.add_resource(ADDRESS, standalone(json, Dialect::Validator)?);
    added.map_err(|err| SchemaError::at("", without_middle(err)))?;
    match compiler.compile(ADDRESS, &mut schemas) {
        Ok(index) => Ok((schemas, index)),
        Err(CompileError::ValidationError { src, .. }) => Err(SchemaError {
            problems: problems::of(&src).0,
        }),
        Err(err) => Err(SchemaError::at("", without_middle(err))),
    }
}

fn is_deeper(json: &Value, levels: usize) -> bool {
    let is_too_deep = |inner: &Value| is_deeper(inner, levels - 1);
    match json {
        Value::Array(items) => levels == 0 || items.iter().any(is_too_deep),
        Value::Object(fields) => levels == 0 || fields.values().any(is_too_deep),
        _ => false,
    }
}
