//! Subscribing, and the list of all subscriptions in the mesh.

use std::collections::HashSet;
use std::sync::Arc;

use bellwether_access::Caller;
use bellwether_broker::{Broker, MAX_PATTERNS, MAX_TAPPED_PATTERNS, Pace, SubscribeError, UserShare};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_mesh::{ReplayFrom, Search, Subscription};
use bellwether_message::user_share::{for_user, is_ordinary};
use bellwether_message::views::{ClientInfo, LiveReport, Subscriber};
use bellwether_message::{Instance, Pattern, Topic};

use crate::internals::Internals;
use crate::messaging::reach::KnownNodes;
use crate::messaging::selection::{SearchSelection, SubscribeOptions, select};
use crate::node::Node;

/// Prefix of the topics that nodes use among themselves.
const RESERVED: &str = "$bw:";

/// # Subscribe
impl Node {
    /// Subscribes to all topics of `instance` that match any of `patterns`, on every node. A message that matches
    /// several patterns is delivered once. Alternative [spellings](bellwether_catalogue::spelling) are resolved first,
    /// so [`Subscription::patterns`] returns the patterns of the canonical topics.
    ///
    /// When it returns, the subscription is live: every later message is delivered, or in a [gap](crate::Gap), or in an
    /// epoch whose end is reported as unknown. That includes the messages of nodes that are away now, once they are back. It
    /// waits up to 2 s for the known nodes to confirm, after up to 5 s for this node's first join (9 s with zones), and the
    /// report names the nodes that have not confirmed. [`reach`](Self::reach) also names the nodes that are away.
    ///
    /// Cancel safe: dropping the future unsubscribes.
    ///
    /// # Errors
    /// [`SubscribeError`].
    pub async fn subscribe(
        &self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
    ) -> Result<(Subscription, LiveReport), SubscribeError> {
        self.subscribe_from(instance, patterns, ReplayFrom::Live).await
    }

    /// Subscribes like [`subscribe`](Self::subscribe), and first replays messages that the nodes still keep.
    ///
    /// Each node replays its own feeds, including feeds of earlier epochs if it keeps them on disk. They are merged by
    /// time, each in its own order, and continue with new messages without losing or repeating any. Messages that are
    /// no longer kept, or were purged from a stream, are reported as gaps. [`Delivery::Live`](crate::Delivery::Live) marks the end of the replay and
    /// names the nodes that have not answered. Their messages follow as soon as they are back.
    ///
    /// # Errors
    /// [`SubscribeError`]; a queue group cannot be replayed.
    pub async fn subscribe_from(
        &self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
        from: ReplayFrom,
    ) -> Result<(Subscription, LiveReport), SubscribeError> {
        let options = SubscribeOptions {
            from,
            ..SubscribeOptions::default()
        };
        self.subscribe_with(instance, patterns, options).await
    }

    /// Subscribes like [`subscribe_from`](Self::subscribe_from), with further options.
    ///
    /// # Errors
    /// [`SubscribeError`]; a queue group cannot be replayed.
    pub async fn subscribe_with(
        &self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
        options: SubscribeOptions,
    ) -> Result<(Subscription, LiveReport), SubscribeError> {
        let scope = options.scope;
        let subscription = self
            .internals()
            .subscribe_without_report(instance, patterns, options, None, None, Pace::default())
            .await?;
        let report = self
            .internals()
            .known_nodes(scope)
            .report(instance, subscription.patterns());
        Ok((subscription, report))
    }

    /// The broker for a subscription of a program that begins now.
    fn broker_for(&self, client: Option<Arc<ClientInfo>>) -> Broker {
        let broker = self.broker().for_client(client);
        match self.mesh() {
            Some(mesh) => broker.catching_up(mesh.uptime()),
            None => broker,
        }
    }

    /// Subscriptions of this node and the interest announced by its peers. `instance` and `topic` narrow the list: to
    /// one instance, and to subscribers that a message on that topic would reach.
    pub fn subscribers(&self, instance: Option<Instance>, topic: Option<&Topic>) -> Vec<Subscriber> {
        let is_of_mesh = |pattern: &Pattern| pattern.without_queue().as_str().starts_with(RESERVED);
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for instance in instance.map_or(Instance::ALL.to_vec(), |instance| vec![instance]) {
            let mut nodes_own = HashSet::new();
            for info in self.broker().subscriptions(instance) {
                let own = info.is_nodes_own || info.patterns.iter().all(is_of_mesh);
                if own {
                    nodes_own.extend(info.patterns.iter().cloned());
                }
                local.push(Subscriber {
                    node: self.id().clone(),
                    instance,
                    patterns: info.patterns,
                    queue_messages: Some(info.queue_messages),
                    queue_bytes: Some(info.queue_bytes),
                    own,
                    client: info.client.map(Arc::unwrap_or_clone),
                });
            }
            for (node, patterns) in self.mesh().map(|mesh| mesh.interest(instance)).unwrap_or_default() {
                let is_own = |pattern: &Pattern| is_of_mesh(pattern) || nodes_own.contains(pattern);
                let (own, of_programs): (Vec<_>, Vec<_>) = patterns.into_iter().partition(is_own);
                for (patterns, own) in [(of_programs, false), (own, true)] {
                    remote.push(Subscriber {
                        node: node.clone(),
                        instance,
                        patterns,
                        queue_messages: None,
                        queue_bytes: None,
                        own,
                        client: None,
                    });
                }
            }
        }
        remote.retain(|subscriber| !subscriber.patterns.is_empty());
        local.append(&mut remote);
        if let Some(topic) = topic {
            local.retain(|subscriber| {
                let topic = canonical_topic(subscriber.instance, topic);
                let mut patterns = subscriber.patterns.iter();
                patterns.any(|pattern| pattern.receives(topic.as_str()))
            });
        }
        local
    }

    /// Whether any subscription of the mesh matches `topic` now. Also true while the interest of a living member is
    /// still unknown, so that `false` means that there is no subscriber. Only subscribers in other zones may be missed,
    /// while their relay changes.
    pub fn is_wanted(&self, instance: Instance, topic: &str) -> bool {
        let topic = match Topic::new(topic) {
            Ok(topic) => canonical_topic(instance, &topic).into_owned(),
            Err(_) => return false,
        };
        self.broker().is_wanted(instance, topic.as_str())
            || self.mesh().is_some_and(|mesh| mesh.may_want(instance, topic.as_str()))
    }
}

impl Internals<'_> {
    /// Subscribes like [`subscribe`](Node::subscribe), but without waiting for other nodes: the subscription is live on
    /// this node at once. [`became_live`](Internals::became_live) waits for the others. `client` is the client of a listener for
    /// which it subscribes.
    ///
    /// # Errors
    /// [`SubscribeError`].
    pub fn subscribe_at_once(
        self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
        client: Option<Arc<ClientInfo>>,
    ) -> Result<Subscription, SubscribeError> {
        let (patterns, selection) = select(instance, patterns, None);
        let subscription = Subscription::from(self.node.broker_for(client).subscribe(instance, patterns)?);
        Ok(subscription
            .selected_by(selection)
            .guarded_by(Some(crate::hooks::request_guard(self.node)))
            .observed_by(self.node.spans().observer()))
    }

    /// Subscribes like [`subscribe_with`](Node::subscribe_with), for a caller that makes one report for several
    /// subscriptions. With a `search`, it delivers only the matches that its client may receive.
    ///
    /// # Errors
    /// [`SubscribeError`]; a queue group cannot be replayed.
    pub async fn subscribe_without_report(
        self,
        instance: Instance,
        patterns: impl IntoIterator<Item = Pattern>,
        SubscribeOptions {
            from,
            severity,
            scope,
            client,
            reads_history,
            answers_at_once,
        }: SubscribeOptions,
        search: Option<(Search, Caller)>,
        user: Option<UserShare>,
        pace: Pace,
    ) -> Result<Subscription, SubscribeError> {
        let (patterns, mut selection) = select(instance, patterns, severity);
        let guard = search.is_none().then(|| crate::hooks::request_guard(self.node));
        if let Some((mut search, caller)) = search {
            search.query.severity = severity.map(|severity| severity.to_string()).unwrap_or_default();
            let further = selection.take();
            selection = Some(Arc::new(SearchSelection {
                search,
                caller,
                further,
            }));
        }
        let broker = self
            .node
            .broker_for(client)
            .for_user(user)
            .at_pace(pace)
            .in_scope(scope)
            .answering_at_once(answers_at_once)
            .withholding(crate::hooks::withheld_from_replays(self.node));
        let broker = broker.reading_history(reads_history && self.node.reads_history(instance));
        let (mesh, supervisor) = (self.node.mesh(), self.node.supervisor());
        let subscription =
            bellwether_mesh::subscribe(&broker, mesh, supervisor, instance, patterns, selection, from).await?;
        Ok(subscription.guarded_by(guard).observed_by(self.node.spans().observer()))
    }

    /// The number of this node's patterns up to which an application's user gets more. `held` includes those that it asks for.
    ///
    /// All nodes of a zone share the smaller limit of its relays. The sum of their patterns counts many twice, so only users that are
    /// not ordinary are held to it.
    pub fn max_patterns_for_user(self, held: usize) -> usize {
        match self.node.mesh().filter(|mesh| mesh.zone().is_some()) {
            None => for_user(MAX_PATTERNS, held),
            Some(_) if is_ordinary(MAX_TAPPED_PATTERNS, held) => for_user(MAX_TAPPED_PATTERNS, held),
            Some(mesh) => for_user(MAX_TAPPED_PATTERNS, held).saturating_sub(mesh.patterns_of_peers()),
        }
    }

    /// Waits until this node has joined the mesh and every known node has confirmed the subscription. The future does
    /// not borrow the subscription. Cancel safe.
    pub fn became_live(self, subscription: &Subscription) -> impl Future<Output = LiveReport> + Send + use<> {
        let (instance, patterns) = (subscription.instance(), subscription.patterns().to_vec());
        let mesh = self.node.mesh().map(|mesh| mesh.in_scope(subscription.scope()));
        let answering = subscription.answering();
        async move {
            if let Some(mesh) = &mesh {
                mesh.joined().await;
                mesh.confirmed(instance, &patterns).await;
            }
            drop(answering);
            KnownNodes::of(mesh).report(instance, &patterns)
        }
    }

    /// Takes a subscription out of its queue group, so that the others of the group get all later messages. It still
    /// receives messages that were on their way; once the future is ready, these have arrived. The future does not
    /// borrow the subscription. Cancel safe.
    pub fn leave_queue_group(self, subscription: &Subscription) -> impl Future<Output = ()> + Send + use<> {
        subscription.leave_queue_group();
        let left = self
            .node
            .mesh()
            .map(|mesh| mesh.left_queue_groups(subscription.instance()));
        async move {
            if let Some(left) = left {
                left.await;
            }
        }
    }

    /// The patterns of all subscriptions of the mesh in an instance, as far as this node knows them. It takes long if there
    /// are many.
    pub fn subscribed_patterns(self, instance: Instance) -> Vec<Pattern> {
        let own = self
            .node
            .broker()
            .subscriptions(instance)
            .into_iter()
            .map(|info| info.patterns);
        let peers = self.node.mesh().into_iter().flat_map(|mesh| mesh.interest(instance));
        own.chain(peers.map(|(_, patterns)| patterns)).flatten().collect()
    }

    /// Whether a subscription of the mesh matches a topic by a pattern that `is_meant` accepts. Patterns that do not match
    /// cost nothing.
    pub fn has_pattern_for(self, instance: Instance, topic: &Topic, is_meant: &dyn Fn(&Pattern) -> bool) -> bool {
        let topic = topic.as_str();
        self.node.broker().has_pattern_for(instance, topic, is_meant)
            || self
                .node
                .mesh()
                .is_some_and(|mesh| mesh.has_pattern_for(instance, topic, is_meant))
    }
}
