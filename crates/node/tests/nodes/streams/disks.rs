//! Streams on disks that fail, hang, fill up, or lose the end of a log.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use bellwether::alerts::{AlertView, Severity};
use bellwether::config::Storage;
use bellwether::streams::{Append, AppendError, Expect, StreamError};
use bellwether::{Instance, Node, NodeId};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_store::{Disk, DiskFile, DiskSpace, OsDisk};
use bellwether_tests::deadline::{eventually, patiently, soon, until};
use bellwether_tests::embedded::*;
use tokio::sync::watch;

use crate::streams::copies::{folder_of, wait_until_gone, with_copies};
use crate::streams::elections::{settled, three_voters, voter};
use crate::streams::of_the_mesh::{append, orders, read, settings};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Fault {
    #[default]
    None,
    /// No sync of a file ends.
    Hangs,
    /// Each sync of a file takes long enough for a warning, and not for a move.
    Slow,
    /// No write to a file succeeds.
    ReadOnly,
    /// It shows too little space for a home, and enough for a copy.
    Short,
}

/// The real disk, or one of its files, with a fault that can change.
#[derive(Debug, Clone, Default)]
struct Faulty<T>(T, watch::Sender<Fault>);

impl Faulty<()> {
    fn set(&self, fault: Fault) {
        self.1.send_replace(fault);
    }

    fn wrap(&self, file: io::Result<Box<dyn DiskFile>>) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Faulty(file?, self.1.clone())))
    }
}

impl Disk for Faulty<()> {
    fn space(&self, _: &Path) -> Option<DiskSpace> {
        let (capacity, free) = (64 << 20, 6 << 20);
        (*self.1.borrow() == Fault::Short).then_some(DiskSpace { capacity, free })
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        OsDisk.create_folder(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<(String, u64)>> {
        OsDisk.list(folder)
    }

    fn list_folders(&self, folder: &Path) -> io::Result<Vec<String>> {
        OsDisk.list_folders(folder)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        OsDisk.remove_folder(folder)
    }

    fn create(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wrap(OsDisk.create(file))
    }

    fn open(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        OsDisk.open(file)
    }

    fn open_to_write(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.wrap(OsDisk.open_to_write(file))
    }

    fn exists(&self, file: &Path) -> io::Result<bool> {
        OsDisk.exists(file)
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        OsDisk.remove(file)
    }

    fn rename(&self, file: &Path, to: &Path) -> io::Result<()> {
        OsDisk.rename(file, to)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        OsDisk.sync_folder(folder)
    }
}

impl DiskFile for Faulty<Box<dyn DiskFile>> {
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.read_at(bytes, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        if *self.1.borrow() == Fault::ReadOnly {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        self.0.write_at(bytes, at)
    }

    #[expect(clippy::disallowed_methods, reason = "a disk that hangs blocks its thread")]
    fn sync(&self) -> io::Result<()> {
        if *self.1.borrow() == Fault::Slow {
            std::thread::sleep(Duration::from_millis(2_100));
        }
        // Not for ever: a test that fails has to end.
        for _ in (0..6_000).take_while(|_| *self.1.borrow() == Fault::Hangs) {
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
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let [a, b, c] = with_home_on(&lab, disk.clone()).await;
    let has_it = |node: &str| {
        let files = fs::read_dir(folder_of(&lab, node).unwrap()).unwrap().flatten();
        let mut contents = files.filter_map(|file| fs::read(file.path()).ok());
        contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("side by side"))
    };
    disk.set(Fault::Hangs);
    let mut appending = Box::pin(append(&a, "side by side", Expect::Any));
    tokio::select! {
        answer = &mut appending => panic!("answered before the sync of the home: {answer:?}"),
        () = until("the holders have the message", || has_it("b") && has_it("c")) => {}
    }
    assert_eq!(read(&b).await, ["1 one"]);
    disk.set(Fault::None);
    appending.await.unwrap();
    assert_eq!(read(&b).await, ["1 one", "2 side by side"]);
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_stream_leaves_a_disk_that_hangs() {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let [a, b, c] = with_home_on(&lab, disk.clone()).await;
    disk.set(Fault::Hangs);
    expect_other_home(&b).await;
    disk.set(Fault::None);
    settled(&a, "abc").await;
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    assert_eq!(a.streams().list().len(), 1, "what was never answered leaves no branch");
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

async fn stop_all<const N: usize>(nodes: [Node; N]) {
    for node in nodes {
        node.shutdown().await;
    }
}

fn home(node: &Node) -> NodeId {
    node.streams().get(&orders()).unwrap().home
}

/// Lets a write that is no append be the first to meet a fault. Its own outcome does not matter.
async fn expect_other_home_after(fault: Fault, write: impl AsyncFnOnce(&Node)) {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let [a, b, c] = with_home_on(&lab, disk.clone()).await;
    disk.set(fault);
    let is_moved = patiently("another voter is the home", async || {
        (home(&b) != *a.id()).then_some(())
    });
    let writing = async {
        write(&a).await;
        std::future::pending().await
    };
    tokio::select! {
        () = is_moved => {}
        () = writing => {}
    }
    let is_appended = async || b.streams().append(&orders(), second()).await.is_ok();
    eventually("the append is answered", is_appended).await;
    disk.set(Fault::None);
    settled(&a, "abc").await;
    stop_all([a, b, c]).await;
}

#[tokio::test]
async fn a_stream_leaves_a_disk_that_is_read_only_or_hangs_whichever_write_comes_first() {
    let purge = async |node: &Node| drop(node.streams().remove_message(&orders(), 7).await);
    let change = async |node: &Node| {
        let mut settings = with_copies(2);
        settings.max_messages = Some(100);
        drop(node.streams().set(&orders(), settings).await);
    };
    let appending = async |node: &Node| drop(node.streams().append(&orders(), second()).await);
    tokio::join!(
        expect_other_home_after(Fault::ReadOnly, appending),
        expect_other_home_after(Fault::ReadOnly, change),
        expect_other_home_after(Fault::Hangs, purge),
    );
}

#[tokio::test]
async fn a_stream_is_moved_while_its_disk_hangs_and_the_append_that_hangs_gets_an_answer() {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let [a, b, c] = with_home_on(&lab, disk.clone()).await;
    disk.set(Fault::Hangs);
    let (at_a, at_b, name) = (a.streams(), b.streams(), orders());
    let (appended, moved) = tokio::join!(at_a.append(&name, second()), at_b.move_to(&name, c.id()));
    assert!(matches!(appended, Err(AppendError::NotStored(_))), "{appended:?}");
    moved.unwrap();
    assert_eq!(home(&b), *c.id());
    disk.set(Fault::None);
    stop_all([a, b, c]).await;
}

#[tokio::test]
async fn a_stream_goes_only_to_the_voter_that_has_room() {
    let (lab, disks) = (Lab::default(), [(); 2].map(|()| Faulty::<()>::default()));
    let start = async |name, seeds: &[&Node], disk: &Faulty<()>| {
        let builder = lab.joining(name, seeds).stream_votes(true);
        builder.disk(Arc::new(disk.clone())).start().await.unwrap()
    };
    let a = start("a", &[], &disks[0]).await;
    let (b, c) = (
        start("b", &[&a], &disks[1]).await,
        start("c", &[&a], &Faulty::default()).await,
    );
    let [a, b, c] = linked([a, b, c]).await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    settled(&b, "abc").await;
    disks.iter().for_each(|disk| disk.set(Fault::Short));
    expect_other_home(&b).await;
    assert_eq!(home(&b), *c.id());
    settled(&b, "abc").await;
    let refused = b.streams().move_to(&orders(), b.id()).await.unwrap_err();
    assert!(refused.to_string().contains("has no room"), "{refused}");

    disks[0].set(Fault::None);
    settled(&b, "abc").await;
    c.shutdown().await;
    append(&b, "three", Expect::Version(2)).await.unwrap();
    assert_eq!((home(&b), b.streams().elections_won()), (a.id().clone(), 0));
    stop_all([a, b]).await;
}

#[tokio::test]
async fn without_voters_a_disk_that_is_read_only_refuses_a_move_and_is_still_read() {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let a = lab.builder("a").disk(Arc::new(disk.clone())).start().await.unwrap();
    let b = lab.joining("b", &[&a]).start().await.unwrap();
    let [a, b] = linked([a, b]).await;
    a.streams().set(&orders(), settings()).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    disk.set(Fault::ReadOnly);
    append(&a, "two", Expect::Version(1)).await.unwrap_err();

    let refused = soon("an answer", b.streams().move_to(&orders(), b.id()))
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("a move has to write at `a`"), "{refused}");
    assert_eq!(read(&b).await, ["1 one"]);
    disk.set(Fault::None);
    stop_all([a, b]).await;
}

#[tokio::test]
async fn a_stream_whose_files_cannot_be_created_does_not_stay() {
    let lab = Lab::default();
    let (mut has_failed, mut operations) = (0, 0..);
    loop {
        let disk = RecordedDisk::default();
        let a = lab.builder("a").disk(Arc::new(disk.clone())).start().await.unwrap();
        disk.fail_sync_after(operations.next().unwrap());
        let is_created = a.streams().set(&orders(), settings()).await.is_ok();
        assert_eq!(a.streams().get(&orders()).is_some(), is_created, "{operations:?}");
        a.shutdown().await;
        if is_created {
            break;
        }
        has_failed += 1;
    }
    assert!(has_failed > 1, "the first sync is that of the definition");
}

fn open_alert(node: &Node, key: &str) -> Option<AlertView> {
    node.alerts().open().into_iter().find(|alert| alert.key == key)
}

fn disk_alert(node: &Node) -> Option<AlertView> {
    open_alert(node, "disk_failing:a")
}

#[tokio::test]
async fn a_slow_disk_raises_a_warning_and_keeps_its_streams() {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let a = lab.builder("a").disk(Arc::new(disk.clone()));
    let a = a.integration(|settings| (settings.enabled, settings.report_health) = (true, false));
    let a = a.start().await.unwrap();
    a.streams().set(&orders(), settings()).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();

    disk.set(Fault::Slow);
    append(&a, "two", Expect::Version(1)).await.unwrap();
    append(&a, "three", Expect::Version(2)).await.unwrap();
    disk.set(Fault::None);
    let alert = patiently("the warning", async || open_alert(&a, "disk_slow:a")).await;
    assert_eq!(alert.severity, Severity::Warning);
    assert!(a.snapshot().problems[0].starts_with("its disk is slow"));
    assert!(disk_alert(&a).is_none());
    a.shutdown().await;
}

#[tokio::test]
async fn all_nodes_hear_that_appends_fail_without_another_voter_until_the_disk_works_again() {
    let (lab, disk) = (Lab::default(), Faulty::<()>::default());
    let reporting = |name, seeds: &[&Node]| {
        let builder = lab.joining(name, seeds);
        builder.integration(|settings| (settings.enabled, settings.report_health) = (true, false))
    };
    let b = reporting("b", &[]).start().await.unwrap();
    let a = reporting("a", &[&b]).disk(Arc::new(disk.clone()));
    let a = a.instance(Instance::Alerts, |settings| settings.storage = Storage::Disk);
    let [a, b] = linked([a.start().await.unwrap(), b]).await;
    a.streams().set(&orders(), settings()).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();

    disk.set(Fault::ReadOnly);
    let is_refused = || a.publish(Instance::Alerts, &draft("other", "of a program")).is_err();
    until("the instance with the alerts refuses messages", is_refused).await;
    append(&b, "two", Expect::Version(1)).await.unwrap_err();
    let alert = patiently("the alert", async || disk_alert(&b)).await;
    assert_eq!(alert.severity, Severity::Critical);
    let expected = "appends to orders fail, because the disk of a fails: ";
    assert!(alert.title.starts_with(expected), "{}", alert.title);
    assert!(a.snapshot().problems[0].starts_with("its disk fails: "));

    disk.set(Fault::None);
    patiently("the alert ends", async || disk_alert(&b).is_none().then_some(())).await;
    append(&b, "two", Expect::Version(1)).await.unwrap();
    assert_eq!(a.internals().disk_trouble(), None);
    stop_all([a, b]).await;
}

/// Has `a` and `b` commit a message that `c` misses, and then damages it at `b`. Returns `b` and `c` without `a`.
async fn lose_an_answered_message(lab: &Lab, damage: fn(&mut Vec<u8>, usize)) -> [Node; 2] {
    let [a, b, c] = three_voters(lab).await;
    append(&a, "one", Expect::Version(0)).await.unwrap();
    settled(&b, "abc").await;
    c.shutdown().await;
    wait_until_gone(&a, "c").await;
    append(&a, "answered", Expect::Version(1)).await.unwrap();
    stop_all([b, a]).await;
    let files = fs::read_dir(folder_of(lab, "b").unwrap()).unwrap().flatten();
    let damaged = files.filter_map(|file| {
        let mut bytes = fs::read(file.path()).ok()?;
        let at = bytes.windows(8).position(|part| part == b"answered")?;
        damage(&mut bytes, at);
        fs::write(file.path(), bytes).ok()
    });
    assert_eq!(damaged.count(), 1);
    let b = voter(lab, "b", &[]).await;
    let c = voter(lab, "c", &[&b]).await;
    let [b, c] = linked([b, c]).await;
    let second = append(&c, "in its place", Expect::Version(1)).await;
    assert!(
        matches!(second, Err(AppendError::Stream(StreamError::HomeAway { .. }))),
        "{second:?}"
    );
    [b, c]
}

#[tokio::test]
async fn a_voter_with_a_damaged_last_message_waits_for_the_one_that_has_it() {
    let lab = Lab::default();
    let [b, c] = lose_an_answered_message(&lab, |bytes, at| bytes[at] ^= 1).await;
    let a = voter(&lab, "a", &[&b]).await;
    settled(&c, "abc").await;
    a.shutdown().await;
    assert_eq!(read(&c).await, ["1 one", "2 answered"]);
    stop_all([b, c]).await;
}

#[tokio::test]
async fn an_operator_can_accept_that_a_log_was_cut_short_and_the_lost_message_is_kept_in_a_branch() {
    let lab = Lab::default();
    let [b, c] = lose_an_answered_message(&lab, |bytes, at| bytes.truncate(at)).await;
    c.streams().move_accepting_loss(&orders(), c.id()).await.unwrap();
    assert_eq!(read(&b).await, ["1 one"]);
    let a = voter(&lab, "a", &[&b]).await;
    until("the branch is there", || c.streams().list().len() == 2).await;
    stop_all([a, b, c]).await;
}
