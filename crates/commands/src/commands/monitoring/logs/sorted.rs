//! Holds lines until a search has ended, and sorts them by their places: a line can arrive days late.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek, Write};

use super::line::Line;

/// Size of the lines in memory. When full, they are sorted and moved to a temporary file.
const MAX_BYTES: usize = 64 * 1024 * 1024;

/// Lines of the same place keep their order.
pub(super) struct Sorted {
    /// If not set, all lines keep their order.
    by_time: bool,
    lines: Vec<Line>,
    bytes: usize,
    max_bytes: usize,
    /// Each has sorted lines as JSON. They have no names, so nothing is left when the command is killed.
    files: Vec<File>,
}

type Run = Box<dyn Iterator<Item = io::Result<Line>>>;

impl Sorted {
    pub(super) fn new(by_time: bool) -> Self {
        Self {
            by_time,
            lines: Vec::new(),
            bytes: 0,
            max_bytes: MAX_BYTES,
            files: Vec::new(),
        }
    }

    /// Fails if a file cannot be written. All lines are still held then.
    pub(super) fn push(&mut self, line: Line) -> io::Result<()> {
        self.bytes += line.bytes();
        self.lines.push(line);
        if self.bytes > self.max_bytes {
            self.sort();
            let mut file = BufWriter::new(tempfile::tempfile()?);
            for line in &self.lines {
                serde_json::to_writer(&mut file, line)?;
                file.write_all(b"\n")?;
            }
            file.rewind()?;
            self.files.push(file.into_inner()?);
            self.lines.clear();
            self.bytes = 0;
        }
        Ok(())
    }

    /// Takes all lines, in order.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = io::Result<Line>> + use<> {
        self.sort();
        self.bytes = 0;
        let read = |file| -> Run {
            Box::new(
                BufReader::new(file)
                    .lines()
                    .map(|json| Ok(serde_json::from_str(&json?)?)),
            )
        };
        let mut runs = Vec::from_iter(self.files.drain(..).map(read));
        runs.push(Box::new(std::mem::take(&mut self.lines).into_iter().map(Ok)));
        // The next line of each run, and the runs whose next line is not read yet.
        let (by_time, mut heads, mut unread) = (self.by_time, BTreeMap::new(), 0..runs.len());
        std::iter::from_fn(move || {
            for index in unread.by_ref() {
                if let Some(line) = runs[index].next() {
                    let time = line.as_ref().ok().filter(|_| by_time).map(|line| line.place);
                    heads.insert((time, index), line);
                }
            }
            let ((_, index), line) = heads.pop_first()?;
            unread = index..index + 1;
            Some(line)
        })
    }

    fn sort(&mut self) {
        if self.by_time {
            self.lines.sort_by_key(|line| line.place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_memory_are_merged_from_files_and_ties_keep_their_order() {
        for by_time in [true, false] {
            let mut lines =
                Vec::from_iter((0..100).map(|number| Line::sample(number * 7 % 10, "p", &format!("a\n{number}"))));
            let mut sorted = Sorted {
                max_bytes: 1_000,
                ..Sorted::new(by_time)
            };
            lines.iter().for_each(|line| sorted.push(line.clone()).unwrap());
            assert!(sorted.lines.len() < 20);
            lines.sort_by_key(|line| by_time.then_some(line.time));
            assert_eq!(Vec::from_iter(sorted.drain().map(Result::unwrap)), lines);
        }
    }
}
