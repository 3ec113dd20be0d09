//! `bellwether demo`: three nodes in this process that find each other, publish and receive. One of them serves clients.

mod ledger;
mod messages;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::Context;
use bellwether::config::DEFAULT_HTTP;
use bellwether::{
    Config, Delivery, Instance, Member, MemberState, MessageId, MessageJson, Node, NodeId, Pattern, Secrets,
    Subscription,
};
use bellwether_access::Access;
use bellwether_gateway::{BindError, Gateway, ServeError};
use clap::Args;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::ledger::Ledger;
use crate::commands::secret;
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::message_line;
use crate::output::{Format, Output};
use crate::runtime::{StopSignals, block_on};
use crate::theme::{PrintOptions, Renderer};
use crate::version::VERSION;

/// Deliveries of all nodes that may wait to be printed. Further deliveries wait in the buffers of the subscriptions.
const DELIVERIES_QUEUE: usize = 256;
/// Time between two published messages.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for the nodes to find each other.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks whether they have.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Time limit for the last messages to arrive.
const LAST_DELIVERIES_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for the nodes to drain when they stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The subscriptions of each node.
const SUBSCRIPTIONS: [(Instance, &str); 3] = [
    (Instance::Alerts, "system_alerts:*"),
    (Instance::Health, "*"),
    (Instance::Events, "orders:*"),
];

/// Shown while the nodes run, with the program for `PROGRAM` and the address for `URL`.
const FOR_CLIENTS: &str = "
Dashboard: URL/dashboard
In another terminal:
  PROGRAM --node URL sub alerts 'system_alerts:*'
  PROGRAM --node URL pub alerts system_alerts:critical --event critical_alert '{\"message\":\"disk full\"}'
";

/// Shown at the end, with the program for `PROGRAM`.
const NEXT_STEPS: &str = "
To do the same with three processes, start each in its own terminal after `export SECRET_KEY_BASE=...`:
  PROGRAM secret new                 generates the secret, the same for all three
  PROGRAM start --name a --listen 127.0.0.1:7400 --http 127.0.0.1:7480
  PROGRAM start --name b --listen 127.0.0.1:7401 --http 127.0.0.1:7481 --seed 127.0.0.1:7400
  PROGRAM start --name c --listen 127.0.0.1:7402 --http 127.0.0.1:7482 --seed 127.0.0.1:7400
  PROGRAM --node http://127.0.0.1:7482 sub alerts 'system_alerts:*'
  PROGRAM --node http://127.0.0.1:7480 pub alerts system_alerts:critical '{\"message\":\"disk full\"}'";

/// Run a demo mesh of three nodes in this process
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Run time, such as `5s` or `2m` [default: until Ctrl-C]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
    duration: Option<Duration>,
    #[command(flatten)]
    print: PrintOptions,
}

impl Demo {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (format, theme) = self.print.format_and_theme()?;
        block_on(async {
            let mut signals = StopSignals::new()?;
            print_stderr(
                "Three nodes, a, b and c, in this process: real gossip and real QUIC on 127.0.0.1, protected by a random \
                 secret of their own.",
            );
            let nodes = Nodes::start().await?;
            let server = Server::start(&nodes.all[0])?;
            let printer = Printer {
                format,
                output: Output::stdout(),
                renderer: theme.renderer(),
            };
            let outcome = self.show(&nodes, &server.url, &mut signals, printer).await;
            nodes.stop().await;
            server.stop().await;
            outcome
        })
    }

    async fn show(
        &self,
        nodes: &Nodes,
        url: &str,
        signals: &mut StopSignals,
        mut printer: Printer,
    ) -> Result<(), Failure> {
        tokio::select! {
            linked = nodes.wait_until_linked() => linked?,
            _ = signals.next() => return Err(Failure::new("stopped before the nodes had found each other")),
        }
        let mut deliveries = nodes.subscribe().await?;
        print_stderr(
            "They publish in turn, two messages per second, and every node receives all of them. Ctrl-C ends it.",
        );
        let typed = std::env::args_os().next().unwrap_or_else(|| "bellwether".into());
        let program = in_a_shell(Path::new(&typed));
        print_stderr(FOR_CLIENTS.replace("URL", url).replace("PROGRAM", &program));

        printer.print_titles()?;
        let mut ledger = Ledger::new(nodes.all.len());
        let mut ticks = interval(PUBLISH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut end = pin!(sleep(self.duration.unwrap_or(Duration::MAX)));
        let mut number = 0;
        loop {
            tokio::select! {
                biased;
                _ = signals.next() => break,
                () = &mut end => break,
                Some(delivered) = deliveries.recv() => printer.on_delivered(delivered, &mut ledger)?,
                _ = ticks.tick() => {
                    ledger.on_published(nodes.publish(number)?);
                    number += 1;
                }
            }
        }
        let last_deliveries = async {
            while ledger.missing() > 0
                && let Some(delivered) = deliveries.recv().await
            {
                printer.on_delivered(delivered, &mut ledger)?;
            }
            Ok::<_, Failure>(())
        };
        if let Ok(printed) = timeout(LAST_DELIVERIES_TIMEOUT, last_deliveries).await {
            printed?;
        }
        print_stderr(format_args!("\n{ledger}"));
        if ledger.is_clean() {
            print_stderr(NEXT_STEPS.replace("PROGRAM", &program));
            return Ok(());
        }
        Err(Failure::new("not every message reached every node once and in order"))
    }
}

/// The three nodes, and their data directory, which is removed with them.
struct Nodes {
    all: [Node; 3],
    started: Instant,
    _data: TempDir,
}

impl Nodes {
    async fn start() -> Result<Self, Failure> {
        let started = Instant::now();
        let data = TempDir::with_prefix("bellwether-demo-").context("cannot create a temporary directory")?;
        let secret = secret::random()?;
        let start = async |name: &str, seeds: Vec<String>| {
            let mut config = Config::new(NodeId::new(name).expect("the demo's names are valid"));
            config.listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            config.seeds = seeds;
            config.secrets = Secrets::new([secret.as_str()])?;
            config.data_dir = Some(data.path().join(name));
            config.drain_timeout = DRAIN_TIMEOUT;
            config.version = VERSION;
            Node::start_without_spans(config)
                .await
                .with_context(|| format!("cannot start node {name}"))
        };
        let a = start(NAMES[0], Vec::new()).await?;
        let address = a.listen_addr().context("node a has no address")?;
        let seeds = vec![address.to_string()];
        let b = start(NAMES[1], seeds.clone()).await?;
        let c = start(NAMES[2], seeds).await?;
        print_stderr(format_args!("a listens on {address}; b and c know only that address."));
        Ok(Self {
            all: [a, b, c],
            started,
            _data: data,
        })
    }

    /// Waits until each node sees the others and is linked with them in both directions.
    async fn wait_until_linked(&self) -> Result<(), Failure> {
        let deadline = self.started + LINK_TIMEOUT;
        while !self.all.iter().all(is_linked_with_all) {
            if Instant::now() >= deadline {
                return Err(self.not_linked());
            }
            sleep(LINK_CHECK_INTERVAL).await;
        }
        print_stderr(format_args!(
            "They found each other by gossip in {:.1} s, and each is linked with the others.",
            self.started.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    fn not_linked(&self) -> Failure {
        let views = self.all.iter().map(|node| {
            let others = node.members().into_iter().filter(|member| member.node != *node.id());
            let seen: Vec<_> = others.map(|member| member.node.to_string()).collect();
            match seen.is_empty() {
                true => format!("{} sees no other node", node.id()),
                false => format!("{} sees {}", node.id(), seen.join(" and ")),
            }
        });
        let views = views.collect::<Vec<_>>().join(", ");
        let seconds = LINK_TIMEOUT.as_secs();
        Failure::new(format!("the nodes did not find each other within {seconds} s: {views}"))
            .hint("Does a firewall block UDP on 127.0.0.1? `BELLWETHER_LOG=debug bellwether demo` shows more.")
    }

    /// Subscribes on each node and returns the deliveries of all of them, each with the index of its node.
    async fn subscribe(&self) -> Result<mpsc::Receiver<(usize, Delivery)>, Failure> {
        let (sender, deliveries) = mpsc::channel(DELIVERIES_QUEUE);
        let patterns = SUBSCRIPTIONS
            .map(|(instance, pattern)| format!("{instance} {pattern}"))
            .join(", ");
        for (receiver, node) in self.all.iter().enumerate() {
            let mut live = Vec::new();
            for (instance, pattern) in SUBSCRIPTIONS {
                let pattern = Pattern::new(pattern).expect("the demo's patterns are valid");
                let subscribed = node.subscribe(instance, [pattern]).await;
                let (subscription, report) =
                    subscribed.with_context(|| format!("cannot subscribe on {}", node.id()))?;
                live.push(format!("{} of {}", report.live, report.nodes));
                tokio::spawn(forward(subscription, receiver, sender.clone()));
            }
            live.dedup();
            print_stderr(format_args!(
                "{} subscribes to {patterns}: live on {} nodes.",
                node.id(),
                live.join(", ")
            ));
        }
        Ok(deliveries)
    }

    /// Publishes message `number` on the next node in turn.
    fn publish(&self, number: usize) -> Result<MessageId, Failure> {
        let turn = number % NAMES.len();
        let names = self.all.each_ref().map(|node| node.id().clone());
        let (instance, draft) = messages::message(number, &names, turn);
        let published = self.all[turn].publish(instance, &draft);
        Ok(published.with_context(|| format!("cannot publish on {}", NAMES[turn]))?)
    }

    async fn stop(&self) {
        let [a, b, c] = &self.all;
        tokio::join!(a.shutdown(), b.shutdown(), c.shutdown());
    }
}

/// The HTTP listener of one node, with the dashboard.
struct Server {
    url: String,
    stop: CancellationToken,
    serving: JoinHandle<Result<(), ServeError>>,
}

impl Server {
    /// Listens at the default address, where clients look for a node, or at another port if that is taken.
    fn start(node: &Node) -> Result<Self, Failure> {
        let gateway = match Gateway::bind(DEFAULT_HTTP) {
            Err(BindError::InUse(taken)) => Gateway::bind(SocketAddr::new(taken.ip(), 0)),
            bound => bound,
        };
        let gateway = gateway.context("cannot serve clients")?;
        let address = gateway.local_addr().context("the HTTP listener has no address")?;
        let stop = CancellationToken::new();
        Ok(Self {
            url: format!("http://{address}"),
            serving: tokio::spawn(gateway.serve(node.clone(), Access::open(), stop.clone())),
            stop,
        })
    }

    async fn stop(self) {
        self.stop.cancel();
        // The process ends, whether or not all clients were served.
        let _ = self.serving.await;
    }
}

/// How to start a program in another terminal that was started as `typed`: by the same name, or by its whole path if it
/// was started by a path.
fn in_a_shell(typed: &Path) -> String {
    let program = match typed.components().count() {
        0 | 1 => typed.to_owned(),
        _ => std::path::absolute(typed).unwrap_or_else(|_| typed.to_owned()),
    };
    let program = program.to_string_lossy();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+".contains(&byte);
    match program.bytes().all(is_plain) {
        true => program.into_owned(),
        false => format!("'{}'", program.replace('\'', r"'\''")),
    }
}

fn is_linked_with_all(node: &Node) -> bool {
    let members = node.members();
    let linked = |member: &Member| match member.state {
        MemberState::Own => true,
        MemberState::Alive => member.inbound && member.outbound,
        _ => false,
    };
    members.len() == NAMES.len() && members.iter().all(linked) && node.readiness().ready
}

/// Forwards the deliveries of a subscription until it ends or the receiver is gone.
async fn forward(mut subscription: Subscription, node: usize, sender: mpsc::Sender<(usize, Delivery)>) {
    while let Some(delivery) = subscription.next().await {
        if sender.send((node, delivery)).await.is_err() {
            return;
        }
    }
}

/// Prints deliveries on stdout.
struct Printer {
    format: Format,
    output: Output,
    renderer: Renderer,
}

impl Printer {
    fn print_titles(&mut self) -> Result<(), Failure> {
        if let (Format::Text, Renderer::Plain(paint)) = (self.format, &self.renderer) {
            self.output.line(message_line::titles(*paint))?;
            self.output.flush()?;
        }
        Ok(())
    }

    fn on_delivered(&mut self, (node, delivery): (usize, Delivery), ledger: &mut Ledger) -> Result<(), Failure> {
        let envelope = match delivery {
            Delivery::Message(envelope) => envelope,
            Delivery::Gap(gap) => {
                // The ledger goes on counting these messages as missing.
                print_stderr(format_args!(
                    "{}: {} messages are missing: {}",
                    NAMES[node], gap.count, gap.cause
                ));
                return Ok(());
            }
            _ => return Ok(()),
        };
        ledger.on_delivered(node, &envelope.id());
        let mut json = Vec::new();
        MessageJson::new(&envelope).received_on(NAMES[node]).write(&mut json);
        match self.format {
            Format::Json => self.output.line(json)?,
            Format::Text => {
                let text = self.renderer.render(&json).context("cannot read our own JSON")?;
                self.output.line(text)?;
            }
        }
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_was_started_by_a_path_is_found_from_every_folder() {
        let shown = |typed: &str| in_a_shell(Path::new(typed));
        assert_eq!(shown("bellwether"), "bellwether");
        let here = std::env::current_dir().unwrap();
        assert_eq!(shown("/"), "/");
        assert_eq!(shown("/it's a/b"), r"'/it'\''s a/b'");
        let relative = shown("target/debug/bellwether");
        assert_eq!(
            relative.trim_matches('\''),
            here.join("target/debug/bellwether").to_str().unwrap()
        );
    }
}
