//! A short notation for histories: one or two events per line, with a millisecond after each line.
//!
//! ```text
//! a/1 start                    an event of node a in epoch 1
//! a/1 publish 1 x              a call and its ack: message 1 of the feed, on topic x, with hash 1
//! a/1 call 1 x · a/1 ack 1 2 · a/1 fail 1
//! a/1 stored 3                 messages 1 to 3 count as stored
//! b/1 subscribed 7 x,y:*       a call and its return: subscription 7 with two patterns
//! b/1 replay 7 x               a call that asks for everything from the earliest message on
//! b/1 got 7 a/1 1 x            subscription 7 got message 1 of feed a/1; `a/1@alerts` is its feed of alerts
//! b/1 gap 7 a/1 2-5 3 exact slow_subscriber
//! driver group g x:* 1000      a work group with one pattern, whose workers have a second to answer
//! b/1 job g a/1 2 1 k          a worker begins with message 2 of feed a/1, delivery 1, with the key k
//! b/1 done g a/1 2 1 · b/1 failed g a/1 2 1 · a/1 dead g 1 2
//! wait 1500                    this many milliseconds pass
//! ```

use std::sync::Arc;

use bellwether_history::{Event, Feed, Kind, NodeEpoch};
use bellwether_message::Instance;

/// Parses a text into events.
pub(crate) fn history(text: &str) -> Vec<Event> {
    let (mut events, mut t) = (Vec::new(), 0);
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["wait", millis] => t += number(millis) * 1_000,
            [source, ref event @ ..] => {
                let source = source
                    .split_once('/')
                    .map_or(NodeEpoch::new(source, 0), |(node, epoch)| {
                        NodeEpoch::new(node, number(epoch))
                    });
                for kind in kinds(event).unwrap_or_else(|| panic!("not a line of the notation: {line}")) {
                    events.push(source.at(t, kind));
                    t += 500;
                }
                t = t.next_multiple_of(1_000);
            }
            [] => {}
        }
    }
    events
}

fn kinds(words: &[&str]) -> Option<Vec<Kind>> {
    let one = |kind| Some(vec![kind]);
    match *words {
        ["start"] => one(Kind::Start {}),
        ["stop", ref unconfirmed @ ..] => one(Kind::Stop {
            unconfirmed: names(unconfirmed),
        }),
        ["other_data"] => one(Kind::OtherData {}),
        ["kill"] => one(Kind::Kill {}),
        ["exit", code] => one(Kind::Exit {
            code: code.parse().ok(),
        }),
        ["panicked"] => one(Kind::Panicked {
            text: "index out of bounds".to_owned(),
        }),

        ["call", call, topic] => one(Kind::publish_call(number(call), Instance::Events, topic, number(call))),
        ["ack", call, seq] => one(Kind::PublishAck {
            call: number(call),
            seq: number(seq),
        }),
        ["fail", call] => one(Kind::PublishFail {
            call: number(call),
            error: "closed".to_owned(),
        }),
        ["publish", call, topic] => {
            let mut both = kinds(&["call", call, topic])?;
            both.extend(kinds(&["ack", call, call])?);
            Some(both)
        }

        ["would_confirm", topic, ref peers @ ..] => one(Kind::WouldConfirm {
            instance: Instance::Events,
            topic: topic.into(),
            peers: names(peers),
        }),
        ["stored", seq] => one(Kind::Stored {
            instance: Instance::Events,
            seq: number(seq),
        }),

        [how @ ("subscribe" | "replay"), sub, patterns] => {
            let from = if how == "replay" { "earliest" } else { "live" };
            let (instance, patterns) = (Instance::Events, patterns.split(','));
            one(Kind::subscribe_call(number(sub), instance, patterns, from))
        }
        ["ok", sub, ref unconfirmed @ ..] => one(Kind::SubscribeOk {
            sub: number(sub),
            unconfirmed: names(unconfirmed),
        }),
        ["subscribed", sub, patterns, ref unconfirmed @ ..] => {
            let mut both = kinds(&["subscribe", sub, patterns])?;
            both.extend(kinds(&[&["ok", sub], unconfirmed].concat())?);
            Some(both)
        }
        ["confirmed", sub, source] => one(Kind::Confirmed {
            sub: number(sub),
            source: source.into(),
        }),
        ["resumed", sub, of] => one(Kind::Resumed {
            sub: number(sub),
            of: number(of),
        }),
        ["unsubscribe", sub] => one(Kind::Unsubscribe { sub: number(sub) }),
        ["stream_ended", sub] => one(Kind::StreamEnded { sub: number(sub) }),

        ["got", sub, of, seq, topic] => one(Kind::deliver(number(sub), feed(of), number(seq), topic, number(seq))),
        ["got", sub, of, seq, topic, hash] => {
            one(Kind::deliver(number(sub), feed(of), number(seq), topic, number(hash)))
        }
        ["gap", sub, of, seqs, count, how, cause] => {
            let (first, last) = seqs.split_once('-')?;
            let (seqs, is_exact) = (number(first)..=number(last), how == "exact");
            one(Kind::gap(number(sub), feed(of), seqs, number(count), is_exact, cause))
        }
        ["end", sub, of, last_seq] => one(Kind::epoch_ended(number(sub), feed(of), number(last_seq), false)),
        ["end", sub, of, last_seq, "unknown"] => one(Kind::epoch_ended(number(sub), feed(of), number(last_seq), true)),
        ["live", sub, replayed, ref incomplete @ ..] => one(Kind::Live {
            sub: number(sub),
            replayed: number(replayed),
            incomplete: names(incomplete),
        }),

        ["group", group, pattern, ack_wait_ms] => one(Kind::WorkGroup {
            group: group.into(),
            instance: Instance::Events,
            patterns: names(&[pattern]),
            ack_wait_ms: number(ack_wait_ms),
            on_disk: false,
        }),
        ["job", group, of, seq, delivery, key] => one(Kind::JobBegun {
            group: group.into(),
            origin: node_epoch(of).0,
            origin_epoch: node_epoch(of).1,
            seq: number(seq),
            delivery: number(delivery) as u32,
            key: Some(key.into()),
        }),
        [answer @ ("done" | "failed"), group, of, seq, delivery] => one(Kind::JobEnded {
            group: group.into(),
            origin: node_epoch(of).0,
            origin_epoch: node_epoch(of).1,
            seq: number(seq),
            delivery: number(delivery) as u32,
            is_done: answer == "done",
        }),
        ["dead", group, origin_epoch, seq] => one(Kind::DeadLetter {
            group: group.into(),
            origin_epoch: number(origin_epoch),
            seq: number(seq),
        }),

        [change @ ("up" | "down" | "left"), member] => {
            let (member, member_epoch) = node_epoch(member);
            one(match change {
                "up" => Kind::MemberUp { member, member_epoch },
                "down" => Kind::MemberDown { member, member_epoch },
                _ => Kind::MemberLeft { member, member_epoch },
            })
        }
        ["view", ref members @ ..] => one(Kind::View {
            members: names(members),
        }),

        ["fault", fault, ref nodes @ ..] => one(Kind::FaultBegin {
            fault: fault.into(),
            nodes: names(nodes),
        }),
        ["heal", fault, ref nodes @ ..] => one(Kind::FaultEnd {
            fault: fault.into(),
            nodes: names(nodes),
        }),
        ["quiet"] => one(Kind::Quiet {}),
        ["size", what, value, bound] => one(Kind::Size {
            what: what.into(),
            value: number(value),
            bound: number(bound),
        }),
        ["idle", what, before, after, slack] => one(Kind::Idle {
            what: what.into(),
            before: number(before),
            after: number(after),
            slack: number(slack),
        }),
        _ => None,
    }
}

fn number(word: &str) -> u64 {
    word.parse().unwrap_or_else(|_| panic!("not a number: {word}"))
}

fn names(words: &[&str]) -> Vec<Arc<str>> {
    words.iter().map(|word| Arc::from(*word)).collect()
}

fn node_epoch(word: &str) -> (Arc<str>, u64) {
    let (node, epoch) = word.split_once('/').expect("an epoch is written node/epoch");
    (node.into(), number(epoch))
}

fn feed(word: &str) -> Feed {
    let (source, instance) = word.split_once('@').unwrap_or((word, "events"));
    let (node, epoch) = node_epoch(source);
    Feed::new(node, epoch, instance.parse().expect("an instance"))
}
