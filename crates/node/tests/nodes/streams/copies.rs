//! Streams with copies, and streams that get another home.

use std::fs;
use std::path::{Path, PathBuf};

use bellwether::streams::{
    Append, AppendError, Expect, MoveError, ReadStream, SetOptions, SetStreamError, StreamError, StreamName,
    StreamSettings,
};
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Node, NodeId};
use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::embedded::*;

use crate::streams::of_the_mesh::{INSTANCE, append, next, orders, read, settings};

pub(crate) fn with_copies(copies: usize) -> StreamSettings {
    let mut settings = settings();
    settings.copies = copies;
    settings
}

/// Gives the stream fewer copies, which `Streams::set` never does.
pub(crate) async fn lower_copies(node: &Node, copies: usize) -> Result<(), SetStreamError> {
    let streams = node.streams();
    streams
        .set_with(&orders(), with_copies(copies), SetOptions::default())
        .await
        .map(drop)
}

/// Waits until a node knows that the stream has this many holders, and returns them.
pub(crate) async fn holders(node: &Node, count: usize) -> Vec<NodeId> {
    let listed = async || Some(node.streams().get(&orders())?.holders).filter(|holders| holders.len() == count);
    eventually("the holders are listed", listed).await
}

/// The folder of the only stream of which a node has files.
pub(crate) fn folder_of(lab: &Lab, node: &str) -> Option<PathBuf> {
    let folders = fs::read_dir(lab.folder().join(node).join("streams").join(node)).ok()?;
    let folder = folders.flatten().find(|entry| entry.file_name().len() == 16)?;
    Some(folder.path())
}

/// Stops a node, and deletes its disk.
pub(crate) async fn lose(lab: &Lab, node: Node) {
    stop_in_place(&node).await;
    fs::remove_dir_all(lab.folder().join(node.id().as_str())).unwrap();
}

/// Stops a node that hands over no stream, as if it had crashed after its last write.
async fn stop_in_place(node: &Node) {
    let mesh = node.internals().mesh().unwrap();
    mesh.announce_parting(bellwether_mesh::Parting::StopsWithAll, None)
        .await;
    node.shutdown().await;
}

pub(crate) async fn wait_until_gone(node: &Node, gone: &str) {
    let is_gone = || node.members().iter().all(|member| member.node.as_str() != gone);
    until("the node has left", is_gone).await;
}

pub(crate) fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        match entry.path().is_dir() {
            true => copy_folder(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

/// Stops the node `a`, keeps a backup of its streams, and starts it again.
async fn back_up(lab: &Lab, a: Node, seed: &Node) -> Node {
    stop_in_place(&a).await;
    copy_folder(&lab.folder().join("a/streams"), &lab.folder().join("backup"));
    lab.start("a", &[seed]).await
}

/// Stops the node `a`, and puts the backup in place of its streams.
async fn go_back(lab: &Lab, a: Node) {
    stop_in_place(&a).await;
    let streams = lab.folder().join("a/streams");
    fs::remove_dir_all(&streams).unwrap();
    fs::rename(lab.folder().join("backup"), streams).unwrap();
}

pub(crate) fn billing() -> GroupName {
    GroupName::new("billing").unwrap()
}

pub(crate) fn set_billing(node: &Node) {
    let mut settings = GroupSettings::of_stream(orders());
    settings.begin = GroupBegin::Earliest;
    node.set_group(&billing(), settings).unwrap();
}

#[tokio::test]
async fn a_stream_goes_on_from_its_copy_when_its_home_is_lost() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    for (version, text) in ["one", "two", "three"].into_iter().enumerate() {
        append(&b, text, Expect::Version(version as u64)).await.unwrap();
    }
    let keyed = Append::new(draft("orders:1", "four"), Expect::Any).key("k");
    c.streams().append(&orders(), keyed.clone()).await.unwrap();
    assert!(b.streams().remove_message(&orders(), 2).await.unwrap());
    let holder = holders(&b, 1).await.remove(0);
    // The new home has no copy, and fetches it.
    let other = if holder == *b.id() { &c } else { &b };
    let mut reader = other
        .streams()
        .follow(&orders(), ReadStream::new([]).after(4))
        .await
        .unwrap();
    let err = c.streams().move_lost_to(&orders(), other.id()).await.unwrap_err();
    assert!(matches!(err, MoveError::HomeIsRunning { .. }), "{err}");

    lose(&lab, a).await;
    wait_until_gone(other, "a").await;
    b.publish(INSTANCE, &draft("orders:2", "meanwhile")).unwrap();
    soon("the move", c.streams().move_lost_to(&orders(), other.id()))
        .await
        .unwrap();
    assert_eq!(next(&mut reader).await, "5 meanwhile");
    let repeated = c.streams().append(&orders(), keyed).await.unwrap();
    assert_eq!((repeated.last, repeated.is_repeated), (4, true));
    assert_eq!(append(&b, "six", Expect::Version(4)).await.unwrap(), 6);
    assert_eq!(read(&c).await, ["1 one", "3 three", "4 four", "5 meanwhile", "6 six"]);
    assert_eq!(b.streams().figures(&orders()).await.unwrap().messages, 5);
    assert_eq!(holders(other, 1).await, [holder]);
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn a_home_with_an_empty_or_older_disk_gets_its_stream_back() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    lose(&lab, a).await;
    let (a, streams, name) = (lab.start("a", &[&b]).await, b.streams(), orders());
    // Before it has heard of the stream: a program sets it at each start, and another node asks for it.
    let setting = async { a.streams().set(&name, with_copies(1)).await };
    let (is_new, figures) = tokio::join!(setting, streams.figures(&name));
    assert!(!is_new.unwrap());
    assert!(!matches!(figures, Err(StreamError::Unknown { .. })), "{figures:?}");
    assert_eq!(append(&a, "two", Expect::Version(1)).await.unwrap(), 2);

    let a = back_up(&lab, a, &b).await;
    assert_eq!(append(&a, "three", Expect::Version(2)).await.unwrap(), 3);
    go_back(&lab, a).await;
    // The holder starts later than the home waits for it.
    b.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    let b = lab.start("b", &[&a]).await;
    eventually("it is restored", async || read(&a).await.len() == 3).await;
    assert_eq!(append(&b, "four", Expect::Version(3)).await.unwrap(), 4);

    let a = back_up(&lab, a, &b).await;
    assert!(a.streams().remove_message(&orders(), 2).await.unwrap());
    go_back(&lab, a).await;
    let a = lab.start("a", &[&b]).await;
    assert_eq!(read(&a).await, ["1 one", "3 three", "4 four"]);

    let a = back_up(&lab, a, &b).await;
    append(&a, "five", Expect::Any).await.unwrap();
    a.streams().purge(&orders(), None, None).await.unwrap();
    go_back(&lab, a).await;
    let a = lab.start("a", &[&b]).await;
    assert_eq!(append(&a, "six", Expect::Version(0)).await.unwrap(), 6);
    assert_eq!(read(&a).await, ["6 six"]);
    assert_eq!(a.streams().list().len(), 1, "nothing has branched");
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_backup_from_before_a_stream_had_copies_is_completed_from_them() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    let a = back_up(&lab, a, &b).await;
    wait_until_linked([&a, &b]).await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    go_back(&lab, a).await;
    let a = lab.start("a", &[&b]).await;
    eventually("it is restored", async || read(&a).await == ["1 one"]).await;
    assert_eq!(append(&a, "two", Expect::Version(1)).await.unwrap(), 2);
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_holder_takes_over_a_stream_whose_messages_are_all_removed() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    // As a queue does it: the file stays.
    assert!(a.streams().remove_message(&orders(), 1).await.unwrap());
    lose(&lab, a).await;
    wait_until_gone(&b, "a").await;
    soon("the move", b.streams().move_lost_to(&orders(), b.id()))
        .await
        .unwrap();
    lower_copies(&b, 0).await.unwrap();
    assert_eq!(append(&b, "two", Expect::Any).await.unwrap(), 2);
    b.shutdown().await;
}

#[tokio::test]
async fn of_two_copies_that_differ_one_goes_on_and_the_other_branches() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    append(&a, "one", Expect::Any).await.unwrap();
    holders(&a, 2).await;
    let a = back_up(&lab, a, &c).await;
    b.shutdown().await;
    append(&a, "old", Expect::Any).await.unwrap();
    go_back(&lab, a).await;
    c.shutdown().await;
    let b = lab.start("b", &[]).await;
    let a = lab.start("a", &[&b]).await;
    append(&a, "new", Expect::Any).await.unwrap();

    let c = lab.start("c", &[&a]).await;
    let is_settled = async || {
        let figures = a.streams().figures(&orders()).await;
        figures.is_ok_and(|figures| figures.missing_copies == 0) && a.streams().list().len() > 1
    };
    eventually("both copies follow the home", is_settled).await;
    assert_eq!(read(&c).await.len(), 2);
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_copy_that_was_begun_again_is_not_taken_for_the_stream() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    holders(&c, 2).await;
    lose(&lab, a).await;
    wait_until_gone(&c, "a").await;
    lose(&lab, b).await;
    wait_until_gone(&c, "b").await;
    let err = c.streams().move_lost_to(&orders(), c.id()).await.unwrap_err();
    let expected = "that takes 2 of the copies on `b`, `c`, and 1 can be reached";
    assert!(err.to_string().contains(expected), "{err}");

    let b = lab.start("b", &[&c]).await;
    wait_until_linked([&b, &c]).await;
    let err = soon("the refusal", c.streams().move_lost_to(&orders(), c.id()))
        .await
        .unwrap_err();
    assert!(
        matches!(err, MoveError::Stream(StreamError::CopiesAway { present: 1, .. })),
        "{err}"
    );
    assert_eq!(
        c.streams().get(&orders()).unwrap().home.as_str(),
        "a",
        "it could still return"
    );
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn without_its_copies_a_stream_is_read_but_takes_nothing() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let err = b.streams().set_on(a.id(), &orders(), with_copies(2)).await.unwrap_err();
    assert!(
        matches!(err, SetStreamError::TooFewNodes { copies: 2, nodes: 1 }),
        "{err}"
    );
    b.streams().set_on(a.id(), &orders(), with_copies(1)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    b.shutdown().await;

    let keyed = Append::new(draft("orders:1", "two"), Expect::Any).key("k");
    let may_be_stored = |appended| match appended {
        Err(AppendError::TooFewCopies(too_few)) => too_few.may_be_stored,
        other => panic!("{other:?}"),
    };
    assert!(may_be_stored(
        a.streams().append(&orders(), keyed.clone()).await.map(drop)
    ));
    assert!(may_be_stored(
        a.streams().append(&orders(), keyed.clone()).await.map(drop)
    ));
    assert!(!may_be_stored(append(&a, "refused", Expect::Any).await.map(drop)));
    assert!(a.streams().purge(&orders(), None, None).await.is_err());
    a.publish(INSTANCE, &draft("orders:2", "published")).unwrap();
    assert_eq!(read(&a).await, ["1 one"]);
    assert_eq!(a.streams().figures(&orders()).await.unwrap().missing_copies, 1);

    // Any other node takes the place of the holder.
    let c = lab.start("c", &[&a]).await;
    eventually("all is there", async || {
        read(&a).await == ["1 one", "2 two", "3 published"]
    })
    .await;
    assert!(a.streams().append(&orders(), keyed).await.unwrap().is_repeated);
    assert_eq!(holders(&a, 1).await, [c.id().clone()]);
    let b = lab.start("b", &[&a]).await;
    until("b deletes its copy", || folder_of(&lab, "b").is_none()).await;

    b.shutdown().await;
    c.shutdown().await;
    lower_copies(&a, 0).await.unwrap();
    assert_eq!(append(&a, "alone", Expect::Any).await.unwrap(), 4);
    a.shutdown().await;
}

#[tokio::test]
async fn a_program_that_sets_its_stream_again_never_lowers_the_copies() {
    let lab = Lab::default();
    let [a, b, _c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    for (turn, (node, copies)) in [(&a, 2), (&a, 0), (&b, 1), (&b, 0)].into_iter().enumerate() {
        let mut settings = with_copies(copies);
        settings.max_messages = Some(100 + turn as u64);
        match turn {
            3 => node.streams().set_on(b.id(), &orders(), settings).await.unwrap(),
            _ => node.streams().set(&orders(), settings).await.unwrap(),
        };
        let now = a.streams().get(&orders()).unwrap().settings;
        assert_eq!((now.copies, now.max_messages), (2, Some(100 + turn as u64)));
    }
}

#[tokio::test]
async fn what_an_old_home_alone_has_becomes_a_stream_of_its_own() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    b.shutdown().await;
    append(&a, "only at a", Expect::Version(1)).await.unwrap_err();
    a.shutdown().await;

    let b = lab.start("b", &[]).await;
    let c = lab.start("c", &[&b]).await;
    wait_until_linked([&b, &c]).await;
    soon("the move", b.streams().move_lost_to(&orders(), b.id()))
        .await
        .unwrap();
    assert_eq!(append(&b, "two", Expect::Version(1)).await.unwrap(), 2);

    let a = lab.joining("a", &[&b]).integration(|reports| reports.enabled = true);
    let a = a.start().await.unwrap();
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    let branch = StreamName::new("orders-a").unwrap();
    let saved = async || {
        c.streams()
            .read(&branch, &ReadStream::new([]))
            .await
            .ok()?
            .messages
            .pop()
    };
    let saved = eventually("the branch", saved).await;
    assert_eq!((saved.number, saved.envelope.payload()), (1, &b"only at a"[..]));
    until("the alert", || {
        a.alerts()
            .open()
            .iter()
            .any(|alert| alert.key == "stream_branched:orders-a")
    })
    .await;
    // The topics belong to the stream.
    assert_eq!(a.streams().stream_of(INSTANCE, &topic("orders:1")), Some(orders()));
    a.publish(INSTANCE, &draft("orders:1", "three")).unwrap();
    eventually("it is captured", async || read(&a).await.len() == 3).await;
    assert_eq!(a.streams().figures(&branch).await.unwrap().messages, 1);
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_moves_under_appends_readers_and_publishers() {
    for copies in [0, 1] {
        let lab = Lab::default();
        let [a, b, c] = lab.three_embedded().await;
        a.streams().set(&orders(), with_copies(copies)).await.unwrap();
        let mut readers = Vec::new();
        for node in [&a, &b, &c] {
            readers.push(node.streams().follow(&orders(), ReadStream::new([])).await.unwrap());
        }
        let (has_moved, moves) = tokio::sync::watch::channel(false);
        let write = async |node: &Node| {
            let (topic, mut sent) = (format!("orders:{}", node.id()), 0);
            while !*moves.borrow() {
                let append = Append::new(draft(&topic, "appended"), Expect::Version(sent));
                node.streams().append(&orders(), append).await.unwrap();
                node.publish(INSTANCE, &draft("orders:all", "published")).unwrap();
                sent += 1;
            }
            2 * sent
        };
        let moving = async {
            for home in [&b, &c, &a, &b] {
                soon("the move", c.streams().move_to(&orders(), home.id()))
                    .await
                    .unwrap();
                assert_eq!(c.streams().get(&orders()).unwrap().home, *home.id());
            }
            has_moved.send_replace(true);
        };
        let (at_a, at_b, at_c, ()) = tokio::join!(write(&a), write(&b), write(&c), moving);
        let all = at_a + at_b + at_c;
        for reader in &mut readers {
            for number in 1..=all {
                assert!(next(reader).await.starts_with(&format!("{number} ")));
            }
        }
        // Behind everything that an earlier home has published.
        for node in [&a, &b, &c] {
            let id = node.publish(INSTANCE, &draft("orders:all", "last")).unwrap();
            assert!(node.streams().captured(&orders(), &id).await.unwrap());
        }
        assert_eq!(a.streams().figures(&orders()).await.unwrap().last, all + 3);
        let with_files = || ["a", "c"].iter().filter(|node| folder_of(&lab, node).is_some()).count();
        until("copies that are not needed are deleted", || with_files() == copies).await;
        assert!(c.streams().delete(&orders()).await.unwrap());
        until("all copies are deleted", || with_files() == 0).await;
        for node in [a, b, c] {
            node.shutdown().await;
        }
    }
}

#[tokio::test]
async fn a_work_group_moves_with_its_stream_and_keeps_its_workers() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    set_billing(&a);
    until("all know the group", || {
        [&b, &c].iter().all(|node| node.groups().contains_key(&billing()))
    })
    .await;
    let mut worker = c.work(&billing()).unwrap();
    let mut take = async |number| {
        assert_eq!(append(&c, "order", Expect::Any).await.unwrap(), number);
        let job = soon("a job", worker.next()).await.unwrap();
        assert_eq!(job.number(), Some(number));
        job
    };
    take(1).await.done_confirmed().await.unwrap();
    let held = take(2).await;
    soon("the move", a.streams().move_to(&orders(), b.id())).await.unwrap();
    let open = async |node: &Node| node.mesh_group_figures(&billing()).await.unwrap().0.unacknowledged;
    eventually("the new home knows the job", async || open(&c).await == 1).await;
    held.done();
    eventually("it is done", async || open(&c).await == 0).await;
    take(3).await.done_confirmed().await.unwrap();

    // A node that stops leaves its progress with the copies.
    lose(&lab, b).await;
    wait_until_gone(&c, "b").await;
    soon("the move", a.streams().move_lost_to(&orders(), c.id()))
        .await
        .unwrap();
    take(4).await.done_confirmed().await.unwrap();
    a.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn a_move_that_cannot_be_made_changes_nothing() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    let err = a
        .streams()
        .move_to(&orders(), &NodeId::new("nobody").unwrap())
        .await
        .unwrap_err();
    assert!(matches!(err, MoveError::NoSuchNode { .. }), "{err}");
    // A file stands where b would keep its copies.
    fs::create_dir_all(lab.folder().join("b/streams/b")).unwrap();
    fs::write(lab.folder().join("b/streams/b/copies"), "").unwrap();
    let err = soon("the refusal", a.streams().move_to(&orders(), b.id()))
        .await
        .unwrap_err();
    assert!(err.to_string().contains("`b` takes no copy of it"), "{err}");
    assert_eq!(append(&b, "two", Expect::Version(1)).await.unwrap(), 2);

    a.shutdown().await;
    wait_until_gone(&b, "a").await;
    let err = b.streams().move_lost_to(&orders(), b.id()).await.unwrap_err();
    assert!(err.to_string().contains("no other node keeps a copy"), "{err}");
    b.shutdown().await;
}
