//! Publishers on the topics of a work group, whose messages wait in a spool.

use std::sync::Arc;

use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Instance, Pattern};
use bellwether_access::Access;
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::Lab;

use crate::test_server::TestServer;

/// A node with the group `mail`, whose spool holds 16 MiB.
async fn with_group(disk: &RecordedDisk) -> (TestServer, GroupName) {
    let lab = Lab::default();
    let builder = lab.builder("a").instance(Instance::Events, |settings| {
        settings.backlog_bytes = 1 << 20;
        settings.retain_bytes = 16 << 20;
        settings.max_payload_bytes = 1 << 18;
    });
    let node = builder.disk(Arc::new(disk.clone())).start().await.unwrap();
    let group = GroupName::new("mail").unwrap();
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("letters").unwrap()]);
    node.set_group(&group, settings).unwrap();
    (TestServer::serve(lab, node, Access::open(), |_| {}), group)
}

#[tokio::test]
async fn a_pong_comes_after_the_messages_before_it_are_written() {
    let disk = RecordedDisk::default();
    let (server, _) = with_group(&disk).await;
    let mut wire = server.plain_client().await;
    for round in 0..20 {
        let text = format!("letter {round:02}");
        let before = "PUB events.letters 1\r\nx\r\n".repeat(round);
        wire.carry_out(&format!("{before}PUB events.letters 9\r\n{text}\r\n"))
            .await;
        let has_text = |file: &Vec<u8>| file.windows(9).any(|part| part == text.as_bytes());
        assert!(disk.files().values().any(has_text), "{text}");
    }
}

#[tokio::test]
async fn a_full_spool_refuses_who_gets_answers_and_counts_what_it_misses_of_others() {
    let (server, group) = with_group(&RecordedDisk::default()).await;
    let letter = format!("PUB events.letters 16000\r\n{}\r\n", "x".repeat(16_000));
    let mut unanswered = server.plain_client().await;
    unanswered.carry_out(&letter.repeat(2000)).await;
    let figures = || server.node.group_figures()[&group].clone();
    until("each is pending or lost", || {
        figures().pending + figures().deleted == 2000
    })
    .await;
    assert!((900..1100).contains(&figures().deleted), "{:?}", figures());

    let mut verbose = server.plain_client().await;
    verbose.send(&format!("CONNECT {{\"verbose\":true}}\r\n{letter}")).await;
    verbose.expect("+OK").await;
    let refusal = verbose.line().await;
    assert!(
        refusal.starts_with("-ERR") && refusal.contains("the work group mail"),
        "{refusal}"
    );
    verbose.send("PUB events.other 0\r\n\r\n").await;
    verbose.expect("+OK").await;
}
