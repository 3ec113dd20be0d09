//! A client that resumes its subscription during and after an outage.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bellwether::access::{Access, Credentials, Session};
use bellwether::{Instance, Node, Timestamp};
use bellwether_delivery::{Beginning, ClientSubscription, SubscriptionEvent, SubscriptionFilter};
use bellwether_history::{Kind, NodeEpoch};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Outage, pattern};
use crate::record::Record;
use crate::subscriber::kind_of;
use crate::world::World;

/// Time for which the client reads before the outage.
const READS_FOR: Duration = Duration::from_secs(1);

/// A client of one node. It continues each time with the token of its last event.
pub(super) struct ResumingClient {
    node: Node,
    node_epoch: NodeEpoch,
    record: Record,
    session: Arc<Session>,
    instance: Instance,
    /// The number of its last subscription, and the token.
    last: Option<(u64, String)>,
}

impl ResumingClient {
    /// Subscribes, and leaves again after a while.
    pub(super) async fn begin(world: &World, plan: &Outage) -> Option<Self> {
        let (node, node_epoch) = world.node(plan.client).await?;
        let caller = Access::open().authenticate(Credentials::Anonymous, Timestamp::now());
        let session = caller.expect("an open node serves all clients").open_session();
        let mut this = Self {
            node,
            node_epoch,
            record: world.record.clone(),
            session: Arc::new(session.expect("the first session")),
            instance: plan.subscribed,
            last: None,
        };
        this.read_until(Some(Instant::now() + READS_FOR)).await;
        Some(this)
    }

    /// Resumes twice, after these times. Reads until the node stops.
    pub(super) async fn resume(mut self, after: Duration, again_after: Duration) {
        sleep(after).await;
        self.read_until(Some(Instant::now() + again_after)).await;
        self.read_until(None).await;
    }

    /// Subscribes, and reads until then or until the node stops.
    async fn read_until(&mut self, until: Option<Instant>) {
        let sub = self.record.next_subscription();
        let from = self.last.as_ref().map(|(_, token)| format!("id:{token}"));
        let from = from.unwrap_or_else(|| "live".to_owned());
        let call = Kind::subscribe_call(sub, self.instance, ["*"], from.as_str());
        self.record.node_event(&self.node_epoch, call);
        let beginning: Beginning = from.parse().expect("a token of this program");
        let opening = ClientSubscription::open(
            self.node.clone(),
            self.session.clone(),
            BTreeMap::from([(self.instance, vec![pattern("*")])]),
            beginning,
            SubscriptionFilter::default(),
            true,
        );
        let Ok((mut subscription, subscribed)) = opening.await else {
            return;
        };
        let unconfirmed = subscribed.report.not_yet.iter().map(|node| node.as_str().into());
        let accepted = Kind::SubscribeOk {
            sub,
            unconfirmed: unconfirmed.collect(),
        };
        self.record.node_event(&self.node_epoch, accepted);
        if let Some((of, _)) = self.last {
            self.record.node_event(&self.node_epoch, Kind::Resumed { sub, of });
        }
        loop {
            let next = poll_fn(|context| subscription.poll_event(context, true));
            let event = match until {
                Some(until) => timeout_at(until, next).await.ok(),
                None => Some(next.await),
            };
            match event {
                Some(SubscriptionEvent::Delivery(delivery)) => {
                    let kind = kind_of(sub, self.instance, delivery);
                    self.record.node_event(&self.node_epoch, kind);
                }
                Some(SubscriptionEvent::Live(_) | SubscriptionEvent::Heartbeat | SubscriptionEvent::Presence(_)) => {}
                Some(SubscriptionEvent::Refused(_) | SubscriptionEvent::Ended(_)) | None => break,
            }
        }
        if let Some(token) = subscription.cursor() {
            self.last = Some((sub, token));
        }
        self.record.node_event(&self.node_epoch, Kind::Unsubscribe { sub });
    }
}
