//! Event types with nats.py, and the official schema of AsyncAPI.

use bellwether_tests::Lab;

use crate::nats_nodes::url;
use crate::program::{installed, python};

#[tokio::test]
async fn the_asyncapi_document_is_valid_and_messages_of_nats_clients_are_checked() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    let modules = installed().join("node/node_modules").display().to_string();
    python("event_types.py", &[&node.url(), &url(&node), &modules]).await;
}
