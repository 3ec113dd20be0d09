use std::collections::BTreeSet;

use bellwether_message::views::{
    ClientInfo, GroupFigures, InstanceInfo, InstanceSnapshot, LaneSnapshot, LaterMessage, Link, Member, PeerOutcome,
    ProcessSnapshot, Snapshot, Subscriber, WorstSubscriber,
};
use serde::de::value::Error;
use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

use super::*;
use crate::durable::job_answer::AnswerFields;
use crate::messaging::message_line::{MessageFields, MessageLine};

fn operations() -> Vec<(String, Value)> {
    let document = openapi_document();
    let paths = document["paths"].as_object().unwrap();
    let of_path = |(path, methods): (&String, &Value)| {
        let methods = methods.as_object().unwrap().clone().into_iter();
        let path = path.clone();
        methods.map(move |(method, operation)| (format!("{method} {path}"), operation))
    };
    paths.iter().flat_map(of_path).collect()
}

#[test]
fn exactly_the_path_parameter_are_described() {
    for (name, operation) in operations() {
        let in_path: BTreeSet<&str> = name
            .split('{')
            .skip(1)
            .map(|part| part.split('}').next().unwrap())
            .collect();
        let empty = Vec::new();
        let parameters = operation["parameters"].as_array().unwrap_or(&empty);
        let described: BTreeSet<&str> = parameters
            .iter()
            .filter(|parameter| parameter["in"] == "path")
            .map(|parameter| parameter["name"].as_str().unwrap())
            .collect();
        assert_eq!(described, in_path, "{name}");
    }
}

#[test]
fn every_operation_has_a_summary_and_responses() {
    let mut ids = BTreeSet::new();
    for (name, operation) in operations() {
        assert!(ids.insert(operation["operationId"].to_string()), "{name}");
        assert_ne!(operation["summary"], "", "{name}");
        let responses = operation["responses"].as_object().unwrap();
        assert!(responses.keys().any(|status| status < &"300".to_owned()), "{name}");
        for (status, response) in responses {
            assert!(!response["description"].as_str().unwrap().is_empty(), "{name} {status}");
        }
        assert!(
            responses["401"]["description"]
                .as_str()
                .unwrap()
                .contains("unauthenticated")
        );
        let bare = [
            "/reset",
            "/success",
            "/failure",
            "/take",
            "/test",
            "/enable",
            "/move",
            "/adopt",
            "/v1/blocked/{name}",
            "/v1/checks/run",
            "/v1/reload",
            "/v1/drain",
            "/v1/leave",
        ];
        let is_bare = bare.iter().any(|path| name.ends_with(path));
        let takes = ["post ", "put "].iter().any(|method| name.starts_with(method)) && !is_bare;
        assert_eq!(takes, operation.get("requestBody").is_some(), "{name}");
    }
}

#[test]
fn every_referenced_schema_exists() {
    let document = openapi_document();
    let text = document.to_string();
    for part in text.split("\"#/components/schemas/").skip(1) {
        let name = part.split('"').next().unwrap();
        assert!(document["components"]["schemas"][name].is_object(), "{name}");
    }
}

/// Reads no value, but notes the names of the fields that a struct asks for.
struct FieldNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// The names of all fields of a struct, as in JSON.
fn fields_of<'de, T: Deserialize<'de>>() -> BTreeSet<&'static str> {
    let mut fields: &'static [&'static str] = &[];
    let _ = T::deserialize(FieldNames(&mut fields));
    fields.iter().copied().collect()
}

/// The document describes the JSON that nodes and clients send each other.
#[test]
fn schemas_have_the_fields_of_the_types() {
    fn check<'de, T: Deserialize<'de>>(schema: &str) {
        let fields = fields_of::<T>();
        let document = openapi_document();
        let properties = document["components"]["schemas"].pointer(&format!("/{schema}/properties"));
        let mut described: BTreeSet<&str> = properties
            .unwrap()
            .as_object()
            .unwrap()
            .keys()
            .map(String::as_str)
            .collect();
        if schema == "Member" {
            // Only members in `/v1/members` have them.
            described.retain(|field| !["zone", "tags", "duplicate", "problems"].contains(field));
        }
        assert!(!fields.is_empty(), "{schema}");
        assert_eq!(described, fields, "{schema}");
    }
    check::<MessageLine<'_>>("MessageLine");
    check::<MessageFields<'_>>("StreamEvent");
    check::<AnswerFields<'_>>("JobAnswer");
    check::<Member>("Member");
    check::<Subscriber>("Subscriber");
    check::<ClientInfo>("ClientInfo");
    check::<InstanceInfo>("InstanceInfo");
    check::<LaterMessage>("LaterMessage");
    check::<PeerOutcome>("Published/properties/peers/items");
    check::<Snapshot>("Snapshot");
    check::<Link>("Link");
    check::<LaneSnapshot>("Link/properties/lanes/items");
    check::<InstanceSnapshot>("InstanceSnapshot");
    check::<WorstSubscriber>("WorstSubscriber");
    check::<ProcessSnapshot>("Snapshot/properties/process");
    check::<GroupFigures>("GroupFigures");
}
