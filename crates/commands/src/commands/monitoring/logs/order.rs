//! Gives lines their places: by time, but with the further lines of an error right after its first line. Pure.

use std::collections::HashMap;

use bellwether_message::Severity;

use super::line::Line;

/// Programs whose last error is remembered. When full, all are forgotten.
const MAX_PROGRAMS: usize = 4_096;
/// A line that is this many milliseconds later than the last error of its program stays at its own time. Its first line may not
/// have matched.
const JOINS_WITHIN_MS: i64 = 2_000;

#[derive(Default)]
pub(super) struct Order {
    seen: u64,
    /// The place of the last error, by host and program.
    errors: HashMap<(String, Option<String>), (i64, u64)>,
}

impl Order {
    /// Takes the lines as they arrive.
    pub(super) fn place(&mut self, line: &mut Line) {
        self.seen += 1;
        line.place = (line.time.as_millis(), self.seen);
        if line.level < Some(Severity::Error) {
            return;
        }
        if self.errors.len() >= MAX_PROGRAMS {
            self.errors.clear();
        }
        let program = (line.host.clone(), line.program.clone());
        let error = self.errors.entry(program).or_insert(line.place);
        match line.continues && line.place.0.saturating_sub(error.0) < JOINS_WITHIN_MS {
            true => line.place = *error,
            false => *error = line.place,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_other_programs_do_not_divide_a_traceback() {
        let mut order = Order::default();
        let mut lines = [
            (0, "a"),
            (0, "b"),
            (1, "a+"),
            (2, "b+"),
            (3, "a+"),
            (4, "a"),
            (9_000, "b+"),
        ]
        .map(|(ms, text)| {
            let mut line = Line::sample(ms, &text[..1], text);
            (line.level, line.continues) = (Some(Severity::Error), text.ends_with('+'));
            order.place(&mut line);
            line
        });
        lines.sort_by_key(|line| line.place);
        assert_eq!(lines.map(|line| line.text).join(" "), "a a+ a+ b b+ a b+");
    }
}
