//! Takes the steps of a plan: reads in rounds, merges the feeds by time, and hands over to live messages.

mod pacing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, Live, SMALL_BYTES, Subscription};
use bellwether_message::{NodeId, Source};
use bellwether_protocol::history::Survey;
use bellwether_protocol::replay::ReplayStart;
use bellwether_protocol::replay::plan::{Awaited, Plan, Read, Start, Step};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::after_message::{self, Undated};
use super::feed::Feed;
use super::last_messages::{LastMessages, ReadAgain};
use super::memory::ReplayMemory;
use super::searching::Searching;
use super::withheld::OpenGaps;
use super::{Handover, Item, Locator, Paused, READ_AHEAD, Subscriber};
use crate::feeds::history::PieceReader;
use crate::subscribing::subscription::live_on_some::LeftOut;
use crate::subscribing::subscription::{FeedPosition, ReplayFrom};

/// A round with fewer messages has caught up: the live subscription begins.
const CAUGHT_UP_BELOW: u64 = 1_024;
/// Maximum number of rounds. A subscriber too slow to catch up then goes live as well, and gets a gap.
const MAX_ROUNDS: usize = 16;

/// The subscriber has dropped its subscription.
pub(super) struct Unsubscribed;

/// A replay while it runs.
pub(super) struct Run<'a> {
    locator: &'a Locator,
    subscriber: &'a Subscriber,
    plan: Plan,
    search: Option<Searching>,
    /// Set if the replay begins after a message whose time is unknown.
    undated: Option<Undated>,
    /// Set while only the last N messages of the first round are kept.
    last: Option<LastMessages>,
    /// Feeds that were opened before their round, to find their first epoch.
    opened: Vec<Feed>,
    /// See [`Handover::cut`].
    cut: Vec<(Arc<Source>, u64)>,
    withheld: OpenGaps,
    replayed: u64,
    /// Bytes that were passed on since the subscriber had last taken everything. At `max_ahead`, the replay waits for that.
    ahead: usize,
    max_ahead: usize,
    /// Bytes that the feeds of this round held when they were last counted.
    in_feeds: usize,
    memory: ReplayMemory<'a>,
}

impl<'a> Run<'a> {
    pub(super) fn new(locator: &'a Locator, subscriber: &'a Subscriber, plan: Plan) -> Self {
        Self {
            locator,
            subscriber,
            plan,
            search: subscriber.wanted.clone().map(Searching::new),
            undated: None,
            last: None,
            opened: Vec::new(),
            cut: Vec::new(),
            withheld: OpenGaps::default(),
            replayed: 0,
            ahead: 0,
            max_ahead: SMALL_BYTES,
            in_feeds: 0,
            memory: ReplayMemory::new(&locator.broker),
        }
    }

    /// `anchor` keeps the patterns announced to peers meanwhile. A search that ends with the replay has none.
    pub(super) async fn run(mut self, from: ReplayFrom, anchor: Option<Subscription>) -> Result<(), Unsubscribed> {
        self.begin_reading(&mut []).await?;
        match self.plan.request.takes_one_round {
            true => Box::pin(self.search(from)).await?,
            false => self.begin(from).await?,
        }
        if let Some(anchor) = &anchor {
            if let Some(last) = &mut self.last {
                last.end_before(anchor.positions());
            }
            self.catch_up().await?;
        }
        self.locator.find_late_pieces(&mut self.plan).await;
        let Some(anchor) = anchor else {
            let is_passed = |node: &NodeId| self.search.as_ref().is_some_and(|search| search.has_passed(node));
            let incomplete = self.plan.incomplete(is_passed);
            self.send_now(Delivery::Live(self.end(incomplete))).await?;
            return self.until_taken(READ_AHEAD, &mut []).await;
        };
        let Ok(live) = (self.locator.broker).subscribe(self.locator.instance, self.subscriber.patterns.clone()) else {
            return Ok(());
        };
        drop(anchor);
        let left_out = Vec::new();
        self.go_live(Paused { live, left_out }, None).await?;
        self.read_awaited().await
    }

    /// Does all that precedes the first round.
    async fn begin(&mut self, from: ReplayFrom) -> Result<(), Unsubscribed> {
        let mut positions = Vec::new();
        if !self.plan.request.reads_history {
            self.plan.coverage.survey = Survey::default();
        }
        match from {
            ReplayFrom::Live => {}
            ReplayFrom::Earliest => self.plan.request.begin_at(None),
            ReplayFrom::Time(time) => self.plan.request.begin_at(Some(time)),
            ReplayFrom::Last(count) => {
                let count = count.min(ReplayFrom::MAX_LAST);
                // A source cannot select messages, so its last N messages may not be the last N selected ones.
                self.plan.request.start = Some(Start::in_any_epoch(match self.subscriber.selection {
                    Some(_) => ReplayStart::Seq(1),
                    None => ReplayStart::Last(count),
                }));
                self.last = Some(LastMessages::new(count as usize, self.memory.of_node()));
                return Ok(());
            }
            ReplayFrom::After(id) => self.undated = after_message::begin(self.locator, &mut self.plan, id).await,
            ReplayFrom::Resume(all) | ReplayFrom::Token(all, _) => {
                positions.extend(all.into_iter().filter(|of| of.instance == self.locator.instance));
                positions.sort_by_key(|position| position.source.epoch);
                (self.plan.request).begin_after(positions.last().map(|newest| newest.source.epoch));
                // Seq 0 may stand for an epoch that has never existed.
                let runs = positions.iter().filter(|of| of.seq > 0).map(|of| &of.source);
                self.plan.coverage.witnessed = runs.map(|run| (run.node.clone(), run.epoch)).collect();
            }
        }
        self.look();
        for FeedPosition { source, seq, .. } in positions {
            if self.plan.request.hosts.reads(&source.node) {
                (self.plan.of(&source.node)).resume(source.epoch, (seq != FeedPosition::LIVE).then_some(seq));
            }
        }
        self.settle_epochs().await?;
        self.plan.place_absent();
        self.report().await
    }

    /// Delivers all matches of a search, or the last of them, in one round.
    async fn search(&mut self, from: ReplayFrom) -> Result<(), Unsubscribed> {
        let (unread, selection) = (self.plan.clone(), &self.subscriber.selection);
        let mut sources_count = selection.as_ref().is_none_or(|selection| !selection.has_memory());
        loop {
            if let Some(search) = &mut self.search {
                search.begin(sources_count, self.locator.broker.timestamp());
            }
            self.begin(from.clone()).await?;
            self.round(|_| Some(u64::MAX)).await?;
            self.plan.on_copies_read();
            self.report().await?;
            if !self.search.as_ref().is_some_and(Searching::was_miscounted) {
                break;
            }
            // Nothing was delivered yet.
            (*self, sources_count) = (Self::new(self.locator, self.subscriber, unread.clone()), false);
        }
        let held_back = self.search.as_mut().and_then(|search| search.finish(&mut self.plan));
        for delivery in held_back.into_iter().flatten() {
            self.wait_for_subscriber(&mut []).await?;
            self.send_now(delivery).await?;
        }
        Ok(())
    }

    fn look(&mut self) {
        self.locator.look(&mut self.plan.coverage);
    }

    /// Finds the epoch in which each writer begins, and reports the owed epochs before it.
    async fn settle_epochs(&mut self) -> Result<(), Unsubscribed> {
        self.memory.hold_for_peers(self.ahead);
        let told = self.locator.ask_for_epochs(self.plan.begin_settling()).await;
        if !told.is_empty() {
            self.look();
        }
        let mut opened = Vec::new();
        for read in self.plan.on_told(told) {
            opened.extend(Some(read.start).zip(self.open(read).await));
        }
        for (start, mut feed) in opened {
            let failure = feed.begun().await.err().map(|err| err.failure());
            let goes_on = self.plan.of(feed.node()).on_begun(start, &feed.progress, failure);
            // If another node has restarted before the first round, this feed was opened before.
            self.opened.retain(|earlier| earlier.node() != feed.node());
            self.opened.extend(goes_on.then_some(feed));
        }
        self.plan.end_settling();
        self.report().await
    }

    /// Borrows exclusively, since open feeds cannot be shared between threads.
    async fn open(&mut self, read: Read) -> Option<Feed> {
        let wanted = (
            &self.subscriber.patterns[..],
            self.search.as_ref().map(Searching::query),
        );
        Feed::open(self.locator, read, wanted, self.plan.request.reads_history).await
    }

    /// Reads in rounds until one brings few messages.
    async fn catch_up(&mut self) -> Result<(), Unsubscribed> {
        for _ in 0..MAX_ROUNDS {
            let before = self.replayed;
            let ends = self.last.as_ref().map(|last| last.ends.clone()).unwrap_or_default();
            self.round(|source| ends.get(source).copied().or(Some(u64::MAX)))
                .await?;
            if let Some(last) = self.last.take() {
                Box::pin(self.deliver_last(last)).await?;
                self.plan.on_last_read();
            }
            if self.replayed - before < CAUGHT_UP_BELOW {
                break;
            }
        }
        self.close_gaps().await?;
        self.plan.on_copies_read();
        self.report().await
    }

    async fn deliver_last(&mut self, mut last: LastMessages) -> Result<(), Unsubscribed> {
        while let Some(message) = last.take_kept() {
            self.wait_for_subscriber(&mut []).await?;
            self.deliver(Delivery::Message(message)).await?;
        }
        let last_seqs = BTreeMap::from_iter(last.places.iter().cloned());
        // The second read of each source, and the seqs that are neither delivered nor reported as missing.
        let (mut feeds, mut open) = (Vec::new(), BTreeMap::new());
        self.memory.may_wait = last.is_light();
        while let Some((source, seq)) = last.places.front().cloned() {
            self.wait_for_subscriber(&mut feeds).await?;
            self.begin_reading(&mut feeds).await?;
            if !open.contains_key(&source) {
                let through = last_seqs.get(&source).copied().unwrap_or(seq);
                let read = (self.plan.of(&source.node)).read_messages(source.epoch, seq, through);
                let index = feeds.len();
                if let Some(read) = read {
                    feeds.extend(self.open(read).await);
                }
                let (feed, open_seqs) = ((index < feeds.len()).then_some(index), seq..=through);
                open.insert(source.clone(), ReadAgain { feed, open: open_seqs });
            }
            let Some(again) = open.get_mut(&source) else { break };
            if again.feed_in(&mut feeds).is_some_and(|feed| !feed.is_own()) {
                self.memory.hold_for_peers(self.ahead + self.in_feeds);
            }
            let bytes = again.seek(&mut feeds, (&source, seq)).await;
            self.count(&feeds);
            if self.make_room(bytes, &mut feeds).await? {
                last.places.pop_front();
                if let Some(delivery) = again.take(&mut feeds, self.locator.instance, (source, seq)) {
                    self.deliver(delivery).await?;
                }
            }
        }
        (self.memory.may_wait, self.in_feeds) = (true, 0);
        Ok(())
    }

    /// Asks every writer for the messages from its position up to `through`, and merges them by time.
    async fn round(&mut self, through: impl Fn(&Source) -> Option<u64>) -> Result<(), Unsubscribed> {
        self.look();
        if self.plan.follow_restarts() {
            self.settle_epochs().await?;
        }
        self.reserve(0, &mut []).await?;
        let (mut opened, mut feeds) = (std::mem::take(&mut self.opened), Vec::new());
        for read in self.plan.round(through) {
            match opened.iter_mut().position(|feed| feed.progress.takes_over(&read)) {
                Some(at) => feeds.push(opened.swap_remove(at)),
                None => feeds.extend(self.open(read).await),
            }
        }
        drop(opened);
        loop {
            self.wait_for_subscriber(&mut feeds).await?;
            if feeds.iter().any(Feed::must_read) {
                self.fill_all(&mut feeds).await?;
            }
            let ready = feeds.iter().enumerate().filter(|(_, feed)| !feed.ready.is_empty());
            let Some((next, feed)) = ready.min_by_key(|(_, feed)| feed.next_time()) else {
                break;
            };
            let is_held_back = self.last.is_some() || self.search.as_ref().is_some_and(Searching::holds_back);
            let bytes = feed.ready.front().map_or(0, Delivery::cost);
            if !is_held_back && !self.make_room(bytes, &mut feeds).await? {
                continue;
            }
            let Some(delivery) = feeds.get_mut(next).and_then(Feed::pop) else {
                break;
            };
            self.in_feeds = self.in_feeds.saturating_sub(bytes);
            match (self.matches(&delivery), &mut self.last) {
                (false, _) => {}
                (true, None) => self.deliver(delivery).await?,
                (true, Some(last)) => {
                    if let Delivery::Message(message) = delivery {
                        last.push(message);
                    }
                }
            }
        }
        for gap in self.undated.as_mut().map(Undated::take_gaps).unwrap_or_default() {
            self.send(Delivery::Gap(gap)).await?;
        }
        self.look();
        self.in_feeds = 0;
        for feed in feeds {
            self.plan.of(feed.node()).on_round_read(&feed.progress);
        }
        self.report().await
    }

    /// Reads until each feed has its next delivery, or is done.
    async fn fill_all(&mut self, feeds: &mut [Feed]) -> Result<(), Unsubscribed> {
        self.begin_reading(feeds).await?;
        // This node's feed first: the memory to read it is not held while peers are waited for.
        while let Some(feed) = (feeds.iter_mut().filter(|feed| feed.must_read())).min_by_key(|feed| !feed.is_own()) {
            if !feed.is_own() {
                self.memory.hold_for_peers(self.ahead + self.in_feeds);
            }
            self.fill_or_mend(feed).await?;
            let bytes = feed.ready.front().map_or(0, Delivery::cost);
            self.count(feeds);
            if !self.memory.may_keep(bytes) {
                self.reserve(bytes, feeds).await?;
            }
        }
        Ok(())
    }

    /// Like [`fill`](Self::fill), but reads the damaged parts of a history from the other nodes that have them.
    async fn fill_or_mend(&mut self, feed: &mut Feed) -> Result<(), Unsubscribed> {
        if feed.mend().await {
            return Ok(());
        }
        if !feed.go_on_after_damage() {
            self.fill(feed).await?;
        }
        let (node, Locator { mesh, instance, .. }) = (feed.node().clone(), self.locator);
        feed.begin_mending(&self.plan.of(&node), |route| {
            let query = self.search.as_ref().map(Searching::query);
            let wanted = (*instance, self.subscriber.patterns.clone(), query);
            Some(PieceReader::new(mesh.as_ref()?, node.clone(), wanted, route))
        });
        Ok(())
    }

    /// Reads the next deliveries of a writer. After the last message of an earlier epoch follow its end and the next epoch.
    async fn fill(&mut self, feed: &mut Feed) -> Result<(), Unsubscribed> {
        if feed.progress.is_complete {
            let next = match self.plan.of(feed.node()).next_read(&mut feed.progress) {
                Some(read) => self.open(read).await,
                None => None,
            };
            feed.continue_with(next);
            return Ok(());
        }
        match feed.read().await {
            Ok(()) => self.plan.of(feed.node()).on_part(&mut feed.progress, &mut feed.ready),
            Err(err) => {
                tracing::debug!(node = %feed.node(), err = &err as &dyn std::error::Error, "a replay ended early");
                self.plan.of(feed.node()).on_failure(&mut feed.progress, err.failure());
                feed.is_done = true;
            }
        }
        if let Some(Delivery::EpochEnded(ended)) = feed.ready.back() {
            (self.cut).extend(ended.tail_unknown.then(|| (ended.source.clone(), ended.last_seq)));
        }
        self.report().await
    }

    /// Delivers the messages before the first live ones, and hands the live subscription over. `only` is the awaited writer that
    /// is read, if the others are live already.
    async fn go_live(&mut self, paused: Paused, only: Option<&NodeId>) -> Result<(), Unsubscribed> {
        let mut before_live = paused.before_live();
        // Their live messages may begin in an earlier epoch, like those of a node that was awaited.
        before_live.retain(|source, _| only.is_some() || !paused.live.joined_catch_ups().contains(source));
        self.round(|source| before_live.get(source).copied()).await?;
        self.close_gaps().await?;
        let Paused { live, mut left_out } = paused;
        let end = self.plan.announce().map(|incomplete| self.end(incomplete));
        left_out.retain(|left_out| self.plan.is_awaited(&left_out.node));
        // Without a mesh, no node can come back.
        let waits = only.is_none() && self.locator.mesh.is_some();
        for node in self.plan.awaited().into_iter().filter(|_| waits) {
            let resume_at = self.plan.resume_position(&node);
            let resume_at = resume_at.map(|(source, seq)| (source, seq.unwrap_or(FeedPosition::LIVE)));
            left_out.push(LeftOut::new(node, resume_at));
        }
        let ahead = self.plan.caught_up().filter_map(|(source, last)| {
            let last = last.filter(|last| only.is_some() || Some(last) > before_live.get(&source))?;
            Some((Arc::new(source), last))
        });
        let handover = Handover {
            ahead: ahead.collect(),
            read: self.plan.caught_up().map(|(source, _)| source.node).collect(),
            live: end,
            subscription: live,
            left_out,
            cut: std::mem::take(&mut self.cut),
        };
        self.pass(Item::Live(Box::new(handover))).await?;
        self.until_taken(READ_AHEAD, &mut []).await
    }

    fn end(&self, incomplete: Vec<NodeId>) -> Live {
        Live {
            instance: self.locator.instance,
            replayed: self.replayed,
            incomplete,
        }
    }

    /// Reads the writers that have not answered, each as soon as it is back.
    async fn read_awaited(&mut self) -> Result<(), Unsubscribed> {
        let Some(mesh) = &self.locator.mesh else { return Ok(()) };
        let (mut members, mut confirmations) = (mesh.watch_members(), mesh.watch_confirmations());
        let mut timers = BTreeMap::<NodeId, Awaited>::new();
        'changed: while let nodes @ [_, ..] = &self.plan.awaited()[..] {
            members.borrow_and_update();
            confirmations.borrow_and_update();
            let (mut check_at, mut is_any_back) = (None::<Duration>, false);
            for (node, (availability, fate)) in nodes.iter().zip(self.locator.awaited(nodes, &self.subscriber.patterns))
            {
                is_any_back |= fate.is_none();
                match (timers.entry(node.clone()).or_default()).next_step(availability, fate, mesh.uptime()) {
                    Step::Wait(at) => check_at = check_at.into_iter().chain(at).min(),
                    Step::Ask { is_last } => {
                        self.read_late(node, is_last).await?;
                        continue 'changed;
                    }
                }
            }
            // A member may be absent for weeks. Meanwhile the look takes no memory, and new subscriptions wake nobody.
            self.plan.coverage.nodes.clear();
            tokio::select! {
                () = self.subscriber.items.closed() => return Err(Unsubscribed),
                _ = members.changed() => {}
                _ = confirmations.changed(), if is_any_back => {}
                () = sleep(check_at.unwrap_or_default().saturating_sub(mesh.uptime())), if check_at.is_some() => {}
            }
        }
        Ok(())
    }

    /// Reads the missing messages of an awaited writer, while the subscription goes on with the messages of the others.
    async fn read_late(&mut self, node: &NodeId, is_last: bool) -> Result<(), Unsubscribed> {
        self.begin_reading(&mut []).await?;
        self.memory.hold_for_peers(self.ahead);
        self.replayed = 0;
        self.look();
        self.plan.turn_to(node, is_last);
        self.locator.find_late_pieces(&mut self.plan).await;
        self.catch_up().await?;
        if self.plan.is_awaited(node) && !is_last {
            // It may be long until the next attempt, so the subscriber is not waited for.
            self.memory.rest(self.ahead);
            return Ok(());
        }
        // From here on, live messages wait in their buffer.
        let (reply, paused) = oneshot::channel();
        self.pass(Item::Pause(reply)).await?;
        self.memory.rest(self.ahead);
        let paused = paused.await.map_err(|_| Unsubscribed)?;
        if is_last {
            self.look();
            self.plan.give_up(node);
            self.report().await?;
        }
        self.go_live(paused, Some(node)).await
    }

    /// Whether a delivery matches, since a source may send more than was asked for, and is selected.
    fn matches(&mut self, delivery: &Delivery) -> bool {
        let Delivery::Message(message) = delivery else {
            return true;
        };
        let Subscriber {
            patterns, selection, ..
        } = self.subscriber;
        let is_on_topic = patterns.iter().any(|pattern| pattern.receives(message.topic()));
        let is_selected = || selection.as_ref().is_none_or(|selection| selection.selects(message));
        match &mut self.search {
            Some(search) => search.matches(message, is_on_topic, is_selected),
            None => is_on_topic && is_selected(),
        }
    }

    async fn report(&mut self) -> Result<(), Unsubscribed> {
        while let Some(report) = self.plan.next_report() {
            self.deliver(report).await?;
        }
        Ok(())
    }

    async fn deliver(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        if matches!(&delivery, Delivery::EpochEnded(ended) if !self.plan.on_end(ended)) {
            return Ok(());
        }
        if let Some(undated) = &mut self.undated {
            if undated.withholds(&delivery) {
                return Ok(());
            }
            if let Some(gap) = undated.gap_before(&delivery) {
                self.send(Delivery::Gap(gap)).await?;
            }
        }
        self.send(delivery).await
    }

    async fn send(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        let due = match &mut self.search {
            Some(search) => search.pass_on(delivery),
            None => Some(delivery),
        };
        match due {
            Some(delivery) => self.send_now(delivery).await,
            None => Ok(()),
        }
    }

    /// Every delivery of a replay passes here.
    async fn send_now(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        match &delivery {
            Delivery::Message(message) if self.locator.broker.withholds(message) => {
                self.withheld.add(message);
                return Ok(());
            }
            Delivery::Message(message) => {
                if let Some(gap) = self.withheld.take_of(message.source()) {
                    self.pass_delivery(Delivery::Gap(gap)).await?;
                }
            }
            _ => self.close_gaps().await?,
        }
        self.pass_delivery(delivery).await
    }

    async fn close_gaps(&mut self) -> Result<(), Unsubscribed> {
        while let Some(gap) = self.withheld.take_any() {
            self.pass_delivery(Delivery::Gap(gap)).await?;
        }
        Ok(())
    }

    async fn pass_delivery(&mut self, delivery: Delivery) -> Result<(), Unsubscribed> {
        self.replayed += u64::from(matches!(delivery, Delivery::Message(_)));
        let bytes = delivery.cost();
        self.ahead += bytes;
        let counted = self.memory.hand_over(bytes, self.ahead + self.in_feeds);
        self.pass(Item::Delivery(delivery, counted)).await
    }

    async fn pass(&mut self, item: Item) -> Result<(), Unsubscribed> {
        if self.subscriber.items.capacity() == 0 {
            self.memory.rest(self.ahead + self.in_feeds);
        }
        self.subscriber.items.send(item).await.map_err(|_| Unsubscribed)
    }
}
