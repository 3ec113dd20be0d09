//! Memory usage of processes.

use std::fs::read_to_string;

const PAGE_BYTES: u64 = 4096;

/// The most resident memory that a process has had, in bytes.
pub fn peak_resident(pid: u32) -> u64 {
    let status = read_to_string(format!("/proc/{pid}/status")).expect("Linux reports the memory of a process");
    let kib = status.lines().find_map(|line| {
        line.strip_prefix("VmHWM:")?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    });
    kib.expect("it has the peak") * 1024
}

/// Resident memory of a process in bytes. Linux only, as are the faults of the scenarios.
pub fn resident(pid: u32) -> u64 {
    let statm = read_to_string(format!("/proc/{pid}/statm")).expect("Linux reports the memory of a process");
    let pages = statm.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.expect("the second field is the number of resident pages") * PAGE_BYTES
}
