//! Shell commands that handle a message: its payload is their standard input, and the rest is in their environment.

use std::process::Stdio;

use bellwether_client::Message;
use tokio::process::Command;

/// Variable with the name of the user who has published the message; empty for the messages of other clients.
pub(crate) const USER_VARIABLE: &str = "BELLWETHER_HEADER_BELLWETHER_USER";

/// The command for a message.
pub(crate) fn for_message(command: &str, message: &Message) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", command])
        .env("BELLWETHER_ID", message.id.to_string())
        .env("BELLWETHER_INSTANCE", message.instance.name())
        .env("BELLWETHER_TOPIC", message.topic.as_str())
        .env("BELLWETHER_EVENT", &message.event)
        .env("BELLWETHER_CONTENT_TYPE", message.content_type.name())
        .env("BELLWETHER_ORIGINATING_NODE", message.originating_node.as_str())
        .env("BELLWETHER_REPORTING_NODE", message.reporting_node.as_str())
        .env(
            "BELLWETHER_CORRELATION_ID",
            message.correlation_id.as_deref().unwrap_or_default(),
        )
        .env("BELLWETHER_REPLY_TO", message.reply_to.as_deref().unwrap_or_default())
        .env(USER_VARIABLE, message.headers.view().user().unwrap_or_default())
        .stdin(Stdio::piped());
    shell
}
