//! Finds the programs that use most of the memory or of the processors. Never reads their arguments, which may be secret.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use procfs_core::FromRead;
use procfs_core::process::Stat;

/// Programs that an alert names.
const NAMED: usize = 3;
/// A program with a smaller share of what is used is not named. The cause may be one that has ended, or is hidden from the node.
const LEAST_SHARE: f64 = 0.05;

/// Reads the processes in `/proc`. Those with the same name are one program.
#[derive(Debug)]
pub(super) struct Programs {
    folder: PathBuf,
    /// The processor time of each process at the previous reading.
    before: Option<(Instant, BTreeMap<u32, u64>)>,
}

impl Default for Programs {
    fn default() -> Self {
        Self {
            folder: "/proc".into(),
            before: None,
        }
    }
}

impl Programs {
    /// The programs with the most processor time since the previous call. As in `top`, 100 % is one core, also in
    /// `all_percent`, the usage of all programs.
    pub(super) fn busiest(&mut self, all_percent: f64, now: Instant) -> Vec<String> {
        let processes = Vec::from_iter(self.read("stat").filter_map(|(id, stat)| {
            let stat = Stat::from_read(stat.as_bytes()).ok()?;
            Some((id, program(&stat.comm), stat.utime + stat.stime))
        }));
        let times = processes.iter().map(|(id, _, ticks)| (*id, *ticks)).collect();
        let Some((then, before)) = self.before.replace((now, times)) else {
            return Vec::new();
        };
        let mut used = BTreeMap::<String, u64>::new();
        for (id, name, ticks) in processes {
            *used.entry(name).or_default() += ticks.saturating_sub(before.get(&id).copied().unwrap_or_default());
        }
        // A tick is a hundredth of a second.
        let seconds = (now - then).as_secs_f64();
        first(used, all_percent * seconds, |ticks| {
            format!("{:.0} %", ticks as f64 / seconds)
        })
    }

    /// The programs with the most resident memory. What the processes of a program may share counts once.
    pub(super) fn largest(&self, used_bytes: u64) -> Vec<String> {
        let mut used = BTreeMap::<String, (u64, u64)>::new();
        // The library's `Status` ends a name at a colon, and refuses a file that lacks any of many fields not needed here.
        for (_, status) in self.read("status") {
            let field = |name: &str| {
                status
                    .lines()
                    .find_map(|line| line.strip_prefix(name))
                    .unwrap_or_default()
                    .trim()
            };
            let kib = |name| field(name).trim_end_matches(" kB").parse::<u64>().unwrap_or_default();
            let (private, shared) = used.entry(program(field("Name:"))).or_default();
            (*private, *shared) = (*private + kib("RssAnon:"), kib("RssShmem:").max(*shared));
        }
        let used = used
            .into_iter()
            .map(|(name, (private, shared))| (name, private + shared));
        first(used, used_bytes as f64 / 1024.0, |kib| match kib.div_ceil(1024) {
            mib @ ..1024 => format!("{mib} MiB"),
            mib => format!("{:.1} GiB", mib as f64 / 1024.0),
        })
    }

    /// The same file of each process, with the id of the process.
    fn read(&self, file: &str) -> impl Iterator<Item = (u32, String)> {
        fs::read_dir(&self.folder)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(move |entry| {
                let id = entry.file_name().to_str()?.parse().ok()?;
                Some((
                    id,
                    String::from_utf8_lossy(&fs::read(entry.path().join(file)).ok()?).into_owned(),
                ))
            })
    }
}

/// The first word of a name: some programs, such as npm, put their arguments there.
fn program(name: &str) -> String {
    name.split_whitespace()
        .next()
        .unwrap_or("?")
        .replace(char::is_control, "?")
}

fn first(used: impl IntoIterator<Item = (String, u64)>, all: f64, amount: impl Fn(u64) -> String) -> Vec<String> {
    let mut used = Vec::from_iter(used.into_iter().filter(|(_, used)| *used as f64 > all * LEAST_SHARE));
    used.sort_by_key(|(_, used)| Reverse(*used));
    used.into_iter()
        .take(NAMED)
        .map(|(name, used)| format!("{name} ({})", amount(used)))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tempfile::TempDir;

    use super::*;

    #[test]
    fn the_three_largest_programs_are_named_without_arguments_unless_their_share_is_small() {
        let folder = TempDir::new().unwrap();
        let write = |id: u32, name: &str, ticks: u64, [private, shared]: [u64; 2]| {
            let process = folder.path().join(id.to_string());
            fs::create_dir_all(&process).unwrap();
            fs::write(
                process.join("stat"),
                format!(
                    "{id} ({name}) S 1 1 1 0 -1 4194560 9 9 0 0 {ticks} {ticks} 7 7 20{}",
                    " 0".repeat(34)
                ),
            )
            .unwrap();
            let status = format!(
                "Name:\t{name}\nRssAnon:\t  {} kB\nRssShmem:\t  {} kB\n",
                private << 10,
                shared << 10
            );
            fs::write(process.join("status"), status).unwrap();
        };
        write(1, "(sd-pam)", 9000, [1, 0]);
        write(2, "postgres", 100, [256, 1024]);
        write(3, "postgres", 100, [256, 1024]);
        write(4, "npm --key) 123", 0, [700, 0]);
        write(5, "nginx", 0, [20, 0]);
        let mut programs = Programs {
            folder: folder.path().into(),
            before: None,
        };
        assert_eq!(
            programs.largest(0),
            ["postgres (1.5 GiB)", "npm (700 MiB)", "nginx (20 MiB)"]
        );
        assert_eq!(programs.largest(3 << 30), ["postgres (1.5 GiB)", "npm (700 MiB)"]);

        let start = Instant::now();
        assert!(programs.busiest(190.0, start).is_empty());
        write(2, "postgres", 600, [0, 0]);
        write(5, "nginx", 2, [0, 0]);
        write(6, "postgres", 250, [0, 0]);
        write(4, "npm --key) 123", 50, [0, 0]);
        assert_eq!(
            programs.busiest(190.0, start + Duration::from_secs(10)),
            ["postgres (150 %)", "npm (10 %)"]
        );
    }
}
