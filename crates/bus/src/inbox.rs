//! One subscription for the replies to all requests of a bus, so that a request costs the mesh no change of interest.

use std::collections::HashMap;
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::{Instance, Pattern};
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{Semaphore, mpsc};

use crate::{Adapter, Error, Received, Wanted};

/// Opens its subscription for the first request, and again after the subscription has ended.
pub(crate) struct Inbox {
    /// `None` without a subscription.
    open: Arc<Mutex<Option<Open>>>,
    /// Of the first requests, only one subscribes.
    opening: Semaphore,
}

struct Open {
    /// The levels with which the topics of all replies begin.
    name: String,
    /// By the topic of their reply. Each call of the program has one entry while it runs.
    requests: HashMap<String, mpsc::Sender<Received>>,
}

/// A request that waits for its reply. Once it is dropped, replies are discarded.
pub(crate) struct Waiting<'a> {
    inbox: &'a Inbox,
    topic: String,
    reply: mpsc::Receiver<Received>,
}

impl Default for Inbox {
    fn default() -> Self {
        let (open, opening) = (Arc::default(), Semaphore::new(1));
        Self { open, opening }
    }
}

impl Inbox {
    /// Makes a place for up to `most` unread replies to one request. A new subscription lasts until `closed` is ready.
    pub(crate) async fn expect<Closed: Future<Output = ()> + Send + 'static>(
        &self,
        adapter: &dyn Adapter,
        most: usize,
        closed: impl FnOnce() -> Closed,
    ) -> Result<Waiting<'_>, Error> {
        if self.open.lock().is_none() {
            Box::pin(self.subscribe(adapter, closed())).await?;
        }
        let mut open = self.open.lock();
        let open = open.as_mut().ok_or_else(|| Error::failed(ENDED))?;
        let topic = format!("{}:{:x}", open.name, rand::random::<u64>());
        let ((sender, reply), inbox) = (mpsc::channel(most), self);
        open.requests.insert(topic.clone(), sender);
        Ok(Waiting { inbox, topic, reply })
    }

    async fn subscribe(
        &self,
        adapter: &dyn Adapter,
        closed: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Error> {
        let _turn = self.opening.acquire().await;
        if self.open.lock().is_some() {
            return Ok(());
        }
        let name = format!("_inbox:{:032x}", rand::random::<u128>());
        let wanted = Wanted {
            instance: Instance::Events,
            pattern: Pattern::new(&format!("{name}:*")).map_err(Error::failed)?,
            after: None,
            at_once: true,
            tells_of_absences: false,
        };
        let mut replies = adapter.subscribe(wanted).await?;
        let replies = stream::poll_fn(move |context| replies.poll_next(context)).take_until(Box::pin(closed));
        let requests = HashMap::new();
        *self.open.lock() = Some(Open { name, requests });
        tokio::spawn(hand_out(replies, Serving(self.open.clone())));
        Ok(())
    }
}

const ENDED: &str = "the subscription for replies has ended: the bus is closed, or its node has stopped or refuses it";

/// Marks the subscription as ended when it is dropped. That also happens with the runtime of the first request, which a bus may outlive.
struct Serving(Arc<Mutex<Option<Open>>>);

impl Drop for Serving {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

/// A reply that is lost shows as a timeout of its request.
async fn hand_out(mut replies: impl Stream<Item = Result<Received, Error>> + Unpin, serving: Serving) {
    while let Some(item) = replies.next().await {
        if let (Ok(reply), Some(open)) = (item, &mut *serving.0.lock())
            && let Some(request) = open.requests.get(reply.draft.topic.as_str())
        {
            let _ = request.try_send(reply);
        }
    }
}

impl Waiting<'_> {
    pub(crate) fn address(&self) -> String {
        format!("{}/{}", Instance::Events, self.topic)
    }

    /// The next reply. Cancel safe.
    pub(crate) async fn reply(&mut self) -> Result<Received, Error> {
        self.reply.recv().await.ok_or_else(|| Error::Uncertain(ENDED.into()))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(open) = &mut *self.inbox.open.lock() {
            open.requests.remove(&self.topic);
        }
    }
}
