//! Events of JetStream, for clients that subscribe to them by name. Wildcards such as `>` or `events:*` alone get none: work
//! groups and webhooks with such patterns expect only what programs publish.

use std::sync::Arc;

use bellwether::{DEFAULT_EVENT, Draft, Instance, Pattern, Timestamp, Topic};
use serde_json::{Value, json};

use crate::jetstream::subjects::AckSubject;
use crate::server_context::ServerContext;
use crate::subject::place_of;

impl ServerContext {
    /// Whether a subscription of the mesh matches a topic by a pattern that begins with `$JS`.
    pub(crate) fn is_watched(&self, topic: &Topic) -> bool {
        let (node, topic) = (&self.node, topic.as_str());
        let names_it = |pattern: &Pattern| pattern.levels().nth(1) == Some("$JS") && pattern.matches(topic);
        node.is_wanted(Instance::Events, topic) && node.subscribed_patterns(Instance::Events).iter().any(names_it)
    }

    /// Announces that a client has created, changed or deleted a stream. `action` is the word on `audit`.
    pub(crate) fn advise_stream(&self, stream: &str, action: &str) {
        let (event, action) = match action {
            "create" => ("CREATED", "create"),
            "update" => ("UPDATED", "modify"),
            "delete" => ("DELETED", "delete"),
            _ => return,
        };
        self.advise(
            &format!("STREAM.{event}.{stream}"),
            "stream_action",
            json!({"stream": stream, "action": action}),
        );
    }

    /// Returns the function that announces that a client has given up a message.
    pub(crate) fn advise_terminated(
        self: &Arc<Self>,
        ack: &AckSubject<'_>,
        reason: &str,
    ) -> impl FnOnce() + Send + use<> {
        let AckSubject { stream, consumer, .. } = ack;
        let fields = json!({
            "stream": stream, "consumer": consumer, "consumer_seq": ack.number, "stream_seq": ack.sequence,
            "deliveries": ack.delivery, "reason": reason,
        });
        let (this, subject) = (self.clone(), format!("CONSUMER.MSG_TERMINATED.{stream}.{consumer}"));
        move || this.advise(&subject, "terminated", fields)
    }

    fn advise(&self, subject: &str, kind: &str, mut advisory: Value) {
        let place = place_of(format!("$JS.EVENT.ADVISORY.{subject}").as_bytes());
        let (Some((instance, topic)), Value::Object(fields)) =
            (place.ok().filter(|(_, topic)| self.is_watched(topic)), &mut advisory)
        else {
            return;
        };
        fields.insert(
            "type".to_owned(),
            format!("io.nats.jetstream.advisory.v1.{kind}").into(),
        );
        fields.insert("id".to_owned(), self.unique_name().into());
        fields.insert("timestamp".to_owned(), Timestamp::now().to_string().into());
        if let Err(err) = self
            .node
            .publish(instance, &Draft::new(topic, DEFAULT_EVENT).json(advisory.to_string()))
        {
            tracing::warn!(%err, subject, "an advisory of JetStream cannot be published");
        }
    }
}
