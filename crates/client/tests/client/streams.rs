//! Streams: appending under a condition, reading and following, also while connections break.

use bellwether_client::{
    AppendError, Appended, Client, Draft, Expect, IDEMPOTENCY_KEY, Instance, NEWEST_VERSION, ReadStream, StreamHandle,
    StreamMessage, Topic,
};
use serde_json::{Value, json};

use crate::cutting_proxy::CuttingProxy;
use crate::test_mesh::{ServedNode, TestMesh, draft, pattern, soon};

/// Starts a node with the stream `orders`.
async fn with_orders(mesh: &TestMesh) -> (ServedNode, StreamHandle) {
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    let settings = r#"{"instance":"events","patterns":["orders:*"]}"#;
    let created: Value = client.put("/v1/streams/orders", settings).await.unwrap();
    assert_eq!(created["home"], "a");
    (a, client.stream("orders"))
}

async fn append(orders: &StreamHandle, expect: Expect, event: Draft) -> Appended {
    soon(orders.append(expect, &[event])).await.unwrap()
}

async fn read_all(mut read: ReadStream) -> Vec<StreamMessage> {
    let mut all = Vec::new();
    loop {
        let page = soon(read.next_page()).await.unwrap();
        all.extend(page.messages);
        if page.is_end {
            return all;
        }
    }
}

#[tokio::test]
async fn events_are_appended_at_the_expected_version_and_read_again() {
    let mesh = TestMesh::new();
    let (_a, orders) = with_orders(&mesh).await;
    let pair = [draft("orders:1", "one"), draft("orders:1", "two")];
    let appended = soon(orders.append(Expect::Version(0), &pair)).await.unwrap();
    assert_eq!((appended.number, appended.version, appended.duplicate), (2, 2, false));
    let late = soon(orders.append(Expect::Version(1), &pair)).await.unwrap_err();
    assert!(matches!(late, AppendError::WrongVersion { version: 2, .. }), "{late}");
    append(&orders, Expect::Any, draft("orders:2", "three")).await;
    let of_two_topics = [draft("orders:1", "x"), draft("orders:2", "x")];
    for events in [&of_two_topics[..], &[]] {
        let refused = orders.append(Expect::Any, events).await.unwrap_err();
        assert!(matches!(refused, AppendError::Topic), "{refused}");
    }

    let places = |read: Vec<StreamMessage>| -> Vec<(u64, u64, String)> {
        let place = |each: StreamMessage| (each.number, each.version, each.message.text().unwrap().to_owned());
        read.into_iter().map(place).collect()
    };
    let all = [(1, 1, "one"), (2, 2, "two"), (3, 1, "three")].map(|(n, version, text)| (n, version, text.to_owned()));
    let read = || orders.read();
    assert_eq!(places(read_all(read()).await), all);
    assert_eq!(places(read_all(read().max(1)).await), all);
    assert_eq!(places(read_all(read().after(1)).await), all[1..]);
    assert_eq!(places(read_all(read().last_per_topic()).await), all[1..]);
    assert_eq!(places(read_all(read().patterns([pattern("orders:1")])).await), all[..2]);
}

/// A key in the event itself is known over a restart of the program.
#[tokio::test]
async fn an_event_with_a_key_of_its_own_is_appended_once() {
    let mesh = TestMesh::new();
    let (_a, orders) = with_orders(&mesh).await;
    let mut event = draft("orders:1", "one");
    event.headers.push(IDEMPOTENCY_KEY, "order 1").unwrap();
    let first = append(&orders, Expect::Any, event.clone()).await;
    let again = append(&orders, Expect::Any, event).await;
    assert_eq!((first.number, first.duplicate), (1, false));
    assert_eq!((again.number, again.duplicate), (1, true));
}

/// Goal: programs that change the same topic at once never decide on events that are out of date.
#[tokio::test]
async fn each_update_rests_on_all_events_before() {
    const UPDATES: usize = 20;
    let mesh = TestMesh::new();
    let (_a, orders) = with_orders(&mesh).await;
    let update = async || {
        let topic = draft("orders:1", "").topic;
        for _ in 0..UPDATES {
            let next = |events: &[StreamMessage]| vec![draft("orders:1", events.len().to_string())];
            soon(orders.update(&topic, next)).await.unwrap().unwrap();
        }
    };
    tokio::join!(update(), update());
    let counts = read_all(orders.read()).await.into_iter();
    let counts: Vec<String> = counts.map(|each| each.message.text().unwrap().to_owned()).collect();
    let expected: Vec<String> = (0..2 * UPDATES).map(|count| count.to_string()).collect();
    assert_eq!(counts, expected);
    let topic = draft("orders:1", "").topic;
    assert_eq!(soon(orders.update(&topic, |_| Vec::new())).await.unwrap(), None);
}

/// Goal: connections that are lost cost no event, and none is appended or read twice.
#[tokio::test]
async fn every_event_is_appended_and_read_once_over_a_connection_that_breaks() {
    const EVENTS: u64 = 50;
    let mesh = TestMesh::new();
    let (a, orders) = with_orders(&mesh).await;
    let proxy = CuttingProxy::start(a.addr, vec![1, 20, 400, 2_000]).await;
    let cut = Client::connect(proxy.url.clone()).await.unwrap().stream("orders");
    for version in 0..EVENTS {
        let appended = append(&cut, Expect::Version(version), draft("orders:1", "x")).await;
        assert_eq!(appended.number, version + 1);
    }
    assert_eq!(read_all(orders.read()).await.len() as u64, EVENTS);

    let proxy = CuttingProxy::start(a.addr, vec![600, 3_000, 9_000]).await;
    let cut = Client::connect(proxy.url.clone()).await.unwrap().stream("orders");
    let mut reader = soon(cut.read().follow()).await.unwrap();
    for number in 1..=EVENTS {
        assert_eq!(soon(reader.next()).await.unwrap().unwrap().number, number);
    }
    append(&orders, Expect::Any, draft("orders:2", "new")).await;
    assert_eq!(soon(reader.next()).await.unwrap().unwrap().number, EVENTS + 1);

    let _: Value = a.client().await.delete("/v1/streams/orders").await.unwrap();
    let end = soon(reader.next()).await.unwrap().unwrap_err();
    assert_eq!(end.reason(), Some("unknown_stream"), "{end}");
    assert!(soon(reader.next()).await.is_none());
}

#[tokio::test]
async fn a_draft_is_checked_against_version_1_of_its_event_type_unless_it_names_another() {
    let mesh = TestMesh::new();
    let (a, orders) = with_orders(&mesh).await;
    let client = a.client().await;
    for (field, version) in [("total", 1), ("cents", 2), ("total", 1), ("cents", 2)] {
        let schema = json!({"required": [field]});
        let set = client.set_event_type("paid", &schema, &[pattern("orders:*")]).await;
        assert_eq!(set.unwrap().version, version);
    }
    let newest = client.event_type("paid", NEWEST_VERSION).await.unwrap();
    assert_eq!(client.event_types().await.unwrap(), [newest]);
    let mut paid = Draft::new(Topic::new("orders:7").unwrap(), "paid").json(r#"{"total":12}"#);
    client.publish(Instance::Events, &paid).await.unwrap();
    append(&orders, Expect::Any, paid.clone()).await;
    paid.schema_version = NEWEST_VERSION;
    let refused = client.publish(Instance::Events, &paid).await.unwrap_err().to_string();
    assert!(refused.contains("`/cents`: missing"), "{refused}");
    client.remove_event_type("paid").await.unwrap();
    client.publish(Instance::Events, &paid).await.unwrap();
}
