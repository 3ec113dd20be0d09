//! `bellwether top`: shows all nodes of the mesh, updated live, through any one of them.

mod cell;
mod draw;
mod mesh;
mod rows;
mod state;
mod view;

use std::io::IsTerminal;
use std::time::Duration;

use anyhow::Context;
use bellwether_client::Client;
use bellwether_message::Severity;
use bellwether_message::views::HostList;
use bellwether_message::views::Snapshot;
use bellwether_problems::{Check, Facts, Lists, Roster, judge};
use clap::Args;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event as TerminalEvent};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use self::draw::Header;
use self::mesh::{Mesh, SILENT_AFTER};
use self::rows::Health;
use self::state::{Sort, State};
use self::view::{View, summary};
use crate::arguments;
use crate::ask::NodeOptions;
use crate::facts;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, Colour, Format, Paint};
use crate::runtime::StopSignals;
use crate::snapshots::{self, Event};
use crate::table;

/// Longest time between two redraws, so that nodes that fall silent are shown as such.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two requests for the lists, several of which ask many nodes.
const MESH_LISTS_PAUSE: Duration = Duration::from_secs(3);
/// Pause between two requests for the states of the members.
const ROSTER_PAUSE: Duration = Duration::from_secs(1);
/// Keys that may wait for the display. Further keys wait in the terminal.
const WAITING_KEYS: usize = 64;

/// Watch problems, services, hosts, groups and streams live
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// View to open first. Without this and `--sort`, the live display opens on problems and services [default: members]
    #[arg(long, value_enum)]
    view: Option<View>,
    /// Column to sort that view by, in any letter case: numbers in descending order, text from a to z. Streams begin
    /// sorted by `state`, and services by `failing` [default: `node` for members, `published/s` for instances, `full` for
    /// subscribers, `pending` for groups]
    #[arg(long, value_name = "COLUMN")]
    sort: Option<String>,
    /// Reverse the sort order
    #[arg(long)]
    reverse: bool,
    /// Print one table and exit, even on a terminal
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    node: NodeOptions,
}

impl Top {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let is_live = self.node.format() == Format::Text && !self.once && std::io::stdout().is_terminal();
        let view = self.first_view(is_live);
        let state = State::new(view, self.sort(view)?);
        self.node.with_client(async |client| match self.node.format() {
            Format::Json => Self::print_json(&client, view).await,
            Format::Text if is_live => Self::show(client, state).await,
            Format::Text => Self::print(client, state).await,
        })
    }

    /// Scripts expect the members, and so does `--sort` without `--view`.
    fn first_view(&self, is_live: bool) -> View {
        self.view.unwrap_or(match is_live && self.sort.is_none() {
            true => View::Services,
            false => View::Members,
        })
    }

    fn sort(&self, view: View) -> Result<Sort, Failure> {
        let mut sort = match &self.sort {
            None => view.default_sort(),
            Some(column) => view.sort_by(column).ok_or_else(|| {
                let (name, columns) = (view.name(), view.titles().join(", "));
                arguments::error(format!(
                    "the view `{name}` has no column `{column}`; its columns are {columns}"
                ))
            })?,
        };
        sort.descending ^= self.reverse;
        Ok(sort)
    }

    /// Prints the answer of the node as it is, with the further field `problems`. The list of streams has no place for that.
    async fn print_json(client: &Client, view: View) -> Result<(), Failure> {
        const MESH: &str = "/v1/mesh?format=json";
        #[derive(Default, Deserialize)]
        struct Reported {
            snapshots: Vec<Snapshot>,
        }

        let path = match view {
            View::Streams => "/v1/streams",
            View::Services => "/v1/services",
            View::Hosts => "/v1/hosts",
            _ => MESH,
        };
        let answer: Box<RawValue> = client.get(path).await?;
        let Some(fields) = answer.get().strip_suffix('}') else {
            return output::print(answer.get());
        };
        let reported = match path {
            MESH => serde_json::from_str(answer.get()).map_err(|err| err.to_string()),
            _ => client.get(MESH).await.map_err(|err| err.to_string()),
        };
        // A client may see services without the right to look.
        let (roster, mut lists) = (facts::roster(client).await, facts::lists(client).await);
        let Reported { snapshots } = lists.or_unread(Check::Node, reported);
        let facts = Facts {
            reports: snapshots
                .into_iter()
                .map(|report| (report.node.clone(), report))
                .collect(),
            roster: lists.or_unread(Check::Members, roster),
            lists,
        };
        let problems = serde_json::to_string(&judge(&facts).problems).context("cannot write the problems as JSON")?;
        output::print(format!("{fields},\"problems\":{problems}}}"))
    }

    /// Prints one table, with rates for the nodes that send two snapshots in time.
    async fn print(client: Client, mut state: State) -> Result<(), Failure> {
        let members = snapshots::members(&client).await?;
        let mut mesh = Mesh::default();
        let collecting = snapshots::collect(&client, &members, |snapshot| mesh.update(snapshot, Instant::now()));
        if let Some(reason) = collecting.await? {
            return Err(Failure::new(reason));
        }
        let now = Instant::now();
        mesh.facts.roster = facts::roster(&client).await?;
        mesh.facts.lists = facts::lists(&client).await;
        if state.view == View::Hosts {
            mesh.hosts = client.hosts().await?;
        }
        let shown = Check::from_name(state.view.name());
        if let Some(why) = shown.and_then(|list| mesh.facts.lists.unread.remove(&list)) {
            return Err(Failure::new(why));
        }
        mesh.judge(now);
        let rows = state.arrange(state.view.rows(&mesh, false, now));
        print_stderr(summary(&mesh, now));
        let width = output::columns();
        // A person needs only the causes. Scripts know two levels.
        for problem in mesh
            .judgement
            .problems
            .iter()
            .filter(|problem| width.is_none() || problem.follows.is_none())
        {
            let level = match problem.severity {
                Severity::Info => "note",
                severity if width.is_some() => severity.name(),
                _ => "warning",
            };
            let to_do = problem
                .own_remedy()
                .map(|remedy| format!(" To do: {remedy}"))
                .unwrap_or_default();
            let line = match width {
                Some(_) => format!("{level}: {problem}.{to_do}"),
                None => format!("{level}: {problem}.{to_do} [{}] ({})", problem.key, problem.severity),
            };
            print_stderr(output::printable(&line));
        }
        let columns = state.view.table(&rows, width.is_some());
        let colour = |row: usize| match rows[row].health {
            Health::Fine => None,
            Health::Poor => Some(Colour::Yellow),
            Health::Bad => Some(Colour::Red),
        };
        output::write(table::lay_out(&columns, colour, Paint::for_stdout(), width))
    }

    /// Shows the live view until a key, a signal or the end of the terminal ends it.
    async fn show(client: Client, state: State) -> Result<(), Failure> {
        let signals = StopSignals::new()?;
        let node = client.node().to_string();
        let snapshots = snapshots::watch(client.clone()).await?;
        let (lists, mut mesh) = (watch_lists(&client), Mesh::default());
        mesh.facts.roster = facts::roster(&client).await?;
        mesh.facts
            .lists
            .unread
            .insert(Check::Alerts, "the node has not answered yet".to_owned());
        let view = LiveView {
            header: Header {
                node,
                summary: String::new(),
                error: Some("waiting for the first snapshot".to_owned()),
                problems: Vec::new(),
                is_checked: false,
            },
            state,
            mesh,
            paused: None,
            opened: Instant::now(),
        };
        // Last, so that earlier errors are printed on the normal screen. A panic restores that before its message.
        let opened = ratatui::try_init().context("cannot use the terminal for the live view; `--once` prints a table");
        let shown = match opened {
            Ok(mut terminal) => {
                let shown = view.run(&mut terminal, signals, snapshots, lists).await;
                if !std::io::stdout().is_terminal() {
                    // There is nothing to restore, and dropping it would panic.
                    std::mem::forget(terminal);
                    return Ok(());
                }
                shown
            }
            Err(err) => Err(err.into()),
        };
        ratatui::restore();
        shown
    }
}

/// What snapshots lack.
enum Listed {
    Lists(Lists),
    Roster(Roster),
    Hosts(HostList),
}

/// Asks for each list again and again, until the receiver is dropped. The snapshots tell when the node is lost.
fn watch_lists(client: &Client) -> mpsc::Receiver<Listed> {
    fn repeat<F: Future<Output = Option<Listed>> + Send>(
        (client, sender): (Client, mpsc::Sender<Listed>),
        pause: Duration,
        load: impl Fn(Client) -> F + Send + 'static,
    ) {
        tokio::spawn(async move {
            while !sender.is_closed() {
                if let Some(listed) = load(client.clone()).await {
                    let _ = sender.send(listed).await;
                }
                sleep(pause).await;
            }
        });
    }

    let (sender, lists) = mpsc::channel(1);
    let ends = || (client.clone(), sender.clone());
    repeat(ends(), MESH_LISTS_PAUSE, |client| async move {
        Some(Listed::Lists(facts::lists(&client).await))
    });
    repeat(ends(), MESH_LISTS_PAUSE, |client| async move {
        Some(Listed::Hosts(client.hosts().await.unwrap_or_default()))
    });
    repeat(ends(), ROSTER_PAUSE, |client| async move {
        facts::roster(&client).await.ok().map(Listed::Roster)
    });
    lists
}

/// Reads keys and changes of size on a thread of its own, because that read never returns once the terminal is gone.
fn watch_keys() -> std::io::Result<mpsc::Receiver<std::io::Result<TerminalEvent>>> {
    let (sender, keys) = mpsc::channel(WAITING_KEYS);
    std::thread::Builder::new().spawn(move || while sender.blocking_send(event::read()).is_ok() {})?;
    Ok(keys)
}

struct LiveView {
    header: Header,
    state: State,
    mesh: Mesh,
    /// When the display was paused; none if it is not.
    paused: Option<Instant>,
    opened: Instant,
}

impl LiveView {
    async fn run(
        mut self,
        terminal: &mut DefaultTerminal,
        mut signals: StopSignals,
        mut snapshots: mpsc::Receiver<Event>,
        mut lists: mpsc::Receiver<Listed>,
    ) -> Result<(), Failure> {
        let mut keys = watch_keys().context("cannot read the keyboard")?;
        let mut redraws = interval(REDRAW_INTERVAL);
        redraws.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_changed = tokio::select! {
                _ = signals.next() => return Ok(()),
                event = snapshots.recv() => match event {
                    Some(event) => self.on_event(event),
                    None => return Err(Failure::new("cannot read the snapshots of the nodes")),
                },
                Some(listed) = lists.recv(), if !self.state.is_paused => {
                    match listed {
                        Listed::Lists(lists) => self.mesh.facts.lists = lists,
                        Listed::Hosts(hosts) => self.mesh.hosts = hosts,
                        Listed::Roster(roster) => self.mesh.facts.roster = roster,
                    }
                    false
                }
                Some(event) = keys.recv() => {
                    if let TerminalEvent::Key(key) = event.context("cannot read the keyboard")? {
                        self.state.on_key(key);
                    }
                    keys.is_empty()
                }
                _ = redraws.tick() => true,
            };
            if self.state.has_quit || !std::io::stdout().is_terminal() {
                return Ok(());
            }
            if is_changed {
                self.draw(terminal)?;
            }
        }
    }

    /// Processes an event. Returns whether to redraw at once; snapshots wait for the next redraw.
    fn on_event(&mut self, event: Event) -> bool {
        match event {
            Event::Snapshot(snapshot) => {
                if !self.state.is_paused {
                    self.mesh.update(*snapshot, Instant::now());
                }
                self.header.error.take().is_some()
            }
            Event::Lost(message) => {
                self.header.error = Some(format!("{}; trying until it is back", output::printable(&message)));
                true
            }
        }
    }

    fn draw(&mut self, terminal: &mut DefaultTerminal) -> Result<(), Failure> {
        let now = match self.state.is_paused {
            true => *self.paused.get_or_insert_with(Instant::now),
            false => {
                self.paused = None;
                Instant::now()
            }
        };
        self.mesh.judge(now);
        self.header.summary = summary(&self.mesh, now);
        // Until then, a node without a snapshot is not silent.
        let has_waited = now >= self.opened + SILENT_AFTER;
        self.header.problems = self.mesh.shown_problems(has_waited);
        self.header.is_checked = has_waited || self.mesh.problems().next().is_none();
        let rows = self.state.view.rows(&self.mesh, self.state.per_node, now);
        let rows = self.state.arrange(rows);
        let (header, state, with_colours) = (&self.header, &self.state, output::colours_allowed());
        let draw = |frame: &mut ratatui::Frame<'_>| draw::draw(frame, header, state, &rows, with_colours);
        terminal.draw(draw).context("cannot draw on the terminal")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn numbers_sort_descending_and_text_ascending_by_default() {
        for (line, column, descending) in [
            ("", 0, false),
            ("--reverse", 0, true),
            ("--sort RTT", 9, true),
            ("--sort published/s --reverse", 4, false),
            ("--sort version", 15, false),
            ("--view instances", 2, true),
            ("--view subscribers --sort 'all queued'", 7, true),
        ] {
            let top = parsed::<Top>(line);
            assert_eq!(
                top.sort(top.first_view(false)).unwrap(),
                Sort { column, descending },
                "{line}"
            );
        }
    }

    #[test]
    fn only_the_live_display_without_options_opens_on_services() {
        for (line, is_live, view) in [
            ("", true, View::Services),
            ("", false, View::Members),
            ("--sort rtt", true, View::Members),
            ("--view groups", true, View::Groups),
        ] {
            assert_eq!(parsed::<Top>(line).first_view(is_live), view, "{line}");
        }
    }
}
