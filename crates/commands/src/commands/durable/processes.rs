//! `bellwether processes`: defines processes, shows their runs, and continues those that are stuck.

use std::time::Duration;

use bellwether::processes::{Attempt, MAX_LISTED_RUNS, Run, RunState};
use bellwether_client::{CallError, Client, Path};
use bellwether_message::Timestamp;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::streams::print_settings;
use crate::ask::{Answer, Method, NodeOptions, print_table};
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::input::Input;
use crate::output::{print, printable};
use crate::runtime::block_on;
use crate::table::Columns;

const PATH: &str = "/v1/processes";
const COLUMNS: Columns = Columns("PROCESS STREAM START RUNNING STUCK DONE UNDONE OLDEST HOME PROBLEM");
/// The fields shown of one process, in this order.
const SHOWN: &str = "process version stream start max_running keep copies home failover term voters running stuck done undone oldest \
                     started_through run_offset missed problem";
const STEPS: Columns = Columns("STEP=name WITHIN WORK_GROUP=group UNDO");
const RUNS: Columns = Columns("RUN TOPIC STATE STEP STARTED=started_at REASON");
const TREE: Columns = Columns("STEP OUTCOME BEGAN TOOK REASON");
/// Longest wait in one request: less than a node allows, and than a client waits for an answer.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// Define steps that are all done or undone, and follow their runs
#[derive(Debug, Args)]
pub(crate) struct Processes {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the processes with their state; the default command
    List,
    /// Create a process, or replace its definition; runs that have begun keep their steps
    Set {
        /// Name of the process: letters, digits, `_` and `-`
        process: String,
        /// The definition: JSON, `@FILE`, or `@-` for standard input
        definition: Input,
    },
    /// Show a process, or one of its runs as a tree with times
    Show {
        /// Name of the process
        process: String,
        /// Number of the run or of its event, or the topic of its event
        run: Option<String>,
        /// First wait for up to this long until the run has ended or is stuck
        #[arg(long, value_name = "DURATION", requires = "run", value_parser = duration::parse)]
        wait: Option<Duration>,
        /// Take the number as that of a run, not of an event. They differ once the stream was created again
        #[arg(long, requires = "run")]
        exact: bool,
    },
    /// List the runs that have not ended
    Runs {
        /// Name of the process
        process: String,
        /// List only runs that wait for a person
        #[arg(long)]
        stuck: bool,
        /// Show the first N, up to 1000
        #[arg(long, value_name = "N", default_value = "100", value_parser = clap::value_parser!(u32).range(1..=1000))]
        max: u32,
    },
    /// Continue runs that are stuck, or undo running ones
    Continue {
        /// Name of the process
        process: String,
        /// How the runs go on
        with: With,
        /// Numbers of the runs, or the topics of their events
        #[arg(required_unless_present = "stuck", conflicts_with = "stuck")]
        runs: Vec<String>,
        /// Continue all runs that are stuck
        #[arg(long)]
        stuck: bool,
        /// Take the numbers as those of runs, not of events. They differ once the stream was created again
        #[arg(long)]
        exact: bool,
    },
    /// Delete a process with its runs and work groups
    Delete {
        /// Name of the process
        process: String,
        /// Also if runs have not ended; nothing undoes their steps then
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum With {
    /// Hand the job out again
    Retry,
    /// Count the job as done
    Skip,
    /// Undo the steps that workers can undo
    Undo,
}

impl Processes {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.action {
            None | Some(Action::List) => self.node.ask(Method::Get, PATH, "")?.print_list(COLUMNS),
            Some(Action::Set { process, definition }) => {
                print_process(&self.node.ask(Method::Put, &path_of(process), definition.read_json()?)?)
            }
            Some(Action::Show {
                process,
                run,
                wait,
                exact,
            }) => match run {
                Some(run) => self.show(process, run, wait.unwrap_or_default(), *exact),
                None => print_process(&self.node.ask(Method::Get, &path_of(process), "")?),
            },
            Some(Action::Runs { process, stuck, max }) => {
                let mut query = path_of(process).segment("runs").query();
                query.add("max", &max.to_string());
                query.add_given("state", stuck.then_some("stuck"));
                let answer = self.node.ask(Method::Get, &query, "")?;
                if answer.parse::<Vec<Value>>()?.len() == *max as usize {
                    print_stderr(format_args!("there may be more than these {max} runs"));
                }
                answer.print_list(RUNS)
            }
            Some(Action::Continue {
                process,
                with,
                runs,
                exact,
                ..
            }) => block_on(self.continue_runs(process, *with, runs, *exact)),
            Some(Action::Delete { process, force }) => {
                let mut query = path_of(process).query();
                query.add_given("force", force.then_some("true"));
                let answer = self.node.ask(Method::Delete, &query, "")?;
                answer.print_as(format_args!("deleted {process}"))
            }
        }
    }

    fn show(&self, process: &str, run: &str, wait: Duration, is_exact: bool) -> Result<(), Failure> {
        block_on(async {
            let (client, until) = (self.node.connect().await?, Instant::now() + wait);
            loop {
                let left = until.saturating_duration_since(Instant::now());
                let mut query = path_of(process).segment("runs").segment(run).query();
                query.add("wait", &format!("{}ms", left.min(MAX_WAIT).as_millis()));
                query.add_given("exact", is_exact.then_some("true"));
                let answer = match self.node.send(&client, Method::Get, &query, "").await {
                    Err(err) if err.reason() == Some("unknown_run") && left > MAX_WAIT => {
                        // A topic without the event is refused at once.
                        tokio::time::sleep(Duration::from_millis(200)).await;
                        continue;
                    }
                    answer => answer?,
                };
                let run: Run = answer.parse()?;
                if left <= MAX_WAIT || !matches!(run.state, RunState::Running | RunState::Undoing) {
                    return answer.print(|| print_run(process, &run, Timestamp::now()));
                }
            }
        })
    }

    /// Continues these runs; without any, all that are stuck.
    async fn continue_runs(&self, process: &str, with: With, runs: &[String], is_exact: bool) -> Result<(), Failure> {
        let client = self.node.connect().await?;
        let runs = match runs {
            [] => stuck_runs(&client, process).await?,
            runs => runs.to_vec(),
        };
        let with = with.to_possible_value().map(|with| with.get_name().to_owned());
        let (body, mut failed) = (json!({"with": with}).to_string(), 0);
        for run in &runs {
            let mut path = path_of(process)
                .segment("runs")
                .segment(run)
                .segment("continue")
                .query();
            path.add_given("exact", is_exact.then_some("true"));
            match self.node.send(&client, Method::Post, &path, body.clone()).await {
                Ok(answer) => answer.print(|| print(summary(process, &answer.parse()?, Timestamp::now())))?,
                Err(err) if runs.len() > 1 && matches!(err.reason(), Some("process_conflict" | "unknown_run")) => {
                    failed += 1;
                    print_stderr(err);
                }
                Err(err) => return Err(err.into()),
            }
        }
        match (failed, runs.len()) {
            (0, 0) => print_stderr("no run is stuck"),
            (0, _) => {}
            (_, all) => return Err(Failure::new(format!("{failed} of {all} runs were not continued"))),
        }
        Ok(())
    }
}

async fn stuck_runs(client: &Client, process: &str) -> Result<Vec<String>, CallError> {
    let mut numbers: Vec<String> = Vec::new();
    loop {
        let mut query = path_of(process).segment("runs").query();
        query.add("state", "stuck");
        query.add("max", &MAX_LISTED_RUNS.to_string());
        query.add_given("after", numbers.last().map(String::as_str));
        let runs: Vec<Run> = client.get(&query).await?;
        numbers.extend(runs.iter().map(|run| run.run.to_string()));
        if runs.len() < MAX_LISTED_RUNS {
            return Ok(numbers);
        }
    }
}

fn path_of(process: &str) -> Path {
    Path::new(PATH).segment(process)
}

fn print_process(answer: &Answer) -> Result<(), Failure> {
    answer.print(|| {
        let process: Value = answer.parse()?;
        print_settings(&process, SHOWN)?;
        let mut groups = process["groups"].as_array().into_iter().flatten().cloned();
        let steps = process["steps"].as_array().into_iter().flatten().map(|step| {
            let group = groups.next();
            let undo = match &step["undo"] {
                Value::Bool(true) => groups.next().unwrap_or_default(),
                Value::Bool(false) => "not possible".into(),
                _ => "nothing to undo".into(),
            };
            json!({"name": step["name"], "within": step["within"], "group": group, "undo": undo})
        });
        print("")?;
        print_table(STEPS, &steps.collect::<Vec<_>>())
    })
}

fn print_run(process: &str, run: &Run, now: Timestamp) -> Result<(), Failure> {
    print(summary(process, run, now))?;
    print_table(TREE, &tree(run, now))?;
    if run.state == RunState::Stuck {
        let number = run.run;
        print_stderr(format_args!(
            "`bellwether processes continue {process} retry {number}` hands the job out again; see also `skip` and `undo`."
        ));
    }
    Ok(())
}

/// One line: `checkout 17 (orders:7): undone after 1.2 s: …`.
fn summary(process: &str, run: &Run, now: Timestamp) -> String {
    let (state, started_at) = (word(&run.state), run.started_at);
    let took = time_text(run.ended_at.unwrap_or(now).since(started_at));
    let when = if run.ended_at.is_some() {
        "after"
    } else {
        "at the age of"
    };
    let reason = run
        .reason
        .as_ref()
        .map(|reason| format!(": {reason}"))
        .unwrap_or_default();
    let line = format!(
        "{process} {} ({}, started {started_at}): {state} {when} {took}{reason}",
        run.run, run.topic
    );
    printable(&line).into_owned()
}

/// A row for each step. Below it are its further attempts, and those to undo it.
fn tree(run: &Run, now: Timestamp) -> Vec<Value> {
    let row = |step: String, attempt: &Attempt| {
        json!({
            "step": step,
            "outcome": attempt.outcome.map_or_else(|| "open".to_owned(), |outcome| word(&outcome)),
            "began": format!("+{}", time_text(attempt.began_at.since(run.started_at))),
            "took": time_text(attempt.ended_at.unwrap_or(now).since(attempt.began_at)),
            "reason": attempt.reason,
        })
    };
    let branch = |is_last| if is_last { "└─" } else { "├─" };
    let mut rows = Vec::new();
    for (nth, name) in run.steps.iter().enumerate() {
        let is_last = nth + 1 == run.steps.len();
        let step = format!("{} {name}", branch(is_last));
        let mut attempts = run.history.iter().filter(|attempt| attempt.step == *name).peekable();
        rows.push(match attempts.next_if(|attempt| !attempt.undo) {
            Some(first) => row(step, first),
            None => json!({"step": step}),
        });
        while let Some(attempt) = attempts.next() {
            let (trunk, what) = (
                if is_last { " " } else { "│" },
                if attempt.undo { "undo" } else { "again" },
            );
            rows.push(row(
                format!("{trunk}  {} {what}", branch(attempts.peek().is_none())),
                attempt,
            ));
        }
    }
    rows
}

/// A state or an outcome, as JSON has it.
fn word(value: &impl serde::Serialize) -> String {
    json!(value).as_str().unwrap_or_default().to_owned()
}

fn time_text(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{} ms", time.as_millis()),
        1..120 => format!("{:.1} s", time.as_secs_f64()),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Paint;
    use crate::table;

    #[test]
    fn a_run_is_a_tree_with_times() {
        let at = |ms: i64| Timestamp::from_millis(1_767_225_600_000 + ms);
        let run = json!({
            "run": 17, "topic": "orders:7", "version": 1, "steps": ["reserve", "charge", "ship"], "state": "undoing",
            "reason": "`charge`: declined\u{1b}[2J", "started_at": at(0),
            "history": [
                {"step": "reserve", "undo": false, "began_at": at(0), "ended_at": at(12), "outcome": "done"},
                {"step": "charge", "undo": false, "began_at": at(12), "ended_at": at(1_512), "outcome": "failed", "reason": "declined"},
                {"step": "charge", "undo": true, "began_at": at(1_512), "ended_at": at(1_520), "outcome": "done"},
                {"step": "reserve", "undo": true, "began_at": at(1_520)},
            ],
        });
        let (run, now) = (serde_json::from_value(run).unwrap(), at(200_000));
        let expected = "\
STEP        OUTCOME  BEGAN   TOOK   REASON
├─ reserve  done     +0 ms   12 ms  -
│  └─ undo  open     +1.5 s  3 min  -
├─ charge   failed   +12 ms  1.5 s  declined
│  └─ undo  done     +1.5 s  8 ms   -
└─ ship     -        -       -      -
";
        assert_eq!(
            table::render(TREE, &tree(&run, now), Paint::for_stdout(), None),
            expected
        );
        let line = summary("checkout", &run, now);
        assert!(
            line.contains("undoing at the age of 3 min: `charge`") && !line.contains('\u{1b}'),
            "{line}"
        );
    }
}
