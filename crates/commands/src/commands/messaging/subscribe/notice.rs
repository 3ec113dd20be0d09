//! The items of a subscription that are not messages, described as text.

use bellwether_client::{Delivery, EpochEnded, Gap, Live, Subscribed};
use bellwether_message::NodeId;
use bellwether_problems::words::shortened;
use bytes::Bytes;

use crate::failure::{print_stderr, print_warnings};
use crate::output::{names, printable};

/// Maximum number of unreached nodes that a line names.
const MAX_NAMED: usize = 8;
/// Said when a node is no longer cut off.
pub(in crate::commands) const REACHES_AGAIN: &str = "this node reaches the others again";

/// Says that the node of a reader of a stream is cut off, or that this is over.
pub(in crate::commands) fn print_cut(is_over: bool) {
    match is_over {
        true => print_stderr(REACHES_AGAIN),
        false => print_warnings([
            "this node is cut off from the others: changes made there follow when it is back".to_owned(),
        ]),
    }
}

/// Parses an item of the stream; none if it is a message, which is printed from its JSON.
pub(in crate::commands) fn notice_of(json: &Bytes) -> Option<Delivery> {
    // A message begins with its ID. Checking that first avoids parsing most items.
    if json.starts_with(b"{\"id\":") {
        return None;
    }
    Some(Delivery::of(json)).filter(|item| !matches!(item, Delivery::Message(_)))
}

/// The text of a gap, of an ended epoch, or of the end of a replay; none for other items.
pub(in crate::commands) fn notice_text(notice: &Delivery) -> Option<String> {
    match notice {
        Delivery::Gap(gap) => Some(gap_text(gap)),
        Delivery::EpochEnded(ended) => Some(ended_text(ended)),
        Delivery::Live(live) => Some(live_text(live)),
        _ => None,
    }
}

pub(in crate::commands) fn subscribed_text(report: &Subscribed) -> String {
    let mut text = format!(
        "live on {} of {} nodes",
        report.live,
        report.known.unwrap_or(report.nodes)
    );
    let away: Vec<NodeId> = report
        .unreached
        .iter()
        .filter(|node| !report.not_yet.contains(node))
        .cloned()
        .collect();
    if !report.is_cut_off && !away.is_empty() {
        let more = if away.len() > MAX_NAMED { ", …" } else { "" };
        text += &format!(", not reached: {}{more}", names(&away[..away.len().min(MAX_NAMED)]));
    }
    if !report.unreached_zones.is_empty() {
        text += &format!(
            ", without the unreached zones {}",
            printable(&report.unreached_zones.join(", "))
        );
    }
    if report.is_cut_off {
        text += "; this node is cut off, and messages of other nodes follow when it is back";
    }
    match report.not_yet[..] {
        [] if report.joined => text,
        [] => format!("{text} (this node has not joined its mesh yet)"),
        _ => format!("{text} (not yet: {})", names(&report.not_yet)),
    }
}

/// Names the zones that a search lacks, if there are any.
pub(in crate::commands) fn unsearched_zones(zones: &[String]) -> Option<String> {
    let names = shortened(zones.iter().map(|zone| printable(zone)), ", ");
    (!zones.is_empty()).then(|| format!("zones that this node does not reach were not searched: {names}"))
}

pub(in crate::commands) fn gap_text(gap: &Gap) -> String {
    let Gap {
        instance,
        node,
        first,
        last,
        count,
        ..
    } = gap;
    let bound = if gap.exact { "" } else { "up to " };
    let cause = cause_text(&gap.cause);
    format!("-- missing: {bound}{count} messages of {instance} from node {node} (seq {first} to {last}): {cause}")
}

/// Why the messages of a gap are missing.
pub(in crate::commands) fn cause_text(cause: &str) -> String {
    let text = match cause {
        "slow_subscriber" => "this subscriber read too slowly",
        "disconnected" => "this subscriber read too slowly and is disconnected",
        "link_overrun" => "the link to this node fell too far behind",
        "backlog_overrun" => "the node no longer keeps them",
        "restarted" => "they were lost when the node stopped or restarted",
        "unverified" => "they arrived with a wrong signature",
        "unreachable" => {
            "the node was out of reach, or is gone for good; some may not have been meant for this subscriber"
        }
        "storage" => "the files of that node are damaged",
        "purged" => "they were purged from their stream",
        other => &printable(other),
    };
    text.to_owned()
}

fn ended_text(ended: &EpochEnded) -> String {
    let EpochEnded {
        instance,
        node,
        last_seq,
        ..
    } = ended;
    let over = format!("-- run {} of node {node} is over", ended.epoch);
    match (ended.tail_unknown, last_seq) {
        (true, 0) => format!("{over}: if it published messages of {instance}, they are missing"),
        (true, _) => format!(
            "-- node {node} is gone, or was restarted: if it published messages of {instance} after seq {last_seq}, they are missing"
        ),
        (false, 0) => format!("{over}: it published no message of {instance}"),
        (false, _) => format!("{over}: its last message of {instance} has seq {last_seq}"),
    }
}

fn live_text(live: &Live) -> String {
    let Live { instance, replayed, .. } = live;
    match live.incomplete[..] {
        [] => format!("-- {instance} is live: {replayed} messages were replayed"),
        _ => format!(
            "-- {instance} is incomplete: {replayed} messages were replayed; nodes that could not be asked: {}",
            names(&live.incomplete)
        ),
    }
}

#[cfg(test)]
mod tests {
    use bellwether::LiveReport;

    use super::*;

    #[test]
    fn a_live_report_is_parsed_as_nodes_write_it() {
        let report = LiveReport {
            live: 1,
            nodes: 2,
            not_yet: vec![NodeId::new("b").unwrap()],
            joined: true,
        };
        let read: Subscribed = serde_json::from_str(&serde_json::to_string(&report).unwrap()).unwrap();
        assert_eq!(subscribed_text(&read), "live on 1 of 2 nodes (not yet: b)");
        let alone: Subscribed = serde_json::from_str(r#"{"live":1,"nodes":1,"not_yet":[],"joined":false}"#).unwrap();
        assert_eq!(
            subscribed_text(&alone),
            "live on 1 of 1 nodes (this node has not joined its mesh yet)"
        );
    }

    #[test]
    fn every_notice_has_a_text() {
        let gap = |count: &str| {
            let seqs = r#""instance":"events","node":"a","epoch":1,"first":5,"last":16,"count":12"#;
            format!(r#"{{"gap":{{{seqs},{count}}}}}"#)
        };
        let of_gap = "12 messages of events from node a (seq 5 to 16)";
        for (json, text) in [
            (
                gap(r#""cause":"slow_subscriber","exact":true"#),
                format!("-- missing: {of_gap}: this subscriber read too slowly"),
            ),
            (
                gap(r#""cause":"restarted","exact":false"#),
                format!("-- missing: up to {of_gap}: they were lost when the node stopped or restarted"),
            ),
            (
                gap(r#""cause":"new\ncause","exact":false"#),
                format!("-- missing: up to {of_gap}: new\\ncause"),
            ),
            (
                r#"{"epoch_ended":{"instance":"alerts","node":"b","epoch":1,"last_seq":7,"tail_unknown":false}}"#
                    .into(),
                "-- run 1 of node b is over: its last message of alerts has seq 7".into(),
            ),
            (
                r#"{"live":{"instance":"alerts","replayed":0,"incomplete":["b","c"]}}"#.into(),
                "-- alerts is incomplete: 0 messages were replayed; nodes that could not be asked: b, c".into(),
            ),
        ] {
            let notice = notice_of(&Bytes::from(json)).unwrap();
            assert_eq!(notice_text(&notice), Some(text));
        }
    }

    #[test]
    fn every_cause_of_a_gap_has_a_text() {
        use bellwether::subscriptions::GapCause;
        for cause in [
            GapCause::SlowSubscriber,
            GapCause::Disconnected,
            GapCause::LinkOverrun,
            GapCause::BacklogOverrun,
            GapCause::Restarted,
            GapCause::Unverified,
        ] {
            let json = format!(
                r#"{{"gap":{{"instance":"events","node":"a","first":1,"last":1,"count":1,"cause":"{cause}","exact":true}}}}"#
            );
            let Some(Delivery::Gap(gap)) = notice_of(&Bytes::from(json.clone())) else {
                panic!("{json}")
            };
            assert!(!gap_text(&gap).ends_with(&format!(": {cause}")), "{}", gap_text(&gap));
            assert_eq!(gap.is_disconnection(), cause == GapCause::Disconnected);
        }
    }
}
