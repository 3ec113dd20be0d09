//! Turns the judge's problems into the results of checks. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bellwether_message::Severity;
use bellwether_problems::remedy::command;
use bellwether_problems::words::{MAX_NAMED, shortened};
use bellwether_problems::{Check, Facts, Judged, Judgement, Level};

use super::finding::{Finding, Verdict};
use super::state;

/// The results of a check: its problems, or else what it has seen. Scripts expect one result, except for streams.
pub(super) fn check(check: Check, facts: &Facts, judgement: &Judgement, is_for_people: bool) -> Vec<Finding> {
    // Without its address, the node knows nothing about the others.
    let is_blind = facts.roster.joining.address_problem.is_some();
    if is_blind && matches!(check, Check::Members | Check::Links | Check::Zones | Check::Alerts) {
        return Vec::new();
    }
    let all = judgement
        .problems
        .iter()
        .filter(|problem| verdict(problem) != Verdict::Ok);
    let (mut problems, others): (Vec<&Judged>, Vec<_>) = all.partition(|problem| problem.check == check);
    problems.sort_by_key(|problem| Reverse(verdict(problem)));
    let fine = || state::describe(check, facts, judgement, is_for_people).map(|found| Finding::ok(check.name(), found));
    let finding = match check {
        Check::Streams if !problems.is_empty() => return one_each(&problems),
        Check::Alerts => together(&problems).or_else(|| alerts_elsewhere(&others)),
        Check::Members => together(&problems).map(|mut finding| {
            finding.found = format!("{}; {}", state::members(facts, judgement.members), finding.found);
            finding
        }),
        _ => together(&problems),
    };
    Vec::from_iter(finding.or_else(fine))
}

fn verdict(problem: &Judged) -> Verdict {
    match problem.kind.row().level {
        Level::Unknown => Verdict::Unknown,
        Level::AtMostWarning if problem.severity == Severity::Info => Verdict::Ok,
        Level::BySeverity if problem.severity >= Severity::Error => Verdict::Critical,
        Level::Warning | Level::AtMostWarning | Level::BySeverity => Verdict::Warning,
        Level::Critical => Verdict::Critical,
    }
}

/// One result for problems of a check, of which the first is the worst.
fn together(problems: &[&Judged]) -> Option<Finding> {
    let (worst, mut seen) = (problems.first()?, BTreeSet::new());
    let remedies = problems.iter().filter_map(|problem| problem.own_remedy());
    let remedies = Vec::from_iter(remedies.take(MAX_NAMED).filter(|remedy| seen.insert(*remedy)));
    let advice = match &worst.follows {
        Some(cause) if remedies.is_empty() => format!("nothing more: this ends with {cause}"),
        _ => shortened(remedies, ". Also: "),
    };
    let finding = Finding::new(worst.check.name(), verdict(worst), shortened(problems, "; "));
    Some(finding.why(worst.kind.row().why).advice(advice))
}

/// A result for each problem of a stream, as each has its own remedy.
fn one_each(problems: &[&Judged]) -> Vec<Finding> {
    let (named, rest) = problems.split_at(problems.len().min(MAX_NAMED));
    let more = together(rest).map(|more| Finding {
        found: format!("{} more problems", rest.len()),
        ..more.advice("`bellwether top --view streams` lists them")
    });
    named.chunks(1).filter_map(together).chain(more).collect()
}

/// The check `alerts` warns as long as there is an alert, also if another check names its problem.
fn alerts_elsewhere(problems: &[&Judged]) -> Option<Finding> {
    let with_alert = problems.iter().filter(|problem| problem.alert_id.is_some());
    let first = with_alert
        .clone()
        .min_by_key(|problem| problem.acknowledged_by.is_some())?;
    let acknowledging = command("bellwether ack KEY", |_| &first.key);
    let keys = shortened(with_alert.map(|problem| &problem.key), ", ");
    let finding = Finding::new(
        Check::Alerts.name(),
        Verdict::Warning,
        format!("other checks describe {keys}"),
    )
    .why("these alerts are not over")
    .advice(format!("{acknowledging} tells others that you are on it"));
    Some(finding)
}

#[cfg(test)]
mod tests {
    use bellwether_problems::{Kind, Problem};

    use super::*;

    fn checked(of: Check, problems: &[(Kind, Severity)]) -> Vec<Finding> {
        let problem = |&(kind, severity): &(Kind, _)| Judged {
            alert_id: kind.row().no_alert.is_none().then(String::new),
            ..Problem::new(kind, "x", kind.name()).severity(severity).into()
        };
        let judgement = Judgement {
            problems: problems.iter().map(problem).collect(),
            ..Judgement::default()
        };
        check(of, &Facts::default(), &judgement, false)
    }

    #[test]
    fn verdicts_are_those_that_scripts_know() {
        for (of, kind, severity, verdict) in [
            (Check::Members, Kind::NodeFailure, Severity::Critical, Verdict::Warning),
            (Check::Alerts, Kind::NodeFailure, Severity::Critical, Verdict::Warning),
            (Check::Alerts, Kind::Other, Severity::Critical, Verdict::Warning),
            (Check::Alerts, Kind::Other, Severity::Info, Verdict::Ok),
            (Check::Links, Kind::LinkMissing, Severity::Warning, Verdict::Critical),
            (Check::Versions, Kind::VersionsDiffer, Severity::Info, Verdict::Warning),
            (
                Check::Storage,
                Kind::DataDirUnwritable,
                Severity::Error,
                Verdict::Warning,
            ),
            (Check::Groups, Kind::JobsAtRisk, Severity::Warning, Verdict::Warning),
            (Check::Groups, Kind::JobsAtRisk, Severity::Error, Verdict::Critical),
            (Check::Node, Kind::NotChecked, Severity::Warning, Verdict::Unknown),
        ] {
            assert_eq!(checked(of, &[(kind, severity)])[0].verdict, verdict, "{of} {kind}");
        }
    }

    #[test]
    fn what_follows_from_a_dead_host_keeps_its_verdict_and_adds_no_advice() {
        let of = |kind, follows: Option<&str>| Judged {
            follows: follows.map(str::to_owned),
            ..Problem::new(kind, "db", "").into()
        };
        let (unknown, degraded) = (
            of(Kind::ServiceUnknown, Some("node_failure:c")),
            of(Kind::ServiceDegraded, None),
        );
        let alone = together(&[&unknown]).unwrap();
        assert_eq!(alone.verdict, Verdict::Warning);
        assert_eq!(alone.advice.unwrap(), "nothing more: this ends with node_failure:c");
        assert_eq!(
            together(&[&unknown, &degraded]).unwrap().advice.unwrap(),
            degraded.remedy
        );
        let stream = of(Kind::StreamAway, Some("node_failure:c"));
        assert_eq!(together(&[&stream]).unwrap().advice.unwrap(), stream.remedy);
        let of_refused = of(Kind::StreamAway, Some("node_too_old:mesh"));
        let advice = together(&[&of_refused]).unwrap().advice.unwrap();
        assert_eq!(advice, "nothing more: this ends with node_too_old:mesh");
    }

    #[test]
    fn a_check_has_one_result_but_streams_have_one_each_up_to_a_limit() {
        let disks = [
            (Kind::DiskSlow, Severity::Warning),
            (Kind::DiskFailing, Severity::Error),
        ];
        let [both] = checked(Check::Disks, &disks).try_into().unwrap();
        assert_eq!(both.result(), (Verdict::Critical, "disk_failing; disk_slow"));
        let mut streams = vec![(Kind::StreamNearLimit, Severity::Warning); 12];
        streams.push((Kind::StreamDamaged, Severity::Critical));
        let findings = checked(Check::Streams, &streams);
        assert_eq!(findings[0].result(), (Verdict::Critical, "stream_damaged"));
        assert_eq!(findings.last().unwrap().result(), (Verdict::Warning, "3 more problems"));
    }
}
