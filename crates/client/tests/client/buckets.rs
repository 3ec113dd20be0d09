//! Key-value buckets: values under conditions, and watching them.

use std::time::Duration;

use bellwether_client::{BucketChange, BucketHandle, StreamItem};
use serde_json::Value;

use crate::test_mesh::{ServedNode, TestMesh, soon};

async fn with_settings(mesh: &TestMesh) -> (ServedNode, BucketHandle) {
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    let created: Value = client.put("/v1/kv/settings", "{}").await.unwrap();
    assert_eq!(created["history"], 1);
    (a, client.bucket("settings"))
}

#[tokio::test]
async fn values_are_set_under_a_condition_and_read_again() {
    let mesh = TestMesh::new();
    let (_a, settings) = with_settings(&mesh).await;
    assert_eq!(soon(settings.get("ui.theme")).await.unwrap(), None);
    assert_eq!(soon(settings.set_if("ui.theme", 0, "dark")).await.unwrap(), Some(1));
    assert_eq!(soon(settings.set_if("ui.theme", 0, "light")).await.unwrap(), None);
    assert_eq!(soon(settings.set("db", "x")).await.unwrap(), 2);
    assert_eq!(soon(settings.set_if("ui.theme", 1, "light")).await.unwrap(), Some(3));
    let theme = soon(settings.get("ui.theme")).await.unwrap().unwrap();
    assert_eq!((theme.revision, theme.message.text().unwrap()), (3, "light"));
    let all = soon(settings.read("*")).await.unwrap();
    let keys: Vec<_> = all.iter().map(|value| value.key.as_str()).collect();
    assert_eq!(keys, ["db", "ui.theme"]);
    assert!(soon(settings.remove("db")).await.unwrap());
    assert!(!soon(settings.remove("db")).await.unwrap());
    assert!(soon(settings.set("a b", "x")).await.is_err());
}

#[tokio::test]
async fn a_watch_has_the_values_and_then_each_change() {
    let mesh = TestMesh::new();
    let (_a, settings) = with_settings(&mesh).await;
    soon(settings.set("ui.theme", "dark")).await.unwrap();
    let mut changes = soon(settings.watch()).await.unwrap();
    let next = async |changes: &mut bellwether_client::BucketWatch| soon(changes.next()).await.unwrap().unwrap();
    let BucketChange::Set(theme) = next(&mut changes).await else {
        panic!("the value that is there comes first")
    };
    assert_eq!((theme.key.as_str(), theme.revision), ("ui.theme", 1));
    soon(settings.remove("ui.theme")).await.unwrap();
    let removed = next(&mut changes).await;
    let expected = BucketChange::Removed {
        key: "ui.theme".to_owned(),
        revision: 2,
    };
    assert_eq!(removed, expected);
}

#[tokio::test]
async fn a_lock_is_free_once_its_holder_gives_it_back_or_stops_to_renew_it() {
    let mesh = TestMesh::new();
    let (_a, settings) = with_settings(&mesh).await;
    let mut changes = soon(settings.watch()).await.unwrap();
    let long = settings.clone().max_age(Duration::from_secs(600));
    let taken = soon(long.set_if("job", 0, "one")).await.unwrap().unwrap();
    assert_eq!(soon(long.set_if("job", 0, "two")).await.unwrap(), None);
    let short = settings.max_age(Duration::from_secs(1));
    let renewed = soon(short.set_if("job", taken, "one")).await.unwrap().unwrap();
    while !matches!(
        soon(changes.next()).await.unwrap().unwrap(),
        BucketChange::Removed { .. }
    ) {}
    let next = soon(long.set_if("job", 0, "two")).await.unwrap().unwrap();
    assert!(!soon(long.remove_if("job", renewed)).await.unwrap());
    assert!(soon(long.remove_if("job", next)).await.unwrap());
}

#[tokio::test]
async fn a_reader_learns_of_removed_messages_and_of_another_stream() {
    let mesh = TestMesh::new();
    let (a, settings) = with_settings(&mesh).await;
    for value in ["one", "two"] {
        soon(settings.set("k", value)).await.unwrap();
    }
    let client = a.client().await;
    let stream = client.stream("KV_settings");
    let mut reader = soon(stream.read().follow()).await.unwrap();
    let notice = soon(reader.next_item()).await.unwrap().unwrap();
    assert!(
        matches!(notice, StreamItem::Removed(removed) if removed.is_replaced),
        "{notice:?}"
    );
    assert_eq!(soon(reader.next()).await.unwrap().unwrap().number, 2);
    let lineage = reader.lineage().unwrap();
    let mut resumed = stream.read().resume_after(2, lineage);
    assert!(soon(resumed.next_page()).await.unwrap().is_end);
    client.delete::<Value>("/v1/kv/settings").await.unwrap();
    client.put::<Value>("/v1/kv/settings", "{}").await.unwrap();
    assert_eq!(
        soon(resumed.next_page()).await.unwrap_err().reason(),
        Some("other_lineage")
    );
    assert_eq!(
        soon(stream.read().after(9).next_page()).await.unwrap().beyond_end,
        Some(2)
    );
}
