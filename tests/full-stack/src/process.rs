//! Processes: each runs one epoch of a node, with its publishers and subscribers.

use std::pin::Pin;
use std::time::Duration;

use bellwether::status::Stopped;
use bellwether::{Instance, Node};
use bellwether_history::{Kind, NodeEpoch};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::net::HostSockets;
use crate::plan::{NodePlan, PROBE_TOPIC, PROBES, Plan, SubscriptionPlan};
use crate::publisher::Publisher;
use crate::record::Record;
use crate::rng::Rng;
use crate::subscriber::{self, Pace, Subscriber};
use crate::watcher::Watcher;

/// Time within which the subscriptions of a stopped node must have been read to their end.
const READ_OUT_WITHIN: Duration = Duration::from_secs(1);

/// Called with the reason when a node fails.
pub type OnFailure = Box<dyn FnOnce(String) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// A running node.
#[derive(Debug)]
pub struct Process {
    /// The node.
    pub node: Node,
    /// The node's id and epoch, for events.
    pub node_epoch: NodeEpoch,
    /// Publishes on this node.
    pub publisher: Publisher,
    sockets: HostSockets,
    record: Record,
    watcher: Watcher,
    pace: watch::Sender<Pace>,
    /// Number of open subscriptions.
    open: watch::Sender<usize>,
    /// Publishers and the watcher.
    tasks: JoinSet<()>,
    readers: JoinSet<()>,
}

impl Process {
    /// Wraps a node that has just started, without publishers or subscribers.
    pub fn new(node: Node, sockets: HostSockets, record: &Record) -> Self {
        let node_epoch = NodeEpoch::new(node.id().as_str(), node.epoch().0);
        Self {
            watcher: Watcher::new(&node, &node_epoch, record),
            publisher: Publisher::new(&node, &node_epoch, record),
            record: record.clone(),
            node,
            node_epoch,
            sockets,
            pace: watch::Sender::new(Pace::Planned),
            open: watch::Sender::new(0),
            tasks: JoinSet::new(),
            readers: JoinSet::new(),
        }
    }

    /// Starts the node's planned publishers and subscribers, and the subscriber for probes.
    pub fn start_clients(&mut self, own: &NodePlan, plan: &Plan, load: &watch::Receiver<bool>) {
        self.record.node_event(&self.node_epoch, Kind::Start {});
        for instance in Instance::ALL.into_iter().filter(|of| self.node.is_on_disk(*of)) {
            self.record
                .node_event(&self.node_epoch, Kind::Stored { instance, seq: 0 });
        }
        self.tasks.spawn(self.watcher.clone().run());
        for (index, planned) in own.publishers.iter().enumerate() {
            let rng = Rng::of(
                plan.seed,
                &format!("{}/{}/{index}", self.node_epoch.node, self.node_epoch.epoch),
            );
            let publisher = self.publisher.clone();
            let publishing = publisher.run(planned.clone(), plan.copies, rng, load.clone());
            self.tasks.spawn(publishing);
        }
        let probes = SubscriptionPlan {
            instance: PROBES,
            patterns: vec![PROBE_TOPIC.to_owned()],
            after: Duration::ZERO,
            per_message: Duration::ZERO,
            duration: None,
        };
        for planned in own.subscriptions.iter().cloned().chain([probes]) {
            let subscriber = Subscriber {
                node: self.node.clone(),
                node_epoch: self.node_epoch.clone(),
                record: self.record.clone(),
                watcher: self.watcher.clone(),
                pace: self.pace.subscribe(),
                open: self.open.clone(),
            };
            self.readers.spawn(subscriber.run(planned));
        }
    }

    /// Starts a further client, which ends with the node.
    pub fn start_client(&mut self, client: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(client);
    }

    /// Sets the action to carry out when the node fails. It runs in a separate task, which outlives this node.
    pub fn on_failure(&mut self, action: OnFailure) {
        let node = self.node.clone();
        self.tasks.spawn(async move {
            let reason = node.failed().await;
            drop(node);
            tokio::spawn(action(reason));
        });
    }

    /// Sets how fast the node's subscribers read.
    pub fn set_pace(&self, pace: Pace) {
        self.pace.send_replace(pace);
    }

    /// Reads everything that the nodes keep of an instance. Of a node that is `away`, the copies must have all of it.
    pub async fn read_all(&self, instance: Instance, away: Option<&str>) {
        subscriber::read_all((&self.node, &self.node_epoch), &self.record, instance, away).await;
    }

    /// Records changes of the node's membership view now.
    pub fn record_changes(&self) {
        self.watcher.record_changes();
    }

    /// Records the sizes of the backlogs and subscription buffers, with their limits.
    pub fn record_sizes(&self) {
        for info in self.node.instances() {
            let size = |what: &str, value: usize, bound: usize| Kind::Size {
                what: format!("{what} of {}", info.instance).into(),
                value: value as u64,
                bound: bound as u64,
            };
            let backlog = size(
                "messages in the backlog",
                info.backlog_messages,
                info.backlog_limit_messages,
            );
            self.record.node_event(&self.node_epoch, backlog);
            let mine = self.node.subscribers(Some(info.instance), None).into_iter();
            if let Some(longest) = mine.filter_map(|subscriber| subscriber.queue_messages).max() {
                let queue = size("messages in the longest queue", longest, info.queue_limit_messages);
                self.record.node_event(&self.node_epoch, queue);
            }
        }
    }

    /// Kills the node: it sends nothing more, and everything on it ends.
    ///
    /// The node's tasks are then stopped behind its dead sockets, so that they use neither time nor memory.
    pub fn kill(mut self) {
        self.sockets.kill();
        self.tasks.abort_all();
        self.readers.abort_all();
        tokio::spawn(async move { self.node.shutdown().await });
    }

    /// Stops the node cleanly under load: publishers continue until they are refused.
    pub async fn stop(mut self) -> Stopped {
        self.watcher.begin_stop();
        let stopped = self.node.shutdown().await;
        self.set_pace(Pace::Full);
        let mut open = self.open.subscribe();
        let read_out = open.wait_for(|open| *open == 0);
        if tokio::time::timeout(READ_OUT_WITHIN, read_out).await.is_err() {
            let text = format!(
                "{} has stopped, but its subscriptions have not ended",
                self.node_epoch.node
            );
            self.record.violation(text);
        }
        self.readers.abort_all();
        // A stopping node waits only for the members it considers alive. It does not list one that was away and may be
        // back.
        let mut unconfirmed = self.watcher.missed();
        unconfirmed.extend(stopped.unconfirmed.iter().map(ToString::to_string));
        let unconfirmed = unconfirmed.iter().map(|name| name.as_str().into()).collect();
        self.record.node_event(&self.node_epoch, Kind::Stop { unconfirmed });
        self.tasks.abort_all();
        // Any task that still holds a socket could otherwise send after the node has stopped.
        self.sockets.kill();
        stopped
    }
}
