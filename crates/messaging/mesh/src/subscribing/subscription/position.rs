//! The position of a stream, from which its resume tokens are written.

mod following;

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_broker::{Delivery, EpochEnded, GapCause, Position};
use bellwether_message::{Epoch, Instance, Source};

use self::following::Following;
use super::{FeedPosition, ReplayFrom, Subscription};
use crate::shared::Mesh;
use crate::subscribing::resume_token::ResumeToken;

/// Maximum number of nodes that a token names in an instance after their end was reported: nodes that have stopped cleanly,
/// and nodes that were lost. When full, the node with the oldest epoch is left out. If a lost node was only cut off, a
/// resume may then repeat its messages, so there is more space for those.
const MAX_GONE: (usize, usize) = (8, 32);

/// How far one stream has come in every feed it knows: the last message that was delivered, was reported as lost, or does
/// not match.
#[derive(Debug, Default)]
pub struct StreamPosition {
    token: ResumeToken,
    /// The state of each instance in the stream.
    states: BTreeMap<Instance, InstanceState>,
    /// Instances that are kept on disk. A resume continues there with the feeds that a node wrote after the feed that
    /// the token names.
    on_disk: Vec<Instance>,
    /// Whether the node has no mesh. Its tokens have no time.
    is_alone: bool,
    /// The ends that were reported of feeds that the token names. Their nodes may have come back since.
    ends: Vec<EpochEnded>,
    /// Boxed, since a map has room for eleven at once.
    following: BTreeMap<Instance, Box<Following>>,
}

/// How the resume token names the feeds of one instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InstanceState {
    /// A feed that the token does not name is read live. The token must name it before the stream can be resumed, since
    /// a resume reads unnamed feeds from their first message.
    Live,
    /// A feed that the token does not name is read from its first message, as after a resume.
    FromFirst,
    /// A replay of the last N messages, or of those since a time or a message, is still running. No token can express
    /// where that continues, so the subscription has none until it is live.
    NotResumable,
    /// The subscription was disconnected. The position stays where it was, so that a resume delivers what the full
    /// buffer dropped.
    Disconnected,
}

impl StreamPosition {
    /// Adds a new subscription that starts at `from`, at the node `own`.
    pub fn add_subscription(
        &mut self,
        subscription: &Subscription,
        from: &ReplayFrom,
        (own, mesh): (&Source, Option<&Mesh>),
        is_on_disk: bool,
    ) {
        let (instance, mut from) = (subscription.instance(), from.clone());
        self.is_alone = mesh.is_none();
        let following = self.following.entry(instance).or_default();
        following.began = mesh.map(Mesh::earliest_now);
        let (began, times) = (following.began.map(|began| began.time), from.take_times());
        let wanted_since;
        (following.time, wanted_since) = match from {
            ReplayFrom::Resume(_) => (times.map(|of| of.written), times.and_then(|of| of.wanted_since)),
            ReplayFrom::Live | ReplayFrom::Last(_) => (began, began),
            ReplayFrom::Time(time) => (began, began.min(Some(time))),
            _ => (began, None),
        };
        following.wanted_since = wanted_since.filter(|_| mesh.is_some_and(Mesh::do_clocks_agree));
        let mesh = mesh.map(|mesh| mesh.in_scope(subscription.scope()));
        let absent = mesh.as_ref().map(|mesh| mesh.absentees([])).unwrap_or_default();
        let state = match from {
            ReplayFrom::Earliest | ReplayFrom::Resume(_) => InstanceState::FromFirst,
            ReplayFrom::Last(_) | ReplayFrom::Time(_) | ReplayFrom::After(_) => InstanceState::NotResumable,
            _ => InstanceState::Live,
        };
        self.states.insert(instance, state);
        if is_on_disk {
            self.on_disk.push(instance);
        }
        self.date_token();
        let nodes = (own, mesh.as_ref());
        match &from {
            ReplayFrom::Live => {
                self.update(instance, &subscription.positions());
                self.name_absent(instance, &absent);
            }
            ReplayFrom::Resume(positions) => {
                for position in positions {
                    self.token.set(instance, &position.source, position.seq);
                }
                for (source, last_seq) in from.clone().take_reported_ends(instance) {
                    let tail_unknown = false;
                    self.on_end(&EpochEnded {
                        source,
                        instance,
                        last_seq,
                        tail_unknown,
                    });
                }
                let newest = positions.iter().map(|position| position.source.epoch).max();
                self.name_others(subscription, nodes, newest.map_or(Epoch(u64::MAX), Epoch::next));
            }
            ReplayFrom::Earliest if is_on_disk => {
                self.name_others(subscription, nodes, Epoch(0));
                for absent in absent.into_iter().filter(|absent| absent.fate.is_member()) {
                    let (node, epoch) = (absent.source.node, Epoch(0));
                    self.token.set(instance, &Arc::new(Source { node, epoch }), 0);
                }
            }
            _ => {}
        }
    }

    /// Names the nodes that the token does not name yet, if the instance is on disk: their feeds are read from epoch
    /// `from` on.
    fn name_others(&mut self, subscription: &Subscription, (own, mesh): (&Source, Option<&Mesh>), from: Epoch) {
        let instance = subscription.instance();
        if !self.on_disk.contains(&instance) {
            return;
        }
        // Copies of earlier epochs are not read anyway.
        let absent = subscription
            .absent_writers()
            .iter()
            .filter(|source| source.epoch >= from);
        let absent = absent.map(|source| (source.node.clone(), source.epoch.next()));
        let members = mesh
            .into_iter()
            .flat_map(Mesh::members)
            .map(|member| (member.node, member.epoch));
        for (node, epoch) in absent.chain(members).chain([(own.node.clone(), own.epoch)]) {
            if !self.token.names_node(instance, &node) {
                let epoch = from.min(epoch);
                self.token.set(instance, &Arc::new(Source { node, epoch }), 0);
            }
        }
    }

    /// Records the seq from which the subscription receives each of these feeds.
    fn update(&mut self, instance: Instance, positions: &[Position]) {
        let is_live = self.states.get(&instance) == Some(&InstanceState::Live);
        for Position { source, live_from } in positions {
            match live_from {
                // The broker still lists a feed after its end, with the seq at which the subscription began.
                _ if self.token.has_passed(instance, source) => {}
                Some(seq) if self.names_empty_feeds(instance) => self.token.name(instance, source, seq - 1),
                Some(seq) => self.token.raise(instance, source, seq - 1),
                None if is_live && !self.token.contains(instance, source) => {
                    self.token.set(instance, source, FeedPosition::LIVE);
                }
                None => {}
            }
        }
    }

    /// Whether the token names feeds without messages. Otherwise its time stands for them.
    fn names_empty_feeds(&self, instance: Instance) -> bool {
        self.is_alone || self.on_disk.contains(&instance)
    }

    /// Whether the token names a feed whose position is still unknown.
    pub fn has_unplaced(&self) -> bool {
        self.token.has_unplaced()
    }

    /// Gives a position to the feeds that had none, as far as their nodes have confirmed the subscription. Unlike
    /// [`follow`](Self::follow), it does not wait for unread deliveries.
    pub fn place(&mut self, subscription: &Subscription) {
        let (instance, mut positions) = (subscription.instance(), subscription.positions());
        positions.retain(|Position { source, live_from }| {
            let is_unplaced = self.token.seq(instance, source) == Some(FeedPosition::LIVE);
            // Before a feed that is wanted whole, deliveries of earlier epochs may be unread.
            live_from.is_some_and(|first| is_unplaced || first > 1 && !self.token.names_node(instance, &source.node))
        });
        self.update(instance, &positions);
    }

    /// Marks the end of the subscription's replay, or of the part that a silent node has sent later.
    pub fn on_replayed(&mut self, subscription: &Subscription) {
        let instance = subscription.instance();
        for (source, seq) in subscription.left_out().iter().filter_map(|of| of.resume_at.as_ref()) {
            if !self.token.names_node(instance, &source.node) {
                self.token.set(instance, source, *seq);
            }
        }
        let following = self.following.entry(instance).or_default();
        let mut positions = subscription.positions();
        match following
            .awaited
            .replace(subscription.left_out().iter().map(|of| of.node.clone()).collect())
        {
            // Deliveries of the other nodes may wait in the buffer.
            Some(awaited) => positions.retain(|position| awaited.contains(&position.source.node)),
            None => following.time = following.began.map(|began| began.time),
        }
        self.on_live(instance, &positions);
        self.date_token();
    }

    /// Records that the subscription now receives these feeds live.
    fn on_live(&mut self, instance: Instance, positions: &[Position]) {
        if self.states.get(&instance) == Some(&InstanceState::NotResumable) {
            self.states.insert(instance, InstanceState::Live);
        }
        for Position { source, live_from } in positions {
            // The replay has read or reported the earlier epochs, if the node could be asked.
            if let Some(first) = live_from {
                self.move_to(instance, source, first - 1, false);
            }
        }
        self.update(instance, positions);
    }

    /// Records a delivery, just before it is written to the client.
    pub fn record(&mut self, delivery: &Delivery) {
        let is_disconnected = |instance| self.states.get(&instance) == Some(&InstanceState::Disconnected);
        match delivery {
            // After a `disconnected` gap the end of the epoch is not recorded: a resume reports it again.
            Delivery::EpochEnded(ended) if is_disconnected(ended.instance) => {}
            Delivery::Message(envelope) => self
                .token
                .advance(envelope.instance(), envelope.source(), envelope.seq()),
            Delivery::Gap(gap) if gap.cause == GapCause::Disconnected => {
                self.states.insert(gap.instance, InstanceState::Disconnected);
            }
            Delivery::Gap(gap) => self.token.advance(gap.instance, &gap.source, gap.last),
            // The epoch may come back; the feed then continues after this seq.
            Delivery::EpochEnded(ended) if ended.tail_unknown => {
                // A resume would otherwise read messages from before the subscription.
                let seq = self.token.seq(ended.instance, &ended.source);
                if seq.is_some_and(|seq| seq != FeedPosition::LIVE) {
                    self.token.advance(ended.instance, &ended.source, ended.last_seq);
                }
                // The time alone would have a resume report the end again.
                let is_new = seq.is_none() && !self.on_disk.contains(&ended.instance);
                if is_new {
                    self.move_to(ended.instance, &ended.source, ended.last_seq, true);
                }
                if self.token.contains(ended.instance, &ended.source) {
                    self.on_end(ended);
                }
            }
            // A resume reads the messages that the node has published since.
            Delivery::EpochEnded(ended) => {
                self.token.complete(ended.instance, &ended.source, ended.last_seq);
                self.on_end(ended);
            }
            _ => {}
        }
    }

    /// Notes the end of a feed that the token names, and leaves out the node that has been gone for longest if there are too
    /// many.
    fn on_end(&mut self, ended: &EpochEnded) {
        let is_same_node =
            |known: &EpochEnded| known.instance == ended.instance && known.source.node == ended.source.node;
        let token = &self.token;
        self.ends.retain(|known| !is_same_node(known) && token.ends_at(known));
        self.ends.push(ended.clone());
        let is_alike =
            |known: &&EpochEnded| known.instance == ended.instance && known.tail_unknown == ended.tail_unknown;
        let most = if ended.tail_unknown { MAX_GONE.1 } else { MAX_GONE.0 };
        // Never the newest epoch: a resume reads the nodes that the token does not name from the epoch after it.
        let oldest = self.ends.iter().filter(is_alike).min_by_key(|known| known.source.epoch);
        if let Some(oldest) = oldest
            .filter(|_| self.ends.iter().filter(is_alike).count() > most)
            .cloned()
        {
            self.token.remove_node(oldest.instance, &oldest.source.node);
            self.ends.retain(|known| *known != oldest);
        }
    }

    /// The resume token for this position. `None` while a replay runs that no token can continue.
    pub fn token(&mut self) -> Option<&mut ResumeToken> {
        let has_token = self.states.values().all(|state| *state != InstanceState::NotResumable);
        has_token.then_some(&mut self.token)
    }
}

#[cfg(test)]
mod tests {
    use bellwether_broker::{EpochEnded, Gap};

    use super::*;
    use crate::testing::source;

    const INSTANCE: Instance = Instance::Events;

    fn position(node: &str, live_from: Option<u64>) -> Position {
        Position {
            source: source(node, 1),
            live_from,
        }
    }

    fn stream(state: InstanceState) -> StreamPosition {
        StreamPosition {
            states: [(INSTANCE, state)].into(),
            ..StreamPosition::default()
        }
    }

    fn gap(node: &str, last: u64, cause: GapCause) -> Delivery {
        Delivery::Gap(Gap {
            source: source(node, 1),
            instance: INSTANCE,
            first: 1,
            last,
            count: last,
            exact: true,
            cause,
        })
    }

    fn ended(node: &str, last_seq: u64, tail_unknown: bool) -> Delivery {
        Delivery::EpochEnded(EpochEnded {
            source: source(node, 1),
            instance: INSTANCE,
            last_seq,
            tail_unknown,
        })
    }

    fn parsed_token(stream: &mut StreamPosition) -> Option<Vec<FeedPosition>> {
        let mut text = Vec::new();
        stream.token()?.write(&mut text);
        Some(ResumeToken::parse(std::str::from_utf8(&text).unwrap()).unwrap())
    }

    /// Checks the feeds that the resume token names: node and seq.
    fn expect(stream: &mut StreamPosition, expected: &[(&str, u64)]) {
        let feeds = parsed_token(stream).unwrap();
        let feeds: Vec<_> = feeds.iter().map(|feed| (feed.source.node.as_str(), feed.seq)).collect();
        assert_eq!(feeds, expected);
    }

    #[test]
    fn the_token_names_every_known_feed_from_the_start() {
        let mut live = stream(InstanceState::Live);
        live.update(
            INSTANCE,
            &[position("a", Some(8)), position("b", Some(1)), position("c", None)],
        );
        expect(&mut live, &[("a", 7), ("c", FeedPosition::LIVE)]);
        // `c` has confirmed the subscription since.
        live.update(INSTANCE, &[position("a", Some(8)), position("c", Some(5))]);
        expect(&mut live, &[("a", 7), ("c", 4)]);
        live.record(&gap("c", 9, GapCause::LinkOverrun));
        live.update(INSTANCE, &[position("c", Some(5))]);
        expect(&mut live, &[("a", 7), ("c", 9)]);
    }

    #[test]
    fn a_resumed_stream_keeps_its_positions_and_omits_unconfirmed_feeds() {
        let mut resumed = stream(InstanceState::FromFirst);
        resumed.token.set(INSTANCE, &source("a", 1), 9);
        resumed.on_live(
            INSTANCE,
            &[position("a", Some(3)), position("b", None), position("c", Some(4))],
        );
        expect(&mut resumed, &[("a", 9), ("c", 3)]);
    }

    #[test]
    fn a_replay_of_the_last_messages_has_no_token_until_it_ends() {
        let mut last = stream(InstanceState::NotResumable);
        last.record(&gap("a", 3, GapCause::BacklogOverrun));
        assert_eq!(parsed_token(&mut last), None);
        last.on_live(INSTANCE, &[position("a", Some(8)), position("b", None)]);
        expect(&mut last, &[("a", 7), ("b", FeedPosition::LIVE)]);
    }

    #[test]
    fn an_epoch_that_may_come_back_keeps_its_position() {
        let mut live = stream(InstanceState::Live);
        live.update(INSTANCE, &[position("a", Some(8)), position("b", Some(8))]);
        live.record(&ended("a", 12, true));
        live.record(&ended("b", 12, false));
        assert_eq!(feeds(&mut live), "a/1/12 b/1/12 b/2/0");
    }

    fn live_on_disk() -> StreamPosition {
        StreamPosition {
            on_disk: vec![INSTANCE],
            ..stream(InstanceState::Live)
        }
    }

    /// The feeds that the resume token names: node, epoch and seq.
    fn feeds(stream: &mut StreamPosition) -> String {
        let feeds = parsed_token(stream).unwrap().into_iter();
        let feeds = feeds.map(|feed| format!("{}/{}", feed.source, feed.seq));
        feeds.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn on_disk_the_next_epoch_follows_a_complete_one() {
        let mut live = live_on_disk();
        let known = [position("a", Some(8)), position("b", Some(1))];
        live.update(INSTANCE, &known);
        assert_eq!(feeds(&mut live), "a/1/7 b/1/0");
        live.record(&ended("a", 12, false));
        assert_eq!(feeds(&mut live), "a/1/12 b/1/0 a/2/0");
        live.update(INSTANCE, &known);
        assert_eq!(feeds(&mut live), "a/1/12 b/1/0 a/2/0");
        live.token.advance(INSTANCE, &source("a", 9), 1);
        live.on_live(INSTANCE, &known);
        assert_eq!(feeds(&mut live), "b/1/0 a/9/1");
    }

    #[test]
    fn only_its_end_makes_a_feed_complete() {
        let mut live = live_on_disk();
        // `a` was away when the stream began, and returns.
        live.token.set(INSTANCE, &source("a", 2), 0);
        live.update(INSTANCE, &[position("a", Some(8))]);
        assert_eq!(feeds(&mut live), "a/1/7");
        // It is started again with a clock that was set back, while its messages are still unread.
        let (source, live_from) = (source("a", 2), Some(1));
        live.update(INSTANCE, &[Position { source, live_from }]);
        assert_eq!(feeds(&mut live), "a/1/7");
    }

    #[test]
    fn the_token_does_not_grow_with_nodes_that_are_gone() {
        for (tail_unknown, most) in [(false, MAX_GONE.0), (true, MAX_GONE.1)] {
            let mut live = live_on_disk();
            live.update(INSTANCE, &[position("stays", Some(8))]);
            for number in 1..=200 {
                let (source, instance) = (source(&format!("gone-{number}"), 10 * number), INSTANCE);
                live.token.advance(instance, &source, 3);
                live.record(&Delivery::EpochEnded(EpochEnded {
                    source,
                    instance,
                    last_seq: 3,
                    tail_unknown,
                }));
            }
            let named = |node: String| live.token.names_node(INSTANCE, &node.parse().unwrap());
            let gone: Vec<usize> = (1..=200).filter(|number| named(format!("gone-{number}"))).collect();
            assert_eq!(gone, Vec::from_iter(201 - most..=200));
            assert!(named("stays".to_owned()));
        }
    }

    #[test]
    fn a_node_that_is_back_after_its_end_stays_in_the_token() {
        let mut live = stream(InstanceState::Live);
        live.update(INSTANCE, &[position("back", Some(8))]);
        live.record(&ended("back", 12, true));
        live.record(&gap("back", 13, GapCause::BacklogOverrun));
        for number in 0..2 * MAX_GONE.1 {
            live.record(&gap(&format!("gone-{number}"), 1, GapCause::BacklogOverrun));
            live.record(&ended(&format!("gone-{number}"), 1, true));
        }
        assert_eq!(live.token.seq(INSTANCE, &source("back", 1)), Some(13));
    }

    #[test]
    fn a_disconnected_subscription_resumes_at_its_last_position() {
        let mut live = stream(InstanceState::Live);
        live.update(INSTANCE, &[position("a", Some(8)), position("b", Some(4))]);
        live.record(&gap("a", 99, GapCause::Disconnected));
        live.record(&gap("b", 50, GapCause::Disconnected));
        live.record(&ended("b", 50, false));
        expect(&mut live, &[("a", 7), ("b", 3)]);
    }
}
