use super::*;
use crate::address::parse_subnet;

const TOWARDS_SEEDS: &str = "";

/// A host with addresses such as `eth0=10.0.0.2`, and routes such as `10.0.0.2>10.0.0.1:7400`. `!` marks an interface
/// that is not connected.
fn host(words: &str) -> HostNetwork {
    let mut host = HostNetwork::default();
    for word in ["lo=127.0.0.1"].into_iter().chain(words.split_whitespace()) {
        if let Some((interface, ip)) = word.split_once('=') {
            host.addresses.push(HostAddress {
                interface: interface.trim_start_matches('!').to_owned(),
                ip: ip.parse().unwrap(),
                is_connected: !interface.starts_with('!'),
            });
        } else {
            let (from, to) = word.split_once('>').unwrap();
            let (from, to) = (from.parse().unwrap(), to.parse().unwrap());
            host.routes.push(Route { to, from });
        }
    }
    host
}

fn network(text: &str) -> Network {
    parse_subnet(text).map_or_else(|| Network::Interface(text.to_owned()), Network::Subnet)
}

fn settings(listen: &str, advertise: &str) -> AddressSettings {
    let (listen, listen_choice) = match listen.parse() {
        Ok(listen) => (listen, None),
        Err(_) if listen == TOWARDS_SEEDS => ("127.0.0.1:7400".parse().unwrap(), Some(Choice::TowardsSeeds)),
        Err(_) => ("0.0.0.0:7400".parse().unwrap(), Some(Choice::In(network(listen)))),
    };
    let fixed = advertise.parse().ok();
    AddressSettings {
        listen,
        listen_choice,
        advertise: fixed,
        advertise_in: (fixed.is_none() && !advertise.is_empty()).then(|| (network(advertise), None)),
    }
}

/// The IP addresses to listen on and to advertise, or the problem.
fn chosen(listen: &str, advertise: &str, words: &str) -> String {
    match settings(listen, advertise).choose(&host(words), None) {
        Ok(own) => format!("{} {}", own.listen.ip(), own.advertise.ip()),
        Err(problem) => problem.to_string(),
    }
}

#[test]
fn a_node_that_listens_everywhere_advertises_the_address_that_others_reach() {
    for (words, expected) in [
        ("br-lan=10.0.0.2", "10.0.0.2"),
        ("eth0=10.0.0.2 eth0=fd00::2 eth1=203.0.113.2", "10.0.0.2"),
        (
            "eth0=10.0.0.2 docker0=172.17.0.1 br-0123456789ab=172.18.0.1 lo=10.9.9.9",
            "10.0.0.2",
        ),
        ("eth0=10.0.0.2 !eth1=10.1.0.2", "10.0.0.2"),
        ("eth0=203.0.113.2 docker0=172.17.0.1", "203.0.113.2"),
        ("eth0=10.0.0.2 wg0=10.8.0.2 10.8.0.2>10.8.0.1:7400", "10.8.0.2"),
        (
            "eth0=10.0.0.2 eth1=203.0.113.2 203.0.113.2>198.51.100.1:7400",
            "203.0.113.2",
        ),
        (
            "eth0=10.0.0.2 docker0=172.17.0.1 172.17.0.1>172.17.0.2:7400",
            "172.17.0.1",
        ),
        ("eth0=10.0.0.2 127.0.0.1>127.0.0.1:7401", "10.0.0.2"),
        // The interfaces cannot be listed.
        ("10.0.0.2>10.0.0.1:7400", "10.0.0.2"),
    ] {
        assert_eq!(
            chosen("0.0.0.0:7400", "", words),
            format!("0.0.0.0 {expected}"),
            "{words}"
        );
    }
    assert_eq!(chosen("[::]:7400", "", "eth0=fd00::2"), ":: fd00::2");
    assert_eq!(chosen("[::]:7400", "", "eth0=fd00::2 eth0=10.0.0.2"), ":: 10.0.0.2");
}

#[test]
fn a_real_ambiguity_is_refused_with_the_candidates() {
    let two = "eth0=10.0.0.2 wg0=10.8.0.2 docker0=172.17.0.1";
    let both_routed = format!("{two} 10.0.0.2>10.0.0.1:7400 10.8.0.2>10.8.0.1:7400");
    for (listen, words, setting) in [
        ("0.0.0.0:7400", two, "--advertise"),
        ("10.0.0.0/8", two, "--listen"),
        (TOWARDS_SEEDS, &both_routed, "--listen"),
    ] {
        let problem = settings(listen, "").choose(&host(words), None).unwrap_err();
        let text = problem.to_string();
        assert!(text.contains("at 10.0.0.2 (eth0), 10.8.0.2 (wg0):"), "{text}");
        assert!(text.contains(setting) && !problem.allows_start(), "{text}");
    }
}

#[test]
fn without_listen_only_a_private_address_towards_the_seeds_is_used() {
    for (words, expected) in [
        ("eth0=10.0.0.2 wg0=100.64.0.2 100.64.0.2>100.64.0.1:7400", "100.64.0.2"),
        ("eth0=10.0.0.1 10.0.0.1>10.0.0.1:7400", "10.0.0.1"),
        ("2001:db8::2>[2001:db8::1]:7400 10.0.0.2>10.0.0.1:7400", "10.0.0.2"),
    ] {
        assert_eq!(
            chosen(TOWARDS_SEEDS, "", words),
            format!("{expected} {expected}"),
            "{words}"
        );
    }
    let settings = settings(TOWARDS_SEEDS, "");
    for (words, expected) in [
        ("eth0=10.0.0.2", NoAddress::NoNetwork),
        ("eth0=10.0.0.2 127.0.0.1>127.0.0.2:7400", NoAddress::NoNetwork),
        ("eth0=10.0.0.2 10.0.0.2>10.0.0.2:7401", NoAddress::NoNetwork),
        (
            "eth0=10.0.0.2 eth1=203.0.113.2 203.0.113.2>198.51.100.1:7400",
            NoAddress::OnlyPublic([203, 0, 113, 2].into()),
        ),
    ] {
        assert!(expected.allows_start());
        assert_eq!(settings.choose(&host(words), None), Err(expected), "{words}");
    }
    assert!(settings.on_loopback().listen.ip().is_loopback());
}

#[test]
fn an_interface_or_a_subnet_stands_for_the_address_there() {
    let words = "eth0=203.0.113.2 eth0=2001:db8::2 wg0=10.8.0.2 eth1=10.0.0.2 10.0.0.2>10.0.0.1:7400";
    for (listen, advertise, expected) in [
        ("eth0", "", "203.0.113.2 203.0.113.2"),
        ("2001:db8::/32", "", "2001:db8::2 2001:db8::2"),
        ("10.0.0.0/8", "", "10.0.0.2 10.0.0.2"),
        ("lo", "", "127.0.0.1 127.0.0.1"),
        ("wg0", "192.0.2.9:7400", "10.8.0.2 192.0.2.9"),
        ("0.0.0.0:7400", "wg0", "0.0.0.0 10.8.0.2"),
        ("wg0", "10.0.0.0/8", "10.8.0.2 10.8.0.2"),
        (TOWARDS_SEEDS, "wg0", "10.8.0.2 10.8.0.2"),
        (TOWARDS_SEEDS, "10.8.0.2:7400", "10.8.0.2 10.8.0.2"),
        (TOWARDS_SEEDS, "192.0.2.9:7400", "10.0.0.2 192.0.2.9"),
        (
            TOWARDS_SEEDS,
            "eth0",
            "this host reaches its seeds from the public address 203.0.113.2",
        ),
        (
            "127.0.0.1:7400",
            "wg0",
            "`advertise` gives 10.8.0.2, but the node listens on 127.0.0.1",
        ),
        (
            "192.168.0.0/16",
            "",
            "`listen` is 192.168.0.0/16, where this host has no address; it has 203.0.113.2 (eth0)",
        ),
    ] {
        let chosen = chosen(listen, advertise, words);
        assert!(chosen.starts_with(expected), "{listen} {advertise}: {chosen}");
    }
}

#[test]
fn the_present_address_stays_until_it_is_gone_or_the_route_changes() {
    let settings = settings("0.0.0.0:7400", "");
    let current = settings.choose(&host("eth0=10.0.0.2"), None).ok();
    let next = |words| settings.choose(&host(words), current).unwrap().advertise.to_string();
    assert_eq!(next("eth0=10.0.0.2 wg0=10.8.0.2"), "10.0.0.2:7400");
    assert_eq!(next("!eth0=10.0.0.2 wg0=10.8.0.2"), "10.0.0.2:7400");
    assert_eq!(next("eth0=10.0.0.33"), "10.0.0.33:7400");
    assert_eq!(
        next("eth0=10.0.0.2 wg0=10.8.0.2 10.8.0.2>10.8.0.1:7400"),
        "10.8.0.2:7400"
    );
}

#[test]
fn a_bridge_of_containers_is_no_substitute_for_a_network() {
    let settings = settings("0.0.0.0:7400", "");
    let chosen = settings.choose(&host("docker0=172.17.0.1"), None);
    assert_eq!(chosen, Err(NoAddress::NoNetwork));
}

#[test]
fn remembered_members_decide_where_the_seeds_are_retired_or_leave_a_choice() {
    let (lan, vpn) = ("192.168.1.5", "100.70.0.2");
    let (retired, member) = ("192.168.1.5>100.99.0.1:7400", "100.70.0.2>100.80.0.3:7400");
    let (on_lan, on_vpn) = ("192.168.1.5>192.168.1.1:7400", "100.70.0.2>100.90.0.4:7400");
    for (seeds, members, expected) in [
        (retired.to_owned(), member, vpn),
        (format!("{retired} {on_vpn}"), member, vpn),
        (String::new(), member, vpn),
        // The mesh is moved to another network by new seeds.
        (on_lan.to_owned(), member, lan),
        (retired.to_owned(), "", lan),
    ] {
        let network = HostNetwork::new(Vec::new(), host(&seeds).routes, host(members).routes);
        let chosen = settings(TOWARDS_SEEDS, "").choose(&network, None).unwrap();
        assert_eq!(chosen.listen.ip().to_string(), expected, "{seeds}; {members}");
    }
}

#[test]
fn an_interface_for_guests_counts_only_with_a_seed_behind_it() {
    let advertised = |words| {
        let mut host = host(words);
        host.for_guests = vec!["incusbr0".to_owned()];
        let chosen = settings("0.0.0.0:7400", "").choose(&host, None);
        chosen.unwrap().advertise.to_string()
    };
    assert_eq!(advertised("eth0=203.0.113.2 incusbr0=10.7.0.1"), "203.0.113.2:7400");
    assert_eq!(
        advertised("eth0=203.0.113.2 incusbr0=10.7.0.1 10.7.0.1>10.7.0.2:7400"),
        "10.7.0.1:7400"
    );
}

#[test]
fn a_host_whose_own_name_is_the_seed_takes_its_private_address() {
    let chosen = |words| settings(TOWARDS_SEEDS, "").choose(&host(&format!("{words} 127.0.0.1>127.0.1.1:7400")), None);
    let listen = chosen("eth0=10.0.0.2 eth1=203.0.113.2 docker0=172.17.0.1")
        .unwrap()
        .listen;
    assert_eq!(listen.to_string(), "10.0.0.2:7400");
    assert!(matches!(chosen("eth0=203.0.113.2"), Err(NoAddress::OnlyPublic(_))));
    assert!(matches!(
        chosen("eth0=10.0.0.2 eth1=10.1.0.2"),
        Err(NoAddress::Ambiguous { setting: "listen", .. })
    ));
}
