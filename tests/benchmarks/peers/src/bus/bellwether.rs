//! Bellwether, with a node in each process.

use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use bellwether::messages::ContentType;
use bellwether::{Delivery, Draft, Instance, Member, Node, NodeId, Pattern, Topic};
use bellwether::status::MemberState;
use tokio::time::{Duration, sleep};

use super::{Arrivals, Channels, Inbox};
use crate::arguments::{PROCESSES, ProcessSpec};

/// The secret of the benchmark's own mesh. It protects nothing else.
const SECRET: &str = "the cluster secret of the benchmark's own mesh";
const MESSAGES: (Instance, &str) = (Instance::Events, "bench:messages");
const ANSWERS: (Instance, &str) = (Instance::Diagnostics, "bench:answers");
/// Interval for checking whether all nodes are linked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A handle to the node. Clones share it.
#[derive(Clone)]
pub(crate) struct BellwetherBus {
    node: Node,
    instance: Instance,
    /// Reused for all payloads.
    draft: Draft,
    received: (Instance, &'static str),
}

impl BellwetherBus {
    pub(super) async fn join(spec: &ProcessSpec) -> anyhow::Result<Self> {
        let mut builder = Node::builder(NodeId::new(&spec.name())?)
            .secrets([SECRET])?
            .listen(spec.address)
            .data_dir(spec.folder.join(spec.name()));
        for seed in &spec.earlier {
            builder = builder.seed(seed.to_string());
        }
        let Channels { published, received } = Channels::of(spec, MESSAGES, ANSWERS);
        let (instance, topic) = published;
        Ok(Self {
            node: builder.start().await?,
            instance,
            draft: Draft::new(Topic::new(topic)?, "bench"),
            received,
        })
    }

    /// Waits until all nodes are linked, subscribes, and waits until all have confirmed.
    pub(super) async fn subscribe(&self, inbox: Arc<impl Inbox>) -> anyhow::Result<Arrivals> {
        while !self.is_linked_to_all() {
            sleep(POLL_INTERVAL).await;
        }
        let (instance, topic) = self.received;
        let (mut subscription, _) = self.node.subscribe(instance, [Pattern::new(topic)?]).await?;
        let report = self.node.internals().became_live(&subscription).await;
        ensure!(report.live == PROCESSES, "live on {} of {PROCESSES} nodes", report.live);
        let mut bus = self.clone();
        Ok(tokio::spawn(async move {
            loop {
                match subscription.next().await.context("the node has stopped")? {
                    Delivery::Message(envelope) => {
                        if let Some(answer) = inbox.take(envelope.payload())? {
                            bus.publish(answer)?;
                        }
                    }
                    other => bail!("not a message: {other:?}"),
                }
            }
        }))
    }

    pub(super) fn publish(&mut self, payload: Vec<u8>) -> anyhow::Result<()> {
        self.draft.content_type = ContentType::Bytes;
        self.draft.payload = payload;
        self.node.publish(self.instance, &self.draft)?;
        Ok(())
    }

    fn is_linked_to_all(&self) -> bool {
        let members = self.node.members();
        let is_linked = |member: &Member| {
            member.inbound && member.outbound && matches!(member.state, MemberState::Own | MemberState::Alive)
        };
        members.len() == PROCESSES && members.iter().all(is_linked)
    }
}
