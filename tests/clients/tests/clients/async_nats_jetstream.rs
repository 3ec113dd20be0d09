//! JetStream consumers of async-nats: the library's own examples, and all kinds side by side.

#![allow(clippy::unwrap_used, reason = "a failing client fails the test")]

use std::time::Duration;

use ::async_nats::jetstream::{self, consumer};
use bellwether_tests::Lab;
use bellwether_tests::deadline::soon;
use tokio::process::Command;
use tokio_stream::StreamExt;

use crate::nats_nodes::url;

/// An example, as its authors publish it.
macro_rules! example {
    ($name:ident $file:literal) => {
        #[allow(
            clippy::all,
            clippy::restriction,
            unused_qualifications,
            reason = "the code of others is not changed"
        )]
        mod $name {
            include!($file);

            #[test]
            #[ignore = "it reads NATS_URL: the_examples_run runs it in a process of its own, where that is set"]
            fn run() {
                main().unwrap();
            }
        }
    };
}

example!(pull "../../programs/jetstream/jetstream_pull.rs");
example!(push "../../programs/jetstream/jetstream_push.rs");

#[tokio::test]
async fn the_examples_run() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    for name in ["pull", "push"] {
        let mut example = Command::new(std::env::current_exe().unwrap());
        example.args(["--exact", "--ignored", "--nocapture"]);
        example.arg(format!("async_nats_jetstream::{name}::run"));
        example.env("NATS_URL", url(&node)).kill_on_drop(true);
        let output = soon("the example ends", example.output()).await.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let messages = text.matches("got message on subject events.").count();
        assert!(output.status.success() && messages == 10, "{name}: {output:?}");
    }
}

#[tokio::test]
async fn consumers_deliver_what_was_published() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    let client = ::async_nats::connect(url(&node)).await.unwrap();
    let inbox = client.new_inbox();
    let jetstream = jetstream::new(client);
    let stream = jetstream
        .create_stream(jetstream::stream::Config {
            name: "EVENTS".to_owned(),
            subjects: vec!["events.>".into()],
            ..Default::default()
        })
        .await
        .unwrap();
    let pulled = stream
        .create_consumer(consumer::pull::Config {
            durable_name: Some("consumer".into()),
            ..Default::default()
        })
        .await
        .unwrap();
    let pushed = stream
        .create_consumer(consumer::push::Config {
            deliver_subject: inbox,
            inactive_threshold: Duration::from_secs(60),
            ..Default::default()
        })
        .await
        .unwrap();
    let mut ordered = stream
        .create_consumer(consumer::pull::OrderedConfig::default())
        .await
        .unwrap()
        .messages()
        .await
        .unwrap();
    for number in 0..10 {
        let published = jetstream
            .publish(format!("events.{number}"), "data".into())
            .await
            .unwrap();
        assert_eq!(published.await.unwrap().stream, "EVENTS");
    }
    let mut pulled = pulled.messages().await.unwrap();
    let mut pushed = pushed.messages().await.unwrap();
    for number in 0..10 {
        let subject = format!("events.{number}");
        let message = soon("a pulled message", pulled.next()).await.unwrap().unwrap();
        assert_eq!(message.subject.as_str(), subject.as_str());
        assert_eq!(&*message.payload, b"data");
        soon("the answer arrives", message.double_ack()).await.unwrap();
        let message = soon("a pushed message", pushed.next()).await.unwrap().unwrap();
        assert_eq!(message.subject.as_str(), subject);
        message.ack().await.unwrap();
        let message = soon("an ordered message", ordered.next()).await.unwrap().unwrap();
        assert_eq!(message.subject.as_str(), subject);
        assert_eq!(message.info().unwrap().consumer_sequence, number + 1);
    }
}
