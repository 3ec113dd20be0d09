//! Where the copies of what a client is denied may be, by the streams, processes and work groups that exist.
//!
//! Each message is checked when it is delivered. This is for what has no single message: a list of topics, the runs of a
//! process, a worker that is about to start.

use bellwether::streams::{Level, StreamInfo, overlap};
use bellwether::work::DEAD_LETTERS;
use bellwether::{Instance, Node, Pattern, Topic};
use bellwether_access::Caller;

/// The denied topics of a client in one instance, and the topics to which their messages may be copied.
#[derive(Debug)]
pub struct DeniedTopics<'a> {
    caller: &'a Caller,
    instance: Instance,
    copies: Vec<Pattern>,
}

/// Messages on the first topics are copied to the second.
type Copying = (Vec<Pattern>, Vec<Pattern>);

impl<'a> DeniedTopics<'a> {
    /// Follows the denials of a client. Without any, this costs nothing.
    pub fn of(node: &Node, caller: &'a Caller, instance: Instance) -> Self {
        let copies = Vec::new();
        let mut denied = Self {
            caller,
            instance,
            copies,
        };
        if !caller.has_denials(instance) {
            return denied;
        }
        let mut left = copyings(node, instance);
        loop {
            let reached: Vec<Copying> = left.extract_if(.., |(from, _)| denied.has_part_of(from)).collect();
            if reached.is_empty() {
                return denied;
            }
            denied.copies.extend(reached.into_iter().flat_map(|(_, to)| to));
        }
    }

    /// Whether a topic is denied, or may have copies. Its name may then be made of the name of a denied one.
    pub fn has(&self, topic: &str) -> bool {
        self.caller.is_denied(self.instance, topic) || self.copies.iter().any(|copies| copies.matches(topic))
    }

    /// Whether [`has`](Self::has) holds for some topic of a stream or work group with these patterns.
    pub(crate) fn has_part_of(&self, patterns: &[Pattern]) -> bool {
        patterns.iter().any(|pattern| {
            // A wildcard as first level selects no dead letters.
            let is_selected = |copies: &&Pattern| is_of_dead_letters(copies) == is_of_dead_letters(pattern);
            let mut copies = self.copies.iter().filter(is_selected);
            self.caller.is_denied_part(self.instance, pattern) || copies.any(|copies| overlap(copies, pattern))
        })
    }
}

fn is_of_dead_letters(pattern: &Pattern) -> bool {
    pattern.levels().next() == Some(DEAD_LETTERS)
}

/// Everything that copies messages in an instance.
fn copyings(node: &Node, instance: Instance) -> Vec<Copying> {
    let streams = node.streams();
    let of_processes = node.processes().list().into_iter().filter_map(|process| {
        let events = streams.get(&process.settings.stream)?.settings;
        (events.instance == instance).then_some((events.patterns, process.log.settings.patterns))
    });
    let of_groups = node.groups().into_iter().filter_map(|(name, group)| {
        let letters = Pattern::new(&format!("{DEAD_LETTERS}:{name}")).ok()?;
        (group.instance == instance).then_some((group.patterns, vec![letters]))
    });
    let republishing = streams
        .list()
        .into_iter()
        .filter(|stream| stream.settings.instance == instance);
    republishing
        .filter_map(republished)
        .chain(of_processes)
        .chain(of_groups)
        .collect()
}

fn republished(StreamInfo { settings, .. }: StreamInfo) -> Option<Copying> {
    let levels = settings
        .additions
        .republish
        .as_ref()?
        .destination
        .iter()
        .map(|level| match level {
            Level::Text(text) => text.as_str(),
            Level::At(_) => "+",
            Level::From(_) => "*",
        });
    let destination: Vec<&str> = [Topic::NATS].into_iter().chain(levels).collect();
    let destination = Pattern::new(&destination.join(":")).ok()?;
    Some((settings.patterns, vec![destination]))
}
