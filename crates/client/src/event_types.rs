//! Event types: the message types that users define on `events`, each with a JSON Schema for every version.

use bellwether_message::Pattern;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::client::Client;
use crate::error::CallError;
use crate::query::Path;

const PATH: &str = "/v1/catalogue/events";

/// The `schema_version` of a draft that leaves the version to the node: the newest of its event type, or 1 if it has
/// no type.
pub const NEWEST_VERSION: u16 = 0;

/// An event type, with the schema of one of its versions.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct EventType {
    /// The event tag of its messages.
    pub name: String,
    /// The patterns of the topics on which it applies.
    pub topics: Vec<String>,
    /// The numbers of all its versions, the oldest first.
    pub versions: Vec<u16>,
    /// The version that has this schema: the `schema_version` of its messages.
    pub version: u16,
    /// The JSON Schema of their payloads.
    pub schema: Value,
    /// After [`Client::set_event_type`]: which nodes have not confirmed the type, if there are any.
    pub warning: Option<String>,
}

impl Client {
    /// Defines an event type on all nodes, or adds a version to it. Returns the version that has this schema. If there
    /// is one already, none is added, so a program can call this at each start. With `topics`, the type applies on
    /// these from now on; without any, it keeps its topics, and a new type has all.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Draft, Instance, Pattern, Topic};
    /// use serde_json::json;
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let schema = json!({"type": "object", "required": ["total"]});
    /// let set = client.set_event_type("order_paid", &schema, &[Pattern::new("orders:*")?]).await?;
    /// let mut paid = Draft::new(Topic::new("orders:7")?, "order_paid").json(r#"{"total":12}"#);
    /// paid.schema_version = set.version;
    /// client.publish(Instance::Events, &paid).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `bad_schema` if the schema cannot be
    /// used.
    pub async fn set_event_type(&self, name: &str, schema: &Value, topics: &[Pattern]) -> Result<EventType, CallError> {
        let topics: Vec<&str> = topics.iter().map(Pattern::as_str).collect();
        let definition = json!({"schema": schema, "topics": topics});
        self.put(Path::new(PATH).segment(name).as_str(), definition.to_string())
            .await
    }

    /// Removes an event type with all its versions, on all nodes.
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `unknown_type` if there is no such type.
    pub async fn remove_event_type(&self, name: &str) -> Result<(), CallError> {
        self.delete::<IgnoredAny>(Path::new(PATH).segment(name).as_str())
            .await?;
        Ok(())
    }

    /// One version of an event type, which may be [`NEWEST_VERSION`].
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `unknown_type` or `unknown_version` if
    /// there is no such type or version.
    pub async fn event_type(&self, name: &str, version: u16) -> Result<EventType, CallError> {
        let mut query = Path::new(PATH).segment(name).query();
        if version != NEWEST_VERSION {
            query.add("schema_version", &version.to_string());
        }
        self.get(query.as_str()).await
    }

    /// All event types in their newest versions, sorted by name.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn event_types(&self) -> Result<Vec<EventType>, CallError> {
        #[derive(Deserialize)]
        struct Listed {
            #[serde(default)]
            event_types: Vec<EventType>,
        }

        Ok(self.get::<Listed>(PATH).await?.event_types)
    }
}
