//! Checks that the names of the seeds can be resolved, and that the seeds can reach this node.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bellwether::config::{DEFAULT_PORT, with_port};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::finding::{Finding, Verdict};

const CHECK: &str = "seeds";
/// Time limit for looking up a name. Resolvers give up on a name server after 5 s, and then ask the next one.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);

/// A seed, and the result of looking up its name.
type Lookup = (String, io::Result<Vec<SocketAddr>>);

/// Checks the seeds of a node. `advertised` is its address, if it has one.
pub(super) async fn check(seeds: &[String], advertised: Option<SocketAddr>) -> Finding {
    let running: Vec<_> = seeds.iter().cloned().map(|seed| tokio::spawn(look_up(seed))).collect();
    let mut lookups = Vec::new();
    for lookup in running {
        // An error would mean that the look-up has panicked.
        lookups.extend(lookup.await.ok());
    }
    evaluate(&lookups, advertised)
}

async fn look_up(seed: String) -> Lookup {
    let seed = with_port(&seed, DEFAULT_PORT);
    let addresses = match timeout(LOOKUP_TIMEOUT, lookup_host(&seed)).await {
        Ok(addresses) => addresses.map(Iterator::collect),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the lookup timed out")),
    };
    (seed, addresses)
}

fn evaluate(lookups: &[Lookup], advertised: Option<SocketAddr>) -> Finding {
    if lookups.is_empty() {
        return Finding::ok(CHECK, "there are none: other nodes must have this one as a seed");
    }
    let (mut known, mut unknown) = (Vec::new(), Vec::new());
    for (seed, found) in lookups {
        let addresses = found
            .iter()
            .flatten()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" ");
        match found {
            Err(err) => unknown.push(format!("{seed} cannot be resolved: {err}")),
            Ok(_) if addresses.is_empty() => unknown.push(format!("{seed} has no address")),
            Ok(_) if addresses == *seed => known.push(addresses),
            Ok(_) => known.push(format!("{seed} is {addresses}")),
        }
    }
    if !unknown.is_empty() {
        let verdict = match known.is_empty() {
            true => Verdict::Critical,
            false => Verdict::Warning,
        };
        return Finding::new(CHECK, verdict, unknown.join("; "))
            .why("a node finds its mesh through the seeds; without any it stays alone")
            .advice("correct the name in `seeds`, or the name servers of this host");
    }
    let mut addresses = lookups.iter().filter_map(|(_, found)| found.as_ref().ok()).flatten();
    if let Some(far) = addresses.find(|address| !address.ip().is_loopback())
        && let Some(listen) = advertised.filter(|advertised| advertised.ip().is_loopback())
    {
        let found = format!("this node advertises {listen}, but its seed is at {far}");
        return Finding::new(CHECK, Verdict::Critical, found)
            .why("other hosts cannot dial a loopback address, so they cannot link to this node")
            .advice("listen on an address that other hosts can reach, or set `advertise` to one");
    }
    Finding::ok(CHECK, known.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed(name: &str, addresses: &[&str]) -> Lookup {
        let addresses = addresses.iter().map(|address| address.parse().unwrap());
        (name.to_owned(), Ok(addresses.collect()))
    }

    fn unresolved(name: &str) -> Lookup {
        (name.to_owned(), Err(io::Error::other("no such host")))
    }

    #[test]
    fn seeds_must_resolve_and_be_able_to_reach_this_node() {
        let here = "192.0.2.1:7400".parse().ok();
        let near = "127.0.0.1:7400".parse().ok();
        let far = || seed("b:7400", &["192.0.2.2:7400", "[2001:db8::2]:7400"]);
        assert_eq!(evaluate(&[], here).verdict, Verdict::Ok);
        let known = evaluate(&[far(), seed("192.0.2.3:7400", &["192.0.2.3:7400"])], here);
        assert_eq!(known.verdict, Verdict::Ok);
        assert_eq!(
            known.found,
            "b:7400 is 192.0.2.2:7400 [2001:db8::2]:7400; 192.0.2.3:7400"
        );
        assert_eq!(evaluate(&[far(), unresolved("c:7400")], here).verdict, Verdict::Warning);
        assert_eq!(
            evaluate(&[unresolved("c:7400"), seed("d:7400", &[])], here).verdict,
            Verdict::Critical
        );
        assert_eq!(evaluate(&[far()], near).verdict, Verdict::Critical);
        assert_eq!(
            evaluate(&[seed("127.0.0.2:7400", &["127.0.0.2:7400"])], near).verdict,
            Verdict::Ok
        );
    }

    #[tokio::test]
    async fn literal_addresses_need_no_lookup() {
        let finding = check(&["127.0.0.1".to_owned()], "127.0.0.1:7401".parse().ok()).await;
        assert_eq!(finding.result(), (Verdict::Ok, "127.0.0.1:7400"));
    }
}
