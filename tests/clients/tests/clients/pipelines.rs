//! The configuration in `deploy/pipelines`, with which Redpanda Connect copies messages to other systems.

use std::path::Path;

use bellwether_tests::Lab;

use crate::nats_nodes::url;
use crate::program::python;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/pipelines");

#[tokio::test]
async fn the_programs_read_each_message_of_a_work_group_until_it_is_written() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    let mut client = node.client().await;
    node.run("groups set archive events orders:*").await.expect(0, &[]);
    for order in 0..3 {
        client
            .publish("events", "orders:new", format!("{{\"order\":{order}}}"))
            .await;
    }
    let path = Path::new(FOLDER).join("redpanda-connect.yaml");
    python("pipelines.py", &[&url(&node), path.to_str().expect("UTF-8"), "3"]).await;
}
