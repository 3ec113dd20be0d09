//! Resources used by the node's process.

use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::{Stat, StatM};
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

/// Resources used by the current process; where a program embeds a node, by the whole program. Fields read from `/proc`
/// are `None` where that is not available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessFigures {
    /// CPU time used since the process started.
    pub cpu: Duration,
    /// Resident memory in bytes, without swapped pages.
    pub resident_bytes: Option<u64>,
    /// Open file descriptors.
    pub open_files: Option<u64>,
    /// Limit of open file descriptors; `None`: unlimited.
    pub max_open_files: Option<u64>,
    /// Number of threads.
    pub threads: Option<u64>,
    /// Time since the process started.
    pub running: Option<Duration>,
}

impl ProcessFigures {
    /// Reads the current values: two small files and one directory of `/proc`, in some microseconds.
    pub fn now() -> Self {
        let stat = Stat::from_file("/proc/self/stat").ok();
        Self {
            cpu: read(ClockId::ProcessCPUTime),
            resident_bytes: resident_bytes(),
            // Reading the directory opens one more.
            open_files: std::fs::read_dir("/proc/self/fd")
                .ok()
                .map(|entries| (entries.count() as u64).saturating_sub(1)),
            max_open_files: getrlimit(Resource::Nofile).current,
            threads: stat.as_ref().and_then(|stat| stat.num_threads.try_into().ok()),
            running: stat.as_ref().and_then(running),
        }
    }
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}

#[cfg(target_os = "linux")]
fn running(stat: &Stat) -> Option<Duration> {
    let milliseconds = stat.starttime.checked_mul(1000)? / rustix::param::clock_ticks_per_second();
    Some(read(ClockId::Boottime).saturating_sub(Duration::from_millis(milliseconds)))
}

/// Other systems count from other moments.
#[cfg(not(target_os = "linux"))]
fn running(_stat: &Stat) -> Option<Duration> {
    None
}

fn resident_bytes() -> Option<u64> {
    let pages = StatM::from_file("/proc/self/statm").ok()?.resident;
    pages.checked_mul(rustix::param::page_size() as u64)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn resource_usage_is_measured() {
        let before = ProcessFigures::now();
        let file = std::fs::File::open("/proc/self/statm").unwrap();
        let memory = vec![1_u8; 64 * 1024 * 1024];
        let after = ProcessFigures::now();
        assert!(after.cpu >= before.cpu && after.cpu > Duration::ZERO);
        let [before_bytes, bytes] = [before, after].map(|metrics| metrics.resident_bytes.unwrap());
        let grown = bytes.saturating_sub(before_bytes);
        assert!(grown > memory.len() as u64 / 2, "{grown}");
        let (running, passed) = (after.running.unwrap(), Duration::from_secs(3600));
        assert!(running >= before.running.unwrap() && running < passed, "{running:?}");
        assert!(after.threads.unwrap() >= 1);
        assert!(after.open_files.unwrap() > 2, "{file:?}");
        let open = after.open_files.unwrap();
        assert!(after.max_open_files.is_none_or(|most| most >= open));
    }
}
