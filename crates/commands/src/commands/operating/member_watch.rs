//! `bellwether members --watch`: prints the changes of the members, and runs a command after them.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use bellwether_client::{Loss, MemberWatch};
use bellwether_message::Hosts;
use bellwether_message::views::member_list::{Follower, MemberList, WatchedMember};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, printable};
use crate::program::Guard;
use crate::service_list::{tags_text, warn_of_unmatched};

/// Changes within this time after the first give one run. The node looks for changes every 400 ms.
const GATHER_FOR: Duration = Duration::from_millis(500);
/// The first and the longest pause before a failed run is repeated. Each pause is twice the previous pause.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The newest list that the node has vouched for; `None` before the first.
type Trusted = Option<Vec<WatchedMember>>;

/// Runs until the node refuses the watch, or standard output is closed.
pub(super) async fn run(
    lists: MemberWatch,
    hosts: &Hosts,
    format: Format,
    command: Option<&str>,
) -> Result<(), Failure> {
    let (sender, receiver) = watch::channel(None);
    let running = async {
        match command {
            Some(command) => match keep_running(&Guard::start()?, command, receiver).await {},
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        ended = follow(lists, hosts, format, &sender) => ended,
        ended = running => ended,
    }
}

async fn follow(
    mut lists: MemberWatch,
    hosts: &Hosts,
    format: Format,
    trusted: &watch::Sender<Trusted>,
) -> Result<(), Failure> {
    print_stderr("watching the members");
    let mut follower = Follower::default();
    loop {
        let list = match lists.next().await {
            Ok(list) => list,
            Err(Loss::Call { source }) if !source.may_heal() => return Err(source.into()),
            Err(loss) => {
                print_stderr(format_args!("{loss}; trying until it is back"));
                continue;
            }
        };
        let (before, was_cut_off) = (follower.trusted.clone(), follower.is_cut_off);
        let Some(list) = follower.on_list(list) else { continue };
        if before.is_none() && !list.cut_off {
            warn_of_unmatched(
                hosts,
                &Vec::from_iter(list.members.iter().map(|member| member.node.as_str())),
            );
        }
        match format {
            Format::Json => output::print_json(&list)?,
            Format::Text => output::write(lines(&list, before.as_deref(), was_cut_off))?,
        }
        if follower.trusted != before {
            trusted.send_replace(Some(list.members));
        }
    }
}

/// A line for each change: `CHANGE NODE STATE ADDRESS TAGS`. The tags come last, because they may have spaces.
fn lines(list: &MemberList, before: Option<&[WatchedMember]>, was_cut_off: bool) -> String {
    let line = |change: &str, member: &WatchedMember| {
        let tags = tags_text(&member.tags).unwrap_or_else(|| "-".to_owned());
        let line = format!("{change} {} {} {} {tags}", member.node, member.state, member.address);
        format!("{}\n", printable(&line))
    };
    if list.cut_off {
        return "cut_off\n".to_owned();
    }
    let mut lines = String::from(if was_cut_off { "connected\n" } else { "" });
    match before {
        None => lines.extend(list.members.iter().map(|member| line("listed", member))),
        Some(before) => lines.extend(list.changes.iter().filter_map(|change| {
            let member = list.members.iter().chain(before).find(|it| it.node == change.node)?;
            Some(line(change.change.name(), member))
        })),
    }
    lines
}

/// Runs the command for the newest list, one run at a time.
async fn keep_running(guard: &Guard, command: &str, mut trusted: watch::Receiver<Trusted>) -> Infallible {
    // The sender lasts as long as this future.
    let _ = trusted.changed().await;
    let mut pause = PAUSES.0;
    loop {
        let members = trusted.borrow_and_update().clone();
        match run_once(guard, command, &members).await {
            Ok(()) => {
                pause = PAUSES.0;
                let _ = trusted.changed().await;
            }
            Err(err) => {
                print_stderr(format_args!("{err:#}; running it again in {} s", pause.as_secs()));
                let has_changed = timeout(pause, trusted.changed()).await.is_ok();
                pause = (pause * 2).min(PAUSES.1);
                if !has_changed {
                    continue;
                }
            }
        }
        sleep(GATHER_FOR).await;
    }
}

async fn run_once(guard: &Guard, command: &str, members: &Trusted) -> anyhow::Result<()> {
    let input = serde_json::to_string(members)? + "\n";
    let mut running = guard.run(Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::piped()))?;
    let status = running.wait_with_input(input.as_bytes()).await?;
    anyhow::ensure!(status.success(), "the command failed: {status}");
    Ok(())
}
