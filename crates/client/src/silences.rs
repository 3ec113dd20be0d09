//! Silences: times in which some alerts are not sent to on-call services.

use bellwether_message::views::{NewSilence, Silence, SilenceChange};
use serde_json::json;

use crate::client::Client;
use crate::error::CallError;
use crate::query::Path;

const PATH: &str = "/v1/silences";

impl Client {
    /// Makes a silence at all nodes. Needs the role `operator`, or `administer_endpoints`; for maintenance, also `administer`.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use bellwether_client::{NewSilence, Selector};
    /// # async fn run(client: bellwether_client::Client) -> Result<(), bellwether_client::CallError> {
    /// let shop = Selector::default().service("shop");
    /// let made = client.add_silence(&NewSilence::new(shop, Duration::from_secs(900), "deploy")).await?;
    /// client.end_silence(&made.silence.id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `too_many_silences` if there are 256.
    pub async fn add_silence(&self, new: &NewSilence) -> Result<SilenceChange, CallError> {
        let duration = format!("{}ms", new.duration.as_millis());
        let mut body = json!({"select": new.select, "for": duration, "reason": new.reason, "starts_at": new.starts_at});
        // A node refuses a field that it does not know, and so never takes maintenance for an ordinary silence.
        if let Some(fields) = body.as_object_mut().filter(|_| new.maintenance) {
            fields.insert("maintenance".to_owned(), true.into());
        }
        self.post(PATH, body.to_string()).await
    }

    /// The silences that hold, then those that begin later, then those that have ended within five days.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn silences(&self) -> Result<Vec<Silence>, CallError> {
        self.get(&format!("{PATH}?all")).await
    }

    /// Ends a silence at all nodes, unless it has ended. Needs the role `operator`, or `administer_endpoints`.
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `unknown_silence` if the node does not know it.
    pub async fn end_silence(&self, id: &str) -> Result<SilenceChange, CallError> {
        self.delete(&Path::new(PATH).segment(id)).await
    }
}
