//! Feeds on disk: whatever happens to all nodes at once, nothing is missing that counted as published.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use bellwether_tests::deadline::eventually;
use bellwether_tests::environment::is_soak;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Client, Item, Lab, Process, SmallDisk, Stream};
use serde::Deserialize;
use serde_json::Value;
use tokio::task::JoinSet;

use super::resuming::Received;

const ALL: &[&str] = &["audit/*"];
/// How often all nodes are killed, and in `scripts/soak`.
const ROUNDS: [usize; 2] = [3, 100];
/// Number of publishers at each node. Each waits for one message before it sends the next.
const PUBLISHERS: usize = 4;
/// Number of messages that a subscription receives before the nodes are killed.
const MESSAGES: usize = 300;

/// The messages that a subscription has received. Panics if a message is missing or repeated.
#[derive(Debug, Default)]
struct Trail {
    received: Received,
    ids: BTreeSet<String>,
}

impl Trail {
    /// Reads the next item. Returns false at the end of the replay.
    async fn read(&mut self, stream: &mut Stream) -> bool {
        match stream.next().await {
            Some(Item::Message(message)) => {
                self.received.take(&message);
                self.ids.insert(message.id);
            }
            Some(Item::EpochEnded(ended)) => assert_eq!(ended["tail_unknown"], false, "{ended}"),
            Some(Item::Live(live)) => {
                assert_eq!(live["incomplete"], Value::Array(Vec::new()));
                return false;
            }
            Some(Item::Subscribed { .. }) => {}
            other => panic!("{other:?}"),
        }
        true
    }
}

/// The response to a publish.
#[derive(Deserialize)]
struct Published {
    id: String,
}

/// Publishes until the node is gone, with further parameters. Returns the ids of the messages that counted as
/// published.
pub(super) async fn publish(node: SocketAddr, parameters: &str) -> Vec<String> {
    let path = format!("/v1/publish/audit/logins?event=login{parameters}");
    let mut client = Client::connect(node).await;
    let mut published = Vec::new();
    while let Some(answer) = client.try_post(&path, "x").await {
        assert_eq!(answer.status, 200, "{answer:?}");
        published.push(answer.parse::<Published>().id);
    }
    published
}

/// Goal: an audit trail survives a crash of the whole mesh. Method: publishers at all nodes note which messages counted
/// as published until all nodes are killed at once. One client resumes after each crash, another reads everything at
/// the end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_published_is_missing_after_all_nodes_were_killed_at_once() {
    let lab = Lab::default();
    let mut published = Vec::new();
    let (mut resumed, mut token) = (Trail::default(), None::<String>);
    for _ in 0..ROUNDS[usize::from(is_soak())] {
        let mut nodes = lab.three().await;
        let client = nodes[0].client().await;
        let mut stream = match &token {
            None => client.subscribe_from(ALL, "earliest").await,
            Some(token) => client.resume(ALL, token).await,
        };
        let mut publishers = JoinSet::new();
        for node in nodes.iter().flat_map(|node| [node.http(); PUBLISHERS]) {
            publishers.spawn(publish(node, ""));
        }
        let enough = resumed.ids.len() + MESSAGES;
        while resumed.ids.len() < enough {
            resumed.read(&mut stream).await;
        }
        token = Some(stream.resume_token().to_owned());
        let [a, b, c] = &mut nodes;
        tokio::join!(a.kill(), b.kill(), c.kill());
        published.extend(publishers.join_all().await.into_iter().flatten());
    }
    assert!(published.len() > MESSAGES, "{} published", published.len());

    let nodes = lab.three().await;
    let mut stream = nodes[0].client().await.resume(ALL, &token.unwrap()).await;
    while resumed.read(&mut stream).await {}
    let mut whole = Trail::default();
    let mut stream = nodes[1].client().await.subscribe_from(ALL, "earliest").await;
    while whole.read(&mut stream).await {}
    for (name, trail) in [("resumed", &resumed), ("whole", &whole)] {
        let missing: Vec<&String> = published.iter().filter(|id| !trail.ids.contains(*id)).collect();
        assert!(
            missing.is_empty(),
            "{} of {} are missing in the {name} trail: {missing:?}",
            missing.len(),
            published.len()
        );
    }
}

/// Reads everything at a node. Returns the ids.
async fn read_all(node: &Process) -> BTreeSet<String> {
    let mut trail = Trail::default();
    let mut stream = node.client().await.subscribe_from(ALL, "earliest").await;
    while trail.read(&mut stream).await {}
    trail.ids
}

/// Goal: a full disk costs no stored message, and is over once there is space. Method: a node publishes to its small
/// disk until it is refused, then a large file is deleted there, and in the end the node is killed.
#[tokio::test]
async fn a_full_disk_refuses_messages_until_there_is_space() {
    const LOGINS: &str = "/v1/publish/audit/logins?event=login";
    #[derive(Deserialize)]
    struct Refused {
        reason: String,
    }

    let lab = Lab::default();
    let Some(disk) = SmallDisk::mount(&lab.folder().join("a"), "3m") else {
        return;
    };
    let other = disk.folder().join("another program's file");
    fs::write(&other, vec![1; 1 << 20]).expect("there is space");
    let mut a = lab.node("a").start().await;
    let mut client = a.client().await;
    let mut published = BTreeSet::new();
    loop {
        let answer = client.post(LOGINS, "text/plain", "x".repeat(16 * 1024)).await;
        match answer.status.as_u16() {
            200 => published.insert(answer.parse::<Published>().id),
            // Messages on their way when the disk got full may be stored later.
            _ if answer.parse::<Refused>().reason == "not_stored" => continue,
            _ => {
                assert_eq!(answer.parse::<Refused>().reason, "disk_full");
                break;
            }
        };
    }
    assert!(published.len() > 10, "{}", published.len());
    client.publish("events", "still:possible", "x").await;

    fs::remove_file(other).expect("it is there");
    let id = eventually("messages are stored again", async || {
        let answer = client.post(LOGINS, "text/plain", "x").await;
        (answer.status == 200).then(|| answer.parse::<Published>().id)
    })
    .await;
    published.insert(id);
    a.kill().await;
    let read = read_all(&lab.node("a").start().await).await;
    assert!(
        published.is_subset(&read),
        "{:?} are missing",
        published.difference(&read)
    );
}

/// Runs `bellwether store` for the data directory of a node.
async fn store(lab: &Lab, node: &str, arguments: &[&str]) -> Finished {
    let mut command = bellwether();
    command.arg("store").args(arguments).arg("--data-dir");
    Finished::of(command.arg(lab.folder().join(node))).await
}

/// The positions of the groups in a file with messages.
fn groups(file: &[u8]) -> Vec<usize> {
    let marks = file.windows(4).enumerate().filter(|(_, bytes)| bytes == b"GRP1");
    marks.map(|(at, _)| at).collect()
}

/// Goal: the commands of the page on operation work, also for a file that was changed by an attacker who knows the
/// format. Method: the last message is cut off so that nothing seems to be missing. Only another node knows of it. Then
/// a backup is restored.
#[tokio::test]
async fn a_backup_restores_what_another_node_has_witnessed() {
    const MESSAGES: usize = 5;
    let lab = Lab::default();
    let [mut a, mut b, _c] = lab.three().await;
    let mut client = a.client().await;
    let mut published = BTreeSet::new();
    for _ in 0..MESSAGES {
        published.insert(client.publish("audit", "logins", "x").await);
    }
    // Each publishes its own heads and those of others when it stops.
    assert_eq!((a.terminate().await, b.terminate().await), (0, 0));

    let feeds = lab.folder().join("a/feeds/audit/a");
    let file = fs::read_dir(&feeds).expect("a folder").next().expect("a file");
    let file = file.expect("it can be read").path();
    let backup = fs::read(&file).expect("it can be read");
    let against = lab.folder().join("b");
    let verify = ["verify", "--against", against.to_str().expect("text")];
    store(&lab, "a", &verify).await.expect(0, &[]);
    let exported = store(&lab, "a", &["export", "audit", "logins"]).await;
    exported.expect(0, &[]);
    assert_eq!(exported.stdout.lines().count(), MESSAGES);
    let pruned = store(&lab, "a", &["prune", "audit", "--older-than", "90d"]).await;
    assert_eq!(pruned.stdout, "0 files deleted\n");

    // The last group marks the end, the one before has the last message. The node has a record of its own on
    // `security`.
    let groups = groups(&backup);
    fs::write(&file, &backup[..groups[groups.len() - 2]]).expect("it can be written");
    fs::remove_dir_all(lab.folder().join("a/feeds/security")).expect("it is there");
    store(&lab, "a", &["verify"]).await.expect(0, &[]);
    let found = store(&lab, "a", &verify).await;
    assert_eq!(found.code, Some(1), "{found:?}");
    assert!(
        found
            .stdout
            .contains("it ends with message 4, but message 5 was seen by b"),
        "{found:?}"
    );

    fs::write(&file, backup).expect("it can be written");
    assert_eq!(read_all(&lab.node("a").start().await).await, published);
}
