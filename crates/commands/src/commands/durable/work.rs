//! `bellwether work`: works on the messages of a work group.

mod job_command;
mod job_source;
mod retries;

use std::io::IsTerminal;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::GroupName;
use bellwether_client::{Client, Job, Worker};
use bellwether_text::Line;
use clap::Args;
use tokio::task::JoinSet;
use tokio::time::interval;

use self::job_command::JobCommand;
use self::job_source::JobSource;
use self::retries::Retries;
use crate::arguments;
use crate::ask::NodeOptions;
use crate::commands::durable::groups::unknown_group;
use crate::commands::messaging::sub::pairs;
use crate::duration;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::input::Input;
use crate::message_line;
use crate::output::printable;
use crate::runtime::StopSignals;

/// Maximum number of commands at once. Each has a connection of its own.
const MAX_JOBS: i64 = 256;
/// The answers that are read from standard input.
const ANSWERS: &str = "done, retry [DURATION], working or give_up [REASON]";

/// Work on the messages of a group: run a command for each
#[derive(Debug, Args)]
pub(crate) struct Work {
    /// Name of the work group
    group: GroupName,
    /// What the group works on, as for `bellwether sub`: creates the group if there is none
    #[arg(num_args = 2.., value_names = ["INSTANCE", "PATTERN"])]
    topics: Vec<String>,
    /// Run this shell command for each message, with the payload on standard input and BELLWETHER_TOPIC, _INSTANCE,
    /// _EVENT, _ID and further variables in its environment; without it, print each message and read the answer from
    /// standard input
    #[arg(long, value_name = "COMMAND")]
    command: Option<String>,
    /// Commands to run at once
    #[arg(
        long,
        value_name = "N",
        default_value = "1",
        requires = "command",
        value_parser = clap::value_parser!(u32).range(1..=MAX_JOBS)
    )]
    jobs: u32,
    /// Time limit for each run of the command; at the limit it is killed, and the message is handed out again
    #[arg(long, value_name = "DURATION", default_value = "10m", requires = "command", value_parser = duration::parse)]
    timeout: Duration,
    /// Exit after this many messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Exit when there was no message for this long, and no message that has failed here waits for its retry
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    idle: Option<Duration>,
    #[command(flatten)]
    node: NodeOptions,
}

/// An answer to a job.
#[derive(Debug, Clone, PartialEq, Eq)]
enum JobAnswer {
    Done,
    Retry(Duration),
    /// The job is handed out again after a pause that grows, with the reason in case that it becomes a dead letter.
    Failed(String),
    GiveUp(String),
}

impl JobAnswer {
    /// Answers the job of a worker, and tells the source when the job will return.
    async fn give(self, job: Job, worker: &mut Worker, source: &JobSource) {
        match self {
            Self::Done => source.answer(worker, None, || job.done()),
            Self::GiveUp(reason) => source.answer(worker, None, || job.give_up(&reason)),
            Self::Retry(after) => {
                let settings = while_working(&job, source.retries.settings()).await;
                let returns_after = settings.returns_after(job.delivery(), after);
                source.answer(worker, returns_after, || job.retry(after));
            }
            Self::Failed(reason) => {
                let settings = while_working(&job, source.retries.settings()).await;
                let after = settings.delay_after_failure(job.delivery());
                let returns_after = settings.returns_after(job.delivery(), after);
                source.answer(worker, returns_after, || job.retry_because(after, &reason));
            }
        }
    }
}

impl Work {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let topics = pairs(&self.topics).map_err(arguments::error)?;
        print_warnings(topics.iter().filter_map(|(_, pattern)| pattern.wildcard_warning()));
        let is_lasting = self.count.is_none() && self.idle.is_none();
        self.node.with_lasting_client(is_lasting, async |client| {
            let open = async |client: &Client| {
                let work = client.work(self.group.as_str()).topics(topics.clone());
                work.open().await.map_err(|err| unknown_group(err, &self.group, "work"))
            };
            let mut workers = vec![open(&client).await?];
            for _ in 1..self.jobs {
                workers.push(open(&client).await?);
            }
            let retries = Retries::new(client.clone(), self.group.clone());
            let source = Arc::new(JobSource::new(self.count, self.idle, retries));
            print_stderr(format_args!("working on `{}`", self.group));
            match &self.command {
                None => self.ask(workers.remove(0), &source).await,
                Some(command) => {
                    let command = JobCommand::new(command, self.timeout, &self.group)?;
                    run_commands(workers, &command, &source).await
                }
            }
        })
    }

    /// Prints each message, and reads the answers from standard input.
    async fn ask(&self, mut worker: Worker, source: &JobSource) -> Result<(), Failure> {
        if std::io::stdin().is_terminal() {
            print_stderr(format_args!("answer each message with {ANSWERS}"));
        }
        let mut lines = Input::Stdin.lines().await?;
        while let Some(job) = source.next(&mut worker).await? {
            message_line::print(job.message().as_json(), self.node.format())?;
            let answer = loop {
                let line = while_working(&job, lines.next()).await.map_err(anyhow::Error::from)?;
                let Some(line) = line else {
                    // The job is handed back.
                    drop(job);
                    worker.close().await;
                    return Ok(());
                };
                match parse_answer(&line) {
                    Ok(Some(answer)) => break answer,
                    Ok(None) => job.working(),
                    Err(words) => print_stderr(words),
                }
            };
            answer.give(job, &mut worker, source).await;
        }
        worker.close().await;
        Ok(())
    }
}

/// Parses `done`, `retry [DURATION]`, `give_up [REASON]` or `working`. Returns `None` for `working`.
fn parse_answer(line: &Line) -> Result<Option<JobAnswer>, String> {
    let text = match line {
        Line::Whole(text) => String::from_utf8_lossy(text),
        Line::TooLong { .. } => "…".into(),
        Line::Malformed => return Err(Line::MALFORMED.to_owned()),
    };
    let (word, rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
    match (word, rest.trim()) {
        ("done", "") => Ok(Some(JobAnswer::Done)),
        ("working", "") => Ok(None),
        ("retry", "") => Ok(Some(JobAnswer::Retry(Duration::ZERO))),
        ("retry", after) => Ok(Some(JobAnswer::Retry(duration::parse(after)?))),
        ("give_up", reason) => Ok(Some(JobAnswer::GiveUp(reason.to_owned()))),
        _ => Err(format!(
            "`{}` is not an answer; write {ANSWERS}",
            printable(&text.chars().take(80).collect::<String>())
        )),
    }
}

/// Asks for more time for a job, in time, until something is ready.
async fn while_working<T>(job: &Job, until: impl Future<Output = T>) -> T {
    let mut until = pin!(until);
    let mut interval = interval((job.ack_wait() / 3).max(Duration::from_millis(1)));
    interval.tick().await;
    loop {
        tokio::select! {
            ready = &mut until => return ready,
            _ = interval.tick() => job.working(),
        }
    }
}

/// Runs the command for each message, as many at once as there are workers. The first SIGINT or SIGTERM lets the
/// running commands end, the second kills them.
async fn run_commands(workers: Vec<Worker>, command: &JobCommand, source: &Arc<JobSource>) -> Result<(), Failure> {
    let mut signals = StopSignals::new()?;
    let mut running = JoinSet::new();
    for worker in workers {
        running.spawn(run_each(worker, command.clone(), source.clone()));
    }
    let mut outcome: Result<(), Failure> = Ok(());
    loop {
        tokio::select! {
            signal = signals.next() => {
                if source.is_stopped() {
                    return outcome;
                }
                print_stderr(format_args!("{signal}: waiting for the commands that run; the next signal kills them"));
                source.stop();
            }
            ended = running.join_next() => match ended {
                None => return outcome,
                Some(Ok(Ok(()))) => {}
                Some(Ok(Err(err))) => {
                    outcome = outcome.and(Err(err));
                    source.stop();
                }
                Some(Err(err)) => return Err(anyhow::Error::new(err).into()),
            },
        }
    }
}

/// Runs the command for the messages of one worker, one after the other.
async fn run_each(mut worker: Worker, command: JobCommand, source: Arc<JobSource>) -> Result<(), Failure> {
    let outcome = loop {
        match source.next(&mut worker).await {
            Ok(Some(job)) => {
                let answer = while_working(&job, command.run(&job)).await;
                answer.give(job, &mut worker, &source).await;
            }
            Ok(None) => break Ok(()),
            Err(err) => break Err(err),
        }
    };
    worker.close().await;
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_words() {
        let parse = |text: &'static str| parse_answer(&Line::Whole(text.into()));
        assert_eq!(parse(" done "), Ok(Some(JobAnswer::Done)));
        assert_eq!(parse("working"), Ok(None));
        assert_eq!(parse("retry"), Ok(Some(JobAnswer::Retry(Duration::ZERO))));
        assert_eq!(
            parse("retry 1.5s"),
            Ok(Some(JobAnswer::Retry(Duration::from_millis(1_500))))
        );
        assert_eq!(
            parse("give_up no  such"),
            Ok(Some(JobAnswer::GiveUp("no  such".to_owned())))
        );
        for invalid in ["", "Done", "done it", "retry soon", "ack"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
