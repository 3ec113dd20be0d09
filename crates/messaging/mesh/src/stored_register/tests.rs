use bellwether_message::{NodeId, Timestamp};
use bellwether_store::recorded_disk::RecordedDisk;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::*;
use crate::records::agreement::{Part, Parts, SharedRecords};
use crate::records::listing;

type Stored = Arc<StoredRegister<Register>>;

impl SharedRecords for Stored {
    const TOPIC: &'static str = "$bw:state";
    const EVENT: &'static str = "state_known";

    fn summary(&self) -> Summary {
        StoredRegister::summary(self)
    }

    fn list(&self, listing: &mut Listing<'_>) {
        StoredRegister::list(self, listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.write().learn_all(part.take(Register::LIST));
    }
}

impl RegisterState for Register {
    const JOURNAL: &'static str = "state";
    const LIST: &'static str = "records";

    fn register(&self) -> &Register {
        self
    }

    fn register_mut(&mut self) -> &mut Register {
        self
    }

    fn learn(&mut self, records: Vec<Record>) -> bool {
        self.learn_all(records)
    }
}

fn folder() -> StateFolder {
    StateFolder::endpoints("/data".as_ref())
}

fn in_memory(disk: &RecordedDisk) -> Stored {
    StoredRegister::new(Register::default(), Arc::new(disk.clone()), folder())
}

fn loaded(disk: &RecordedDisk) -> Stored {
    let register = in_memory(disk);
    register.load().unwrap();
    register
}

fn set(register: &Stored, key: &str) {
    let (node, at) = (NodeId::new("a").unwrap(), Timestamp::from_millis(7));
    register.write().set(key, Some(json!(1)), &node, at).unwrap();
    register.notify();
}

/// The keys that a node finds after a restart.
fn keys_on(disk: &RecordedDisk) -> Vec<String> {
    loaded(disk).read().records().map(|record| record.key.clone()).collect()
}

fn keep_stored(register: &Stored) -> (CancellationToken, JoinHandle<()>) {
    let (register, stop) = (register.clone(), CancellationToken::new());
    let token = stop.clone();
    (token, tokio::spawn(async move { register.keep_stored(&stop).await }))
}

/// Fails instead of waiting forever.
async fn stored(register: &Stored) -> Result<(), String> {
    timeout(RETRY_AFTER / 2, register.stored()).await.unwrap()
}

#[tokio::test]
async fn each_start_keeps_the_earlier_records_and_writes_only_after_a_change() {
    let disk = RecordedDisk::default();
    for keys in [["a", "b"], ["c", "d"]] {
        let operations = disk.operation_count();
        let register = loaded(&disk);
        register.store().await.unwrap();
        assert_eq!(disk.operation_count(), operations);
        for key in keys {
            set(&register, key);
            register.store().await.unwrap();
        }
    }
    assert_eq!(keys_on(&disk), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn the_disk_and_other_nodes_get_the_same_json() {
    let disk = RecordedDisk::default();
    let register = loaded(&disk);
    set(&register, "x");
    register.store().await.unwrap();
    let record = json!({"key": "x", "version": 7, "node": "a", "value": 1, "at": Timestamp::from_millis(7)});
    let parse = |record: &[u8]| serde_json::from_slice::<serde_json::Value>(record).ok();
    let (_, on_disk) = Journal::open(Arc::new(disk), folder(), "state", parse).unwrap();
    assert_eq!(json!(on_disk), json!([record]));
    let mut parts = Parts::new(1024);
    listing::add_all(&register, &mut parts);
    assert_eq!(json!(parts.finish()), json!([{"digest": 0, "records": [record]}]));
}

#[tokio::test]
async fn a_change_is_stored_by_the_call_after_an_error_but_not_after_closing() {
    let disk = RecordedDisk::default();
    let register = loaded(&disk);
    set(&register, "a");
    disk.set_full(true);
    assert!(register.store().await.is_err());
    disk.set_full(false);
    register.store().await.unwrap();
    register.close();
    set(&register, "b");
    assert_eq!(register.store().await.unwrap_err().to_string(), "the node has stopped");
    assert_eq!(keys_on(&disk), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_the_disk_has_refused_is_written_later_or_at_the_stop() {
    for stops_meanwhile in [false, true] {
        let (disk, began) = (RecordedDisk::default(), Instant::now());
        let register = loaded(&disk);
        let (stop, task) = keep_stored(&register);
        disk.set_full(true);
        set(&register, "a");
        assert!(stored(&register).await.is_err());
        disk.set_full(false);
        if stops_meanwhile {
            stop.cancel();
            task.await.unwrap();
            assert!(began.elapsed() < RETRY_AFTER);
        } else {
            sleep(2 * RETRY_AFTER).await;
        }
        assert_eq!(stored(&register).await, Ok(()));
        assert_eq!(keys_on(&disk), ["a"]);
    }
}

#[tokio::test(start_paused = true)]
async fn callers_wait_for_the_disk_until_the_stop() {
    let disk = RecordedDisk::default();
    let register = loaded(&disk);
    let (stop, task) = keep_stored(&register);
    for (key, expected) in [("a", &["a"][..]), ("b", &["a", "b"])] {
        set(&register, key);
        assert_eq!(stored(&register).await, Ok(()));
        assert_eq!(keys_on(&disk), expected);
    }
    stop.cancel();
    task.await.unwrap();
    set(&register, "c");
    assert_eq!(stored(&register).await, Err("the node is stopping".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_journal_that_cannot_be_read_is_left_alone() {
    let disk = RecordedDisk::default();
    let earlier = loaded(&disk);
    set(&earlier, "a");
    earlier.store().await.unwrap();
    let register = in_memory(&disk);
    disk.set_exhausted(true);
    let unreadable = register.load().unwrap_err().to_string();
    disk.set_exhausted(false);
    set(&register, "b");
    assert_eq!(register.store().await.unwrap_err().to_string(), unreadable);
    let _task = keep_stored(&register);
    assert_eq!(stored(&register).await, Ok(()));
    assert_eq!(keys_on(&disk), ["a"]);
}
