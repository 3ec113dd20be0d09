//! Streams with a home: numbers, conditions, repeated requests, limits and purges, also over restarts and damage.
//! The modules have the other tests of the tasks of `bellwether-streams`, which need a whole node.

mod acknowledgements;
mod alerts;
mod backup;
mod buckets;
pub(crate) mod copies;
mod cost;
mod damage;
mod disks;
pub(crate) mod elections;
mod files;
mod first_positions;
pub(crate) mod of_the_mesh;
mod purged;
mod readers;
mod successors;
mod views;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether::streams::{
    Append, AppendError, Expect, ReadStream, StreamError, StreamName, StreamSettings, Streams, WhenFull,
};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;

const INSTANCE: Instance = Instance::Events;

fn orders() -> StreamName {
    StreamName::new("orders").unwrap()
}

fn settings(patterns: &[&str]) -> StreamSettings {
    StreamSettings::new(INSTANCE, patterns.iter().map(|text| pattern(text)))
}

/// Starts a node that has the stream `orders`.
async fn start(lab: &Lab) -> (Node, Streams) {
    start_with(lab, settings(&["orders:*"])).await
}

async fn start_with(lab: &Lab, settings: StreamSettings) -> (Node, Streams) {
    let node = lab.without_secret("a").start().await.unwrap();
    let streams = node.streams();
    streams.set(&orders(), settings).await.unwrap();
    (node, streams)
}

/// Starts the node again as a crash leaves its files.
async fn start_copy(folder: &Path) -> (Lab, Node, Streams) {
    let lab = Lab::default();
    copy(folder, &lab.folder().join("a"));
    let (node, streams) = start(&lab).await;
    (lab, node, streams)
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        match path.is_dir() {
            true => copy(&path, &to.join(name)),
            false => drop(fs::copy(&path, to.join(name)).unwrap()),
        }
    }
}

/// The files below a folder whose name ends so, in their order.
fn files(folder: &Path, end: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false if path.to_str().unwrap().ends_with(end) => found.push(path),
                false => {}
            }
        }
    }
    found.sort();
    found
}

async fn append(streams: &Streams, topic: &str, text: &str) -> u64 {
    let append = Append::new(draft(topic, text), Expect::Any);
    streams.append(&orders(), append).await.unwrap().last
}

/// Reads everything selected, as `NUMBER TOPIC TEXT vVERSION`.
async fn read(streams: &Streams, mut read: ReadStream) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let page = streams.read(&orders(), &read).await.unwrap();
        assert!(page.messages.len() <= read.max);
        assert!(
            page.is_end || page.through > read.after,
            "no progress after {}",
            read.after
        );
        all.extend(page.messages.iter().map(|message| {
            let text = String::from_utf8_lossy(message.envelope.payload());
            let (number, topic, version) = (message.number, message.envelope.topic(), message.version);
            format!("{number} {topic} {text} v{version}")
        }));
        read.after = page.through;
        if page.is_end {
            return all;
        }
    }
}

fn everything() -> ReadStream {
    ReadStream::new([])
}

#[tokio::test]
async fn messages_are_read_by_topic_by_pattern_and_by_their_newest() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for (topic, text) in [
        ("orders:1", "a"),
        ("orders:2", "b"),
        ("orders:1", "c"),
        ("orders:eu:3", "d"),
    ] {
        append(&streams, topic, text).await;
    }
    let all = [
        "1 orders:1 a v1",
        "2 orders:2 b v1",
        "3 orders:1 c v2",
        "4 orders:eu:3 d v1",
    ];
    // From memory, from the files after that, and by the index.
    for restart in 0..3 {
        let (node, streams) = match restart {
            0 => (node.clone(), streams.clone()),
            _ => start(&lab).await,
        };
        let select = |patterns: &[&str]| ReadStream::new(patterns.iter().map(|text| pattern(text)));
        for max in [1, 2, 100] {
            assert_eq!(read(&streams, everything().max(max)).await, all);
            assert_eq!(read(&streams, everything().max(max).after(2)).await, all[2..]);
            assert_eq!(read(&streams, select(&["orders:1"]).max(max)).await, [all[0], all[2]]);
            assert_eq!(
                read(&streams, select(&["orders:2", "orders:1"]).max(max).after(1)).await,
                all[1..3]
            );
            assert_eq!(read(&streams, select(&["orders:+"]).max(max)).await, all[..3]);
            assert_eq!(read(&streams, everything().last_per_topic().max(max)).await, all[1..]);
            assert_eq!(
                read(&streams, select(&["orders:eu:*"]).last_per_topic().max(max)).await,
                all[3..]
            );
        }
        let figures = streams.figures(&orders()).await.unwrap();
        assert_eq!((figures.messages, figures.first, figures.last), (4, 1, 4));
        node.shutdown().await;
        assert!(matches!(streams.figures(&orders()).await, Err(StreamError::Stopping)));
    }
}

/// Each task reads the newest version, and appends if it is still the newest. So no update is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_from_many_tasks_find_the_version_that_they_expect() {
    const TASKS: u64 = 8;
    const UPDATES: u64 = 25;
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    let mut tasks = Vec::new();
    for task in 0..TASKS {
        let streams = streams.clone();
        tasks.push(tokio::spawn(async move {
            let (topic, mut version, mut conflicts) = (format!("orders:{}", task % 2), 0, 0);
            let mut left = UPDATES;
            while left > 0 {
                let update = Append::new(draft(&topic, &version.to_string()), Expect::Version(version));
                let update = update.and(draft("orders:log", "x"), Expect::Any);
                match streams.append(&orders(), update).await {
                    Ok(appended) => {
                        assert_eq!(appended.last, appended.first + 1);
                        version += 1;
                        left -= 1;
                    }
                    Err(AppendError::WrongVersion(wrong)) => {
                        assert!(wrong.newest.version > version, "{wrong}");
                        version = wrong.newest.version;
                        conflicts += 1;
                    }
                    Err(err) => panic!("{err}"),
                }
            }
            conflicts
        }));
    }
    let mut conflicts = 0;
    for task in tasks {
        conflicts += task.await.unwrap();
    }
    assert!(conflicts > 0, "the tasks did not compete");
    let all = read(&streams, everything()).await;
    assert_eq!(all.len() as u64, 2 * TASKS * UPDATES);
    let mut versions = BTreeMap::<String, u64>::new();
    for (number, message) in (1..).zip(&all) {
        let [given, topic, text, version] = message.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{message}");
        };
        let last = versions.entry(topic.to_owned()).or_default();
        assert!(
            text == "x" || text == last.to_string(),
            "{message} was decided on something else"
        );
        *last += 1;
        assert_eq!(
            (given.to_owned(), version.to_owned()),
            (number.to_string(), format!("v{last}"))
        );
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_repeated_request_is_answered_like_the_first_one_also_after_a_restart() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    let request = |text: &str, expect| {
        let first = Append::new(draft("orders:1", text), expect);
        first
            .and(draft("orders:2", text), Expect::Any)
            .key(format!("key of {text}"))
    };
    let first = streams
        .append(&orders(), request("a", Expect::Version(0)))
        .await
        .unwrap();
    assert_eq!(
        (first.first, first.last, first.version, first.is_repeated),
        (1, 2, 1, false)
    );
    streams.append(&orders(), request("b", Expect::Any)).await.unwrap();
    let crashed = start_copy(&lab.folder().join("a")).await;
    node.shutdown().await;
    let restarted = start(&lab).await;
    for streams in [&crashed.2, &restarted.1] {
        for (text, expect, expected) in [("a", Expect::Version(0), (1, 2)), ("b", Expect::Any, (3, 4))] {
            let mut again = request(text, expect);
            again.first_sent = Some(Duration::from_secs(1));
            let again = streams.append(&orders(), again).await.unwrap();
            assert_eq!(((again.first, again.last), again.is_repeated), (expected, true));
        }
        // Another request of the same kind is refused, and changes nothing.
        let refused = streams.append(&orders(), request("c", Expect::Version(0))).await;
        assert!(matches!(refused, Err(AppendError::WrongVersion(_))), "{refused:?}");
        let mut unknown = request("d", Expect::Any);
        unknown.first_sent = Some(Duration::from_secs(600));
        let unknown = streams.append(&orders(), unknown).await;
        assert!(matches!(unknown, Err(AppendError::UnknownOutcome)), "{unknown:?}");
        assert_eq!(append(streams, "orders:1", "e").await, 5);
    }
    restarted.0.shutdown().await;
    crashed.1.shutdown().await;
}

#[tokio::test]
async fn after_damage_to_the_end_or_the_index_everything_else_is_there_and_numbers_go_on() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for number in 1..=6 {
        assert_eq!(append(&streams, &format!("orders:{}", number % 2), "x").await, number);
    }
    node.shutdown().await;
    let folder = lab.folder().join("a");
    let all = read(&start_copy(&folder).await.2, everything()).await;
    assert_eq!(all.len(), 6);
    let len = fs::metadata(&files(&folder, ".feed")[0]).unwrap().len();
    // Also in the middle of each kind of part. All bytes are tried in the tests of the log.
    for cut in (0..len).step_by(97) {
        let copied = Lab::default();
        copy(&folder, &copied.folder().join("a"));
        let file = fs::File::options()
            .write(true)
            .open(&files(copied.folder(), ".feed")[0])
            .unwrap();
        file.set_len(cut).unwrap();
        let (node, streams) = start(&copied).await;
        let left = read(&streams, everything()).await;
        assert_eq!(left, all[..left.len()], "cut at {cut}");
        let figures = streams.figures(&orders()).await.unwrap();
        assert_eq!((figures.messages, figures.last), (left.len() as u64, left.len() as u64));
        let next = Append::new(draft("orders:1", "y"), Expect::Version(left.len().div_ceil(2) as u64));
        assert_eq!(
            streams.append(&orders(), next).await.unwrap().last,
            left.len() as u64 + 1,
            "cut at {cut}"
        );
        node.shutdown().await;
    }
    for index in files(&folder, ".topics") {
        fs::remove_file(index).unwrap();
    }
    let (node, streams) = start(&lab).await;
    assert_eq!(read(&streams, ReadStream::new([pattern("orders:1")])).await.len(), 3);
    assert_eq!(read(&streams, everything()).await, all);
    assert_eq!(streams.figures(&orders()).await.unwrap().messages, 6);
    node.shutdown().await;
}

#[tokio::test]
async fn purged_messages_stay_away_after_a_restart_and_without_an_index() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for (topic, text) in [
        ("orders:1", "a"),
        ("orders:2", "b"),
        ("orders:1", "c"),
        ("orders:eu:3", "d"),
    ] {
        append(&streams, topic, text).await;
    }
    assert_eq!(
        streams
            .purge(&orders(), Some(pattern("orders:1")), Some(1))
            .await
            .unwrap(),
        1
    );
    assert_eq!(
        streams
            .purge(&orders(), Some(pattern("orders:eu:*")), None)
            .await
            .unwrap(),
        1
    );
    assert_eq!(
        streams
            .purge(&orders(), Some(pattern("orders:1")), Some(1))
            .await
            .unwrap(),
        0
    );
    let left = ["2 orders:2 b v1", "3 orders:1 c v2"];
    let folder = lab.folder().join("a");
    let crashed = start_copy(&folder).await;
    node.shutdown().await;
    files(&folder, ".topics")
        .iter()
        .for_each(|index| fs::remove_file(index).unwrap());
    let restarted = start(&lab).await;
    for streams in [&streams_of(&crashed.1), &restarted.1] {
        assert_eq!(read(streams, everything()).await, left);
        assert_eq!(read(streams, everything().last_per_topic()).await, left);
        assert_eq!(read(streams, ReadStream::new([pattern("orders:1")])).await, left[1..]);
        let figures = streams.figures(&orders()).await.unwrap();
        assert_eq!((figures.messages, figures.last), (2, 4));
        // The version of a topic without messages begins again.
        let next = Append::new(draft("orders:eu:3", "e"), Expect::Version(0));
        assert_eq!(streams.append(&orders(), next).await.unwrap().last, 5);
        // Then nothing is left on disk, but the numbers go on.
        assert_eq!(streams.purge(&orders(), None, None).await.unwrap(), 3);
        assert_eq!(streams.figures(&orders()).await.unwrap().file_bytes, 0);
    }
    crashed.1.shutdown().await;
    restarted.0.shutdown().await;
    let (node, streams) = start(&lab).await;
    assert_eq!(read(&streams, everything()).await, [""; 0]);
    assert_eq!(append(&streams, "orders:1", "f").await, 6);
    node.shutdown().await;
}

fn streams_of(node: &Node) -> Streams {
    node.streams()
}

#[tokio::test]
async fn limits_remove_the_oldest_messages_for_good() {
    let lab = Lab::default();
    let mut limits = settings(&["orders:*"]);
    (limits.max_messages, limits.max_messages_per_topic) = (Some(4), Some(2));
    let (node, streams) = start_with(&lab, limits.clone()).await;
    for (topic, text) in [
        ("orders:1", "a"),
        ("orders:1", "b"),
        ("orders:1", "c"),
        ("orders:2", "d"),
    ] {
        append(&streams, topic, text).await;
    }
    let expected = ["2 orders:1 b v2", "3 orders:1 c v3", "4 orders:2 d v1"];
    assert_eq!(read(&streams, everything()).await, expected);
    assert_eq!(
        read(&streams, ReadStream::new([pattern("orders:1")])).await,
        expected[..2]
    );
    for text in ["e", "f"] {
        append(&streams, &format!("orders:{text}"), text).await;
    }
    let expected = [
        "3 orders:1 c v3",
        "4 orders:2 d v1",
        "5 orders:e e v1",
        "6 orders:f f v1",
    ];
    assert_eq!(read(&streams, everything()).await, expected);
    assert_eq!(streams.figures(&orders()).await.unwrap().messages, 4);

    limits.max_messages = None;
    assert!(!streams.set(&orders(), settings(&["orders:*"])).await.unwrap());
    assert_eq!(read(&streams, everything()).await, expected);
    assert!(!streams.set(&orders(), limits.clone()).await.unwrap());
    node.shutdown().await;
    let node = lab.without_secret("a").start().await.unwrap();
    assert_eq!(
        read(&node.streams(), everything()).await,
        expected,
        "with a higher limit, nothing returns"
    );

    let streams = node.streams();
    (limits.max_messages, limits.when_full) = (Some(5), WhenFull::Refuse);
    streams.set(&orders(), limits.clone()).await.unwrap();
    append(&streams, "orders:g", "g").await;
    let refused = streams
        .append(&orders(), Append::new(draft("orders:h", "h"), Expect::Any))
        .await;
    assert!(matches!(refused, Err(AppendError::Full(_))), "{refused:?}");
    (limits.max_messages, limits.max_age) = (None, Some(Duration::from_secs(1)));
    streams.set(&orders(), limits).await.unwrap();
    node.shutdown().await;
}

#[tokio::test]
async fn a_reader_follows_until_the_stream_is_deleted() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for text in ["a", "b"] {
        append(&streams, "orders:1", text).await;
    }
    append(&streams, "orders:2", "c").await;
    let newest = everything().last_per_topic().max(1);
    let mut reader = streams.follow(&orders(), newest).await.unwrap();
    let next = async |reader: &mut bellwether::streams::StreamReader| {
        soon("the next message", reader.next())
            .await
            .unwrap()
            .map(|message| message.number)
    };
    assert_eq!((next(&mut reader).await, next(&mut reader).await), (Some(2), Some(3)));
    let (received, ()) = tokio::join!(next(&mut reader), async {
        append(&streams, "orders:1", "d").await;
        append(&streams, "orders:1", "e").await;
    });
    assert_eq!(
        (received, next(&mut reader).await, reader.through()),
        (Some(4), Some(5), 5)
    );

    let folder = lab.folder().join("a");
    assert!(!files(&folder, ".feed").is_empty());
    assert!(streams.delete(&orders()).await.unwrap());
    assert_eq!(next(&mut reader).await, None);
    assert!(!streams.delete(&orders()).await.unwrap());
    until("its files are gone", || files(&folder, ".feed").is_empty()).await;
    // The next stream of this name is another one.
    assert!(streams.set(&orders(), settings(&["orders:*"])).await.unwrap());
    assert_eq!(append(&streams, "orders:1", "f").await, 1);
    node.shutdown().await;
    let (node, streams) = start(&lab).await;
    assert_eq!(read(&streams, everything()).await, ["1 orders:1 f v1"]);
    node.shutdown().await;
}

#[tokio::test]
async fn what_a_stream_cannot_take_is_refused_with_the_reason() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    let other = StreamName::new("eu").unwrap();
    let err = streams.set(&other, settings(&["orders:eu"])).await.unwrap_err();
    assert!(
        err.to_string().contains("the stream `orders` has by `orders:*`"),
        "{err}"
    );
    let err = streams
        .append(&other, Append::new(draft("orders:1", "x"), Expect::Any))
        .await
        .unwrap_err();
    assert_eq!(err.to_string(), "there is no stream `eu`: check its name, or create it");

    let refused = async |append| streams.append(&orders(), append).await.unwrap_err().to_string();
    let one = || draft("orders:1", "x");
    let err = refused(Append::new(draft("payments:1", "x"), Expect::Any)).await;
    assert!(
        err.contains("`payments:1` is not a topic of the stream `orders`"),
        "{err}"
    );
    let mut marked = one();
    marked.headers.push("Stream-Version", "7").unwrap();
    let err = refused(Append::new(marked, Expect::Any)).await;
    assert!(
        err.contains("the header `stream-version` is set by the stream"),
        "{err}"
    );
    let many = (0..1_000).fold(Append::new(one(), Expect::Any), |append, _| {
        append.and(one(), Expect::Any)
    });
    assert!(refused(many).await.contains("from 1 to 1000"));
    let mut long = one();
    long.headers.push("a", &"x".repeat(4_080)).unwrap();
    assert!(refused(Append::new(long, Expect::Any)).await.contains("at most 4096"));
    // Nothing of an append is there if one of its conditions is not met.
    let wrong = Append::new(one(), Expect::Version(0)).and(one(), Expect::Version(0));
    assert!(refused(wrong).await.contains("has version 1 and number 1"));
    assert_eq!(read(&streams, everything()).await, [""; 0]);
    node.shutdown().await;
}

#[tokio::test]
async fn a_stream_reads_its_topics_even_if_its_creator_has_gone() {
    let lab = Lab::default();
    let node = lab.without_secret("a").start().await.unwrap();
    let streams = node.streams();
    let name = orders();
    let is_known = async {
        while streams.get(&name).is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = is_known => {}
        _ = streams.set(&name, settings(&["orders:*"])) => {}
    }
    until("the stream is open", || !streams.kept_here().is_empty()).await;
    node.shutdown().await;
}
