//! A bounded queue of log lines, and the loop that writes them.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io::{self, ErrorKind, Write};
use std::sync::{Condvar, PoisonError};
use std::time::Duration;

use bellwether_lock::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// Bytes of lines that may wait, some thousand lines. Beyond it, lines are dropped until all waiting ones are written,
/// so that there is one gap, with one line about it.
const CAPACITY_BYTES: usize = 1024 * 1024;
/// Time between two attempts if standard error is in non-blocking mode and accepts nothing at the moment.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Lines on their way from any thread to the thread that writes them.
#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    /// Wakes the writer.
    filled: Condvar,
    /// Wakes the threads that wait until everything is written.
    emptied: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines dropped since the queue was full.
    gap: u64,
    /// All lines dropped since the start, for want of capacity or because writing failed.
    dropped: u64,
    /// Whether the writer has taken something out and not finished it.
    is_writing: bool,
}

impl Queue {
    /// Adds a line with its line break, or drops it. Never waits for the writer.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.gap > 0 || state.bytes + line.len() > CAPACITY_BYTES {
            state.gap += 1;
            state.dropped += 1;
        } else {
            state.bytes += line.len();
            state.lines.push_back(line.to_vec());
        }
        drop(state);
        self.filled.notify_one();
    }

    /// Number of lines dropped so far.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    /// Waits until everything is written, up to `timeout`.
    pub(super) fn flush(&self, timeout: Duration) {
        let is_pending = |state: &mut State| state.is_writing || state.gap > 0 || !state.lines.is_empty();
        // Whether this succeeds or not, the process exits.
        let _ = self.emptied.wait_timeout_while(self.state.lock(), timeout, is_pending);
    }

    /// Writes all lines to `out`, forever. Lines that cannot be written are dropped, and reported in their place as
    /// soon as writing works again.
    pub(super) fn write_to(&self, out: impl Write) {
        let mut out = LineWriter { out, is_cut: false };
        // Lines that are missing in `out` without a report, and why.
        let (mut missing, mut cause) = (0, String::new());
        loop {
            let (line, gap) = self.next();
            if gap > 0 {
                missing += gap;
                cause = "they came faster than they could be written".to_owned();
            }
            let written = match missing {
                0 => Ok(()),
                _ => out.write(report(missing, &cause).as_bytes()).map(|()| missing = 0),
            };
            if let Some(line) = line
                && let Err(err) = written.and_then(|()| out.write(&line))
            {
                missing += 1;
                cause = err.to_string();
                self.state.lock().dropped += 1;
            }
        }
    }

    /// Waits for the next line, or else for the number of lines that were dropped after the last one.
    fn next(&self) -> (Option<Vec<u8>>, u64) {
        let is_empty = |state: &mut State| state.lines.is_empty() && state.gap == 0;
        let mut state = self.state.lock();
        state.is_writing = false;
        if is_empty(&mut state) {
            self.emptied.notify_all();
        }
        let waited = self.filled.wait_while(state, is_empty);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_writing = true;
        match state.lines.pop_front() {
            Some(line) => {
                state.bytes -= line.len();
                (Some(line), 0)
            }
            None => (None, std::mem::take(&mut state.gap)),
        }
    }
}

/// A log line about missing ones, in the format of all others.
fn report(missing: u64, cause: &str) -> String {
    let mut line = String::new();
    // Writing to a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut line));
    let _ = writeln!(
        line,
        "  WARN bellwether: {missing} log lines were dropped here: {cause}"
    );
    line
}

/// Writes lines as a whole, and ends a line that was cut off.
struct LineWriter<W> {
    out: W,
    /// Whether the last line was written only in part, as happens when a disk is full.
    is_cut: bool,
}

impl<W: Write> LineWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.is_cut {
            self.write_all(b"\n")?;
        }
        self.write_all(line)
    }

    fn write_all(&mut self, mut rest: &[u8]) -> io::Result<()> {
        while !rest.is_empty() {
            match self.out.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => {
                    rest = &rest[bytes..];
                    self.is_cut = !rest.is_empty();
                }
                Err(err) if err.kind() == ErrorKind::Interrupted => {}
                Err(err) if err.kind() == ErrorKind::WouldBlock => std::thread::park_timeout(RETRY_INTERVAL),
                Err(err) => return Err(err),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// How the disk behaves.
    #[derive(Clone, Copy, PartialEq)]
    enum Disk {
        Works,
        /// Takes the first two bytes of a line, and then refuses.
        Full,
        /// Accepts nothing, without an error.
        Stuck,
    }

    /// A log file whose disk the test changes.
    #[derive(Clone)]
    struct File {
        disk: Arc<(Mutex<Disk>, Condvar)>,
        text: Arc<Mutex<Vec<u8>>>,
    }

    impl File {
        fn on(disk: Disk) -> Self {
            Self {
                disk: Arc::new((Mutex::new(disk), Condvar::new())),
                text: Arc::default(),
            }
        }

        fn set(&self, disk: Disk) {
            *self.disk.0.lock() = disk;
            self.disk.1.notify_all();
        }

        /// The lines, without the time and origin of reports.
        fn lines(&self) -> Vec<String> {
            let text = String::from_utf8(self.text.lock().clone()).unwrap();
            let message = |line: &str| line.rsplit("WARN bellwether: ").next().unwrap().to_owned();
            text.lines().map(message).collect()
        }
    }

    impl Write for File {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let disk = self.disk.0.lock();
            let disk = self.disk.1.wait_while(disk, |disk| *disk == Disk::Stuck).unwrap();
            let mut text = self.text.lock();
            let taken = match *disk {
                Disk::Full if text.last().is_none_or(|last| *last == b'\n') => 2,
                Disk::Full => return Err(io::Error::other("no space")),
                _ => bytes.len(),
            };
            text.extend_from_slice(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Starts to write a queue to a file on such a disk.
    fn queue_on(disk: Disk) -> (Arc<Queue>, File) {
        let (queue, file) = (Arc::new(Queue::default()), File::on(disk));
        let (writing, out) = (queue.clone(), file.clone());
        std::thread::spawn(move || writing.write_to(out));
        (queue, file)
    }

    #[test]
    fn without_a_reader_lines_are_dropped_and_later_reported_once_in_their_place() {
        let (queue, file) = queue_on(Disk::Stuck);
        let line = [vec![b'x'; 1023], vec![b'\n']].concat();
        for _ in 0..2_000 {
            queue.push(&line);
        }
        let dropped = queue.dropped();
        // The writer may have taken one line out.
        assert!((975..=976).contains(&dropped), "{dropped}");
        queue.flush(Duration::ZERO);

        file.set(Disk::Works);
        queue.flush(LONG);
        queue.push(b"next\n");
        queue.flush(LONG);
        let lines = file.lines();
        assert_eq!(lines.len() as u64, 2_000 - dropped + 2);
        let report = format!("{dropped} log lines were dropped here: they came faster than they could be written");
        assert_eq!(lines[lines.len() - 2..], [report, "next".to_owned()]);
        assert_eq!(queue.dropped(), dropped);
    }

    #[test]
    fn after_a_full_disk_the_log_continues_on_a_new_line_with_a_report() {
        let (queue, file) = queue_on(Disk::Full);
        for line in ["one\n", "two\n", "three\n"] {
            queue.push(line.as_bytes());
        }
        queue.flush(LONG);
        assert_eq!((file.lines(), queue.dropped()), (vec!["on".to_owned()], 3));
        file.set(Disk::Works);
        queue.push(b"four\n");
        queue.flush(LONG);
        assert_eq!(file.lines(), ["on", "3 log lines were dropped here: no space", "four"]);
    }
}
