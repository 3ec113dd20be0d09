//! Draws the screen. Pure: the result depends on the arguments only.

use bellwether_message::Severity;
use bellwether_problems::Judged;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Cell as TableCell, Clear, Paragraph, Row as TableRow, Table, Wrap};
use unicode_width::UnicodeWidthStr;

use super::rows::{Health, Row, text_columns};
use super::state::State;
use super::view::View;
use crate::output::printable;
use crate::table::TextColumn;

/// Space between two columns of the table, in terminal columns.
const SPACING: u16 = 2;

/// Most lines for the worst problem.
const MAX_PROBLEM_LINES: usize = 5;

const KEYS: &str = "Tab view  <> sort  r reverse  / filter  n per node  p pause  ? help  q quit";
const HELP: [&str; 12] = [
    "Tab, 1 to 7   members, instances, subscribers, groups, streams, problems and services, hosts",
    "< > or ← →    sort by the previous or next column",
    "r             reverse the sort order",
    "/             show only rows with a text; Enter keeps the filter, Esc removes it",
    "n             show instances and groups per node, or summed over the mesh",
    "p, Space      pause or resume",
    "↑ ↓ PgUp PgDn Home   scroll",
    "q, Ctrl-C     quit",
    "",
    "Rates: per second, between a node's last two snapshots. DEEPEST and FULL: how full the fullest buffer is.",
    "Subscribers: the one that is furthest behind, for each node and instance. RTT: that of the slowest link.",
    "Red: a node or link is down, or messages are being lost. Yellow: that may happen soon; see PROBLEMS.",
];

/// The contents of the lines above the table.
#[derive(Debug)]
pub(super) struct Header {
    /// The queried node.
    pub(super) node: String,
    /// Summary of the state of the mesh.
    pub(super) summary: String,
    /// Why no data arrives; none while it does.
    pub(super) error: Option<String>,
    /// The problems, worst first. All views show the worst, and that of the services lists the others.
    pub(super) problems: Vec<Judged>,
    /// False while the first answers of the nodes are awaited.
    pub(super) is_checked: bool,
}

impl Header {
    fn worst_problem(&self) -> String {
        let text = match &self.problems[..] {
            [] => String::new(),
            [worst] => format!("{worst}. To do: {}", worst.remedy),
            [worst, others @ ..] => format!("{worst} (+{}). To do: {}", others.len(), worst.remedy),
        };
        printable(&text).into_owned()
    }

    /// Up to `most` lines with the problems after the worst, or a line that there is no problem.
    fn other_problems(&self, most: usize) -> Vec<(String, Color)> {
        let Some((_, others)) = self.problems.split_first() else {
            return vec![match self.is_checked && self.error.is_none() {
                true => ("No problems.".to_owned(), Color::Green),
                false => ("Waiting for the nodes…".to_owned(), Color::Reset),
            }];
        };
        let listed = if others.len() > most {
            most.saturating_sub(1)
        } else {
            most
        };
        let line = |problem: &Judged| {
            let colour = if problem.severity > Severity::Warning {
                Color::Red
            } else {
                Color::Yellow
            };
            (
                printable(&format!("{}: {problem}", problem.severity)).into_owned(),
                colour,
            )
        };
        let mut lines = Vec::from_iter(others.iter().take(listed).map(line));
        if others.len() > listed {
            lines.push((
                format!("and {} more; `bellwether doctor` lists all", others.len() - listed),
                Color::Reset,
            ));
        }
        lines
    }
}

/// Draws these rows, which are filtered and sorted already.
pub(super) fn draw(frame: &mut Frame<'_>, header: &Header, state: &State, rows: &[Row], with_colours: bool) {
    let paint = |colour: Color| match with_colours {
        true => Style::new().fg(colour),
        false => Style::new(),
    };
    let problem = header.worst_problem();
    let others = match state.view {
        View::Services => header.other_problems(usize::from(frame.area().height / 3)),
        _ => Vec::new(),
    };
    // Breaks between words leave some of each line empty.
    let per_line = usize::from(frame.area().width).saturating_sub(12).max(1);
    let lines = problem.width().div_ceil(per_line).min(MAX_PROBLEM_LINES);
    let [top, worst, listed, tabs, table, bottom] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(columns(lines)),
        Constraint::Length(columns(others.len())),
        Constraint::Length(1),
        Constraint::Min(1),
        Constraint::Length(1),
    ])
    .areas(frame.area());

    let mut title = vec![
        Span::styled("bellwether top", Style::new().add_modifier(Modifier::BOLD)),
        Span::raw(format!("  {}  {}", header.node, header.summary)),
    ];
    if state.is_paused {
        title.push(Span::styled(
            "  paused",
            paint(Color::Yellow).add_modifier(Modifier::BOLD),
        ));
    }
    if let Some(error) = &header.error {
        title.push(Span::styled(
            format!("  {error}"),
            paint(Color::Red).add_modifier(Modifier::BOLD),
        ));
    }
    frame.render_widget(Line::from(title), top);
    let problem = Paragraph::new(problem).wrap(Wrap { trim: true });
    frame.render_widget(problem.style(paint(Color::Red)), worst);
    let others = others
        .into_iter()
        .map(|(text, colour)| Line::styled(text, paint(colour)));
    frame.render_widget(Paragraph::new(Vec::from_iter(others)), listed);
    let grid = Grid::of(state, rows, table.width.into());
    frame.render_widget(views(state, grid.hidden), tabs);
    frame.render_widget(grid.table(state, rows, &paint), table);
    let footer = match (state.is_typing, state.filter.is_empty()) {
        (true, _) => format!("filter: {}_   Enter keeps it, Esc removes it", state.filter),
        (false, false) => format!("filter: {}   Esc removes it   {KEYS}", state.filter),
        (false, true) => KEYS.to_owned(),
    };
    frame.render_widget(Span::styled(footer, Style::new().add_modifier(Modifier::DIM)), bottom);
    if state.shows_help {
        help(frame, table);
    }
}

fn views(state: &State, hidden: usize) -> Line<'static> {
    // With the number of hidden columns, the line still has to fit into 80 columns.
    let space = if hidden == 0 { " " } else { "" };
    let views = View::ALL.into_iter().enumerate().map(|(place, view)| {
        let style = match view == state.view {
            true => Style::new().add_modifier(Modifier::REVERSED),
            false => Style::new(),
        };
        let name = match view {
            View::Subscribers if hidden > 0 => "subs",
            _ => view.name(),
        };
        Span::styled(format!("{space}{} {name} ", place + 1), style)
    });
    let more = match hidden {
        0 => String::new(),
        _ => format!(">{hidden} more"),
    };
    views.chain([Span::raw(more)]).collect()
}

/// The rows as text, with the columns that fit.
struct Grid {
    columns: Vec<TextColumn>,
    /// The columns that are drawn; `hidden` is the number of the others.
    visible: Vec<usize>,
    hidden: usize,
}

impl Grid {
    fn of(state: &State, rows: &[Row], available: usize) -> Self {
        let sort = state.sort();
        let mark = |column| match (column == sort.column, sort.descending) {
            (false, _) => "",
            (true, true) => "▼",
            (true, false) => "▲",
        };
        let titles = state.view.titles().into_iter().enumerate();
        let titles = titles.map(|(column, title)| format!("{title}{}", mark(column)));
        // Wide enough for all rows, also those out of view, so that columns stay in place when scrolling.
        let columns = text_columns(titles, rows);
        let widths: Vec<usize> = columns.iter().map(|column| column.widest).collect();
        let visible = fitting_columns(&widths, sort.column, available);
        Self {
            hidden: columns.len() - visible.len(),
            columns,
            visible,
        }
    }

    fn table(&self, state: &State, rows: &[Row], paint: &impl Fn(Color) -> Style) -> Table<'static> {
        let visible = || self.visible.iter().map(|column| &self.columns[*column]);
        let head = self.visible.iter().map(|column| {
            let style = match *column == state.sort().column {
                true => Style::new().add_modifier(Modifier::BOLD | Modifier::UNDERLINED),
                false => Style::new().add_modifier(Modifier::BOLD),
            };
            TableCell::from(Span::styled(self.columns[*column].padded(0), style))
        });
        let body = (1..).zip(rows).skip(state.scrolled).map(|(nth, row)| {
            let cells = visible().map(|column| TableCell::from(column.padded(nth)));
            TableRow::new(cells.collect::<Vec<_>>()).style(match row.health {
                Health::Fine => Style::new(),
                Health::Poor => paint(Color::Yellow),
                Health::Bad => paint(Color::Red),
            })
        });
        let widths = visible().map(|column| Constraint::Length(columns(column.widest)));
        Table::new(body.collect::<Vec<_>>(), widths.collect::<Vec<_>>())
            .header(TableRow::new(head.collect::<Vec<_>>()))
            .column_spacing(SPACING)
    }
}

/// The columns that fit into `available`: always the first one and the sort column, then the others from the left.
fn fitting_columns(widths: &[usize], sorted: usize, available: usize) -> Vec<usize> {
    let used_width = |visible: &[usize]| -> usize {
        let widths = visible.iter().filter_map(|column| widths.get(*column));
        widths.map(|width| width + usize::from(SPACING)).sum()
    };
    let mut visible = vec![0, sorted];
    visible.dedup();
    for column in 1..widths.len() {
        if column == sorted {
            continue;
        }
        visible.push(column);
        // The last column needs no space after it.
        if used_width(&visible) > available + usize::from(SPACING) {
            visible.pop();
            break;
        }
    }
    visible.sort_unstable();
    visible
}

fn columns(width: usize) -> u16 {
    u16::try_from(width).unwrap_or(u16::MAX)
}

fn help(frame: &mut Frame<'_>, area: Rect) {
    let rows = columns(HELP.len() + 2);
    let widest = HELP.iter().map(|line| line.width()).max().unwrap_or(0);
    let area = area.centered(Constraint::Max(columns(widest + 4)), Constraint::Max(rows));
    frame.render_widget(Clear, area);
    let lines: Vec<Line<'_>> = HELP.iter().map(|line| Line::from(*line)).collect();
    frame.render_widget(Paragraph::new(lines).block(Block::bordered().title(" keys ")), area);
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use ratatui::crossterm::event::{KeyCode, KeyEvent};
    use tokio::time::Instant;

    use super::super::mesh::tests::mesh;
    use super::super::view::summary;
    use super::*;
    use crate::stream_list::tests::troubled;

    /// The lines of a screen of this size.
    fn screen(keys: &str, (columns, rows): (u16, u16), error: Option<&str>) -> Vec<String> {
        let terminal = terminal(keys, (columns, rows), error, true);
        let lines = terminal
            .backend()
            .buffer()
            .content()
            .chunks(columns.into())
            .map(|line| {
                let line: String = line.iter().map(|cell| cell.symbol()).collect();
                line.trim_end().to_owned()
            });
        lines.collect()
    }

    fn terminal(keys: &str, (columns, rows): (u16, u16), error: Option<&str>, colours: bool) -> Terminal<TestBackend> {
        let now = Instant::now();
        let mut mesh = mesh(now);
        if keys.starts_with('5') {
            mesh.facts.lists.streams = Some(vec![
                troubled("mail", 1, "near_limit", "warning"),
                troubled("orders", 1, "lost", "critical"),
            ]);
            mesh.judge(now);
        }
        let mut state = State::new(View::Members, View::Members.default_sort());
        for key in keys.chars() {
            state.on_key(KeyEvent::from(KeyCode::Char(key)));
        }
        let header = Header {
            node: "http://127.0.0.1:7480".to_owned(),
            summary: summary(&mesh, now),
            error: error.map(str::to_owned),
            problems: mesh.shown_problems(false),
            is_checked: true,
        };
        let rows_of = state.view.rows(&mesh, state.per_node, now);
        let shown = state.arrange(rows_of);
        let mut terminal = Terminal::new(TestBackend::new(columns, rows)).unwrap();
        terminal
            .draw(|frame| draw(frame, &header, &state, &shown, colours))
            .unwrap();
        terminal
    }

    #[test]
    fn members_are_a_table() {
        assert_eq!(
            screen("", (160, 7), None),
            [
                "bellwether top  http://127.0.0.1:7480  2 nodes, 100 published/s",
                " 1 members  2 instances  3 subscribers  4 groups  5 streams  6 services  7 hosts",
                "NODE▲  STATE  PROBLEMS  UPTIME  PUBLISHED/s  RECEIVED/s  DELIVERED/s  DROPPED/s  LINKS     RTT  LOST/s   CPU    MEMORY  FILES  ALERTS  VERSION",
                "a      alive  -             2s           50           0          100        5.0  1/1    210 µs       0  25 %  32.0 MiB     31       1  0.1.0",
                "b      alive  -             2s           50           0          100        5.0  1/1    210 µs       0  25 %  32.0 MiB     31       1  0.1.0",
                "",
                "Tab view  <> sort  r reverse  / filter  n per node  p pause  ? help  q quit",
            ]
        );
    }

    #[test]
    fn the_worst_problem_is_above_every_view() {
        let shown = screen("5", (100, 8), None);
        assert_eq!(shown[1], "orders lost (+1). To do: act");
        assert!(shown[4].starts_with("orders  stream  a     lost "), "{shown:#?}");
        assert_eq!(screen("51", (100, 8), None)[1], shown[1]);
    }

    #[test]
    fn all_problems_are_above_the_services() {
        let shown = screen("56", (100, 8), None);
        assert_eq!(
            shown[1..3],
            ["orders lost (+1). To do: act", "warning: mail near_limit"]
        );
        assert!(shown[4].starts_with("SERVICE"), "{shown:#?}");
        assert_eq!(screen("6", (100, 8), None)[1], "No problems.");
        assert_eq!(
            screen("6", (100, 8), Some("the node is gone"))[1],
            "Waiting for the nodes…"
        );
    }

    #[test]
    fn the_view_the_filter_and_errors_are_shown() {
        let shown = screen("3/b", (110, 6), Some("the node is gone"));
        assert!(shown[0].ends_with("published/s  the node is gone"), "{shown:#?}");
        assert!(shown[2].contains("FULL▼"), "{shown:#?}");
        assert!(
            shown[3].starts_with("b     alerts    system_alerts:*        9  10"),
            "{shown:#?}"
        );
        assert_eq!(shown[4], "");
        assert!(shown[5].starts_with("filter: b_"), "{shown:#?}");
        let paused = screen("2np", (110, 30), None);
        assert!(paused[0].ends_with("paused"), "{paused:#?}");
        assert!(paused[3].starts_with("alerts       a "), "{paused:#?}");
    }

    #[test]
    fn columns_that_do_not_fit_are_hidden_except_the_sort_column() {
        let widths = [4, 5, 6, 7];
        for (sorted, available, expected) in [
            (0, 28, &[0, 1, 2, 3][..]),
            (0, 27, &[0, 1, 2]),
            (3, 20, &[0, 1, 3]),
            (3, 19, &[0, 3]),
            (2, 1, &[0, 2]),
        ] {
            assert_eq!(
                fitting_columns(&widths, sorted, available),
                expected,
                "{sorted} {available}"
            );
        }
        let narrow = screen("", (80, 6), None);
        assert!(narrow[1].ends_with(">8 more"), "{narrow:#?}");
        assert!(narrow[2].ends_with("DELIVERED/s  DROPPED/s"), "{narrow:#?}");
        let sorted = screen("<", (80, 6), None);
        assert!(sorted[2].ends_with("DELIVERED/s  VERSION▲"), "{sorted:#?}");
    }

    #[test]
    fn help_covers_the_table_and_any_size_is_drawn() {
        let shown = screen("?", (120, 20), None);
        assert!(shown.iter().any(|line| line.contains("┌ keys ")), "{shown:#?}");
        assert!(
            shown.iter().any(|line| line.contains("p, Space      pause or resume")),
            "{shown:#?}"
        );
        for size in [(1, 1), (3, 2), (20, 4), (300, 100)] {
            for keys in ["", "2n", "3?", "56"] {
                terminal(keys, size, None, true);
            }
        }
    }

    #[test]
    fn rows_that_need_attention_are_coloured_unless_colours_are_off() {
        let colour = |colours| terminal("2", (80, 10), None, colours).backend().buffer()[(0, 3)].fg;
        assert_eq!((colour(true), colour(false)), (Color::Red, Color::Reset));
    }
}
