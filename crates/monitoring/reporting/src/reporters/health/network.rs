//! Measures the traffic of the network interfaces, from the counters in `/proc/net/dev` (proc_net(5)).

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Instant;

use procfs_core::FromBufRead;
use procfs_core::net::InterfaceDeviceStatus;

/// Further interfaces are left out.
const MAX_INTERFACES: usize = 64;
/// These begin the names of the interfaces of single containers and virtual machines, which come and go.
const OF_GUESTS: [&str; 8] = ["veth", "cali", "lxc", "tap", "vnet", "fwbr", "fwln", "fwpr"];

/// The bytes received and sent at the previous sample.
#[derive(Debug, Default)]
pub(super) struct Network(BTreeMap<String, ([u64; 2], Instant)>);

impl Network {
    /// Bytes received and sent per second since the previous call. An interface whose counters have begun again has none.
    pub(super) fn rates(&mut self, table: &str, now: Instant) -> Vec<(String, [f64; 2])> {
        let present = table.lines().filter_map(counters).take(MAX_INTERFACES);
        let before = std::mem::replace(&mut self.0, present.map(|(name, bytes)| (name, (bytes, now))).collect());
        Vec::from_iter(before.into_iter().filter_map(|(name, (old, at))| {
            let (new, _) = self.0.get(&name).filter(|_| now > at)?;
            let bytes = [new[0].checked_sub(old[0])?, new[1].checked_sub(old[1])?];
            Some((
                name,
                bytes.map(|bytes| (bytes as f64 / (now - at).as_secs_f64()).round()),
            ))
        }))
    }
}

/// `None` also for an interface that has never been used, such as the tunnels that the kernel creates by itself.
fn counters(line: &str) -> Option<(String, [u64; 2])> {
    // The library refuses a whole table for one odd line, so each line is a table, after two empty lines as its heading.
    let table = InterfaceDeviceStatus::from_buf_read(b"\n\n".chain(line.as_bytes())).ok()?;
    let (name, status) = table.0.into_iter().next()?;
    let bytes = [status.recv_bytes, status.sent_bytes];
    let is_of_host = name != "lo" && !OF_GUESTS.iter().any(|prefix| name.starts_with(prefix));
    (is_of_host && bytes != [0, 0]).then_some((name, bytes))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn rates_are_those_of_the_hosts_own_interfaces_and_skip_a_reset() {
        let (mut network, start) = (Network::default(), Instant::now());
        let mut rates = |received: u64, sent: u64, seconds| {
            let lines = ["    lo", "  eth0", "veth1a2b"]
                .map(|name| format!("{name}: {received} 7 0 0 0 0 0 3 {sent} 9 0 0 0 0 0 0\n"));
            network.rates(
                &format!("Inter-|   Receive\n face |bytes\n odd: 1\n{}", lines.concat()),
                start + Duration::from_secs(seconds),
            )
        };
        assert_eq!(rates(1_000, 500, 0), []);
        assert_eq!(rates(4_000, 500, 30), [("eth0".to_owned(), [100.0, 0.0])]);
        assert_eq!(rates(10, 600, 60), []);
        assert_eq!(rates(10, 660, 90), [("eth0".to_owned(), [0.0, 2.0])]);
    }
}
