//! JSON schemas (draft 2020-12) from a short notation, such as `{name: text, peers?: {node outcome: text}[]}`.
//!
//! | notation | meaning |
//! | --- | --- |
//! | `text`, `time`, `boolean`, `count`, `number`, `object`, `any`, `null`, `binary` | `count` is an integer from 0 |
//! | `text<128>` | a text of 1 to 128 bytes |
//! | `1..64` | an integer in this range |
//! | `'open'` | this text |
//! | `Member` | the schema with this name in the document |
//! | `a\|b`, `a[]`, `(a\|b)[]` | one or the other; a list; a list of both |
//! | `{a b: text, c?: count}` | an object with these fields, of which `c` is optional; it may have others |
//! | `{a? b?: text, not a b}` | the same, but not with all fields after `not` |
//! | `exactly {a: text}` | an object without other fields |
//! | `{*: text}` | an object whose values are texts |
//! | `text (orders:new)` | a text, with an example |

use serde_json::{Map, Value, json};

/// Reads the type at the beginning of a text. Returns its schema and the rest of the text.
pub(super) fn read(text: &str) -> (Value, &str) {
    let mut notation = Notation { rest: text };
    let schema = notation.any_of();
    debug_assert!(notation.rest.is_empty() || notation.rest.starts_with(" - "), "{text}");
    (schema, notation.rest)
}

/// A text in the notation, of which the beginning is read.
struct Notation<'a> {
    rest: &'a str,
}

impl<'a> Notation<'a> {
    fn any_of(&mut self) -> Value {
        let mut all = vec![self.one()];
        while self.skip("|") {
            let next = self.one();
            let words = all.last_mut().and_then(|last| last.get_mut("enum")?.as_array_mut());
            match (words, next["enum"].get(0)) {
                (Some(words), Some(word)) => words.push(word.clone()),
                _ => all.push(next),
            }
        }
        match all.len() {
            1 => all.remove(0),
            _ => json!({"anyOf": all}),
        }
    }

    fn one(&mut self) -> Value {
        let mut schema = self.plain();
        loop {
            if self.skip("[]") {
                schema = json!({"type": "array", "items": schema});
            } else if self.skip(" (") {
                schema["examples"] = json!([self.until(')')]);
            } else {
                return schema;
            }
        }
    }

    /// Reads a type without its example, and without `[]`.
    fn plain(&mut self) -> Value {
        if self.skip("exactly ") {
            let mut schema = self.plain();
            schema["additionalProperties"] = false.into();
            return schema;
        }
        if self.skip("{*: ") {
            let schema = json!({"type": "object", "additionalProperties": self.any_of()});
            self.skip("}");
            return schema;
        }
        if self.skip("{") {
            return self.object();
        }
        if self.skip("(") {
            let schema = self.any_of();
            self.skip(")");
            return schema;
        }
        if self.skip("'") {
            return json!({"type": "string", "enum": [self.until('\'')]});
        }
        let end = self.rest.find(|sign: char| !sign.is_alphanumeric() && sign != '.');
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        let number = |text: &str| text.parse::<u64>().ok();
        if let Some((min, max)) = word.split_once("..") {
            return json!({"type": "integer", "minimum": number(min), "maximum": number(max)});
        }
        if self.skip("<") {
            return json!({"type": "string", "minLength": 1, "maxLength": number(self.until('>'))});
        }
        match word {
            "any" => json!({}),
            "text" => json!({"type": "string"}),
            "time" => json!({"type": "string", "format": "date-time"}),
            "binary" => json!({"type": "string", "format": "binary"}),
            "count" => json!({"type": "integer", "minimum": 0}),
            // Generators make a type without fields of a bare object.
            "object" => json!({"type": "object", "additionalProperties": true}),
            "boolean" | "number" | "null" => json!({"type": word}),
            name => json!({"$ref": format!("#/components/schemas/{name}")}),
        }
    }

    /// Reads the fields of an object, and its closing brace.
    fn object(&mut self) -> Value {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        while !self.rest.is_empty() && !self.rest.starts_with("not ") && !self.skip("}") {
            let names = self.until(':');
            self.skip(" ");
            let schema = self.any_of();
            self.skip(", ");
            for name in names.split_whitespace() {
                let bare = name.trim_end_matches('?');
                if bare == name {
                    required.push(bare);
                }
                properties.insert(bare.to_owned(), schema.clone());
            }
        }
        let mut schema = json!({"type": "object", "properties": properties, "required": required});
        if self.skip("not ") {
            schema["not"] = json!({"required": self.until('}').split(' ').collect::<Vec<_>>()});
        }
        schema
    }

    /// Whether the text goes on with this sign, which is then skipped.
    fn skip(&mut self, sign: &str) -> bool {
        let after = self.rest.strip_prefix(sign);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// Reads up to a sign, which is skipped.
    fn until(&mut self, sign: char) -> &'a str {
        let (text, rest) = self.rest.split_once(sign).unwrap_or((self.rest, ""));
        self.rest = rest;
        text
    }
}
