//! `bellwether demo`: three nodes that find each other, publish and receive, and go on when one is killed.

mod ledger;
mod messages;
mod nodes;
mod story;

use std::cell::RefCell;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::Context;
use bellwether::{Instance, Pattern};
use bellwether_client::{Client, Delivery, Subscription};
use clap::Args;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use self::ledger::Ledger;
use self::nodes::Nodes;
use self::story::{KILLED, Progress};
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::message_line;
use crate::output::{Format, Output};
use crate::runtime::{StopSignals, block_on};
use crate::theme::{PrintOptions, Renderer};

/// Deliveries of all nodes that may wait to be printed. Further deliveries wait in the buffers of the subscriptions.
const DELIVERIES_QUEUE: usize = 256;
/// Time between two published messages.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for the last messages to arrive.
const LAST_DELIVERIES_TIMEOUT: Duration = Duration::from_secs(3);

/// As text, only the first messages are printed, each once.
const PRINTED_MESSAGES: usize = 3;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The subscriptions of each node.
const SUBSCRIPTIONS: [(Instance, &str); 3] = [
    (Instance::Alerts, "system_alerts:*"),
    (Instance::Health, "component_health:checkout"),
    (Instance::Events, "orders:*"),
];

/// Shown while the nodes run, with the program for `PROGRAM` and the addresses for `URL` and `ADDRESS`.
const FOR_CLIENTS: &str = "
Dashboard: URL/dashboard
NATS clients: nats://ADDRESS
In another terminal:
  PROGRAM --node URL sub alerts 'system_alerts:*'
  PROGRAM --node URL pub alerts system_alerts:critical --event critical_alert '{\"message\":\"disk full\"}'";

/// Shown after the summary, with the program for `PROGRAM`.
const NEXT_STEPS: &str = "
The tutorial does the same by hand, and `PROGRAM --help` says where it is. It begins with:
  export SECRET_KEY_BASE=$(PROGRAM secret new)
  PROGRAM start --name a";

/// Watch three nodes tell of a failing service and a dead host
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
            print_stderr("Three nodes, a, b and c, each a process on 127.0.0.1, with a random secret of their own.");
            let mut nodes = Nodes::new()?;
            let printer = Printer {
                format,
                output: Output::stdout(),
                renderer: theme.renderer(),
                printed: 0,
            };
            let outcome = self.show(&mut nodes, &mut signals, printer).await;
            nodes.stop().await;
            outcome
        })
    }

    async fn show(&self, nodes: &mut Nodes, signals: &mut StopSignals, mut printer: Printer) -> Result<(), Failure> {
        let started = Instant::now();
        tokio::select! {
            linked = nodes.start_all() => linked?,
            _ = signals.next() => return Err(Failure::new("stopped before the nodes had found each other")),
        }
        let seconds = started.elapsed().as_secs_f64();
        print_stderr(format_args!(
            "b and c knew only the address of a. All found each other in {seconds:.1} s."
        ));
        let clients = nodes.clients.clone();
        let mut deliveries = subscribe(&clients).await?;
        let typed = std::env::args_os().next().unwrap_or_else(|| "bellwether".into());
        let program = in_a_shell(Path::new(&typed));
        let for_clients = FOR_CLIENTS.replace("URL", &format!("http://{}", nodes.http[0]));
        print_stderr(
            for_clients
                .replace("ADDRESS", &nodes.nats.to_string())
                .replace("PROGRAM", &program),
        );

        let next_steps = NEXT_STEPS.replace("PROGRAM", &program);
        let until = self
            .duration
            .map_or("Ctrl-C", |_| "the time of --for is over, or Ctrl-C");
        let closing = format!(
            "{next_steps}\n\nThe story of c: http://{}/dashboard#story?host=c\nThe nodes run on until {until}.",
            nodes.http[0]
        );
        story::tell(
            "The nodes publish in turn, twice a second. A subscriber at each node receives all messages, such as:",
        );
        printer.print_titles()?;
        let progress = RefCell::new(Progress {
            ledger: Ledger::new(NAMES.len()),
            unbilled: None,
            is_killed: false,
            is_told: false,
        });
        let mut story = Box::pin(story::play(nodes, &progress, &closing));
        let mut ticks = interval(PUBLISH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut end = pin!(sleep(self.duration.unwrap_or(Duration::MAX)));
        let mut number = 0;
        loop {
            tokio::select! {
                biased;
                _ = signals.next() => break,
                () = &mut end => break,
                Some(delivered) = deliveries.recv() => printer.on_delivered(delivered, &mut progress.borrow_mut().ledger)?,
                // Nothing else runs meanwhile, so a message is recorded before it is seen, and its node is not killed.
                _ = ticks.tick() => {
                    publish(&clients, number, &progress).await?;
                    number += 1;
                }
                Err(err) = &mut story => return Err(err.into()),
            }
        }
        drop(story);
        let Progress {
            mut ledger,
            is_killed,
            is_told,
            ..
        } = progress.into_inner();
        if is_killed {
            print_stderr("\nNode c is not back yet. The messages that wait for it are not counted.");
            ledger.excuse(KILLED);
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
        if !ledger.is_clean() {
            return Err(Failure::new(format!(
                "not every message reached every node once and in order: {ledger}"
            )));
        }
        if !is_told {
            print_stderr(format_args!("\n{ledger}\n{next_steps}"));
        }
        Ok(())
    }
}

/// Subscribes at each node and returns the deliveries of all of them, each with the index of its node.
async fn subscribe(clients: &[Client; 3]) -> Result<mpsc::Receiver<(usize, Delivery)>, Failure> {
    let (sender, deliveries) = mpsc::channel(DELIVERIES_QUEUE);
    let patterns = SUBSCRIPTIONS
        .map(|(instance, pattern)| (instance, Pattern::new(pattern).expect("the demo's patterns are valid")));
    for (node, client) in clients.iter().enumerate() {
        let subscribed = client.subscribe(patterns.clone()).open().await;
        let subscription = subscribed.with_context(|| format!("cannot subscribe at {}", NAMES[node]))?;
        tokio::spawn(forward(subscription, node, sender.clone()));
    }
    Ok(deliveries)
}

/// Publishes message `number` at the next running node in turn.
async fn publish(clients: &[Client; 3], number: usize, progress: &RefCell<Progress>) -> Result<(), Failure> {
    let node = number
        % if progress.borrow().is_killed {
            KILLED
        } else {
            NAMES.len()
        };
    let (instance, draft) = messages::message(number);
    let published = clients[node].publish(instance, &draft).await;
    let id = published.with_context(|| format!("cannot publish at {}", NAMES[node]))?;
    let mut progress = progress.borrow_mut();
    if let Some(unbilled) = progress.unbilled.as_mut().filter(|_| instance == Instance::Events) {
        unbilled.insert(id.to_string());
    }
    progress.ledger.on_published(id);
    Ok(())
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

/// Forwards the deliveries of a subscription until it ends or the receiver is gone.
async fn forward(mut subscription: Subscription, node: usize, sender: mpsc::Sender<(usize, Delivery)>) {
    while let Some(delivery) = subscription.next().await {
        let delivery = match delivery {
            Ok(delivery) => delivery,
            Err(err) => {
                return print_stderr(format_args!(
                    "{}: the subscription has ended: {}",
                    NAMES[node],
                    bellwether_text::with_causes(err)
                ));
            }
        };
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
    /// Number of messages that were printed as text.
    printed: usize,
}

impl Printer {
    fn print_titles(&mut self) -> Result<(), Failure> {
        if let (Format::Text, Renderer::Plain(paint)) = (self.format, &self.renderer) {
            self.output.line(message_line::titles(*paint, true))?;
            self.output.flush()?;
        }
        Ok(())
    }

    fn on_delivered(&mut self, (node, delivery): (usize, Delivery), ledger: &mut Ledger) -> Result<(), Failure> {
        let message = match delivery {
            Delivery::Message(message) => message,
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
        ledger.on_delivered(node, &message.id);
        let fields = message
            .as_json()
            .strip_prefix(b"{")
            .context("a message is no JSON object")?;
        let json = [format!(r#"{{"received_on":"{}","#, NAMES[node]).as_bytes(), fields].concat();
        match self.format {
            Format::Json => self.output.line(json)?,
            // Each message is shown where it arrives at the next node.
            Format::Text if self.printed == PRINTED_MESSAGES || message.id.node.as_str() != NAMES[(node + 2) % 3] => {}
            Format::Text => {
                self.printed += 1;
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
