//! The handle that programs use.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::views::backends::BackendFollower;
use bellwether_message::views::member_list::Follower;
use bellwether_message::{ContentType, DEFAULT_EVENT, Draft, Hosts, Instance, MessageId, Pattern, RequestTerms, Topic};
use futures_util::{StreamExt, TryStreamExt, future};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::gate::{Gate, UnderWay};
use crate::inbox::Inbox;
use crate::message::{AS_BYTES, AS_TEXT, FAILED_EVENT, Parse, REPORT_FAILURE, as_json};
use crate::subscription::Parsed;
use crate::{
    Adapter, Answers, BackendList, Contender, Cursor, Error, Failures, MemberList, Message, RollCall, Sender,
    Subscription, Wanted, known_members,
};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Unread replies that a request to many hosts has room for, for each member. A host may run several responders.
const REPLIES_PER_MEMBER: usize = 16;
const CLOSED: &str = "the bus is closed";

/// Publishes and subscribes on all nodes of a mesh, in the instance `events` unless another is [chosen](Self::on).
///
/// Payloads are values of serde, sent as JSON. Text and bytes have methods of their own. Cheap to clone; needs tokio.
#[derive(Clone)]
pub struct Bus {
    shared: Arc<Shared>,
    instance: Instance,
    queue: Option<Arc<str>>,
    timeout: Duration,
    after: Option<Cursor>,
    tells_of_absences: bool,
}

struct Shared {
    adapter: Box<dyn Adapter>,
    inbox: Inbox,
    gate: Gate,
    /// Those of senders that were dropped before they had reported them.
    failures: Arc<Failures>,
}

impl Bus {
    #[doc(hidden)]
    pub fn new(adapter: impl Adapter) -> Self {
        Self {
            shared: Arc::new(Shared {
                adapter: Box::new(adapter),
                inbox: Inbox::default(),
                gate: Gate::default(),
                failures: Arc::default(),
            }),
            instance: Instance::Events,
            queue: None,
            timeout: DEFAULT_TIMEOUT,
            after: None,
            tells_of_absences: false,
        }
    }

    /// Publishes a value as JSON. It waits for a node that is restarting. If the future is dropped, the message may or may not be
    /// published.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let id = bus.publish("orders:new", &[7, 995]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn publish(&self, topic: &str, value: &(impl Serialize + ?Sized)) -> Result<MessageId, Error> {
        self.send(self.instance, draft(topic)?.json_of(value)?).await
    }

    /// Publishes plain text.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// bus.publish_text("shop:status", "open").await?;
    /// # Ok(()) }
    /// ```
    pub async fn publish_text(&self, topic: &str, text: impl Into<String>) -> Result<MessageId, Error> {
        self.send(self.instance, draft(topic)?.text(text)).await
    }

    /// Publishes bytes.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// bus.publish_bytes("labels:new", std::fs::read("label.png")?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn publish_bytes(&self, topic: &str, bytes: impl Into<Vec<u8>>) -> Result<MessageId, Error> {
        let draft = draft(topic)?.payload(ContentType::Bytes, bytes);
        self.send(self.instance, draft).await
    }

    /// Publishes a message with an event tag, headers or further fields. With the header `idempotency-key`, it is published only once
    /// within two minutes, however often it is repeated at any node, and each call returns the same id.
    ///
    /// ```no_run
    /// # use bellwether_bus::*; use bellwether_message::{Draft, Instance, Topic};
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut order = Draft::new(Topic::new("orders:new")?, "order_placed").json_of(&7)?;
    /// order.headers.push("idempotency-key", "order-7")?;
    /// bus.publish_draft(order).await?;
    /// # Ok(()) }
    /// ```
    pub async fn publish_draft(&self, draft: Draft) -> Result<MessageId, Error> {
        self.send(self.instance, draft).await
    }

    /// A sender for many messages. It does not wait for the answer to each, and so is many times faster than a loop of publishes.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut out = bus.sender();
    /// for number in 0..1_000_000 {
    ///     out.send("orders:new", &number).await?;
    /// }
    /// out.flush().await?;
    /// # Ok(()) }
    /// ```
    pub fn sender(&self) -> Sender {
        let failures = Arc::new(Failures::of_sender(self.shared.failures.clone()));
        Sender::new(self.clone(), self.shared.adapter.flow(failures.clone()), failures)
    }

    /// Subscribes to a pattern such as `orders:*`, and parses each payload as JSON. Once it returns, each later message is
    /// delivered, or its loss is reported.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut orders = bus.subscribe::<u32>("orders:*").await?;
    /// while let Some(item) = orders.next().await {
    ///     match item {
    ///         Ok(order) => println!("{} from {}", order.payload, order.reporting_node),
    ///         Err(err) => eprintln!("{err}"),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn subscribe<T: DeserializeOwned + 'static>(&self, pattern: &str) -> Messages<T> {
        self.subscribe_as(pattern, as_json()).await
    }

    /// [Subscribes](Self::subscribe) to payloads in UTF-8.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut statuses = bus.subscribe_text("+:status").await?;
    /// # Ok(()) }
    /// ```
    pub async fn subscribe_text(&self, pattern: &str) -> Messages<String> {
        self.subscribe_as(pattern, AS_TEXT).await
    }

    /// [Subscribes](Self::subscribe) to payloads of any kind.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut labels = bus.subscribe_bytes("labels:*").await?;
    /// # Ok(()) }
    /// ```
    pub async fn subscribe_bytes(&self, pattern: &str) -> Messages<Vec<u8>> {
        self.subscribe_as(pattern, AS_BYTES).await
    }

    /// Publishes a value as a request, and parses the first [reply](Message::reply) as JSON. It fails at once if no program
    /// subscribes to the topic, and otherwise at the [time limit](Self::with_timeout). A request that reaches a node only later is withheld.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let cents: u32 = bus.request("prices:eur", "sku-7").await?;
    /// # Ok(()) }
    /// ```
    pub async fn request<T: DeserializeOwned>(
        &self,
        topic: &str,
        value: &(impl Serialize + ?Sized),
    ) -> Result<T, Error> {
        Ok(self.ask(draft(topic)?.json_of(value)?, as_json()).await?.payload)
    }

    /// Sends a [request](Self::request) of plain text, and returns the reply as text.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// assert_eq!(bus.request_text("ping", "").await?, "pong");
    /// # Ok(()) }
    /// ```
    pub async fn request_text(&self, topic: &str, text: impl Into<String>) -> Result<String, Error> {
        Ok(self.ask(draft(topic)?.text(text), AS_TEXT).await?.payload)
    }

    /// Sends a [request](Self::request) of bytes, and returns the bytes of the reply.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let thumbnail = bus.request_bytes("images:shrink", std::fs::read("photo.jpg")?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn request_bytes(&self, topic: &str, bytes: impl Into<Vec<u8>>) -> Result<Vec<u8>, Error> {
        let draft = draft(topic)?.payload(ContentType::Bytes, bytes);
        Ok(self.request_draft(draft).await?.payload)
    }

    /// Sends a [request](Self::request) with an event tag, headers or further fields, and returns the whole reply.
    ///
    /// ```no_run
    /// # use bellwether_bus::*; use bellwether_message::{Draft, Instance, Topic};
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let question = Draft::new(Topic::new("prices:eur")?, "price_wanted").text("sku-7");
    /// let reply = bus.request_draft(question).await?;
    /// println!("{} has answered", reply.reporting_node);
    /// # Ok(()) }
    /// ```
    pub async fn request_draft(&self, draft: Draft) -> Result<Message<Vec<u8>>, Error> {
        self.ask(draft, AS_BYTES).await
    }

    /// Sends a [request](Self::request) to the selected hosts, and waits for one reply from each, up to the
    /// [time limit](Self::with_timeout). Other hosts do not get it. Ephemeral members are waited for only if they are selected by name
    /// or tag. It fails if no member is selected, or no program subscribes to the topic. While the node joins its mesh or is cut off,
    /// it first waits for the members: up to 5 s, and no longer than the time limit.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let answers = bus.request_all::<u32>(&Hosts::all().with_tag("role", "web"), "shop:visitors", &()).await?;
    /// for reply in &answers.replies {
    ///     println!("{}: {}", reply.reporting_node, reply.payload);
    /// }
    /// for (host, why) in &answers.unanswered {
    ///     eprintln!("{host}: {why}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn request_all<T: DeserializeOwned>(
        &self,
        hosts: &Hosts,
        topic: &str,
        value: &(impl Serialize + ?Sized),
    ) -> Result<Answers<T>, Error> {
        self.ask_all(hosts, draft(topic)?.json_of(value)?, as_json()).await
    }

    /// Sends a draft to [many hosts](Self::request_all), and returns the bytes of their replies.
    ///
    /// ```no_run
    /// # use bellwether_bus::*; use bellwether_message::{Draft, Instance, Topic};
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let deploy = Draft::new(Topic::new("shop:deploy")?, "deploy_wanted").text("2.4");
    /// let answers = bus.request_all_draft(&Hosts::all().named("web-1"), deploy).await?;
    /// # Ok(()) }
    /// ```
    pub async fn request_all_draft(&self, hosts: &Hosts, draft: Draft) -> Result<Answers<Vec<u8>>, Error> {
        self.ask_all(hosts, draft, AS_BYTES).await
    }

    /// Returns all members with their tags, and again after each change. A slow reader skips lists, and ends with the true one.
    /// While the node is cut off or away, the list stays as it was, and has `cut_off`.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut lists = bus.watch_members().await?;
    /// while let Some(list) = lists.next().await.transpose()? {
    ///     println!("{} members", list.members.len());
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn watch_members(&self) -> Result<Subscription<MemberList>, Error> {
        self.watch_members_with(&[]).await
    }

    /// [Watches](Self::watch_members) the members that have all of these tags, each a name with its value.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut web_hosts = bus.watch_members_with(&[("role", "web")]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn watch_members_with(&self, tags: &[(&str, &str)]) -> Result<Subscription<MemberList>, Error> {
        let wanted = hosts_with(tags);
        let lists = self.adapter()?.watch_members().await?;
        let mut follower = Follower::default();
        let news = lists.try_filter_map(move |mut list| {
            list.members
                .retain(|member| wanted.has(member.node.as_str(), &member.tags));
            future::ok(follower.on_list(list))
        });
        Ok(Subscription::new(news.boxed(), self))
    }

    /// Says where a service can be reached, on the hosts that have all of these tags: at once, and after each change. Use those that
    /// [are in](crate::Backend::is_in), and do not act on a list that has `cut_off`.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut lists = bus.watch_backends("shop", &[("dc", "fra1")]).await?;
    /// while let Some(list) = lists.next().await.transpose()? {
    ///     let usable = list.backends.iter().filter(|backend| backend.is_in());
    ///     println!("{:?}", Vec::from_iter(usable.map(|backend| backend.address)));
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn watch_backends(
        &self,
        service: &str,
        tags: &[(&str, &str)],
    ) -> Result<Subscription<BackendList>, Error> {
        let services = [service.to_owned()];
        let hosts = hosts_with(tags);
        let lists = self.adapter()?.watch_backends(service).await?;
        let mut follower = BackendFollower::default();
        let news = lists.try_filter_map(move |list| future::ok(follower.on_list(list.select(&services, &hosts))));
        Ok(Subscription::new(news.boxed(), self))
    }

    /// Waits for the lock `name`, and holds it while `work` runs, so that one program of the mesh does that at a time. These are the
    /// locks of `bellwether lock`: keys of the bucket `locks`, which has to exist. Other contenders see `holder`, such as a host's name.
    ///
    /// The lock outlasts a restart of a client's node, and a failover. If it is lost, `work` is dropped, and the result is
    /// [`Error::LockLost`]. Tasks that `work` has spawned go on. It must not block its thread, which also renews the lock. It gets a
    /// revision that is higher than those of earlier holders, by which a resource can refuse them. If this future is dropped, the lock
    /// is free within 20 s.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let report = async |revision| println!("only this program writes the report, under {revision}");
    /// bus.with_lock("report", "web1", report).await?;
    /// # Ok(()) }
    /// ```
    pub async fn with_lock<T, F>(&self, name: &str, holder: &str, work: impl FnOnce(u64) -> F) -> Result<T, Error>
    where
        F: Future<Output = T>,
    {
        self.contender(name, holder, Duration::ZERO)?.run(work).await
    }

    /// For `bellwether lock`, which ends its program in steps. Once taken, the lock stays for `at_least`.
    #[doc(hidden)]
    pub fn contender(&self, name: &str, holder: &str, at_least: Duration) -> Result<Contender, Error> {
        let key = self.adapter()?.key(Contender::BUCKET, name)?;
        Ok(Contender::new(name, key, holder, at_least))
    }

    /// This bus in another instance.
    ///
    /// ```no_run
    /// # use bellwether_bus::*; use bellwether_message::{Draft, Instance, Topic};
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// bus.on(Instance::Audit).publish("logins", "ann").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn on(&self, instance: Instance) -> Self {
        let bus = self.clone();
        Self { instance, ..bus }
    }

    /// This bus, with subscriptions that join a queue group: each message goes to only one of the mesh's subscriptions with this
    /// name and the same pattern.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut questions = bus.in_queue("pricers").subscribe_text("prices:*").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn in_queue(&self, name: &str) -> Self {
        let queue = Some(name.into());
        Self { queue, ..self.clone() }
    }

    /// This bus, with subscriptions that go on after the [cursor](Subscription::cursor) of an earlier one with the same pattern, at any
    /// node of the mesh. Messages that the nodes no longer keep are reported as a gap. A queue group cannot resume.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let cursor = std::fs::read_to_string("orders.cursor")?.parse()?;
    /// let mut orders = bus.after(cursor).subscribe::<u32>("orders:*").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn after(&self, cursor: Cursor) -> Self {
        let after = Some(cursor);
        Self { after, ..self.clone() }
    }

    /// This bus, with subscriptions that say when nodes are [away](Error::Away), and when [all are back](Error::AllBack). A cache
    /// needs that.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut changes = bus.with_absences().subscribe_text("prices:changed").await?;
    /// while let Some(item) = changes.next().await {
    ///     match item {
    ///         Err(Error::Away { .. }) => println!("the cache may be stale"),
    ///         Err(Error::AllBack) => println!("the cache is catching up"),
    ///         other => println!("{other:?}"),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_absences(&self) -> Self {
        Self {
            tells_of_absences: true,
            ..self.clone()
        }
    }

    /// This bus with another time limit for requests. Default: 5 s.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let patient = bus.with_timeout(std::time::Duration::from_secs(60));
    /// let report = patient.request_text("reports:monthly", "2026-12").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let bus = self.clone();
        Self { timeout, ..bus }
    }

    /// Delivers what this bus and its clones have published or sent, and ends their subscriptions and requests. **It shuts an
    /// embedded node down.** The node of a client goes on, and delivers the rest. Call it before the program exits. It reports the
    /// failures of [senders](Self::sender) that were dropped.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// bus.publish_text("backup:status", "done").await?;
    /// bus.close().await?;
    /// # Ok(()) }
    /// ```
    pub async fn close(&self) -> Result<(), Error> {
        self.shared.gate.close().await;
        let closed = self.shared.adapter.close().await;
        self.shared.failures.report().and(closed)
    }

    /// Publishes a message, and waits for its answer.
    pub(crate) async fn send(&self, instance: Instance, draft: Draft) -> Result<MessageId, Error> {
        let _under_way = self.admit(instance, &draft)?;
        self.shared.adapter.publish(instance, draft).await
    }

    /// Every message of a bus passes here. `close` waits until the result is dropped.
    pub(crate) fn admit(&self, instance: Instance, draft: &Draft) -> Result<UnderWay<'_>, Error> {
        if draft.topic.is_reserved_in(instance) {
            return Err(Error::failed(Topic::RESERVED));
        }
        draft.check(usize::MAX)?;
        self.shared.gate.enter().ok_or_else(|| Error::failed(CLOSED))
    }

    async fn subscribe_as<T: 'static>(&self, text: &str, parse: Parse<T>) -> Messages<T> {
        let pattern = Pattern::new(text).map_err(|err| Error::invalid("pattern", text, err))?;
        let pattern = match &self.queue {
            Some(name) => (pattern.in_queue(name)).map_err(|err| Error::invalid("queue group", name, err))?,
            None => pattern,
        };
        if self.is_in_queue() && self.after.is_some() {
            return Err(Error::failed(
                "a queue group cannot resume after a cursor: it receives only new messages",
            ));
        }
        let wanted = Wanted {
            instance: self.instance,
            pattern,
            after: self.after.clone(),
            at_once: false,
            tells_of_absences: self.tells_of_absences,
        };
        let received = self.adapter()?.subscribe(wanted).await?;
        let bus = self.clone();
        Ok(Subscription::new(Parsed { received, parse, bus }, self))
    }

    async fn ask<T>(&self, mut request: Draft, parse: Parse<T>) -> Result<Message<T>, Error> {
        // The first reply counts. Where many hosts run a command, those that fail would be quicker than the one that has the answer.
        request
            .headers
            .replace(REPORT_FAILURE, "deliberate")
            .map_err(Error::failed)?;
        let terms = RequestTerms {
            time_limit: Some(self.timeout),
            ..RequestTerms::default()
        };
        terms.write(&mut request.headers).map_err(Error::failed)?;
        let asking = async {
            let mut waiting = self.shared.inbox.expect(self.adapter()?, 1, || self.closed()).await?;
            self.send(self.instance, request.reply_to(waiting.address())).await?;
            waiting.reply().await
        };
        let (answered, waited) = (timeout(self.timeout, asking).await, self.timeout);
        let reply = answered.map_err(|_| Error::TimedOut { waited })??;
        if reply.draft.event == FAILED_EVENT {
            let reason = String::from_utf8_lossy(&reply.draft.payload).into_owned();
            let node = reply.id.node;
            return Err(Error::ResponderFailed { node, reason });
        }
        Message::parse(reply, self, parse)
    }

    async fn ask_all<T>(&self, hosts: &Hosts, mut request: Draft, parse: Parse<T>) -> Result<Answers<T>, Error> {
        let listing = async {
            let mut lists = self.adapter()?.watch_members().await?;
            Ok::<_, Error>(lists.try_next().await?.map(|first| (first, lists)))
        };
        let lists = timeout(self.timeout, listing).await.unwrap_or(Ok(None))?;
        let (first, later) = lists.ok_or_else(|| Error::failed("the node does not list its members"))?;
        let list = known_members(hosts, first, later, self.timeout).await;
        let mut call = RollCall::new(hosts, &list).ok_or_else(|| Error::failed("no member is selected"))?;
        let mut replies = Vec::new();
        if let Some(terms) = call.terms(self.timeout) {
            request.headers.replace(REPORT_FAILURE, "true").map_err(Error::failed)?;
            terms.write(&mut request.headers).map_err(Error::failed)?;
            let asking = async {
                let most = list.members.len() * REPLIES_PER_MEMBER;
                let mut waiting = self
                    .shared
                    .inbox
                    .expect(self.adapter()?, most, || self.closed())
                    .await?;
                self.send(self.instance, request.reply_to(waiting.address())).await?;
                while call.is_waiting() {
                    let reply = waiting.reply().await?;
                    let node = reply.id.node.clone();
                    let parsed = match reply.draft.event == FAILED_EVENT {
                        true => Err(String::from_utf8_lossy(&reply.draft.payload).into_owned()),
                        false => Message::parse(reply, self, parse).map_err(|err| err.to_string()),
                    };
                    if call.on_reply(&node, parsed.as_ref().err().cloned()) {
                        replies.extend(parsed);
                    }
                }
                Ok::<(), Error>(())
            };
            timeout(self.timeout, asking).await.unwrap_or(Ok(()))?;
        }
        Ok(Answers {
            replies,
            unanswered: call.unanswered,
            unselected: call.unselected,
            may_lack_hosts: call.may_lack_hosts,
        })
    }

    fn adapter(&self) -> Result<&dyn Adapter, Error> {
        match self.is_closed() {
            true => Err(Error::failed(CLOSED)),
            false => Ok(&*self.shared.adapter),
        }
    }

    /// Waits until the bus is closed, or all its handles are dropped.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.gate.closed()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.gate.is_closed()
    }

    pub(crate) fn instance(&self) -> Instance {
        self.instance
    }

    pub(crate) fn is_in_queue(&self) -> bool {
        self.queue.is_some()
    }
}

type Messages<T> = Result<Subscription<Message<T>>, Error>;

impl fmt::Debug for Bus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bus").field(&self.instance).finish_non_exhaustive()
    }
}

fn hosts_with(tags: &[(&str, &str)]) -> Hosts {
    (tags.iter()).fold(Hosts::all(), |hosts, (name, value)| hosts.with_tag(name, value))
}

fn draft(text: &str) -> Result<Draft, Error> {
    Ok(Draft::new(topic(text)?, DEFAULT_EVENT))
}

pub(crate) fn topic(text: &str) -> Result<Topic, Error> {
    Topic::new(text).map_err(|err| Error::invalid("topic", text, err))
}
