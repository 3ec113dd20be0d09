use bellwether_message::Source;

use super::*;

const CLOCK: Timestamp = Timestamp::from_millis(1_000_000);

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn member(name: &str, epoch: u64, state: MemberState) -> Member {
    Member {
        node: node(name),
        epoch: Epoch(epoch),
        address: ([10, 0, 0, 1], 7400).into(),
        state,
        inbound: true,
        outbound: true,
        version: String::new(),
    }
}

fn notice(epoch: u64, parting: Parting) -> Notice {
    Notice {
        epoch: Epoch(epoch),
        earlier: EndedEpochs::default(),
        parting,
        since: CLOCK,
        behind_ms: None,
        published: Vec::new(),
        back_by: None,
        address: ([10, 0, 0, 1], 7400).into(),
        may_vote: true,
        zone: None,
        version: None,
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// `a` observes. `spot` is ephemeral.
fn registrar(others: &[&str]) -> Registrar {
    let traits = |name: &str| Traits {
        is_ephemeral: name == "spot",
        ..Traits::default()
    };
    let own = member("a", 1, MemberState::Own);
    let mut registrar = Registrar::new(&own, traits("a"));
    for name in others {
        registrar.on_linked(&Source::new(name, 1).unwrap(), own.address, traits(name), seconds(0));
    }
    registrar
}

fn due(registrar: &mut Registrar, members: &[Member], notices: &Notices, now: u64) -> Vec<String> {
    registrar.on_members(members, notices, seconds(now));
    let due = registrar.due(members, notices, seconds(now), CLOCK).into_iter();
    let text = |notice: Option<Notice>| notice.map_or("removed", |notice| notice.parting.name());
    due.map(|(node, notice)| format!("{node} {}", text(notice))).collect()
}

#[test]
fn the_life_of_a_member_follows_from_its_row_and_its_notice() {
    let lives = |member: Option<Member>| {
        let life = |parting| Life::of(member.as_ref(), Some(&notice(5, parting))).unwrap().name();
        Parting::ALL.map(life).join(" ")
    };
    for (member, expected) in [
        (
            Some((5, MemberState::Suspect)),
            "stopping stopping retiring retiring alive alive",
        ),
        (
            Some((5, MemberState::Down)),
            "stopped stopped down forgotten down forgotten",
        ),
        (None, "stopped stopped down forgotten down forgotten"),
        (Some((6, MemberState::Alive)), "alive alive alive alive alive alive"),
        (Some((6, MemberState::Down)), "down down down down down down"),
    ] {
        let row = member.map(|(epoch, state)| self::member("b", epoch, state));
        assert_eq!(lives(row), expected, "{member:?}");
    }
    assert_eq!(Life::of(None, None), None);
}

#[test]
fn a_later_run_makes_a_notice_void_and_has_no_witness() {
    let (forgotten, down) = (notice(5, Parting::Forgotten), member("b", 5, MemberState::Down));
    for (row, last_run, expected) in [
        (None, 5, (Life::Forgotten, 5, true)),
        (None, 6, (Life::Down, 6, false)),
        (Some(&down), 6, (Life::Down, 6, true)),
    ] {
        let of = Standing::of(row, Some(&forgotten), Some(Epoch(last_run))).unwrap();
        assert_eq!((of.life, of.epoch.0, of.is_witnessed), expected);
    }
}

#[test]
fn a_later_epoch_outranks_an_earlier_one_and_a_stop_outranks_a_guess() {
    let outranked = |kept: Notice, is_own| {
        let others = Parting::ALL.into_iter();
        let others = others.filter(|other| kept.outranks(&notice(5, *other), is_own));
        Vec::from_iter(others.map(Parting::name)).join(" ")
    };
    let all_but_forgotten = "stops stops_with_all retires retired lost";
    assert_eq!(
        outranked(notice(6, Parting::Lost), false),
        format!("{all_but_forgotten} forgotten")
    );
    assert_eq!(outranked(notice(5, Parting::Stops), true), all_but_forgotten);
    assert_eq!(outranked(notice(5, Parting::Stops), false), "lost");
    assert_eq!(outranked(notice(5, Parting::Retires), true), "");
    assert_eq!(outranked(notice(4, Parting::Stops), true), "");
}

#[test]
fn ephemeral_members_do_not_last_on_the_roll() {
    let registrar = registrar(&["b", "gone", "spot"]);
    let members = ["a", "b"].map(|name| member(name, 1, MemberState::Alive));
    let hosts = registrar.hosts(&members).into_iter();
    let hosts = Vec::from_iter(hosts.map(|of| format!("{} {}", of.host.node, of.is_lasting)));
    assert_eq!(hosts, ["a true", "b true", "spot false"]);
}

#[test]
fn a_stopped_member_is_overdue_after_ten_minutes_or_its_own_time() {
    let mut stops = notice(1, Parting::Stops);
    let is_overdue = |notice: &Notice, after| {
        let stopped = MemberLife::of(&node("b"), None, Some(notice), None).unwrap();
        stopped.is_overdue(CLOCK.after(seconds(after)))
    };
    assert_eq!([599, 600].map(|after| is_overdue(&stops, after)), [false, true]);
    stops.back_by = Some(CLOCK.after(seconds(7_200)));
    assert_eq!([600, 7_200].map(|after| is_overdue(&stops, after)), [false, true]);
}

/// Stored on disk.
#[test]
fn the_json_form_of_a_notice_is_fixed() {
    let text = r#"{"epoch":5,"parting":"stops_with_all","since":"1970-01-01T00:16:40.000Z","address":"10.0.0.1:7400","may_vote":true}"#;
    assert_eq!(serde_json::to_string(&notice(5, Parting::StopsWithAll)).unwrap(), text);
}

#[test]
fn members_that_write_no_notice_get_one_unless_they_are_ephemeral() {
    let mut registrar = registrar(&["b", "c", "quiet", "spot"]);
    let mut notices = Notices::from([(node("c"), notice(1, Parting::Stops))]);
    let mut members = vec![member("a", 1, MemberState::Own), member("b", 1, MemberState::Down)];
    assert_eq!(due(&mut registrar, &members, &notices, 1), ["quiet stops"]);
    registrar.on_left(&Source::new("quiet", 1).unwrap(), true);
    assert_eq!(due(&mut registrar, &members, &notices, 11), ["b lost", "quiet retired"]);

    notices.insert(node("b"), notice(1, Parting::Forgotten));
    notices.insert(node("quiet"), notice(1, Parting::Stops));
    assert_eq!(due(&mut registrar, &members, &notices, 12), [""; 0]);
    members.push(member("quiet", 2, MemberState::Alive));
    assert_eq!(
        due(&mut registrar, &members, &notices, 13),
        [""; 0],
        "it removes its own notice"
    );
}

#[test]
fn the_first_lasting_member_that_is_alive_has_the_turn() {
    let registrar = registrar(&["b", "spot", "z"]);
    let states = [MemberState::Own, MemberState::Down].into_iter();
    let states = states.chain([MemberState::Alive; 2]);
    let members = ["a", "b", "spot", "z"].into_iter().zip(states);
    let members: Vec<Member> = members.map(|(name, state)| member(name, 1, state)).collect();
    let notices = Notices::from([(node("a"), notice(1, Parting::Retires))]);
    assert_eq!(Vec::from_iter(registrar.turns(&members, &notices)), [&node("z")]);
}

#[test]
fn three_crashes_within_ten_minutes_are_a_loop_and_restarts_are_none() {
    let mut registrar = registrar(&["b", "c"]);
    for (epoch, now) in [(2, 0), (3, 500), (4, 700), (5, 800)] {
        assert_eq!(registrar.crashing(seconds(now)), []);
        registrar.on_left(&Source::new("c", epoch - 1).unwrap(), false);
        for name in ["b", "c"] {
            let (source, address) = (Source::new(name, epoch).unwrap(), ([10, 0, 0, 1], 7400).into());
            registrar.on_linked(&source, address, Traits::default(), seconds(now));
        }
    }
    assert_eq!(registrar.crashing(seconds(1_399)), [node("b")]);
    assert_eq!(registrar.crashing(seconds(1_400)), []);
}

#[test]
fn forgotten_members_do_not_push_out_absent_ones() {
    let of = |nth: i64, parting| {
        let since = Timestamp::from_millis(nth);
        (
            node(&format!("n{nth}")),
            Notice {
                since,
                ..notice(1, parting)
            },
        )
    };
    let notices: Notices = (1..=257)
        .map(|nth| of(nth, Parting::Retired))
        .chain([of(0, Parting::Stops)])
        .collect();
    let members = [member("a", 1, MemberState::Own)];
    assert_eq!(due(&mut registrar(&[]), &members, &notices, 0), ["n1 removed"]);
}
