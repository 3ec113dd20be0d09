//! Checks that this host has the address of its node, and finds out why other nodes do not answer.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use bellwether::host::{NoAddress, PathState, SocketFactory, UdpSockets, examine_path, host_network, is_stand_in};
use bellwether::{Config, remembered_members};
use bellwether_client::Member;
use bellwether_message::views::roster::{Joining, ListedLife, Liveness, Lives, Seed};
use bellwether_problems::Kind;
use bellwether_problems::words::shortened;

use super::finding::{Finding, Verdict};

const ADDRESS: &str = "address";
const ANSWERS: &str = "answers";
/// Maximum number of addresses that are probed.
const MAX_PROBED: usize = 8;

/// Checks the address that a node with this configuration takes on this host. Also returns the advertised address.
pub(super) async fn check_address(config: &Config) -> (Finding, Option<SocketAddr>) {
    let settings = config.address_settings();
    let network = host_network(&settings, &UdpSockets, &config.seeds, &remembered_members(config)).await;
    let chosen = match settings.choose(&network, None) {
        Ok(chosen) => chosen,
        // The check of the seeds says whether that is enough.
        Err(NoAddress::NoNetwork) => settings.on_loopback(),
        Err(problem) => return (no_address(problem.to_string()), None),
    };
    if !UdpSockets.has_address(chosen.listen) {
        let found = format!("`listen` is {}, which is not an address of this host", chosen.listen);
        return (no_address(found), None);
    }
    let mut found = format!("other nodes dial {}", chosen.advertise);
    if !settings.are_fixed() {
        found += &format!(": {}", network.reason_for(chosen));
    }
    (Finding::ok(ADDRESS, found), Some(chosen.advertise))
}

/// The address of a running node.
pub(super) fn address_in_use(address: SocketAddr) -> Finding {
    match is_stand_in(address) {
        true => Finding::ok(
            ADDRESS,
            "another node has the same address, so other nodes dial this node through carriers",
        ),
        false => Finding::ok(ADDRESS, format!("other nodes dial {address}")),
    }
}

/// Keeps one result about the address. The running node knows it better than the settings of this shell, which add why
/// it was chosen.
pub(super) fn defer_to_node(of_host: &mut [Finding], of_node: &mut Vec<Finding>) {
    let position = |findings: &[Finding]| findings.iter().position(|finding| finding.check == ADDRESS);
    let (Some(at), Some(running)) = (position(of_host), position(of_node)) else {
        return;
    };
    let (planned, running) = (&mut of_host[at], of_node.remove(running));
    match (planned.verdict, running.verdict) {
        (Verdict::Ok, Verdict::Ok) if planned.found.starts_with(&running.found) => {}
        (Verdict::Critical, Verdict::Ok) => {
            planned.verdict = Verdict::Warning;
            planned.found = format!("{}; but at the next start: {}", running.found, planned.found);
        }
        _ => *planned = running,
    }
}

/// The result if other hosts cannot reach the node.
fn no_address(found: String) -> Finding {
    let row = Kind::AddressLost.row();
    Finding::new(ADDRESS, Verdict::Critical, found)
        .why(row.why)
        .advice(row.remedy)
}

/// The addresses at which no answer is expected: of lost ephemeral members, and of stopped members that are not overdue.
/// A node that has not joined its mesh needs the stopped members all the same.
pub(super) fn excused(lives: &Lives, members: &[Member], has_joined: bool) -> BTreeSet<SocketAddr> {
    let is_suspect = |life: &ListedLife| {
        members
            .iter()
            .any(|member| member.node == life.node && member.liveness() == Liveness::Suspect)
    };
    let excused = lives.all.iter().filter(|life| match life.is_ephemeral {
        true => life.is_absent() || is_suspect(life),
        false => has_joined && life.is_absent() && !life.is_missed(lives.at),
    });
    excused.filter_map(|life| life.address.parse().ok()).collect()
}

/// The addresses of seeds and members that do not answer the queried node, each with a description. `members` has only
/// the members of the node's zone. The `excused` addresses are left out.
pub(super) fn unanswered(
    seeds: &[Seed],
    members: &[Member],
    joining: &Joining,
    excused: BTreeSet<SocketAddr>,
) -> Vec<(SocketAddr, String)> {
    let mut sought = Vec::new();
    // A node that has found its mesh does not need its seeds, which may be retired.
    if !has_mesh(members) {
        let is_silent = |seed: &&Seed| matches!(seed.reason.as_deref(), Some("no_answer" | "no_socket"));
        let addresses = seeds.iter().filter(is_silent).flat_map(|seed| &seed.addresses);
        sought.extend(addresses.map(|&address| (address, format!("the seed {address}"))));
        let missing = joining.missing_members.iter().filter(|member| member.zone.is_none());
        sought.extend(missing.map(|member| (member.address, format!("{} at {}", member.node, member.address))));
    }
    for member in members.iter().filter(|member| !member.outbound) {
        let address = member.address.parse().ok();
        sought.extend(address.map(|address| (address, format!("{} at {address}", member.node))));
    }
    let mut seen = excused;
    sought.retain(|(address, _)| !is_stand_in(*address) && seen.insert(*address));
    sought.truncate(MAX_PROBED);
    sought
}

/// Probes addresses from the node's own one, and returns a result for each cause of silence. If the node `has_zone`, a
/// seed may be in another zone, to which no carrier leads.
pub(super) async fn check_paths(
    from: Option<IpAddr>,
    sought: Vec<(SocketAddr, String)>,
    has_zone: bool,
) -> Vec<Finding> {
    let from = from.filter(|ip| !is_stand_in((*ip, 0).into()));
    let probe = |(address, name)| tokio::spawn(async move { (name, examine_path(from, address).await) });
    let running: Vec<_> = sought.into_iter().map(probe).collect();
    let mut paths = Vec::new();
    for path in running {
        // An error would mean that the probe has panicked.
        paths.extend(path.await.ok());
    }
    evaluate(&paths, has_zone)
}

/// A node that has found its mesh needs no seed. A member that does not answer it is a problem of other checks, which have the advice.
pub(super) fn defer_to_members(probed: &mut [Finding], members: &[Member]) {
    let answers = probed.iter_mut().find(|finding| finding.check == ANSWERS);
    if let Some(answers) = answers.filter(|_| has_mesh(members)) {
        answers.advice = Some("nothing more than the checks `members` and `links` say".to_owned());
    }
}

fn has_mesh(members: &[Member]) -> bool {
    members
        .iter()
        .any(|member| member.liveness() == Liveness::Alive && member.outbound)
}

/// The result if the node runs on another host, from which the paths may differ.
pub(super) fn not_probed(sought: &[(SocketAddr, String)]) -> Option<Finding> {
    let names = shortened(sought.iter().map(|(_, name)| name.as_str()), ", ");
    let finding = Finding::new(ANSWERS, Verdict::Warning, format!("no answer from {names}"))
        .why("the cause can be found only from the host of the node")
        .advice("run `bellwether doctor` there");
    (!sought.is_empty()).then_some(finding)
}

fn evaluate(paths: &[(String, PathState)], has_zone: bool) -> Vec<Finding> {
    let found = |describe: fn(PathState) -> Option<&'static str>| {
        let texts = paths
            .iter()
            .filter_map(|(name, state)| Some(format!("{name}: {}", describe(*state)?)));
        shortened(texts, "; ")
    };
    let silent = found(|state| match state {
        PathState::NoNode => Some("its host says that no node listens there, or a firewall rejects UDP"),
        PathState::NoRoute => Some("this host has no route there"),
        PathState::Silent => Some("no answer, and no sign of its host"),
        _ => None,
    });
    let filtered = found(|state| match state {
        PathState::Filtered => Some("UDP or its answers are filtered"),
        PathState::FilteredOrJustGone => {
            Some("its host has gone off within the last minute, or UDP or its answers are filtered")
        }
        _ => None,
    });
    let narrow = found(|state| (state == PathState::TooNarrow).then_some("small packets pass, but none of 1200 bytes"));
    let or_carry = if has_zone {
        ""
    } else {
        " If UDP cannot pass, start the seeds with --carry"
    };
    let mut findings = vec![
        Finding::new(ANSWERS, Verdict::Warning, silent)
            .why("no node runs at these addresses, or their hosts are off or cannot be reached")
            .advice("start a node there, or name any running member with --seed or in `seeds`"),
        Finding::new("firewall", Verdict::Warning, filtered)
            .why("if the host is there, a firewall at either end or on the way drops the packets")
            .advice(format!(
                "allow UDP to and from the port of the nodes (7400 by default) on both hosts and in between; does \
                 `listen` name the network that leads there?{or_carry}"
            )),
        Finding::new("packet_size", Verdict::Warning, narrow)
            .why("QUIC needs UDP packets of 1200 bytes that are not fragmented, and no link comes up without them")
            .advice(
                "raise the MTU of the path to 1280 or more: look at tunnels and VPNs, and at `ip link` on both hosts",
            ),
    ];
    findings.retain(|finding| !finding.found.is_empty());
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::tests::lives;

    #[test]
    fn a_node_with_a_zone_is_not_sent_to_a_carrier() {
        let found = |has_zone| format!("{:?}", evaluate(&[("a".to_owned(), PathState::Filtered)], has_zone));
        assert_eq!(
            [false, true].map(|has_zone| found(has_zone).contains("--carry")),
            [true, false]
        );
    }

    #[test]
    fn a_node_in_a_mesh_is_not_advised_to_find_a_seed() {
        for (state, has_seed) in [("alive", false), ("down", true)] {
            let member = serde_json::json!({
                "node": "b", "epoch": 1, "address": "10.0.0.1:7400", "state": state, "in": true, "out": true, "version": "1",
            });
            let mut probed = evaluate(&[("c".to_owned(), PathState::Silent)], false);
            defer_to_members(&mut probed, &[serde_json::from_value(member).unwrap()]);
            assert_eq!(format!("{probed:?}").contains("--seed"), has_seed, "{state}");
        }
    }

    #[test]
    fn no_answer_is_expected_from_a_member_that_nobody_misses() {
        let member = serde_json::json!({
            "node": "b", "epoch": 1, "address": "10.0.0.1:7400", "state": "down", "in": false, "out": false, "version": "1",
        });
        let members: [Member; 1] = [serde_json::from_value(member).unwrap()];
        for (life, has_joined, sought) in [
            ("b down", true, 1),
            ("b down ephemeral", true, 0),
            ("b stopped", true, 0),
            ("b stopped", false, 1),
            ("b stopped overdue", true, 1),
        ] {
            let excused = excused(&lives(&[life]), &members, has_joined);
            assert_eq!(
                unanswered(&[], &members, &Joining::default(), excused).len(),
                sought,
                "{life}"
            );
        }
    }

    #[test]
    fn the_running_node_knows_its_address_better_than_the_settings() {
        let in_use = || address_in_use("10.0.0.2:7400".parse().unwrap());
        let planned = |found: &str| Finding::ok(ADDRESS, format!("other nodes dial {found}"));
        let gone = || no_address("gone".to_owned());
        for (of_host, of_node, verdict, end) in [
            (planned("10.0.0.2:7400: why"), in_use(), Verdict::Ok, ": why"),
            (planned("127.0.0.1:7400"), in_use(), Verdict::Ok, "10.0.0.2:7400"),
            (gone(), in_use(), Verdict::Warning, "at the next start: gone"),
            (planned("127.0.0.1:7400"), gone(), Verdict::Critical, "gone"),
        ] {
            let (mut of_host, mut of_node) = (vec![of_host], vec![of_node]);
            defer_to_node(&mut of_host, &mut of_node);
            let (found_verdict, found) = of_host[0].result();
            assert!(
                found_verdict == verdict && found.ends_with(end) && of_node.is_empty(),
                "{found}"
            );
        }
    }

    #[test]
    fn each_cause_is_one_result_with_its_addresses() {
        let paths = [
            ("a", PathState::NoNode),
            ("b", PathState::TooNarrow),
            ("c", PathState::Silent),
            ("d", PathState::Open),
        ];
        let findings = evaluate(&paths.map(|(name, state)| (name.to_owned(), state)), false);
        let found: Vec<_> = findings
            .iter()
            .map(|finding| (finding.check, &*finding.found))
            .collect();
        let silent = "a: its host says that no node listens there, or a firewall rejects UDP; \
                      c: no answer, and no sign of its host";
        assert_eq!(
            found,
            [
                ("answers", silent),
                ("packet_size", "b: small packets pass, but none of 1200 bytes")
            ]
        );
    }
}
