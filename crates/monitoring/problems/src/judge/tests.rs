use bellwether_message::views::roster::LifeState;
use bellwether_message::views::{InstanceInfo, OtherZone, Service, ServiceHost, ServiceStatus, Snapshot};
use bellwether_message::{NodeId, Timestamp};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::{Check, own};

const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
const NODES: [&str; 3] = ["a", "b", "c"];

fn id(node: &str) -> NodeId {
    NodeId::new(node).unwrap()
}

fn read<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

fn with<T: DeserializeOwned>(mut json: Value, fields: &Value) -> T {
    json.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    read(json)
}

/// Three nodes without problems, as `a` reports them. The snapshot of `b` has the further fields.
fn mesh_with(of_b: &Value) -> Facts {
    let member = |node: &str, state: &str| json!({"node": node, "epoch": 1, "address": format!("{node}:7400"), "state": state, "in": true, "out": true, "version": "1"});
    let members = |own: &str| json!(NODES.map(|node| member(node, if node == own { "self" } else { "alive" })));
    let mut facts = Facts::default();
    facts.roster.members = read(members("a"));
    (facts.roster.lives.all, facts.roster.lives.at) = (read(members("")), NOW);
    for node in NODES {
        let report = json!({
            "node": node, "epoch": 1, "at": NOW, "uptime_ms": 60_000, "ready": true, "members": members(node),
            "version": "1", "nats_own_subjects": true, "own_problems": [], "ongoing_alerts": 0,
        });
        facts
            .reports
            .insert(id(node), if node == "b" { with(report, of_b) } else { read(report) });
    }
    facts
}

fn mesh() -> Facts {
    mesh_with(&json!({}))
}

fn snapshot<'a>(facts: &'a mut Facts, node: &str) -> &'a mut Snapshot {
    facts.reports.get_mut(&id(node)).unwrap()
}

/// `c` has been absent for so long that only its life is left at the `losers`.
fn without_c(state: LifeState, losers: &[&str]) -> Facts {
    let mut facts = mesh();
    facts.roster.members.pop();
    facts.reports.pop_last();
    facts.roster.lives.all[2].state = state;
    for node in losers {
        snapshot(&mut facts, node).members.pop();
    }
    facts
}

fn alert(facts: &mut Facts, key: &str, fields: &Value) {
    let alert = json!({
        "alert_id": key, "key": key, "severity": "critical", "title": "title", "node": "c", "reporter": "a",
        "raised_at": NOW, "state": "open",
    });
    facts.lists.alerts.push(with(alert, fields));
}

/// The problems as `KEY SEVERITY`, with `< CAUSE` if they have one.
fn found(facts: &Facts) -> String {
    let lines = judge(facts).problems.into_iter().map(|problem| {
        let cause = problem.follows.map(|cause| format!(" < {cause}")).unwrap_or_default();
        format!("{} {}{cause}", problem.key, problem.severity)
    });
    Vec::from_iter(lines).join(", ")
}

#[track_caller]
fn expect(facts: &Facts, problems: &str, (up, all): (usize, usize)) {
    assert_eq!(
        (&*found(facts), judge(facts).members),
        (problems, crate::MemberCount { up, all })
    );
}

#[test]
fn only_complete_facts_are_well() {
    expect(&mesh(), "", (3, 3));
    assert_eq!(found(&Facts::default()), "not_checked:node warning");
    let mut facts = mesh();
    facts.reports.pop_last();
    facts.roster.members[1].member.state = "suspect".to_owned();
    facts.lists.services.missing.push(id("c"));
    facts.lists.streams = facts.lists.or_unread(Check::Streams, Err("no answer"));
    let problems =
        "not_checked:services warning, not_checked:streams warning, node_silent:b warning, node_silent:c warning";
    expect(&facts, problems, (2, 3));
    facts.roster.joining.address_problem = Some("gone".to_owned());
    assert!(found(&facts).starts_with("address_lost:a") && !found(&facts).contains("not_checked:services"));
}

#[test]
fn an_absent_member_counts_until_it_is_forgotten() {
    let mut facts = without_c(LifeState::Stopped, &["a", "b"]);
    expect(&facts, "", (2, 3));
    facts.roster.lives.all[2].back_by = Some(NOW);
    expect(&facts, "node_stopped:c warning", (2, 3));
    facts.roster.lives.all[2].state = LifeState::Down;
    expect(&facts, "node_failure:c critical", (2, 3));
    assert!(judge(&facts).problems[0].remedy.ends_with("`bellwether forget c`"));
    facts.roster.lives.all[2].is_ephemeral = true;
    expect(&facts, "", (2, 2));
    facts.roster.lives.all[2].is_ephemeral = false;
    (facts.roster.lives.zone, facts.roster.lives.all[2].zone) = (Some("here".to_owned()), Some("far".to_owned()));
    expect(&facts, "", (2, 2));
    // After a power failure of all hosts, nobody has seen it go.
    facts.roster.lives.all.pop();
    facts.roster.joining.missing_members = read(json!([{"node": "c", "address": "10.0.0.3:7400"}]));
    expect(&facts, "node_failure:c critical", (2, 3));
}

#[test]
fn a_node_that_others_reach_lacks_a_link_and_is_not_down() {
    let mut facts = without_c(LifeState::Down, &["a"]);
    expect(&facts, "link_missing:a:c warning", (2, 3));
    facts.roster.lives.all.pop();
    expect(&facts, "link_missing:a:c warning", (2, 3));
    alert(&mut facts, "node_failure:c", &json!({"context": {"epoch": 1}}));
    assert_eq!(
        found(&facts),
        "link_missing:a:c warning, node_failure:c critical < link_missing:a:c"
    );

    let mut facts = mesh();
    snapshot(&mut facts, "b").members[2].outbound = false;
    snapshot(&mut facts, "c").members[1].inbound = false;
    assert_eq!(judge(&facts).problems[0].words, "no link from b to c at c:7400");
}

#[test]
fn a_node_that_reaches_nobody_may_be_the_cause() {
    let mut facts = without_c(LifeState::Down, &["a"]);
    facts.roster.members[1].member.state = "down".to_owned();
    expect(
        &facts,
        "node_failure:b critical, node_failure:c critical, node_cut_off:a critical",
        (1, 3),
    );
    facts.roster.joining.address_problem = Some("gone".to_owned());
    assert!(found(&facts).starts_with("address_lost:a critical, node_failure:b critical < address_lost:a"));
}

#[test]
fn an_acknowledged_loss_is_one_problem_with_its_consequences() {
    let mut facts = without_c(LifeState::Down, &["a", "b"]);
    alert(
        &mut facts,
        "node_failure:c",
        &json!({"state": "acknowledged", "acknowledged_by": "ann", "context": {"epoch": 1}}),
    );
    alert(
        &mut facts,
        "workers_absent:mail",
        &json!({"node": "a", "context": {"pending": 1, "paged_as": "node_failure:c"}}),
    );
    let host = ServiceHost::unknown("c".into(), id("c"), "t".into());
    facts
        .lists
        .services
        .services
        .extend(Service::of("db".into(), vec![host]));
    let short = json!([{"kind": "copies_missing", "level": "warning", "words": "", "remedy": ""}]);
    facts.lists.streams = read(json!([
        {"stream": "one", "home": "a", "holders": ["b", "c"], "missing_copies": 1, "problems": short},
        {"stream": "two", "home": "a", "holders": ["b", "c"], "missing_copies": 2, "problems": short},
    ]));
    assert_eq!(
        found(&facts),
        "node_failure:c critical, stream_copies_missing:two warning, workers_absent:mail critical < node_failure:c, \
         service_unknown:db error < node_failure:c, stream_copies_missing:one warning < node_failure:c"
    );
    assert_eq!(judge(&facts).problems[0].to_string(), "c is down (ann is on it)");
}

#[test]
fn a_failed_unit_is_part_of_its_failing_service_on_the_same_host() {
    let mut facts = mesh();
    alert(
        &mut facts,
        "service_health_failure:shop",
        &json!({"context": {"status": "unhealthy"}}),
    );
    for (node, unit) in [("b", "shop.service"), ("c", "mail.service"), ("c", "shop.service")] {
        let fields = json!({"severity": "warning", "node": node, "reporter": node, "context": {"unit": unit}});
        alert(&mut facts, &format!("unit_failing:{node}:{unit}"), &fields);
    }
    assert_eq!(
        found(&facts),
        "service_health_failure:shop critical, unit_failing:b:shop.service warning, unit_failing:c:mail.service warning, \
         unit_failing:c:shop.service warning < service_health_failure:shop"
    );
}

#[test]
fn what_has_failed_only_on_a_dead_host_is_part_of_its_loss() {
    let with_failures = |mut facts: Facts| {
        let of_shop = json!({"context": {"status": "unhealthy"}});
        alert(&mut facts, "service_health_failure:shop", &of_shop);
        let of_mail = json!({"context": {"status": "unhealthy"}, "nodes": [{"node": "c"}, {"node": "b"}]});
        alert(&mut facts, "service_health_failure:mail", &of_mail);
        let of_unit = json!({"severity": "warning", "reporter": "c", "context": {"unit": "mail.service"}});
        alert(&mut facts, "unit_failing:c:mail.service", &of_unit);
        alert(&mut facts, "payout", &json!({}));
        let problems = judge(&facts).problems.into_iter();
        let following = problems.filter_map(|problem| Some(format!("{} < {}", problem.key, problem.follows?)));
        Vec::from_iter(following).join(", ")
    };
    assert_eq!(
        with_failures(without_c(LifeState::Down, &["a", "b"])),
        "service_health_failure:shop < node_failure:c, unit_failing:c:mail.service < node_failure:c"
    );
    // Others still reach the host.
    assert_eq!(
        with_failures(without_c(LifeState::Down, &["a"])),
        "unit_failing:c:mail.service < service_health_failure:mail"
    );
}

#[test]
fn a_problem_hides_neither_in_a_circle_nor_behind_a_note() {
    let mut facts = mesh();
    alert(&mut facts, "note", &json!({"severity": "info"}));
    for (key, cause) in [("egg", "hen"), ("hen", "egg"), ("payout", "note")] {
        alert(&mut facts, key, &json!({"context": {"paged_as": cause}}));
    }
    assert_eq!(found(&facts), "egg critical, hen critical, payout critical, note info");
}

#[test]
fn the_alert_of_a_program_is_a_problem_until_it_is_cleared() {
    for (fields, problems) in [
        (json!({}), "payout critical"),
        (json!({"state": "acknowledged"}), "payout critical"),
        (json!({"state": "of a later release"}), "payout critical"),
        (json!({"context": {"paged_as": "nothing"}}), "payout critical"),
        (json!({"state": "cleared"}), ""),
    ] {
        let mut facts = mesh();
        alert(&mut facts, "payout", &fields);
        assert_eq!(found(&facts), problems, "{fields}");
    }
}

#[test]
fn a_node_that_has_not_read_the_alerts_of_others_says_so() {
    for (of_a, of_b, problems) in [
        (None, json!({"ongoing_alerts": 1}), "not_checked:alerts warning"),
        (
            None,
            json!({"ongoing_alerts": null, "open_alerts": 1}),
            "not_checked:alerts warning",
        ),
        (None, json!({}), ""),
        (Some(0), json!({"ongoing_alerts": 1}), ""),
    ] {
        let mut facts = mesh_with(&of_b);
        facts.reports.get_mut(&id("a")).unwrap().ongoing_alerts = of_a;
        assert_eq!(found(&facts), problems, "{of_a:?} {of_b}");
    }
}

#[test]
fn a_service_may_lack_a_host_that_is_expected_back() {
    for (status, problems) in [
        (ServiceStatus::Healthy, ""),
        (ServiceStatus::Degraded, "service_degraded:web warning"),
        (ServiceStatus::Silent, "service_health_failure:web error"),
        (ServiceStatus::Unknown, "service_unknown:web warning"),
    ] {
        let mut facts = without_c(LifeState::Stopped, &["a", "b"]);
        let mut hosts = ["a", "c"].map(|node| ServiceHost::unknown(node.into(), id(node), "t".into()));
        (hosts[0].status, hosts[0].last_report) = (status, Some(NOW));
        facts
            .lists
            .services
            .services
            .extend(Service::of("web".into(), hosts.into()));
        assert_eq!(found(&facts), problems);
    }
}

#[test]
fn the_snapshot_of_another_node_shows_its_problems() {
    for line in include_str!("snapshots.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
    {
        let (fields, problems) = line.split_once(" |").unwrap();
        assert_eq!(
            found(&mesh_with(&serde_json::from_str(fields).unwrap())),
            problems.trim(),
            "{fields}"
        );
    }
}

#[test]
fn the_problems_of_files_name_their_instances() {
    let mut facts = mesh();
    let instances: Vec<InstanceInfo> = read(json!([
        {"instance": "audit", "max_payload_bytes": 1, "damaged_files": ["1-1.feed"], "copies_wanted": 1, "is_restoring": true},
        {"instance": "alerts", "max_payload_bytes": 1, "unknown_files": ["x.tar"], "copies_wanted": 1, "copies_behind": ["b"]},
    ]));
    let reported = own::reported(own::files(&id("a"), &instances));
    facts.reports.get_mut(&id("a")).unwrap().own_problems = reported;
    assert_eq!(
        Vec::from_iter(judge(&facts).problems.iter().map(ToString::to_string)),
        [
            "a has damaged files: audit (1-1.feed)",
            "a has files that it does not understand: alerts (x.tar)",
            "a restores messages from their copies: audit",
            "a is short of copies: audit (there are too few nodes), alerts (not complete on b yet)",
        ]
    );
}

#[test]
fn a_page_that_waits_for_a_paused_service_is_a_problem() {
    let mut facts = mesh_with(&json!({}));
    facts.lists.endpoints = read(json!([{"name": "phones", "state": "paused", "page_waits": true}]));
    assert_eq!(found(&facts), "endpoint_held:phones warning");
}

#[test]
fn work_that_waits_is_named_once() {
    let mut facts = mesh_with(&json!({"groups": {"mail": {"pending": 1}, "webhook-pay-events": {"pending": 1}}}));
    snapshot(&mut facts, "c").groups = read(json!({"mail": {"workers": 1}}));
    facts.lists.endpoints =
        read(json!([{"name": "pay", "state": "paused", "waiting": 1}, {"name": "idle", "state": "paused"}]));
    facts.lists.processes = read(json!([{"process": "buy", "home": "a", "stuck": 1, "problem": "no stream"}]));
    facts.lists.subscriptions = read(json!({"main": [{"subscription_name": "x", "current_status": "degraded"}]}));
    assert_eq!(
        found(&facts),
        "process_stuck:buy error, endpoint_held:pay warning, process_halted:buy warning, subscription_degraded:main:x warning"
    );
}

#[test]
fn a_zone_that_was_never_reached_is_a_warning_and_critical_without_a_hub() {
    for (of_hub, state, never_reached, problems) in [
        ("up", "up", false, "zone_slow:here:far warning"),
        ("up", "unreachable", false, "zone_unreachable:here:far critical"),
        ("up", "unreachable", true, "zones_apart:mesh warning"),
        ("connecting", "unreachable", true, "zone_unreachable:here:far critical"),
    ] {
        let (mut facts, [mut hub, mut far]) =
            (mesh(), ["hub", "far"].map(|zone| OtherZone::new(zone.parse().unwrap())));
        (hub.state, far.state, far.never_reached, far.problem) =
            (of_hub.into(), state.into(), never_reached, "why".into());
        let own = snapshot(&mut facts, "a");
        (own.zone, own.other_zones) = ("here".parse().ok(), vec![hub, far]);
        assert_eq!(found(&facts), problems);
    }
}

#[test]
fn streams_that_could_have_failover_are_named_with_their_commands() {
    let mut facts = mesh();
    facts.lists.processes = read(json!([{"process": "checkout", "home": "a"}]));
    facts.lists.streams = read(json!([
        {"stream": "safe", "home": "a", "copies": 2},
        {"stream": "logs", "home": "a", "copies": 1},
        {"stream": "checkout", "home": "a"},
        {"stream": "KV_flags", "bucket": "flags", "home": "a", "default_copies": true},
    ]));
    assert!(
        judge(&facts).problems[0]
            .remedy
            .ends_with(": `bellwether kv create flags --copies 2`")
    );
    assert_eq!(
        copies_commands(&facts, &Vec::from_iter(unprotected_streams(&facts).take(2))),
        "`bellwether streams set logs --copies 2`; set `copies` to 2 in the definition of the process checkout"
    );
    facts.roster.lives.all[0].zone = Some("here".to_owned());
    for third in [
        json!({"ephemeral": true}),
        json!({"zone": "far"}),
        json!({"state": "retiring"}),
        json!({"state": "new"}),
    ] {
        facts.roster.lives.all[2] = with(
            json!({"node": "c", "epoch": 1, "address": "", "state": "alive"}),
            &third,
        );
        assert_eq!(found(&facts), "", "{third}");
    }
}

#[test]
fn a_domain_with_most_voters_is_a_warning() {
    let (mut facts, voters) = (mesh(), NODES.map(|node| json!({"node": node, "state": "current"})));
    facts.lists.streams = read(json!([{"stream": "orders", "home": "a", "failover": {"on": true, "voters": voters}}]));
    for (life, domain, problems) in [(0, "x", ""), (1, "y", ""), (2, "y", "stream_voters_crowded:y warning")] {
        facts.roster.lives.all[life].domain = Some(domain.to_owned());
        assert_eq!(found(&facts), problems);
    }
}

#[test]
fn a_service_is_unrouted_by_the_severity_of_its_check() {
    let mut facts = mesh();
    for (name, severity) in [
        ("db", Some(Severity::Critical)),
        ("mail", Some(Severity::Warning)),
        ("shop", None),
    ] {
        let mut host = ServiceHost::unknown("a".to_owned(), id("a"), String::new());
        (host.status, host.severity) = (ServiceStatus::Healthy, severity);
        facts
            .lists
            .services
            .services
            .extend(Service::of(name.to_owned(), vec![host]));
    }
    assert_eq!(judge(&facts).problems, []);
    let endpoint = |fields: Value| with(json!({"name": "duty", "state": "active"}), &fields);
    facts
        .lists
        .endpoints
        .push(endpoint(json!({"takes": {"severity": "critical", "route": {}}})));
    assert_eq!(
        judge(&facts).problems[0].words,
        "no on-call service would be told of a failure of mail, shop"
    );
    assert_eq!(judge(&facts).problems[0].severity, Severity::Warning);
    facts.lists.services.services.pop();
    assert_eq!(judge(&facts).problems[0].severity, Severity::Info);
    let takes_all = json!({"takes": {"severity": "warning", "route": {}}});
    facts.lists.endpoints.push(endpoint(takes_all));
    assert_eq!(judge(&facts).problems, []);
}

#[test]
fn a_host_in_its_grace_period_is_not_marked_by_the_silence_of_another_host() {
    for (failing, mark) in [(&["c"][..], "silenced"), (&["b", "c"], "silenced on c")] {
        let mut facts = mesh();
        let hosts = failing.iter().map(|&node| {
            let mut host = ServiceHost::unknown(node.into(), id(node), "t".into());
            (host.status, host.last_report) = (ServiceStatus::Unhealthy, Some(NOW));
            host
        });
        facts
            .lists
            .services
            .services
            .extend(Service::of("web".into(), hosts.collect()));
        let fields = json!({"context": {"service": "web", "status": "unhealthy"}, "silenced": {"c": "9f86"}});
        alert(&mut facts, "service_health_failure:web", &fields);
        assert_eq!(judge(&facts).problems[0].silenced.as_deref(), Some(mark));
    }
}

#[test]
fn a_service_does_not_fail_since_the_failure_of_a_host_that_is_not_named() {
    let raised = NOW.before(std::time::Duration::from_secs(600));
    for (alerted, since) in [
        (json!([{"node": "b"}]), raised),
        (json!([{"node": "c"}, {"node": "b"}]), NOW),
        (json!([{"node": "c", "recovered": true}, {"node": "b"}]), NOW),
    ] {
        let mut facts = mesh();
        let mut host = ServiceHost::unknown("b".into(), id("b"), "t".into());
        (host.status, host.since, host.last_report) = (ServiceStatus::Unhealthy, Some(NOW), Some(NOW));
        facts
            .lists
            .services
            .services
            .extend(Service::of("web".into(), vec![host]));
        let fields = json!({"context": {"status": "unhealthy"}, "nodes": alerted, "raised_at": raised});
        alert(&mut facts, "service_health_failure:web", &fields);
        assert_eq!(judge(&facts).problems[0].since, Some(since), "{alerted}");
    }
}

#[test]
fn an_on_call_service_that_keeps_failing_is_shown_before_its_alert() {
    let ago = |seconds| NOW.before(std::time::Duration::from_secs(seconds));
    for (first, last, problems) in [(10, 1, ""), (40, 5, "endpoint_failing:pager warning"), (400, 300, "")] {
        let mut facts = mesh();
        facts.lists.endpoints.push(read(json!({
            "name": "pager", "state": "active", "takes": {"severity": "error", "route": {}}, "failing_since": ago(first),
            "failures": [{"at": ago(last), "reason": "status 500"}],
        })));
        assert_eq!(found(&facts), problems);
    }
}

#[test]
fn the_remedy_of_an_alert_has_its_names() {
    // The judge gets only the texts of a context. The problem `node_stopped:b` has the command for b.
    let stopped = json!({"stopped_at": NOW, "node": "c", "nodes": ["c", "b"]});
    for (key, context, commands) in [
        ("node_failure:c", json!({"epoch": 1}), "run `bellwether forget c`"),
        ("service_stopped:db", stopped, "run `bellwether forget c`"),
        (
            "work_lost:c:7",
            json!({"groups": 1}),
            "`bellwether ack work_lost:c:7 --resolution done`",
        ),
        (
            "late pay",
            json!({"remedy": "other"}),
            "`bellwether ack 'late pay' --resolution done`",
        ),
    ] {
        let mut facts = mesh();
        alert(&mut facts, key, &json!({"context": context}));
        let remedy = judge(&facts).problems.remove(0).remedy;
        assert!(remedy.contains(commands), "{remedy}");
    }
}
