//! Subscribes to topics and prints the messages, for `bellwether sub` and `tail`.

pub(crate) mod filter;
pub(crate) mod notice;
mod retained;
mod until;

use bellwether::subscriptions::Query;
use bellwether_client::{
    Beginning, Client, Continuation, Cursor, Delivery, Item, Loss, NodeAddress, StreamError, Subscribe as Request,
    SubscribeError, Subscribed, Subscription,
};
use bellwether_message::json::{JsonWriter, add_cursor};
use bellwether_message::views::roster::ListedLife;
use bellwether_message::{Instance, Pattern, Severity, SubscriptionScope};
use bellwether_problems::words::shortened;
use bytes::Bytes;

use self::filter::Filter;
use self::notice::{REACHES_AGAIN, notice_of, notice_text, subscribed_text};
use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::{Colour, Format, Output, Paint, printable};
use crate::own_rights::{ClosedInstance, OwnRights};
use crate::past::End;
use crate::runtime::block_on;
use crate::theme::{PrintOptions, Renderer};

pub(crate) struct Subscribe {
    pub(crate) node: ConnectOptions,
    pub(crate) patterns: Vec<(Instance, Pattern)>,
    /// Whether to leave out the instances in which the client may receive nothing, instead of failing.
    pub(crate) skips_closed_instances: bool,
    /// Where to start; `None`: live.
    pub(crate) from: Option<Beginning>,
    /// Where to end; `None`: the command waits for new messages.
    pub(crate) until: Option<End>,
    /// The lowest severity of messages that the node sends; all if none.
    pub(crate) severity: Option<Severity>,
    pub(crate) scope: SubscriptionScope,
    /// Selects the messages to print.
    pub(crate) filter: Filter,
    /// Leaves out the text lines that only report an instance as live. On a terminal, each message takes one line.
    pub(crate) terse: bool,
    /// Number of printed messages after which the command ends successfully.
    pub(crate) count: Option<u64>,
    /// Whether to reconnect when the connection to the node is lost.
    pub(crate) reconnect: bool,
    pub(crate) print: PrintOptions,
}

impl Subscribe {
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        let (format, _) = self.print.format_and_theme()?;
        block_on(async {
            let is_lasting = self.reconnect && self.count.is_none() && self.until.is_none();
            let client = self.node.connect_lasting(is_lasting).await?;
            if self.skips_closed_instances {
                self.skip_closed_instances(&client).await;
            }
            name_strangers(&client, self.filter.origins()).await;
            if let Some(until) = self.until {
                let subscriptions = self.open_each(&client).await?;
                let from = self.from.clone();
                return retained::print(self.printer(format), subscriptions, from, until).await;
            }
            let opened = self.open(&client, self.patterns.clone()).await;
            let mut subscription = opened.map_err(|err| self.subscribe_failure(err))?;
            self.printer(format).print_all(&mut subscription).await
        })
    }

    async fn skip_closed_instances(&mut self, client: &Client) {
        let closed = OwnRights::ask(client).await.closed_instances;
        // With nothing left, the node's refusal is the better answer.
        if closed.len() == Instance::COUNT {
            return;
        }
        for ClosedInstance { instance, reason } in closed {
            print_stderr(format_args!("-- {instance} is left out: {}", printable(&reason)));
            self.patterns.retain(|(wanted, _)| *wanted != instance);
        }
    }

    /// Has the node select the origins, because only the node knows which absent nodes may have their messages.
    fn open(
        &self,
        client: &Client,
        patterns: Vec<(Instance, Pattern)>,
    ) -> impl Future<Output = Result<Subscription, SubscribeError>> + use<> {
        // `--last` counts the messages of all nodes. More origins than a node takes are selected only here.
        let fits_search = (1..=Query::MAX_NAMES).contains(&self.filter.origins().len());
        let is_search = fits_search && !matches!(self.from, Some(Beginning::Last(_)));
        let mut request = self.request(client, patterns);
        if is_search {
            request = request.parameter("origin", self.filter.origins());
        }
        request.open()
    }

    fn request(&self, client: &Client, patterns: Vec<(Instance, Pattern)>) -> Request {
        let request = client.subscribe(patterns).scope(self.scope).with_lost_nodes();
        let mut request = request.replay_only(self.until.is_some());
        if let Some(severity) = self.severity {
            request = request.severity(severity);
        }
        if let Some(beginning) = &self.from {
            request = request.from(beginning.clone());
        }
        if !self.reconnect {
            request = request.without_reconnect();
        }
        request
    }

    fn printer(self, format: Format) -> Printer {
        let renderer = self.print.renderer(self.terse);
        Printer {
            output: Output::stdout(),
            format,
            paint: Paint::for_stdout(),
            greeting: match format {
                Format::Text => renderer.greeting(&self.patterns),
                Format::Json => Vec::new(),
            },
            renderer,
            filter: self.filter,
            terse: self.terse || self.until.is_some(),
            remaining: self.count,
            continuation: None,
            is_cut_off: false,
        }
    }

    /// Adds a hint if permission is denied: a node refuses all patterns if one of them is not allowed.
    fn subscribe_failure(&self, err: SubscribeError) -> Failure {
        match err {
            SubscribeError::Call { source } if self.patterns.len() > 1 && source.reason() == Some("denied") => {
                let hint = "Name what this program may receive, such as `bellwether tail alerts metrics`.";
                Failure::new(source.to_string()).hint(hint)
            }
            err => err.into(),
        }
    }
}

/// Says which of the hosts are no members, since a mistyped name looks like a quiet host. Says nothing if the client may not
/// list the members.
pub(crate) async fn name_strangers(client: &Client, hosts: &[impl ToString]) {
    let strangers = strangers(client, hosts).await;
    if !strangers.is_empty() {
        print_stderr(format_args!(
            "-- {}: no member has this name. If the host has left, the copy of its messages may be gone",
            shortened(strangers, ", ")
        ));
    }
}

/// The hosts that are known to be no members.
pub(crate) async fn strangers(client: &Client, hosts: &[impl ToString]) -> Vec<String> {
    if hosts.is_empty() {
        return Vec::new();
    }
    let Ok(lives) = client.get::<Vec<ListedLife>>("/v1/lives").await else {
        return Vec::new();
    };
    let mut strangers = Vec::from_iter(hosts.iter().map(ToString::to_string));
    strangers.retain(|host| lives.iter().all(|life| life.node.as_str() != host));
    strangers
}

/// The next item; `None` after the end. Shows everything so far before it waits.
pub(crate) async fn next_item(subscription: &mut Subscription, output: &mut Output) -> Result<Option<Item>, Failure> {
    if let Some(item) = subscription.received_item() {
        return Ok(Some(item));
    }
    output.flush()?;
    match subscription.next_item().await {
        None => Ok(None),
        Some(Ok(item)) => Ok(Some(item)),
        Some(Err(StreamError::Lost { loss })) => Err(Failure::new(describe_loss(&loss, subscription.node()))),
        Some(Err(err)) => Err(err.into()),
    }
}

pub(crate) fn print_loss(loss: &Loss, node: &NodeAddress) {
    print_stderr(format_args!("{}; trying until it is back", describe_loss(loss, node)));
}

/// Describes how a subscription was lost.
fn describe_loss(loss: &Loss, node: &NodeAddress) -> String {
    match loss {
        Loss::TooSlow { .. } => loss.to_string(),
        loss if loss.may_heal() => format!("the node at {node} is gone"),
        loss => loss.to_string(),
    }
}

/// Prints the items of a subscription in their order: messages and gaps on stdout, the state of the subscription on
/// stderr.
struct Printer {
    output: Output,
    format: Format,
    paint: Paint,
    renderer: Renderer,
    /// Lines that the theme prints once the subscription is live; empty after that.
    greeting: Vec<String>,
    /// Selects the messages to print.
    filter: Filter,
    /// Leaves out the text lines that only report an instance as live.
    terse: bool,
    /// Messages left to print; no limit if none.
    remaining: Option<u64>,
    /// How the subscription continued after a reconnect, until that has been printed.
    continuation: Option<Continuation>,
    /// Whether the node has last said that it reaches no other.
    is_cut_off: bool,
}

impl Printer {
    /// Prints items until the subscription ends or the requested number of messages is reached.
    async fn print_all(&mut self, subscription: &mut Subscription) -> Result<(), Failure> {
        while self.remaining != Some(0)
            && let Some(item) = next_item(subscription, &mut self.output).await?
        {
            self.on_item(item, subscription)?;
        }
        self.output.flush()
    }

    fn on_item(&mut self, item: Item, subscription: &Subscription) -> Result<(), Failure> {
        match item {
            Item::Json(json) => self.print(notice_of(&json), &json, subscription.cursor()),
            Item::Lost(loss) => {
                print_loss(&loss, subscription.node());
                Ok(())
            }
            Item::Reconnected(reconnected) => {
                self.continuation = Some(reconnected.how);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Prints an item: `notice`, or without one the message in `json`. `cursor` is the position after it.
    fn print(&mut self, mut notice: Option<Delivery>, json: &Bytes, cursor: Option<&Cursor>) -> Result<(), Failure> {
        if let Some(Delivery::Subscribed(report)) = &mut notice {
            self.filter.narrow(report);
        }
        match (&notice, self.format) {
            (Some(Delivery::Subscribed(report)), _) => {
                self.output.flush()?;
                let is_back = std::mem::replace(&mut self.is_cut_off, report.is_cut_off) && !report.is_cut_off;
                let text = live_text(self.continuation.take(), report);
                print_stderr(if is_back {
                    format!("{text}; {REACHES_AGAIN}")
                } else {
                    text
                });
                print_warnings(report.warning.clone());
                return std::mem::take(&mut self.greeting)
                    .iter()
                    .try_for_each(|line| self.output.line(line));
            }
            (Some(Delivery::Live(live)), Format::Text) if self.terse && live.incomplete.is_empty() => return Ok(()),
            (None, _) if !self.filter.passes(json) => return Ok(()),
            (None, _) => self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(1)),
            _ => {}
        }
        let text = match (notice, self.format) {
            (_, Format::Json) => return self.output.line(with_cursor(on_one_line(json), cursor)),
            (None, Format::Text) => self.renderer.render(json).unwrap_or_else(|_| raw(json)),
            (Some(notice), Format::Text) => {
                let colour = match notice {
                    // A gap must not be overlooked.
                    Delivery::Gap(_) => Colour::Red,
                    _ => Colour::Yellow,
                };
                let text = notice_text(&notice).unwrap_or_else(|| raw(json));
                self.paint.paint(colour, text).into_owned()
            }
        };
        self.output.line(text)
    }
}

/// Describes on how many nodes a subscription is live, and how it has continued after a reconnect.
fn live_text(continuation: Option<Continuation>, report: &Subscribed) -> String {
    let live = subscribed_text(report);
    match continuation {
        None => format!("subscribed, {live}"),
        Some(continuation) => format!("subscribed again, {live}; {continuation}"),
    }
}

fn raw(json: &[u8]) -> String {
    printable(&String::from_utf8_lossy(json)).into_owned()
}

/// Replaces line breaks by spaces. In JSON they can only be between tokens; nodes write none.
fn on_one_line(json: &Bytes) -> Bytes {
    if !json.contains(&b'\n') {
        return json.clone();
    }
    json.iter()
        .map(|byte| if *byte == b'\n' { b' ' } else { *byte })
        .collect()
}

/// Adds the position after an item to its JSON, as the node does in streams of JSON lines.
fn with_cursor(json: Bytes, cursor: Option<&Cursor>) -> Bytes {
    let Some(cursor) = cursor else { return json };
    let mut json = Vec::from(json);
    add_cursor(&mut json, 0, |out| {
        JsonWriter(out).string(cursor.as_str());
    });
    json.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribed(json: &'static str) -> Subscribed {
        match notice_of(&Bytes::from(json)) {
            Some(Delivery::Subscribed(report)) => report,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_line_on_stderr_names_nodes_that_are_not_live_yet() {
        let complete = subscribed(r#"{"subscribed":{"live":3,"nodes":3,"not_yet":[],"joined":true}}"#);
        let partial = subscribed(r#"{"subscribed":{"live":2,"nodes":3,"not_yet":["c"],"joined":true}}"#);
        assert_eq!(
            live_text(None, &partial),
            "subscribed, live on 2 of 3 nodes (not yet: c)"
        );
        assert_eq!(live_text(None, &complete), "subscribed, live on 3 of 3 nodes");
        for (continuation, expected) in [
            (Continuation::Resumed, "resumed where it stood"),
            (Continuation::Anew, "retained messages are replayed again"),
            (Continuation::Live, "messages published in between may be missed"),
        ] {
            assert_eq!(
                live_text(Some(continuation), &complete),
                format!("subscribed again, live on 3 of 3 nodes; {expected}")
            );
        }
    }

    #[test]
    fn an_unknown_item_is_printed_unchanged_on_one_line() {
        let json = Bytes::from("{\"novelty\":\n1}");
        assert!(notice_text(&notice_of(&json).unwrap()).is_none());
        assert_eq!(raw(&json), "{\"novelty\":\\n1}");
        assert_eq!(on_one_line(&json), "{\"novelty\": 1}");
    }
}
