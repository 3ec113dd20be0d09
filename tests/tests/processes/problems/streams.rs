//! Scenes with streams whose home runs.

use std::fs;

use super::driver::check;
use super::files::{damage, find_payload};
use super::stage::Stage;

pub(super) async fn are_broken_or_full(mut stage: Stage) {
    stage.join("w a").await;
    for name in ["lost", "failed", "damaged", "full"] {
        stage
            .run("a", &format!("streams create {name} events {name} --home a"))
            .await;
        for number in 1..=3 {
            stage
                .run(
                    "a",
                    &format!("streams append {name} {name} --expect any {name}-{number}"),
                )
                .await;
        }
    }
    stage
        .run("a", "streams set full --max-messages 3 --when-full refuse")
        .await;
    let process = r#"processes set checkout {"stream":"failed","start":"placed","steps":[{"name":"ship"}]}"#;
    stage.run("a", process).await;
    stage.stop("a").await;

    let streams = stage.data_dir("a").join("streams/a");
    let folder_of = |payload| find_payload(&streams, payload).0.parent().unwrap().to_owned();
    fs::remove_dir_all(folder_of("lost-1")).unwrap();
    // A file in place of the folder, since permissions do not stop root.
    let (failed, aside) = (folder_of("failed-1"), stage.lab.folder().join("aside"));
    fs::rename(&failed, &aside).unwrap();
    fs::write(&failed, "").unwrap();
    damage(&streams, "damaged-2");

    stage.start("a").await;
    let keys = "stream_lost:lost stream_failed:failed stream_damaged:damaged stream_near_limit:full
        process_halted:checkout";
    check(&mut stage, keys, async |stage| {
        fs::remove_file(&failed).unwrap();
        fs::rename(&aside, &failed).unwrap();
        let commands = "streams delete lost
            streams purge damaged --damaged
            streams set full --max-messages 10";
        stage.run("w", commands).await;
    })
    .await;
}

/// Two nodes run in turn. Each creates the stream `twice`, and goes on with `orders`.
pub(super) async fn diverge(mut stage: Stage) {
    stage.join("w a").await;
    stage
        .run("a", "streams create orders events orders --copies 1 --home a")
        .await;
    stage
        .run_when_possible("a", "streams append orders orders --expect any both")
        .await;
    stage.stop("w").await;
    stage
        .node("a")
        .run("streams append orders orders --expect any alone")
        .await
        .expect(1, &[]);
    stage.run("a", "streams create twice events twice --home a").await;
    stage.stop("a").await;

    stage.start("w b").await;
    stage.run_when_possible("w", "streams move orders w --lost").await;
    stage
        .run_when_possible("w", "streams append orders orders --expect any other")
        .await;
    stage
        .run("b", "streams create twice events twice --copies 0 --home b")
        .await;
    stage.start("a").await;
    check(
        &mut stage,
        "stream_branched:orders-a stream_renamed:twice-b",
        async |stage| {
            stage.run("w", "streams delete orders-a\nstreams delete twice-b").await;
        },
    )
    .await;
}
