//! The state of the display, which keys change. Pure.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::rows::Row;
use super::view::View;

/// Longest filter, in characters.
const FILTER_CHARS: usize = 64;
/// Rows that Page Up and Page Down scroll.
const PAGE: usize = 10;

/// Sort order of a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sort {
    pub(crate) column: usize,
    /// Largest values first.
    pub(crate) descending: bool,
}

/// The state of the display.
#[derive(Debug)]
pub(super) struct State {
    pub(super) view: View,
    sorts: [Sort; View::ALL.len()],
    /// Text that a row must have in one of its cells to be shown.
    pub(super) filter: String,
    /// Whether typed characters go to the filter.
    pub(super) is_typing: bool,
    pub(super) is_paused: bool,
    /// Whether instances and groups are shown per node instead of summed over the mesh.
    pub(super) per_node: bool,
    pub(super) shows_help: bool,
    /// Index of the first row that is drawn, at most the index of the last row.
    pub(super) scrolled: usize,
    /// Whether a key has ended the display, or its terminal is gone.
    pub(super) has_quit: bool,
}

impl State {
    /// Starts with `view`, sorted by `sort`. The other views have their default order.
    pub(super) fn new(view: View, sort: Sort) -> Self {
        let mut sorts = View::ALL.map(View::default_sort);
        sorts[view as usize] = sort;
        Self {
            view,
            sorts,
            filter: String::new(),
            is_typing: false,
            is_paused: false,
            per_node: false,
            shows_help: false,
            scrolled: 0,
            has_quit: false,
        }
    }

    pub(super) fn sort(&self) -> Sort {
        self.sorts[self.view as usize]
    }

    pub(super) fn on_key(&mut self, key: KeyEvent) {
        match key.code {
            _ if key.kind == KeyEventKind::Release => {}
            // In raw mode the terminal sends Ctrl-C as a key, not as a signal.
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => self.has_quit = true,
            code if self.is_typing => self.on_typed(code),
            KeyCode::Char('q') => self.has_quit = true,
            KeyCode::Esc if self.shows_help => self.shows_help = false,
            KeyCode::Esc if !self.filter.is_empty() => self.filter.clear(),
            KeyCode::Esc => self.has_quit = true,
            KeyCode::Char('?' | 'h') | KeyCode::F(1) => self.shows_help = !self.shows_help,
            KeyCode::Tab => self.switch_to(View::ALL[(self.view as usize + 1) % View::ALL.len()]),
            KeyCode::BackTab => self.switch_to(View::ALL[(self.view as usize + View::ALL.len() - 1) % View::ALL.len()]),
            KeyCode::Char(digit @ '1'..='7') => self.switch_to(View::ALL[digit as usize - '1' as usize]),
            KeyCode::Left | KeyCode::Char('<') => self.sort_by(self.columns() - 1),
            KeyCode::Right | KeyCode::Char('>') => self.sort_by(1),
            KeyCode::Char('r') => self.sorts[self.view as usize].descending ^= true,
            KeyCode::Char('n') => self.per_node = !self.per_node,
            KeyCode::Char('p' | ' ') => self.is_paused = !self.is_paused,
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Up => self.scrolled = self.scrolled.saturating_sub(1),
            KeyCode::Down => self.scrolled = self.scrolled.saturating_add(1),
            KeyCode::PageUp => self.scrolled = self.scrolled.saturating_sub(PAGE),
            KeyCode::PageDown => self.scrolled = self.scrolled.saturating_add(PAGE),
            KeyCode::Home => self.scrolled = 0,
            _ => {}
        }
    }

    /// Filters and sorts the rows; equal ones keep their order. Scrolls back if fewer rows are left than were scrolled.
    pub(super) fn arrange(&mut self, mut rows: Vec<Row>) -> Vec<Row> {
        let filter = self.filter.to_lowercase();
        let passes = |row: &Row| row.cells.iter().any(|cell| cell.text.to_lowercase().contains(&filter));
        rows.retain(passes);
        let Sort { column, descending } = self.sort();
        rows.sort_by(|one, other| {
            let order = match (one.cells.get(column), other.cells.get(column)) {
                (Some(one), Some(other)) => one.compare(other),
                _ => std::cmp::Ordering::Equal,
            };
            if descending { order.reverse() } else { order }
        });
        self.scrolled = self.scrolled.min(rows.len().saturating_sub(1));
        rows
    }

    fn on_typed(&mut self, code: KeyCode) {
        match code {
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Esc => {
                self.is_typing = false;
                self.filter.clear();
            }
            KeyCode::Backspace => {
                self.filter.pop();
            }
            KeyCode::Char(typed) if self.filter.chars().count() < FILTER_CHARS && !typed.is_control() => {
                self.filter.push(typed);
            }
            _ => {}
        }
    }

    fn switch_to(&mut self, view: View) {
        self.view = view;
        self.scrolled = 0;
    }

    fn columns(&self) -> usize {
        self.view.titles().len()
    }

    /// Moves the sort column to the right by `further` columns, from the last one on to the first.
    fn sort_by(&mut self, further: usize) {
        let columns = self.columns();
        let sort = &mut self.sorts[self.view as usize];
        sort.column = (sort.column + further) % columns;
    }
}

#[cfg(test)]
mod tests {
    use super::super::cell::Cell;
    use super::super::rows::Health;
    use super::*;

    fn new_state() -> State {
        State::new(View::Members, View::Members.default_sort())
    }

    fn press(state: &mut State, codes: &[KeyCode]) {
        codes.iter().for_each(|code| state.on_key(KeyEvent::from(*code)));
    }

    fn typed(state: &mut State, text: &str) {
        let codes: Vec<_> = text.chars().map(KeyCode::Char).collect();
        press(state, &codes);
    }

    fn row(node: &str, published: f64) -> Row {
        let mut cells = vec![Cell::text(node), Cell::text("alive"), Cell::age(Some(1))];
        cells.push(Cell::rate(Some(published)));
        Row {
            cells,
            health: Health::Fine,
        }
    }

    fn nodes(rows: &[Row]) -> Vec<String> {
        rows.iter().map(|row| row.cells[0].text.clone()).collect()
    }

    #[test]
    fn views_are_switched_in_turn_or_by_their_number() {
        let mut state = new_state();
        for view in [
            View::Instances,
            View::Subscribers,
            View::Groups,
            View::Streams,
            View::Services,
            View::Hosts,
            View::Members,
        ] {
            press(&mut state, &[KeyCode::Tab]);
            assert_eq!(state.view, view);
        }
        press(&mut state, &[KeyCode::BackTab]);
        assert_eq!(state.view, View::Hosts);
        typed(&mut state, "2");
        assert_eq!(state.view, View::Instances);
    }

    #[test]
    fn each_view_has_its_own_sort_column_and_direction() {
        let mut state = new_state();
        let rows = || vec![row("b", 5.0), row("a", 70.0), row("c", 5.0)];
        assert_eq!(nodes(&state.arrange(rows())), ["a", "b", "c"]);
        let sorted_by = |state: &State| (state.sort().column, state.sort().descending);
        typed(&mut state, ">>>r");
        assert_eq!(sorted_by(&state), (3, true));
        assert_eq!(nodes(&state.arrange(rows())), ["a", "b", "c"]);
        typed(&mut state, "r");
        assert_eq!(nodes(&state.arrange(rows())), ["b", "c", "a"]);
        typed(&mut state, "2");
        assert_eq!(sorted_by(&state), (2, true));
        typed(&mut state, "1<<<<");
        assert_eq!(state.sort().column, View::Members.titles().len() - 1);
    }

    #[test]
    fn a_filter_can_be_typed_kept_and_removed() {
        let mut state = new_state();
        let rows = || vec![row("node-b", 1.0), row("node-a", 2.0)];
        typed(&mut state, "/Node-Bx");
        press(&mut state, &[KeyCode::Backspace, KeyCode::Enter]);
        assert!(!state.is_typing);
        assert_eq!(nodes(&state.arrange(rows())), ["node-b"]);
        press(&mut state, &[KeyCode::Esc]);
        assert_eq!(state.arrange(rows()).len(), 2);
        // While a filter is typed, keys are text, up to the longest filter.
        typed(&mut state, &format!("/q{}", "x".repeat(100)));
        assert_eq!(state.filter.chars().count(), FILTER_CHARS);
        press(&mut state, &[KeyCode::Esc]);
        assert_eq!((state.filter.as_str(), state.is_typing), ("", false));
        assert!(!state.has_quit);
    }

    #[test]
    fn scrolling_stops_at_the_last_row() {
        let mut state = new_state();
        press(&mut state, &[KeyCode::PageDown, KeyCode::Down]);
        assert_eq!(state.scrolled, PAGE + 1);
        state.arrange(vec![row("a", 1.0), row("b", 1.0)]);
        assert_eq!(state.scrolled, 1);
        press(&mut state, &[KeyCode::Home]);
        assert_eq!(state.scrolled, 0);
        state.arrange(Vec::new());
    }

    #[test]
    fn keys_quit_pause_and_show_help() {
        let mut state = new_state();
        typed(&mut state, "p?n");
        assert!(state.is_paused && state.shows_help && state.per_node);
        press(&mut state, &[KeyCode::Esc]);
        assert!(!state.shows_help && !state.has_quit);
        press(&mut state, &[KeyCode::Esc]);
        assert!(state.has_quit);
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        for (before, last) in [("", KeyEvent::from(KeyCode::Char('q'))), ("/", interrupt)] {
            let mut state = new_state();
            typed(&mut state, before);
            state.on_key(last);
            assert!(state.has_quit, "{last:?}");
        }
    }
}
