//! What the next home of a stream has ready, and how it takes over from a home whose disk fails.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use bellwether::streams::{Append, Expect, MAX_APPENDED, ReadStream};
use bellwether::{Node, Pattern};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_store::{Disk, DiskFile, OsDisk};
use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::embedded::*;

use crate::streams::copies::{folder_of, with_copies};
use crate::streams::elections::{settled, three_voters, voter};
use crate::streams::of_the_mesh::{append, orders, read};

/// Sets each of 40,000 topics once, beginning with the one of this number.
async fn set_topics(node: &Node, first: usize, text: &str) {
    for first in (first..first + 40_000).step_by(MAX_APPENDED) {
        let message = |nth: usize| draft(&format!("orders:{nth}"), text);
        let rest = first + 1..first + MAX_APPENDED;
        let all = rest.fold(Append::new(message(first), Expect::Any), |all, nth| {
            all.and(message(nth), Expect::Any)
        });
        node.streams().append(&orders(), all).await.unwrap();
    }
}

fn index_of(lab: &Lab, node: &str) -> BTreeSet<String> {
    let files = fs::read_dir(folder_of(lab, node).unwrap().join("topics"))
        .into_iter()
        .flatten();
    let names = files.flatten().map(|file| file.file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".topics")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_home_goes_on_with_the_index_of_its_copy_and_the_same_figures() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    let mut settings = with_copies(2);
    settings.max_messages_per_topic = Some(1);
    a.streams().set(&orders(), settings).await.unwrap();
    set_topics(&a, 0, "old").await;
    set_topics(&a, 35_000, "newer").await;
    until("the holders have an index", || {
        ["b", "c"].iter().all(|node| !index_of(&lab, node).is_empty())
    })
    .await;
    let indexes = [index_of(&lab, "b"), index_of(&lab, "c")];
    let purged = a
        .streams()
        .purge(&orders(), Some(Pattern::new("orders:7").unwrap()), None)
        .await;
    assert_eq!(purged.unwrap(), 1);
    append(&a, "newest", Expect::Version(1)).await.unwrap();

    let state = async |node: &Node| {
        let figures = eventually("the figures", async || node.streams().figures(&orders()).await.ok()).await;
        let some = ["orders:1", "orders:7", "orders:8", "orders:36000"].map(|topic| Pattern::new(topic).unwrap());
        let page = node.streams().read(&orders(), &ReadStream::new(some)).await.unwrap();
        let found = page.messages.iter().map(|message| (message.number, message.version));
        (figures.messages, figures.bytes, Vec::from_iter(found))
    };
    let before = state(&a).await;
    assert_eq!(
        (before.0, &before.2[..]),
        (74_999, &[(9, 1), (41_001, 2), (80_001, 2)][..])
    );
    let figures = a.streams().figures(&orders()).await.unwrap();
    assert!(
        figures.home_file_bytes.unwrap() < figures.file_bytes / 2,
        "a voter counts its share"
    );
    a.shutdown().await;
    assert_eq!(state(&b).await, before);
    assert_eq!(
        [index_of(&lab, "b"), index_of(&lab, "c")],
        indexes,
        "neither is made again"
    );

    // The former home keeps its own, although the purges are numbered anew.
    assert!(b.streams().remove_message(&orders(), 9).await.unwrap());
    let (a, before) = (voter(&lab, "a", &[&b]).await, state(&b).await);
    let index = index_of(&lab, "a");
    settled(&b, "abc").await;
    b.streams().move_to(&orders(), a.id()).await.unwrap();
    assert_eq!((state(&a).await, before.0), (before.clone(), 74_998));
    assert!(!index.is_empty() && index.is_subset(&index_of(&lab, "a")));
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

/// The real disk. While the flag is set, no sync of a file ends.
#[derive(Debug)]
struct Hanging<T>(T, Arc<AtomicBool>);

impl Hanging<OsDisk> {
    fn wrap(&self, file: io::Result<Box<dyn DiskFile>>) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Hanging(file?, self.1.clone())))
    }
}

impl Disk for Hanging<OsDisk> {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.0.create_folder(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<(String, u64)>> {
        self.0.list(folder)
    }

    fn list_folders(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.0.list_folders(folder)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        self.0.remove_folder(folder)
    }

    fn create(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wrap(self.0.create(file))
    }

    fn open(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.0.open(file)
    }

    fn open_to_write(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wrap(self.0.open_to_write(file))
    }

    fn exists(&self, file: &Path) -> io::Result<bool> {
        self.0.exists(file)
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        self.0.remove(file)
    }

    fn rename(&self, file: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(file, to)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        self.0.sync_folder(folder)
    }
}

impl DiskFile for Hanging<Box<dyn DiskFile>> {
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.read_at(bytes, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.write_at(bytes, at)
    }

    #[expect(clippy::disallowed_methods, reason = "a disk that hangs blocks its thread")]
    fn sync(&self) -> io::Result<()> {
        // Not for ever: a test that fails has to end.
        for _ in (0..6_000).take_while(|_| self.1.load(Ordering::Relaxed)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.0.sync()
    }
}

/// Three voters of a stream with one message. Its home is the first one, and has this disk.
async fn with_home_on(lab: &Lab, disk: impl Disk + 'static) -> [Node; 3] {
    let a = lab
        .builder("a")
        .stream_votes(true)
        .disk(Arc::new(disk))
        .start()
        .await
        .unwrap();
    let (b, c) = (voter(lab, "b", &[&a]).await, voter(lab, "c", &[&a]).await);
    let [a, b, c] = linked([a, b, c]).await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    settled(&b, "abc").await;
    [a, b, c]
}

/// An attempt that has failed may still be in the stream, so all have one key.
fn second() -> Append {
    Append::new(draft("orders:1", "two"), Expect::Version(1)).key("second")
}

/// Appends at a node until another home has taken the message.
async fn expect_other_home(node: &Node) {
    eventually("the append is answered", async || {
        node.streams().append(&orders(), second()).await.is_ok()
    })
    .await;
    assert_eq!(read(node).await, ["1 one", "2 two"]);
    assert_ne!(node.streams().get(&orders()).unwrap().home.as_str(), "a");
}

#[tokio::test]
async fn a_stream_leaves_a_disk_that_has_failed() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let [a, b, c] = with_home_on(&lab, disk.clone()).await;
    disk.fail_sync_after(0);
    assert!(a.streams().append(&orders(), second()).await.is_err());
    expect_other_home(&b).await;
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn holders_sync_beside_the_home_and_the_answer_waits_for_the_home() {
    let (lab, hangs) = (Lab::default(), Arc::new(AtomicBool::new(false)));
    let [a, b, c] = with_home_on(&lab, Hanging(OsDisk, hangs.clone())).await;
    let has_it = |node: &str| {
        let files = fs::read_dir(folder_of(&lab, node).unwrap()).unwrap().flatten();
        let mut contents = files.filter_map(|file| fs::read(file.path()).ok());
        contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("side by side"))
    };
    hangs.store(true, Ordering::Relaxed);
    let mut appending = Box::pin(append(&a, "side by side", Expect::Any));
    tokio::select! {
        answer = &mut appending => panic!("answered before the sync of the home: {answer:?}"),
        () = until("the holders have the message", || has_it("b") && has_it("c")) => {}
    }
    assert_eq!(read(&b).await, ["1 one"]);
    hangs.store(false, Ordering::Relaxed);
    appending.await.unwrap();
    assert_eq!(read(&b).await, ["1 one", "2 side by side"]);
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_stream_leaves_a_disk_that_hangs() {
    let (lab, hangs) = (Lab::default(), Arc::new(AtomicBool::new(false)));
    let [a, b, c] = with_home_on(&lab, Hanging(OsDisk, hangs.clone())).await;
    hangs.store(true, Ordering::Relaxed);
    expect_other_home(&b).await;
    hangs.store(false, Ordering::Relaxed);
    settled(&a, "abc").await;
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    assert_eq!(a.streams().list().len(), 1, "what was never answered leaves no branch");
    for node in [a, b, c] {
        node.shutdown().await;
    }
}
