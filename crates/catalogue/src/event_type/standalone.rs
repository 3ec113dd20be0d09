//! Writes a JSON Schema of any draft since 6 in one dialect, with each reference replaced by its target.
//!
//! The validator sees only the result, which has none but the keywords listed here. So it has nothing to fetch, and its
//! time is bounded by the size of the result times the size of the payload. With references, twenty short definitions
//! that each use the next one twice would take a million steps for every message.

use std::error::Error;

use bellwether_text::{excerpt, percent_decoded, without_middle};
use boon::Format;
use regex::RegexBuilder;
use serde_json::{Map, Value, json};

use super::problems::step;
use super::schema::SchemaError;

/// Maximum number of schemas inside each other, references included.
const MAX_DEPTH: usize = 32;
/// Maximum number of schemas in the result.
const MAX_SCHEMAS: usize = 2_000;
/// Maximum size of the names and values in the result, in bytes.
const MAX_BYTES: usize = 128 * 1024;
/// Maximum number of regular expressions in the result, and the length of one in bytes.
const MAX_PATTERNS: usize = 100;
const MAX_PATTERN_BYTES: usize = 1_000;
/// Maximum memory of a compiled regular expression, in bytes. Half of what the validator allows.
const MAX_COMPILED_BYTES: usize = 5 * 1024 * 1024;

/// Keywords whose value is a schema, a list of schemas, or an object of schemas.
const WITH_SCHEMA: &str =
    "items additionalProperties propertyNames contains not if then else unevaluatedItems unevaluatedProperties";
const WITH_LIST: &str = "allOf anyOf oneOf prefixItems";
const WITH_OBJECT: &str = "properties patternProperties dependentSchemas";
/// Keywords whose value is copied.
const WITH_VALUE: &str = "type enum const multipleOf maximum exclusiveMaximum minimum exclusiveMinimum maxLength \
    minLength pattern maxItems minItems uniqueItems maxContains minContains maxProperties minProperties required \
    dependentRequired format contentEncoding contentMediaType title description default examples deprecated readOnly \
    writeOnly";
/// The formats that are checked. Any other format only describes a value.
const CHECKED_FORMATS: &str = "date-time date time duration email hostname ipv4 ipv6 uri uuid";

/// Beginning of the names of [`DECIMAL_FORMATS`].
pub(super) const DECIMALS: &str = "decimals-";

macro_rules! decimal_formats {
    ($($places:literal)+) => {
        [$(Format { name: concat!("decimals-", $places), func: has_decimals::<$places> }),+]
    };
}

/// They replace `multipleOf` 0.1, 0.01, …: the validator divides floating-point numbers, and would refuse 19.99.
pub(super) const DECIMAL_FORMATS: [Format; 8] = decimal_formats!(1 2 3 4 5 6 7 8);

/// The form in which a schema is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// Draft 2020-12, as in OpenAPI 3.1.
    Draft2020,
    /// Draft 7, as in AsyncAPI. Later keywords that it has no form for stay, and readers ignore them.
    Draft7,
    /// Draft 2020-12 with the formats of this crate.
    #[doc(hidden)]
    Validator,
}

/// Returns a schema without references.
pub(super) fn standalone(root: &Value, dialect: Dialect) -> Result<Value, SchemaError> {
    let draft = root.get("$schema").and_then(Value::as_str).unwrap_or_default();
    let mut writer = Writer {
        root,
        dialect,
        is_before_2019: draft.contains("/draft-0"),
        open: Vec::new(),
        schemas: 0,
        bytes: 0,
        patterns: 0,
    };
    let written = writer.schema(root, "")?;
    let has_fields = |json: &Value| json.as_object().is_some_and(|fields| !fields.is_empty());
    if has_fields(root) && written == json!({}) && root.get("$ref").is_none() {
        let words = "it has no keyword that checks anything, such as `type` or `properties`; is it a message?";
        return Err(SchemaError::at("", words));
    }
    Ok(written)
}

struct Writer<'a> {
    root: &'a Value,
    dialect: Dialect,
    /// In these drafts, keywords beside `$ref` are ignored.
    is_before_2019: bool,
    /// The schemas that are being written, the outermost first.
    open: Vec<&'a Value>,
    schemas: usize,
    bytes: usize,
    patterns: usize,
}

impl<'a> Writer<'a> {
    fn schema(&mut self, schema: &'a Value, path: &str) -> Result<Value, SchemaError> {
        self.schemas += 1;
        if self.schemas > MAX_SCHEMAS {
            let words = format!("it has more than {MAX_SCHEMAS} parts, counting the target of each `$ref`");
            return Err(SchemaError::at("", words));
        }
        if self.open.len() >= MAX_DEPTH {
            let words = format!("schemas are nested in more than {MAX_DEPTH} levels");
            return Err(SchemaError::at(path, words));
        }
        match schema {
            Value::Bool(_) => Ok(schema.clone()),
            Value::Object(keywords) => {
                self.open.push(schema);
                let written = self.keywords(keywords, path);
                self.open.pop();
                written
            }
            _ => Err(wrong(path, "a schema, such as {\"type\":\"object\"}", schema)),
        }
    }

    fn keywords(&mut self, keywords: &'a Map<String, Value>, path: &str) -> Result<Value, SchemaError> {
        let reference = keywords.get("$ref");
        let target = reference.map(|reference| self.target(reference, path)).transpose()?;
        let mut written = Map::new();
        if target.is_none() || !self.is_before_2019 {
            let has_tuple = keywords.get("items").is_some_and(Value::is_array);
            for (keyword, value) in keywords {
                self.keyword(
                    &mut written,
                    (keyword, value),
                    has_tuple,
                    &(path.to_owned() + &step(keyword)),
                )?;
            }
        }
        match self.dialect {
            Dialect::Draft2020 => {}
            Dialect::Draft7 => to_draft_7(&mut written),
            Dialect::Validator => {
                check_patterns(&written, path)?;
                separate_rest_of_tuple(&mut written);
                to_own_formats(&mut written, path)?;
            }
        }
        match target {
            Some(target) if written.is_empty() => return Ok(target),
            Some(target) => require(&mut written, target),
            None => {}
        }
        Ok(written.into())
    }

    /// Writes one keyword as in draft 2020-12. `has_tuple`: `items` is a list, as in earlier drafts.
    fn keyword(
        &mut self,
        written: &mut Map<String, Value>,
        (keyword, value): (&str, &'a Value),
        has_tuple: bool,
        path: &str,
    ) -> Result<(), SchemaError> {
        let keyword = match keyword {
            "items" if has_tuple => "prefixItems",
            "additionalItems" if has_tuple => "items",
            "dependencies" => return self.dependencies(written, value, path),
            "$dynamicRef" | "$recursiveRef" => return Err(SchemaError::at(path, "not supported; use `$ref`")),
            keyword => keyword,
        };
        let value = if is_among(keyword, WITH_SCHEMA) {
            self.schema(value, path)?
        } else if is_among(keyword, WITH_LIST) {
            let schemas = value.as_array().ok_or_else(|| wrong(path, "a list", value))?.iter();
            let schemas = schemas.enumerate();
            let schemas = schemas.map(|(index, schema)| self.schema(schema, &format!("{path}/{index}")));
            schemas.collect::<Result<_, _>>()?
        } else if is_among(keyword, WITH_OBJECT) {
            let mut schemas = Map::new();
            for (name, schema) in value.as_object().ok_or_else(|| wrong(path, "an object", value))? {
                self.count(name, keyword == "patternProperties", path)?;
                schemas.insert(name.clone(), self.schema(schema, &(path.to_owned() + &step(name)))?);
            }
            schemas.into()
        } else if is_among(keyword, WITH_VALUE) {
            self.count(&value.to_string(), keyword == "pattern", path)?;
            value.clone()
        } else {
            return Ok(());
        };
        written.insert(keyword.to_owned(), value);
        Ok(())
    }

    /// Writes `dependencies`, which later drafts have split in two.
    fn dependencies(
        &mut self,
        written: &mut Map<String, Value>,
        value: &'a Value,
        path: &str,
    ) -> Result<(), SchemaError> {
        for (name, needed) in value.as_object().ok_or_else(|| wrong(path, "an object", value))? {
            self.count(&format!("{name}{needed}"), false, path)?;
            let (keyword, needed) = match needed.is_array() {
                true => ("dependentRequired", needed.clone()),
                false => (
                    "dependentSchemas",
                    self.schema(needed, &(path.to_owned() + &step(name)))?,
                ),
            };
            if let Value::Object(all) = written.entry(keyword).or_insert_with(|| json!({})) {
                all.insert(name.clone(), needed);
            }
        }
        Ok(())
    }

    /// Writes the target of the `$ref` in the schema at `path`.
    fn target(&mut self, reference: &Value, path: &str) -> Result<Value, SchemaError> {
        let at = format!("{path}/$ref");
        let pointer = reference.as_str().and_then(|text| text.strip_prefix('#'));
        let pointer = pointer.and_then(|pointer| percent_decoded(pointer.as_bytes()));
        let Some(target) = pointer.and_then(|pointer| self.root.pointer(&pointer)) else {
            return Err(wrong(
                &at,
                "a place in this schema, such as \"#/$defs/address\"",
                reference,
            ));
        };
        if self.open.iter().any(|open| std::ptr::eq(*open, target)) {
            let words = "a schema cannot contain itself; write {} for the inner value, which is then not checked";
            return Err(SchemaError::at(&at, words));
        }
        self.schema(target, path)
    }

    fn count(&mut self, text: &str, is_pattern: bool, path: &str) -> Result<(), SchemaError> {
        self.bytes += text.len();
        self.patterns += usize::from(is_pattern);
        let exceeded = if is_pattern && text.len() > MAX_PATTERN_BYTES {
            let words = format!("a pattern has at most {MAX_PATTERN_BYTES} bytes");
            return Err(SchemaError::at(path, words));
        } else if self.patterns > MAX_PATTERNS {
            format!("{MAX_PATTERNS} patterns")
        } else if self.bytes > MAX_BYTES {
            format!("{MAX_BYTES} bytes")
        } else {
            return Ok(());
        };
        let words = format!("it has more than {exceeded}, counting the target of each `$ref`");
        Err(SchemaError::at("", words))
    }
}

fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

fn wrong(path: &str, expected: &str, given: &Value) -> SchemaError {
    SchemaError::at(path, format!("must be {expected}, not {}", excerpt(&given.to_string())))
}

/// Adds a schema that a value has to match as well.
fn require(written: &mut Map<String, Value>, schema: Value) {
    if let Value::Array(all) = written.entry("allOf").or_insert_with(|| json!([])) {
        all.push(schema);
    }
}

fn to_draft_7(written: &mut Map<String, Value>) {
    if let Some(tuple) = written.remove("prefixItems")
        && let Some(rest) = written.insert("items".to_owned(), tuple)
    {
        written.insert("additionalItems".to_owned(), rest);
    }
    for keyword in ["dependentRequired", "dependentSchemas"] {
        if let Some(dependencies) = written.remove(keyword) {
            require(written, json!({"dependencies": dependencies}));
        }
    }
}

/// Refuses regular expressions that cannot be compiled. In a debug build, the validator panics at some of them.
fn check_patterns(written: &Map<String, Value>, path: &str) -> Result<(), SchemaError> {
    let of_names = written.get("patternProperties").and_then(Value::as_object);
    let of_names = of_names
        .into_iter()
        .flatten()
        .map(|(pattern, _)| ("patternProperties", pattern.as_str()));
    let of_value = written.get("pattern").and_then(Value::as_str);
    for (keyword, pattern) in of_names.chain(of_value.map(|pattern| ("pattern", pattern))) {
        // With the classes of JavaScript, as in the validator. Those of Unicode take a hundred times the memory.
        let classes = [
            (r"\d", "[0-9]"),
            (r"\D", "[^0-9]"),
            (r"\w", "[A-Za-z0-9_]"),
            (r"\W", "[^A-Za-z0-9_]"),
            (r"\s", r"[\s\u{feff}]"),
        ];
        let replace = |part: &str| {
            classes
                .iter()
                .fold(part.to_owned(), |part, (from, to)| part.replace(from, to))
        };
        let parts: Vec<String> = pattern.split(r"\\").map(replace).collect();
        let compiled = RegexBuilder::new(&parts.join(r"\\"))
            .size_limit(MAX_COMPILED_BYTES)
            .build();
        if let Err(err) = compiled {
            // The last line has the reason; the lines before it draw the place.
            let message = err.to_string();
            let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
            return Err(SchemaError::at(&format!("{path}/{keyword}"), without_middle(reason)));
        }
    }
    Ok(())
}

/// Writes `items` after `prefixItems` in another way: the validator would count their paths from 0 again.
fn separate_rest_of_tuple(written: &mut Map<String, Value>) {
    if let Some(length) = written.get("prefixItems").and_then(Value::as_array).map(Vec::len)
        && let Some(rest) = written.remove("items")
    {
        require(
            written,
            json!({"prefixItems": vec![true; length], "unevaluatedItems": rest}),
        );
    }
}

fn to_own_formats(written: &mut Map<String, Value>, path: &str) -> Result<(), SchemaError> {
    let format = written.get("format").and_then(Value::as_str);
    if format.is_some_and(|format| !is_among(format, CHECKED_FORMATS)) {
        written.remove("format");
    }
    let factor = written.get("multipleOf").and_then(Value::as_f64);
    // Halves, quarters and so on are divided exactly.
    let Some(factor) = factor.filter(|factor| (factor * 1024.0).fract() != 0.0) else {
        return Ok(());
    };
    let places = decimals(factor);
    if places > DECIMAL_FORMATS.len() || !factor.to_string().trim_start_matches(['0', '.']).eq("1") {
        let words = "must be a whole number, 0.5, 0.25, or one of 0.1, 0.01, … 0.00000001";
        return Err(SchemaError::at(&format!("{path}/multipleOf"), words));
    }
    written.remove("multipleOf");
    require(written, json!({"format": format!("{DECIMALS}{places}")}));
    Ok(())
}

fn has_decimals<const PLACES: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    match value.as_f64().is_some_and(|number| decimals(number) > PLACES) {
        true => Err(format!("must have at most {PLACES} decimal places, but is {value}").into()),
        false => Ok(()),
    }
}

/// Number of decimal places in the shortest text that stands for a number.
fn decimals(number: f64) -> usize {
    number.to_string().split_once('.').map_or(0, |(_, places)| places.len())
}
