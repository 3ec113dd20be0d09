//! Streams with a home, used from all nodes, and what passes between them and their topics.

use std::time::Duration;

use bellwether::streams::{
    APPENDED_AS, Append, AppendError, Expect, ORIGIN, ReadStream, StreamError, StreamMessage, StreamName, StreamReader,
    StreamSettings,
};
use bellwether::{Delivery, Instance, Node};
use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::embedded::*;

pub(crate) const INSTANCE: Instance = Instance::Events;

pub(crate) fn orders() -> StreamName {
    StreamName::new("orders").unwrap()
}

pub(crate) fn settings() -> StreamSettings {
    StreamSettings::new(INSTANCE, [pattern("orders:*")])
}

pub(crate) async fn append(node: &Node, text: &str, expect: Expect) -> Result<u64, AppendError> {
    let append = Append::new(draft("orders:1", text), expect);
    let appended = soon("an answer", node.streams().append(&orders(), append)).await;
    appended.map(|appended| appended.last)
}

fn text(message: &StreamMessage) -> String {
    format!(
        "{} {}",
        message.number,
        String::from_utf8_lossy(message.envelope.payload())
    )
}

/// Everything in the stream, as `NUMBER TEXT`.
pub(crate) async fn read(node: &Node) -> Vec<String> {
    let (mut all, mut next) = (Vec::new(), ReadStream::new([]));
    loop {
        let page = soon("a page", node.streams().read(&orders(), &next)).await.unwrap();
        all.extend(page.messages.iter().map(text));
        next.after = page.through;
        if page.is_end {
            return all;
        }
    }
}

pub(crate) async fn next(reader: &mut StreamReader) -> String {
    text(&soon("the next message", reader.next()).await.unwrap().unwrap())
}

#[tokio::test]
async fn a_stream_is_used_from_any_node() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    assert!(a.streams().set(&orders(), settings()).await.unwrap());
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    assert_eq!(&b.streams().get(&orders()).unwrap().home, a.id());

    let mut reader = b.streams().follow(&orders(), ReadStream::new([])).await.unwrap();
    assert_eq!(append(&b, "one", Expect::Version(0)).await.unwrap(), 1);
    assert_eq!(next(&mut reader).await, "1 one");
    assert_eq!(append(&a, "two", Expect::Version(1)).await.unwrap(), 2);
    assert_eq!(next(&mut reader).await, "2 two");
    let err = append(&b, "wrong", Expect::Version(1)).await.unwrap_err();
    assert!(
        matches!(&err, AppendError::WrongVersion(wrong) if wrong.newest.version == 2),
        "{err}"
    );
    assert_eq!(read(&b).await, read(&a).await);
    let newest = ReadStream::new([]).last_per_topic();
    let newest = b.streams().read(&orders(), &newest).await.unwrap();
    assert_eq!(newest.messages.iter().map(text).collect::<Vec<_>>(), ["2 two"]);
    let figures = b.streams().figures(&orders()).await.unwrap();
    assert_eq!((figures.messages, figures.last), (2, 2));

    assert_eq!(b.streams().purge(&orders(), None, Some(1)).await.unwrap(), 1);
    assert_eq!(read(&a).await, ["2 two"]);
    // Its settings are changed at the home, too.
    let mut changed = settings();
    changed.max_messages = Some(7);
    assert!(!b.streams().set(&orders(), changed).await.unwrap());
    assert_eq!(a.streams().get(&orders()).unwrap().settings.max_messages, Some(7));
    assert!(b.streams().delete(&orders()).await.unwrap());
    assert!(soon("the end", reader.next()).await.unwrap().is_none());
    let err = append(&b, "late", Expect::Any).await.unwrap_err();
    assert!(matches!(err, AppendError::Stream(StreamError::Unknown { .. })), "{err}");
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn programs_that_start_together_get_one_stream() {
    let lab = Lab::default();
    let nodes = lab.three_embedded().await;
    let [a, b, c] = nodes.each_ref().map(Node::streams);
    let name = orders();
    let created = tokio::join!(
        a.set(&name, settings()),
        b.set(&name, settings()),
        c.set(&name, settings())
    );
    let created = [created.0.unwrap(), created.1.unwrap(), created.2.unwrap()];
    assert_eq!(created.iter().filter(|is_new| **is_new).count(), 1, "{created:?}");
    until("all nodes know the same home", || {
        let homes = [&a, &b, &c].map(|streams| streams.get(&name).map(|stream| stream.home));
        homes[0].is_some() && homes.iter().all(|home| *home == homes[0])
    })
    .await;
    for node in &nodes {
        append(node, node.id().as_str(), Expect::Any).await.unwrap();
    }
    assert_eq!(read(&nodes[2]).await, ["1 a", "2 b", "3 c"]);
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_message_takes_one_way_and_is_seen_on_both() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    let mut live = subscribe(&b, INSTANCE, "orders:*").await;
    let mut next_live = async || match soon("a message", live.next()).await {
        Some(Delivery::Message(message)) => {
            let as_stream = message.head().headers().get(APPENDED_AS).map(str::to_owned);
            (String::from_utf8_lossy(message.payload()).into_owned(), as_stream)
        }
        other => panic!("{other:?}"),
    };
    let published = b.publish(INSTANCE, &draft("orders:1", "published")).unwrap();
    assert_eq!(next_live().await, ("published".to_owned(), None));
    until("it is captured", || true).await;
    eventually("it is captured", async || read(&b).await == ["1 published"]).await;
    append(&b, "appended", Expect::Version(1)).await.unwrap();
    assert_eq!(next_live().await, ("appended".to_owned(), Some("orders/2".to_owned())));
    // A message with the marks of streams is one like any other.
    let mut marked = draft("orders:1", "marked");
    marked.headers.push(APPENDED_AS, "orders/1").unwrap();
    marked.headers.push("stream-version", "99").unwrap();
    b.publish(INSTANCE, &marked).unwrap();
    let all = ["1 published", "2 appended", "3 marked"];
    eventually("all are there once", async || read(&a).await == all).await;
    let page = a.streams().read(&orders(), &ReadStream::new([])).await.unwrap();
    let first = &page.messages[0].envelope;
    let head = first.head();
    assert_eq!(head.headers().get(ORIGIN), Some(published.to_string().as_str()));
    assert_eq!((first.originating_node(), page.messages[2].version), ("b", 3));
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn nothing_is_lost_or_doubled_while_the_home_is_away() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    b.publish(INSTANCE, &draft("orders:1", "before")).unwrap();
    eventually("it is captured", async || read(&b).await.len() == 1).await;
    append(&b, "appended", Expect::Any).await.unwrap();
    a.shutdown().await;
    b.publish(INSTANCE, &draft("orders:1", "meanwhile")).unwrap();
    let appending = append(&b, "waiting", Expect::Version(2));
    let restarting = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        lab.start("a", &[&b]).await
    };
    let (appended, a) = tokio::join!(appending, restarting);
    // The plain message comes when the home has resumed.
    match appended {
        Ok(number) => assert!([3, 4].contains(&number), "{number}"),
        Err(err) => assert!(matches!(err, AppendError::WrongVersion(_)), "{err}"),
    }
    eventually("the plain message is captured", async || {
        let all = read(&b).await;
        all.iter().filter(|text| text.ends_with(" meanwhile")).count() == 1
    })
    .await;
    a.shutdown().await;
    let err = append(&b, "late", Expect::Any).await.unwrap_err();
    assert!(
        err.to_string()
            .contains("the node `a`, which keeps the stream, is away"),
        "{err}"
    );
    let a = lab.start("a", &[&b]).await;
    eventually("everything is there once", async || {
        let all = read(&a).await;
        let texts: Vec<&str> = all.iter().map(|text| text.split_once(' ').unwrap().1).collect();
        assert_eq!(texts[..2], ["before", "appended"]);
        texts.iter().filter(|text| **text == "before").count() == 1 && !texts.contains(&"late")
    })
    .await;
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_lost_disk_is_not_taken_for_an_empty_stream() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    a.shutdown().await;
    std::fs::remove_dir_all(lab.folder().join("a").join("streams")).unwrap();
    let a = lab.start("a", &[&b]).await;
    until("a has heard of its stream", || a.streams().get(&orders()).is_some()).await;
    for node in [&a, &b] {
        let err = append(node, "x", Expect::Any).await.unwrap_err();
        assert!(
            err.to_string()
                .contains("`a` has lost the files of the stream `orders`"),
            "{err}"
        );
    }
    assert!(b.streams().delete(&orders()).await.unwrap());
    assert!(a.streams().set(&orders(), settings()).await.unwrap());
    assert_eq!(append(&a, "x", Expect::Any).await.unwrap(), 1);
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn single_messages_are_removed_and_counted_from_any_node() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    assert!(a.streams().set(&orders(), settings()).await.unwrap());
    for (topic, text) in [
        ("orders:1", "1"),
        ("orders:2", "2"),
        ("orders:1", "3"),
        ("orders:1", "4"),
    ] {
        let append = Append::new(draft(topic, text), Expect::Any);
        soon("an answer", b.streams().append(&orders(), append)).await.unwrap();
    }
    assert!(b.streams().remove_message(&orders(), 4).await.unwrap());
    assert!(!b.streams().remove_message(&orders(), 4).await.unwrap());
    assert_eq!(read(&b).await, ["1 1", "2 2", "3 3"]);
    let newest = ReadStream::new([pattern("orders:1")]).last_per_topic();
    let newest = b.streams().read(&orders(), &newest).await.unwrap();
    assert_eq!(newest.messages.iter().map(text).collect::<Vec<_>>(), ["3 3"]);
    let one = ReadStream::new([pattern("orders:*")]).max(1).counting();
    let page = b.streams().read(&orders(), &one).await.unwrap();
    assert_eq!((page.messages.len(), page.pending), (1, 2));
    let page = b
        .streams()
        .read(&orders(), &ReadStream::new([pattern("orders:1")]).max(1).counting())
        .await;
    assert_eq!(page.unwrap().pending, 1);
    let mut topics = b.streams().topics(&orders(), None).await.unwrap();
    topics.sort();
    let topics: Vec<_> = topics
        .iter()
        .map(|(topic, messages)| (topic.as_str(), *messages))
        .collect();
    assert_eq!(topics, [("orders:1", 2), ("orders:2", 1)]);

    // The version of a topic goes on, and its last message is the one that is left.
    let append_after = async |expect| append(&b, "5", expect).await;
    assert!(append_after(Expect::Number(4)).await.is_err());
    assert_eq!(append_after(Expect::Number(3)).await.unwrap(), 5);
    assert_eq!(append_after(Expect::Version(4)).await.unwrap(), 6);
    let mut last = Append::new(draft("orders:1", "7"), Expect::Any);
    last.expect_last = Some(5);
    let refused = b.streams().append(&orders(), last.clone()).await.unwrap_err();
    assert!(matches!(refused, AppendError::WrongLast { last: 6, .. }), "{refused}");
    last.expect_last = Some(6);
    b.streams().append(&orders(), last.key("seven")).await.unwrap();
    let mut keyed = Append::new(draft("orders:2", "8"), Expect::Any);
    keyed.expect_last_key = Some("six".to_owned());
    assert!(b.streams().append(&orders(), keyed.clone()).await.is_err());
    keyed.expect_last_key = Some("seven".to_owned());
    assert_eq!(b.streams().append(&orders(), keyed).await.unwrap().last, 8);

    let published = b.publish(INSTANCE, &draft("orders:9", "published")).unwrap();
    assert!(b.streams().captured(&orders(), &published).await.unwrap());
    assert_eq!(read(&a).await.last().unwrap(), "9 published");
    a.shutdown().await;
    b.shutdown().await;
}
