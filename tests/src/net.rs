//! A test network: hosts in their own network namespaces, on links that can be cut.

use std::ffi::OsStr;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

use rustix::process::geteuid;

use crate::environment::skip;

/// Prefix of the names of our namespaces. The process id of the owner follows, so that leftovers of killed owners can
/// be recognized.
const PREFIX: &str = "bellwether-test-";
/// The folder of named namespaces.
const NAMESPACES: &str = "/run/netns";
/// The port on which the nodes listen. Each host has its own address, so they can all use the same one.
const PORT: u16 = 7400;
/// Token bucket of a link with limited bandwidth, and the longest time for which a packet waits before it is dropped.
const BURST: &str = "32kb";
const QUEUE: &str = "50ms";

/// Hosts on one switch. Everything is in network namespaces, separate from the machine's own network, and is removed
/// when dropped.
#[derive(Debug)]
pub struct Net {
    name: String,
    hosts: Vec<&'static str>,
}

impl Net {
    /// Creates one host for each name. If this machine does not support that, prints the reason and returns `None`, or
    /// panics in CI.
    pub fn of(hosts: &[&'static str]) -> Option<Self> {
        if let Err(reason) = check_support() {
            skip(reason);
            return None;
        }
        remove_leftovers();
        let name = format!("{PREFIX}{}-{:04x}", std::process::id(), rand::random::<u16>());
        let net = Self {
            name,
            hosts: hosts.to_vec(),
        };
        net.build();
        Some(net)
    }

    /// The address on which a node of this host listens.
    pub fn address(&self, host: &str) -> SocketAddr {
        SocketAddr::new(self.ip(host), PORT)
    }

    /// Returns a command that runs a program on a host. The command's process becomes the program itself, so it can be
    /// sent signals.
    pub fn program(&self, host: &str, program: impl AsRef<OsStr>) -> tokio::process::Command {
        let mut command = tokio::process::Command::new("ip");
        command.args(["netns", "exec", &self.namespace(host)]).arg(program);
        command
    }

    /// Runs a shell command on a host, which must succeed. Returns its output.
    pub fn shell(&self, host: &str, command: &str) -> String {
        run(Command::new("ip").args(["netns", "exec", &self.namespace(host), "sh", "-c", command]))
    }

    /// Moves the calling thread to a host: sockets it opens and processes it starts are there from now on. There is no
    /// way back.
    #[cfg(target_os = "linux")]
    pub fn enter(&self, host: &str) {
        use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
        use std::os::fd::AsFd;

        let file = Path::new(NAMESPACES).join(self.namespace(host));
        let namespace = std::fs::File::open(&file).unwrap_or_else(|err| panic!("{}: {err}", file.display()));
        let entered = move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network));
        entered.unwrap_or_else(|err| panic!("cannot enter {host}: {err}"));
    }

    /// Drops all packets between two hosts.
    pub fn cut(&self, one: &str, other: &str) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops packets in one direction only.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        let source = self.ip(from).to_string();
        self.nft(
            to,
            &["add", "rule", "inet", "cuts", "in", "ip", "saddr", &source, "drop"],
        );
    }

    /// Drops all packets between a host and the others.
    pub fn isolate(&self, host: &str) {
        for other in self.hosts.iter().filter(|other| **other != host) {
            self.cut(host, other);
        }
    }

    /// Removes all cuts.
    pub fn heal(&self) {
        for host in &self.hosts {
            self.nft(host, &["flush", "chain", "inet", "cuts", "in"]);
        }
    }

    /// Limits the outgoing bandwidth of a host to `mbit` megabits per second.
    pub fn limit(&self, host: &str, mbit: u32) {
        let namespace = self.namespace(host);
        let rate = format!("{mbit}mbit");
        let shape = ["qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", &rate];
        run(Command::new("tc")
            .args(["-n", &namespace])
            .args(shape)
            .args(["burst", BURST, "latency", QUEUE]));
    }

    /// Creates a switch in its own namespace, and a virtual link from it to each host.
    fn build(&self) {
        let switch = self.namespace("switch");
        self.ip_command(&["netns", "add", &switch]);
        self.ip_command(&["-n", &switch, "link", "add", "br0", "type", "bridge"]);
        self.ip_command(&["-n", &switch, "link", "set", "br0", "up"]);
        for host in &self.hosts {
            let (namespace, port) = (self.namespace(host), format!("to-{host}"));
            let address = format!("{}/24", self.ip(host));
            self.ip_command(&["netns", "add", &namespace]);
            let link = ["type", "veth", "peer", "name", "eth0", "netns", &namespace];
            self.ip_command(&[&["-n", &switch, "link", "add", &port][..], &link].concat());
            self.ip_command(&["-n", &switch, "link", "set", &port, "master", "br0", "up"]);
            self.ip_command(&["-n", &namespace, "addr", "add", &address, "dev", "eth0"]);
            self.ip_command(&["-n", &namespace, "link", "set", "eth0", "up"]);
            self.ip_command(&["-n", &namespace, "link", "set", "lo", "up"]);
            self.nft(host, &["add", "table", "inet", "cuts"]);
            // Drop packets where they arrive, so that the sender gets no error.
            let hook = "{ type filter hook input priority 0; }";
            self.nft(host, &["add", "chain", "inet", "cuts", "in", hook]);
        }
    }

    /// The IP address of a host.
    pub fn ip(&self, host: &str) -> IpAddr {
        let index = self.hosts.iter().position(|each| *each == host);
        let index = index.unwrap_or_else(|| panic!("{self} has no host {host}"));
        let last = u8::try_from(index + 1).expect("a test has few hosts");
        Ipv4Addr::new(10, 78, 0, last).into()
    }

    fn namespace(&self, host: &str) -> String {
        format!("{}-{host}", self.name)
    }

    fn ip_command(&self, arguments: &[&str]) {
        run(Command::new("ip").args(arguments));
    }

    fn nft(&self, host: &str, arguments: &[&str]) {
        let inside = ["netns", "exec", &self.namespace(host), "nft"];
        run(Command::new("ip").args(inside).args(arguments));
    }
}

impl fmt::Display for Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        remove(|name| name.starts_with(&self.name));
    }
}

/// Checks whether this machine supports network namespaces. The error names the missing part.
fn check_support() -> Result<(), String> {
    if !geteuid().is_root() {
        return Err("network namespaces need root".to_owned());
    }
    for (tool, argument) in [("ip", "-Version"), ("tc", "-Version"), ("nft", "--version")] {
        if let Err(err) = Command::new(tool).arg(argument).output() {
            return Err(format!("cannot run `{tool}`: {err}"));
        }
    }
    let name = format!("{PREFIX}{}-try-{:04x}", std::process::id(), rand::random::<u16>());
    let added = Command::new("ip").args(["netns", "add", &name]).output();
    let is_added = added.as_ref().is_ok_and(|output| output.status.success());
    remove(|each| each == name);
    match is_added {
        true => Ok(()),
        false => Err(format!("this machine does not allow network namespaces: {added:?}")),
    }
}

/// Removes the namespaces of processes that no longer run.
fn remove_leftovers() {
    remove(|name| {
        let owner = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        let owner = owner.and_then(|owner| owner.parse::<u32>().ok());
        owner.is_some_and(|owner| !Path::new(&format!("/proc/{owner}")).exists())
    });
}

/// Removes namespaces by name. One that cannot be removed is left to the next run, which tries again.
fn remove(is_wanted: impl Fn(&str) -> bool) {
    let entries = std::fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    for name in entries.filter_map(|entry| entry.file_name().into_string().ok()) {
        if is_wanted(&name) {
            let _ = Command::new("ip").args(["netns", "del", &name]).output();
        }
    }
}

fn run(command: &mut Command) -> String {
    let output = command.output();
    let is_done = output.as_ref().is_ok_and(|output| output.status.success());
    assert!(is_done, "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.map(|output| output.stdout).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reaches(net: &Net, from: &str, to: &str) -> bool {
        answers_within("20", net, from, to)
    }

    fn answers_within(seconds: &str, net: &Net, from: &str, to: &str) -> bool {
        let (at, namespace) = (net.ip(to).to_string(), net.namespace(from));
        let connect = format!("exec 3<>/dev/tcp/{at}/9");
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace, "timeout", seconds, "bash", "-c", &connect]);
        // A refused connection is a response; a cut link gives no response, and `timeout` exits with 124.
        command.status().expect("bash runs").code() != Some(124)
    }

    #[test]
    fn a_cut_drops_all_packets_until_it_is_healed() {
        let Some(net) = Net::of(&["a", "b", "c"]) else { return };
        assert!(reaches(&net, "a", "b"));
        net.cut("a", "b");
        assert!(!answers_within("1", &net, "a", "b"));
        assert!(reaches(&net, "a", "c"));
        net.heal();
        assert!(reaches(&net, "b", "a"));
        net.limit("a", 100);
        assert!(reaches(&net, "a", "b"));
    }

    #[test]
    fn a_dropped_net_removes_its_namespaces() {
        let Some(net) = Net::of(&["a"]) else { return };
        let name = net.name.clone();
        let exists = || Path::new(NAMESPACES).join(format!("{name}-a")).exists();
        assert!(exists());
        drop(net);
        assert!(!exists());
    }
}
