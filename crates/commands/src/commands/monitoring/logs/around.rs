//! Selects the matches, and the lines of the same host and program around them. Pure.

use std::collections::{BTreeMap, VecDeque};

use super::line::Line;

/// Size of the lines that may precede a match. When full, the programs that have been quiet for longest are forgotten.
const MAX_BYTES: usize = 64 * 1024 * 1024;

pub(super) struct Around {
    count: usize,
    programs: BTreeMap<(String, Option<String>), Program>,
    bytes: usize,
    seen: u64,
}

#[derive(Default)]
struct Program {
    before: VecDeque<Line>,
    /// Lines that are still to be printed after a match.
    owed: usize,
    /// Its part of the size of all.
    bytes: usize,
    last_seen: u64,
}

impl Around {
    pub(super) fn new(count: usize) -> Self {
        Self {
            count,
            programs: BTreeMap::new(),
            bytes: 0,
            seen: 0,
        }
    }

    /// Takes the next line, and returns the lines to print.
    pub(super) fn pass(&mut self, line: Line) -> impl Iterator<Item = Line> + use<> {
        let (before, line) = match self.count {
            0 => (VecDeque::new(), line.is_match.then_some(line)),
            _ => self.select(line),
        };
        while self.bytes > MAX_BYTES {
            self.forget_quiet_half();
        }
        before.into_iter().chain(line)
    }

    fn select(&mut self, line: Line) -> (VecDeque<Line>, Option<Line>) {
        self.seen += 1;
        let program = self
            .programs
            .entry((line.host.clone(), line.program.clone()))
            .or_default();
        program.last_seen = self.seen;
        self.bytes -= program.bytes;
        let selected = if line.is_match || program.owed > 0 {
            program.owed = if line.is_match { self.count } else { program.owed - 1 };
            // The size of a line stands for that of the entry.
            program.bytes = line.bytes();
            (std::mem::take(&mut program.before), Some(line))
        } else {
            program.bytes += line.bytes();
            program.before.push_back(line);
            if program.before.len() > self.count {
                program.bytes -= program.before.pop_front().map_or(0, |oldest| oldest.bytes());
            }
            (VecDeque::new(), None)
        };
        self.bytes += program.bytes;
        selected
    }

    fn forget_quiet_half(&mut self) {
        let mut seen = Vec::from_iter(self.programs.values().map(|program| program.last_seen));
        seen.sort_unstable();
        let middle = seen.get(seen.len() / 2).copied();
        self.programs.retain(|_, program| Some(program.last_seen) > middle);
        self.bytes = self.programs.values().map(|program| program.bytes).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_around_a_match_of_its_program_is_printed_once() {
        for (count, expected) in [(0, "a3! a5!"), (1, "a2 a3! a4 a5! a6"), (2, "a1 a2 a3! a4 a5! a6 a7")] {
            let mut around = Around::new(count);
            let lines = "a0 a1 a2 b0 a3! b1 a4 a5! a6 a7 a8".split(' ');
            let lines = lines.map(|text| Line {
                is_match: text.ends_with('!'),
                ..Line::sample(0, &text[..1], text)
            });
            let printed = Vec::from_iter(lines.flat_map(|line| around.pass(line)).map(|line| line.text));
            assert_eq!(printed.join(" "), expected);
        }
    }
}
