//! `bellwether members --watch`: prints the changes of the members, and runs a command after them.

use bellwether_client::ListWatch;
use bellwether_message::Hosts;
use bellwether_message::views::member_list::{Follower, MemberList, WatchedMember};

use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, printable};
use crate::service_list::{tags_text, warn_of_unmatched};
use crate::watcher::{TrustedList, next_list, with_list_command};

/// Runs until the node refuses the watch, or standard output is closed.
pub(super) async fn run(
    lists: ListWatch<MemberList>,
    hosts: &Hosts,
    format: Format,
    command: Option<&str>,
) -> Result<(), Failure> {
    with_list_command(command, async |trusted| follow(lists, hosts, format, trusted).await).await
}

async fn follow(
    mut lists: ListWatch<MemberList>,
    hosts: &Hosts,
    format: Format,
    trusted: TrustedList<'_, WatchedMember>,
) -> Result<(), Failure> {
    print_stderr("watching the members");
    let mut follower = Follower::default();
    loop {
        let list = next_list(&mut lists).await?;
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
        if !list.cut_off {
            trusted.replace(list.members);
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
