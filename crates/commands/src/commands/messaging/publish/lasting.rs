//! Publishes lines over restarts of the node, and over refusals that pass.

use std::convert::Infallible;
use std::time::Duration;

use bellwether_client::{Assurance, CallError, Client, PublishError, Published};
use bellwether_message::{Draft, Instance};
use tokio::time::{Instant, sleep};

use super::Publish;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::systemd::Systemd;

/// Pause between attempts to reach the node.
const PAUSE: Duration = Duration::from_millis(250);
/// Pauses between refused attempts grow up to this time, since the node may log each refusal.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Time for a node to start after the command that feeds it from a pipe.
const START_WITHIN: Duration = Duration::from_secs(10);
/// A shipper waits this long for a node that hangs, which would publish each repetition when it goes on.
const SHIPPER_ANSWER_WITHIN: Duration = Duration::from_secs(24 * 3600);
/// Refusals that are not the fault of a line, and that time or an operator ends.
const PASSING: [&str; 7] = [
    "no_room",
    "disk_full",
    "spool_full",
    "storage_failed",
    "too_few_peers",
    "unauthenticated",
    "denied",
];

/// Begins the status text of the journal's shipper while no record passes. Its node reads that text, and raises an alert.
pub(crate) const NOT_SHIPPING: &str = "not shipping: ";
/// Its status text otherwise. It is sent with `ready`, which repeats it until systemd has it.
const SHIPPING: &str = "shipping";

/// The outcomes of the first messages, and why the others have none.
pub(super) type Outcomes = (Vec<Result<Published, PublishError>>, Option<PublishError>);

/// What the command waits for, beside its rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    None,
    /// A node that is lost. No line is published twice.
    Restarts,
    /// Also a node that is about to start.
    Start,
    /// All that can pass. A line with an unknown outcome is sent again.
    Endless,
}

impl Patience {
    fn repeats(self, err: &PublishError) -> bool {
        match err {
            PublishError::NotPublished { source } => self.waits_after(source),
            PublishError::Ambiguous { .. } => self == Self::Endless,
            _ => false,
        }
    }

    fn waits_after(self, err: &CallError) -> bool {
        match err.reason() {
            Some("limit_exceeded") => true,
            _ if err.may_heal() => self != Self::None,
            Some(reason) => self == Self::Endless && PASSING.contains(&reason),
            // The token file may be about to be written.
            None => self == Self::Endless && matches!(err, CallError::Misconfigured { .. }),
        }
    }
}

/// Publishes batches, and repeats what its patience allows.
pub(super) struct Sender {
    pub(super) client: Client,
    assurance: Assurance,
    patience: Patience,
    /// The last warning, which is not repeated until a batch has passed at once.
    warning: Option<String>,
    /// Only the shipper of the journal notifies: in a pipe, the socket would be that of another program's unit.
    systemd: Systemd,
    /// Whether the status text tells of an obstacle.
    is_held_up: bool,
}

impl Sender {
    /// Ready when the node answers.
    pub(super) async fn connect(command: &Publish, patience: Patience) -> Result<Self, Failure> {
        let client = command.node.client_with(|options| {
            let options = options.slow_down();
            match patience {
                Patience::None => options,
                Patience::Restarts | Patience::Start => options.repeat_within(Duration::MAX),
                Patience::Endless => options
                    .repeat_within(Duration::MAX)
                    .answer_timeout(SHIPPER_ANSWER_WITHIN),
            }
        })?;
        let mut sender = Self {
            client,
            assurance: command.assurance.assurance(),
            patience,
            warning: None,
            systemd: if command.journal {
                Systemd::from_environment()
            } else {
                Systemd::default()
            },
            is_held_up: true,
        };
        sender
            .systemd
            .status(&format!("{NOT_SHIPPING}the shipper reaches no node"));
        let began = Instant::now();
        while let Err(err) = sender.client.reach().await {
            sender.warn(match patience {
                Patience::Endless if patience.waits_after(&err) => format!("{err}; trying until it works"),
                Patience::Start if err.may_heal() && began.elapsed() < START_WITHIN => {
                    format!(
                        "{err}; trying for {} s, or for ever with --keep-trying",
                        START_WITHIN.as_secs()
                    )
                }
                _ => return Err(err.into()),
            });
            sleep(PAUSE).await;
        }
        if sender.warning.take().is_some() {
            print_stderr("the node answers");
        }
        sender.note_progress().await;
        Ok(sender)
    }

    /// Publishes messages. The client itself repeats the messages whose answer was lost, with their idempotency keys.
    pub(super) async fn publish_all(&mut self, messages: &[(Instance, Draft)]) -> Outcomes {
        let patience = self.patience;
        let is_repeated = |outcome: &mut Result<_, _>| outcome.as_ref().is_err_and(|err| patience.repeats(err));
        let (mut outcomes, mut pause) = (Vec::new(), Duration::ZERO);
        loop {
            let rest = messages.get(outcomes.len()..).unwrap_or_default();
            let mut batch = self.client.publish_batch(rest, &self.assurance).await;
            let mut obstacle = batch.failure.take_if(|err| patience.repeats(err));
            while batch.failure.is_none()
                && let Some(last) = batch.outcomes.pop_if(is_repeated)
            {
                obstacle = last.err();
            }
            // The node has refused these messages, and accepted later ones.
            for (outcome, (instance, draft)) in batch.outcomes.iter_mut().zip(rest) {
                if is_repeated(outcome) {
                    *outcome = self.publish(*instance, draft).await;
                }
            }
            let has_progress = !batch.outcomes.is_empty();
            outcomes.extend(batch.outcomes);
            let Some(obstacle) = obstacle else {
                self.warning.take_if(|_| pause.is_zero());
                self.note_progress().await;
                return (outcomes, batch.failure);
            };
            pause = self
                .wait(&obstacle, if has_progress { Duration::ZERO } else { pause })
                .await;
        }
    }

    pub(super) async fn publish(&mut self, instance: Instance, draft: &Draft) -> Result<Published, PublishError> {
        let mut pause = Duration::ZERO;
        loop {
            match self.client.publish_assured(instance, draft, &self.assurance).await {
                Err(err) if self.patience.repeats(&err) => pause = self.wait(&err, pause).await,
                outcome => {
                    self.note_progress().await;
                    return outcome;
                }
            }
        }
    }

    /// Pauses before the next attempt, and returns for how long.
    async fn wait(&mut self, obstacle: &PublishError, previous: Duration) -> Duration {
        match obstacle {
            PublishError::Ambiguous { .. } => self.warn(format!(
                "{obstacle}; the last lines are sent again, and may arrive twice"
            )),
            // `report_absences` tells of a node that is away.
            _ if obstacle.may_heal() => {}
            _ => self.warn(format!("{obstacle}; trying until it works")),
        }
        // A rate limit only slows the records down.
        if obstacle.call().and_then(CallError::reason) != Some("limit_exceeded") {
            self.is_held_up = true;
            self.systemd.status(&format!("{NOT_SHIPPING}{obstacle}"));
        }
        let pause = if obstacle.may_heal() {
            PAUSE
        } else {
            (2 * previous).clamp(PAUSE, MAX_PAUSE)
        };
        sleep(pause).await;
        pause
    }

    async fn note_progress(&mut self) {
        if std::mem::take(&mut self.is_held_up) {
            self.systemd.ready(SHIPPING).await;
        }
    }

    fn warn(&mut self, warning: String) {
        if self.warning.as_ref() != Some(&warning) {
            print_warnings([self.warning.insert(warning).clone()]);
        }
    }
}

/// Says on standard error, and to systemd, when the node is lost, and when it is back.
pub(super) async fn report_absences(client: &Client, systemd: Systemd) -> Infallible {
    loop {
        let loss = client.unreachable().await;
        print_stderr(format_args!("{loss}; trying until it is back"));
        systemd.status(&format!("{NOT_SHIPPING}{loss}"));
        while client.reach().await.is_err() {
            sleep(PAUSE).await;
        }
        print_stderr("the node is back");
        systemd.ready(SHIPPING).await;
    }
}
