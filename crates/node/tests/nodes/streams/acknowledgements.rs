//! Work groups of streams whose voters elect their homes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether::Node;
use bellwether::streams::Expect;
use bellwether::work::{Answer, AnswerError, GroupName, GroupSettings, Job, Worker};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use tokio::time::timeout;

use crate::streams::copies::{billing, folder_of, lose, set_billing};
use crate::streams::elections::{three_voters, voter};
use crate::streams::of_the_mesh::{append, orders};

/// Three voters that know the group, and a stream with this many messages.
async fn with_jobs(lab: &Lab, jobs: usize) -> [Node; 3] {
    let nodes = three_voters(lab).await;
    set_billing(&nodes[0]);
    let know_it = || nodes.iter().all(|node| node.groups().contains_key(&billing()));
    until("all know the group", know_it).await;
    for _ in 0..jobs {
        append(&nodes[0], "order", Expect::Any).await.unwrap();
    }
    nodes
}

async fn take(worker: &mut Worker, number: u64) -> Job {
    let job = soon("a job", worker.next()).await.unwrap();
    assert_eq!(job.number(), Some(number));
    job
}

/// The files in which a node has the state of its copy, with the progress of the groups.
fn state_files(lab: &Lab, node: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let folder = folder_of(lab, node).unwrap();
    let files = std::fs::read_dir(folder.with_file_name("copies")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let read = |path: PathBuf| Some((path.clone(), std::fs::read(path).ok()?));
    files.filter_map(read).collect()
}

/// How many records of a node name a group.
fn records_of(lab: &Lab, node: &str, group: &str) -> usize {
    let count = |(_, bytes): (_, Vec<u8>)| String::from_utf8_lossy(&bytes).matches(group).count();
    state_files(lab, node).into_iter().map(count).sum()
}

/// Gives a node that is stopped the state of its copy that it had earlier.
fn set_state_files(lab: &Lab, node: &str, files: &[(PathBuf, Vec<u8>)]) {
    let remove = |path: &Path| std::fs::remove_file(path).unwrap();
    state_files(lab, node).iter().for_each(|(path, _)| remove(path));
    for (path, bytes) in files {
        std::fs::write(path, bytes).unwrap();
    }
}

#[tokio::test]
async fn a_confirmed_acknowledgement_survives_although_one_vote_lacks_it() {
    let lab = Lab::default();
    let [a, b, c] = with_jobs(&lab, 3).await;
    c.shutdown().await;
    let mut worker = b.work(&billing()).unwrap();
    take(&mut worker, 1).await.done_confirmed().await.unwrap();
    let (group, job) = (billing(), take(&mut worker, 2).await.detach());
    a.answer_job(&group, &job, Answer::Done).await.unwrap();
    // As after a crash: what the home sends later, or when it stops, is not there.
    let confirmed = state_files(&lab, "b");
    drop(worker);
    b.shutdown().await;
    lose(&lab, a).await;
    set_state_files(&lab, "b", &confirmed);

    let c = voter(&lab, "c", &[]).await;
    let b = voter(&lab, "b", &[&c]).await;
    let mut worker = c.work(&billing()).unwrap();
    take(&mut worker, 3).await.done_confirmed().await.unwrap();
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn without_a_majority_nothing_is_confirmed_or_handed_out() {
    let lab = Lab::default();
    let [a, b, c] = with_jobs(&lab, 3).await;
    let plain = lab.start("p", &[&a]).await;
    until("it knows the group", || plain.groups().contains_key(&billing())).await;
    let mut jobs = Vec::new();
    for (number, node) in (1..).zip([&a, &plain]) {
        let mut worker = node.work(&billing()).unwrap();
        jobs.push((node, take(&mut worker, number).await.detach()));
    }
    b.shutdown().await;
    c.shutdown().await;
    for (node, job) in jobs {
        let refused = soon("the refusal", node.answer_job(&billing(), &job, Answer::Done)).await;
        assert_eq!(refused, Err(AnswerError::NoMajority));
    }
    let mut worker = a.work(&billing()).unwrap();
    assert!(timeout(Duration::from_millis(300), worker.next()).await.is_err());

    let c = voter(&lab, "c", &[&a]).await;
    take(&mut worker, 3).await.done_confirmed().await.unwrap();
    for node in [plain, a, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn holders_store_only_the_groups_that_change() {
    let lab = Lab::default();
    let [a, b, c] = with_jobs(&lab, 1).await;
    c.shutdown().await;
    let idle = GroupName::new("idle").unwrap();
    a.set_group(&idle, GroupSettings::of_stream(orders())).unwrap();
    until("a change is copied by itself", || records_of(&lab, "b", "idle") > 0).await;
    let mut worker = a.work(&billing()).unwrap();
    take(&mut worker, 1).await.done_confirmed().await.unwrap();
    drop(worker);
    let count = || (records_of(&lab, "b", "idle"), records_of(&lab, "b", billing().as_str()));
    // The idle group selects no new message.
    let mut settings = GroupSettings::of_stream(orders());
    settings.patterns = vec!["orders:other".parse().unwrap()];
    a.set_group(&idle, settings).unwrap();
    let mut worker = a.work(&billing()).unwrap();
    for _ in 0..10 {
        append(&a, "order", Expect::Any).await.unwrap();
    }
    let before = count();
    for number in 2..=11 {
        take(&mut worker, number).await.done_confirmed().await.unwrap();
    }
    let after = count();
    assert!(
        after.1 >= before.1 + 20 && after.0 < before.0 + 10,
        "{before:?}, {after:?}"
    );
    a.shutdown().await;
    b.shutdown().await;
}
