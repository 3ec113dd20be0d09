//! Checks the resources of this host: space on the disk, open files, socket buffers, and several datagrams per system
//! call.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};

use quinn_udp::{UdpSockRef, UdpSocketState};
use rustix::fs::{Access, access, statvfs};

use super::finding::{Finding, Verdict};
use crate::runtime::raise_file_limit;

const FOLDER: &str = "data_folder";
/// Free space below which the check warns: a disk this full will soon have none for the messages to be stored.
const WARNING_FREE_BYTES: u64 = 64 * 1024 * 1024;
const CRITICAL_FREE_BYTES: u64 = 1024 * 1024;

const DESCRIPTORS: &str = "file_descriptors";
/// Limit of open files below which the check warns. It is enough for the lanes to a hundred peers and for some hundred
/// clients.
const WARNING_BELOW: u64 = 1024;
const CRITICAL_BELOW: u64 = 256;

const BUFFERS: &str = "udp_buffers";
/// Buffer size that a node requests for each direction (`endpoint.rs` of the mesh).
const REQUESTED_BYTES: u64 = 4 * 1024 * 1024;
const BUFFER_LIMITS: [&str; 2] = ["net.core.rmem_max", "net.core.wmem_max"];

const OFFLOAD: &str = "offload";

/// Checks that the data directory is writable and has free space.
pub(super) fn data_folder(folder: &Path) -> Finding {
    let existing = nearest_existing(folder);
    let writable = access(&existing, Access::WRITE_OK | Access::EXEC_OK).map_err(io::Error::from);
    let free = statvfs(&existing).map_err(io::Error::from).map(|free| {
        // Not all file systems have a limit of files.
        let files = (free.f_files > 0).then_some(free.f_favail);
        (free.f_bavail.saturating_mul(free.f_frsize), files)
    });
    evaluate_folder(folder, &existing, writable, free)
}

/// The directory itself, or the nearest one above it that exists.
fn nearest_existing(folder: &Path) -> PathBuf {
    // Above a relative path of one part is the empty path, which does not exist.
    let existing = folder.ancestors().find(|path| path.exists());
    existing.unwrap_or(Path::new(".")).to_owned()
}

/// Evaluates the permission and the free space: in bytes, and in files if there is a limit.
fn evaluate_folder(
    folder: &Path,
    existing: &Path,
    writable: io::Result<()>,
    free: io::Result<(u64, Option<u64>)>,
) -> Finding {
    let name = match folder == existing {
        true => format!("{}", folder.display()),
        false => format!("{} (to be created in {})", folder.display(), existing.display()),
    };
    let problem = |verdict, found| {
        Finding::new(FOLDER, verdict, found).why(
            "a node that cannot save its epoch may restart with one that its peers have seen already, and is refused",
        )
    };
    if let Err(err) = writable {
        return problem(Verdict::Critical, format!("{name} is not writable: {err}")).advice(format!(
            "give the node's user write access to {}, or name another directory with --data-dir; this was checked as \
             the current user",
            existing.display()
        ));
    }
    if !existing.is_dir() {
        let found = format!("{name} is not a directory");
        return problem(Verdict::Critical, found).advice("name a directory with --data-dir");
    }
    let (bytes, files) = match free {
        Ok(free) => free,
        Err(err) => return Finding::unknown(FOLDER, format!("the free space of {name} cannot be read: {err}")),
    };
    let found = format!("{name} is writable; {} MiB are free", bytes / (1024 * 1024));
    let (verdict, found) = match (bytes, files) {
        (_, Some(0)) => {
            let found = format!("{found}, but no more files can be created (no free inodes)");
            (Verdict::Critical, found)
        }
        (..CRITICAL_FREE_BYTES, _) => (Verdict::Critical, found),
        (CRITICAL_FREE_BYTES..WARNING_FREE_BYTES, _) => (Verdict::Warning, found),
        _ => return Finding::ok(FOLDER, found),
    };
    problem(verdict, found).advice("free space on that file system")
}

/// Checks how many files and sockets a node started from this shell may open, which raises its own limit like this.
pub(super) fn descriptors() -> Finding {
    evaluate_descriptors(raise_file_limit())
}

/// Evaluates the limit; none means unlimited.
fn evaluate_descriptors(limit: Option<u64>) -> Finding {
    let Some(limit) = limit else {
        return Finding::ok(DESCRIPTORS, "a node started from here may open any number of files");
    };
    let found = format!("a node started from here may open {limit} files and sockets");
    let verdict = match limit {
        0..CRITICAL_BELOW => Verdict::Critical,
        CRITICAL_BELOW..WARNING_BELOW => Verdict::Warning,
        _ => return Finding::ok(DESCRIPTORS, found),
    };
    Finding::new(DESCRIPTORS, verdict, found)
        .why("each client and each connection to a peer takes one; when none is left, clients are refused")
        .advice("run `ulimit -n 65536` before `bellwether start`, or set `LimitNOFILE=65536` in its unit")
}

/// Checks that the kernel grants the socket buffers that a node requests.
pub(super) fn udp_buffers() -> Finding {
    evaluate_buffers(BUFFER_LIMITS.map(|name| {
        let text = std::fs::read_to_string(format!("/proc/sys/{}", name.replace('.', "/"))).ok()?;
        text.trim().parse().ok()
    }))
}

/// Evaluates the largest buffers that the kernel grants, in bytes, for receiving and for sending.
fn evaluate_buffers(granted: [Option<u64>; 2]) -> Finding {
    let (mut known, mut low) = (Vec::new(), Vec::new());
    for (name, granted) in BUFFER_LIMITS.iter().zip(granted) {
        let Some(granted) = granted else {
            return Finding::unknown(BUFFERS, format!("{name} cannot be read on this system"));
        };
        known.push(format!("{name} is {granted} bytes"));
        if granted < REQUESTED_BYTES {
            low.push(format!("{name}={REQUESTED_BYTES}"));
        }
    }
    let found = format!("{}; a node requests {REQUESTED_BYTES}", known.join(", "));
    if low.is_empty() {
        return Finding::ok(BUFFERS, found);
    }
    Finding::new(BUFFERS, Verdict::Warning, found)
        .why("under load the kernel drops datagrams, which delays messages until they are sent again")
        .advice(format!(
            "run `sudo sysctl --write {}`, save the same in a file in /etc/sysctl.d, and restart the node",
            low.join(" ")
        ))
}

/// Checks that the kernel sends and receives several datagrams per system call (GSO and GRO).
pub(super) fn offload() -> Finding {
    evaluate_offload(segments())
}

/// Datagrams per system call for sending and for receiving, on a socket like the mesh's sockets.
fn segments() -> io::Result<[usize; 2]> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let state = UdpSocketState::new(UdpSockRef::from(&socket))?;
    Ok([state.max_gso_segments(), state.gro_segments()])
}

fn evaluate_offload(segments: io::Result<[usize; 2]>) -> Finding {
    let [gso, gro] = match segments {
        Ok(segments) => segments,
        Err(err) => return Finding::unknown(OFFLOAD, format!("cannot create a UDP socket: {err}")),
    };
    let found = format!("per system call up to {gso} datagrams are sent (GSO) and {gro} received (GRO)");
    if gso > 1 && gro > 1 {
        return Finding::ok(OFFLOAD, found);
    }
    Finding::new(OFFLOAD, Verdict::Warning, found)
        .why("each datagram takes a system call of its own, which costs CPU time at high message rates")
        .advice(
            "use Linux 5.0 or newer; a container or sandbox must allow the socket options UDP_SEGMENT and UDP_GRO. \
             Without them everything works, but takes more CPU time",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(writable: io::Result<()>, free_bytes: u64, free_files: Option<u64>) -> Verdict {
        let folder = tempfile::tempdir().unwrap();
        evaluate_folder(folder.path(), folder.path(), writable, Ok((free_bytes, free_files))).verdict
    }

    #[test]
    fn free_space_and_permissions_are_checked() {
        assert_eq!(verdict(Ok(()), WARNING_FREE_BYTES, Some(7)), Verdict::Ok);
        assert_eq!(verdict(Ok(()), WARNING_FREE_BYTES, None), Verdict::Ok);
        assert_eq!(verdict(Ok(()), WARNING_FREE_BYTES, Some(0)), Verdict::Critical);
        assert_eq!(verdict(Ok(()), WARNING_FREE_BYTES - 1, Some(7)), Verdict::Warning);
        assert_eq!(verdict(Ok(()), CRITICAL_FREE_BYTES - 1, Some(7)), Verdict::Critical);
        let denied = io::ErrorKind::PermissionDenied.into();
        assert_eq!(verdict(Err(denied), WARNING_FREE_BYTES, Some(7)), Verdict::Critical);
    }

    #[test]
    fn a_missing_folder_is_checked_where_it_will_be_created() {
        let folder = tempfile::tempdir().unwrap();
        let wanted = folder.path().join("a/b");
        assert_eq!(nearest_existing(&wanted), folder.path());
        assert!(data_folder(&wanted).found.contains("to be created in"));
        assert_eq!(nearest_existing(Path::new("not-there-at-all")), Path::new("."));
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        assert_eq!(data_folder(&file).verdict, Verdict::Critical);
    }

    #[test]
    fn a_low_limit_of_open_files_is_reported() {
        for (limit, verdict) in [
            (None, Verdict::Ok),
            (Some(1024), Verdict::Ok),
            (Some(1023), Verdict::Warning),
            (Some(256), Verdict::Warning),
            (Some(255), Verdict::Critical),
        ] {
            assert_eq!(evaluate_descriptors(limit).verdict, verdict, "{limit:?}");
        }
    }

    #[test]
    fn the_advice_names_each_buffer_limit_that_is_too_low() {
        let enough = Some(REQUESTED_BYTES);
        assert_eq!(evaluate_buffers([enough; 2]).verdict, Verdict::Ok);
        assert_eq!(evaluate_buffers([None, enough]).verdict, Verdict::Unknown);
        let usual = evaluate_buffers([Some(212_992), enough]);
        assert_eq!(usual.verdict, Verdict::Warning);
        assert!(
            usual.found.starts_with("net.core.rmem_max is 212992 bytes"),
            "{usual:?}"
        );
        let advice = usual.advice.unwrap();
        assert!(advice.contains("net.core.rmem_max=4194304`"), "{advice}");
        assert!(!advice.contains("wmem"), "{advice}");
    }

    #[test]
    fn missing_offload_is_a_warning() {
        for (segments, verdict) in [
            (Ok([64, 64]), Verdict::Ok),
            (Ok([1, 64]), Verdict::Warning),
            (Ok([64, 1]), Verdict::Warning),
            (Err(io::ErrorKind::PermissionDenied.into()), Verdict::Unknown),
        ] {
            assert_eq!(evaluate_offload(segments).verdict, verdict);
        }
        let [gso, gro] = segments().unwrap();
        assert!(gso >= 1 && gro >= 1);
    }
}
