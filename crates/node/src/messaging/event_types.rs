//! Event types: the message types that users define on `events`, each with a JSON Schema for every version.
//!
//! ```no_run
//! use bellwether::{Draft, Instance, Node, Pattern, Topic};
//! use serde_json::json;
//!
//! # async fn example(node: Node) -> Result<(), Box<dyn std::error::Error>> {
//! let schema = json!({"type": "object", "required": ["total"]});
//! let set = node.event_types().set("order_paid", schema, &[Pattern::new("orders:*")?]).await?;
//! let mut paid = Draft::new(Topic::new("orders:7")?, "order_paid").json(r#"{"total":12}"#);
//! paid.schema_version = set.version.number;
//! node.publish(Instance::Events, &paid)?;
//! # Ok(())
//! # }
//! ```
//!
//! All nodes know all types, and keep them on disk. A message is checked by the node that first accepts it, against
//! the version that its draft names: 1 unless it is changed, or [`NEWEST`].

#[doc(inline)]
pub use bellwether_catalogue::event_type::{
    CheckError, Dialect, EventType, INSTANCE, MAX_SCHEMA_BYTES, Mismatch, NEWEST, NameError, Problem, Schema,
    SchemaError, Version, check_name,
};
#[doc(hidden)]
pub use bellwether_event_types::{Ahead, Checked};
#[doc(inline)]
pub use bellwether_event_types::{
    EventTypes, MAX_TOPICS, MAX_TOTAL_BYTES, MAX_TYPES, MAX_VERSIONS, TypeError, TypeSet,
};
