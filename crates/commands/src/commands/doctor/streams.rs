//! Checks that the streams and buckets of the mesh can be used, and will stay so.

use bellwether_client::Client;

use super::finding::{Finding, Verdict};
use crate::stream_list::{self, ListedStream, MAX_NAMED, Problem};

pub(super) const CHECK: &str = "streams";

pub(super) async fn check(client: &Client) -> Vec<Finding> {
    match stream_list::load(client).await {
        Ok(Some(streams)) => evaluate(&streams).into_iter().chain(failover(&streams)).collect(),
        Ok(None) => Vec::new(),
        Err(err) => vec![
            Finding::unknown(CHECK, err.to_string())
                .why("streams and buckets could not be checked")
                .advice("try again: a home may be opening or restoring a large stream"),
        ],
    }
}

/// A finding for each problem, as each has its own remedy.
fn evaluate(streams: &[ListedStream]) -> Vec<Finding> {
    let problems = stream_list::problems(streams);
    if problems.is_empty() {
        let buckets = streams.iter().filter(|stream| stream.bucket.is_some()).count();
        let found = match streams.len() {
            0 => "there are no streams or buckets".to_owned(),
            all => format!("streams without problems: {}; buckets: {buckets}", all - buckets),
        };
        return vec![Finding::ok(CHECK, found)];
    }
    let mut findings: Vec<Finding> = problems.iter().take(MAX_NAMED).map(finding).collect();
    if let Some(next) = problems.get(MAX_NAMED) {
        let mut more = finding(next).advice("`bellwether top --view streams` lists them");
        more.found = format!("{} more problems", problems.len() - MAX_NAMED);
        findings.push(more);
    }
    findings
}

/// Which streams go on without their homes. One that was given no copies is no problem, and missing copies have a finding.
fn failover(streams: &[ListedStream]) -> Option<Finding> {
    let known = streams
        .iter()
        .filter_map(|stream| Some((stream, stream.failover.as_ref()?)));
    let (on, off): (Vec<_>, Vec<_>) = known.partition(|(_, failover)| failover.on);
    let mut found = format!("failover is on for {} of {}", on.len(), on.len() + off.len());
    let is_short = |(stream, _): &&(&ListedStream, _)| stream.missing_copies != Some(0);
    if let Some((stream, failover)) = on.iter().find(is_short).or(on.first()) {
        let (name, voters) = (stream.known_as().1, stream_list::states(&failover.voters));
        found += &format!("; {name} is in term {}: {voters}", failover.term);
    }
    if let Some((stream, failover)) = off.first() {
        found += &format!("; for {} it is {}", stream.known_as().1, failover.words);
    }
    (on.len() + off.len() > 0).then(|| Finding::ok(CHECK, found))
}

fn finding(problem: &Problem) -> Finding {
    let (verdict, why) = match (problem.is_critical(), problem.kind.as_str()) {
        (true, _) => (Verdict::Critical, "requests to it fail"),
        (false, "copies_missing") => (
            Verdict::Warning,
            "appends may fail, and it may not survive the loss of its home",
        ),
        (false, _) => (Verdict::Warning, "appends fail at the limit"),
    };
    let finding = Finding::new(CHECK, verdict, &problem.words);
    finding.why(why).advice(&problem.remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream_list::tests::troubled;

    #[test]
    fn each_problem_has_a_finding_up_to_a_limit() {
        let fine = evaluate(&[ListedStream::default()]);
        assert_eq!(
            fine[0].result(),
            (Verdict::Ok, "streams without problems: 1; buckets: 0")
        );
        let mut streams = vec![troubled("near", 1, "near_limit", "warning"); 12];
        streams.push(troubled("bad", 1, "damaged", "critical"));
        let findings = evaluate(&streams);
        assert_eq!(findings[0].result(), (Verdict::Critical, "bad damaged"));
        assert_eq!(findings[0].advice.as_deref(), Some("act"));
        assert_eq!(findings.last().unwrap().result(), (Verdict::Warning, "3 more problems"));
    }
}
