//! The table of operations and their rights, as users read it, for the tests that try it in each protocol.

use bellwether_access::{Grant, Permission};

use crate::table::rows;

/// The page with the table.
pub const PAGE: &str = include_str!("../../crates/manual/reference/rights.md");
const RIGHTS: [&str; 8] = [
    "publish",
    "receive",
    "request",
    "silence",
    "tokens",
    "look",
    "administer",
    "administer_endpoints",
];
/// The subjects of the requests of JetStream.
const REQUESTS: &str = "events:$nats:$JS:*";

/// A column of the table.
#[derive(Debug, Clone, Copy)]
pub enum Protocol {
    /// Methods and paths.
    Http,
    /// Values of `op`.
    WebSocket,
    /// Events.
    Phoenix,
    /// Operations, and requests of JetStream.
    Nats,
}

/// One way to carry out an operation.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The first column.
    pub operation: &'static str,
    /// The request, as the table writes it.
    pub request: &'static str,
    needs: &'static str,
}

/// All entries in the column of a protocol.
pub fn entries(protocol: Protocol) -> Vec<Entry> {
    let (_, table) = PAGE.split_once("| NATS |\n").expect("the page has the table");
    let (table, _) = table.split_once("\n\n").expect("text follows the table");
    let of_row = |[_, operation, needs, columns @ .., _]: [&'static str; 8]| {
        let requests = columns[protocol as usize].split('`').skip(1).step_by(2);
        requests.map(move |request| Entry {
            operation,
            request,
            needs,
        })
    };
    rows(table).skip(1).flat_map(of_row).collect()
}

impl Entry {
    /// Grants to try, each with whether it is enough: first all rights but a needed one, then only the needed ones.
    pub fn attempts(&self) -> Vec<(Grant, bool)> {
        let needs = self.needs.split(" + ").filter(|need| *need != "no right");
        let needs: Vec<Vec<&str>> = needs
            .map(|need| need.trim_matches(['(', ')']).split(" or ").collect())
            .collect();
        assert!(needs.iter().flatten().all(|right| RIGHTS.contains(right)), "{self:?}");
        let lacking = needs.iter().map(|need| (grant(|right| !need.contains(&right)), false));
        let choices = needs.iter().map(Vec::len).max().unwrap_or(1);
        let enough = (0..choices).map(|nth| {
            let is_chosen = |right: &str| needs.iter().any(|need| need[nth % need.len()] == right);
            (grant(is_chosen), true)
        });
        lacking.chain(enough).collect()
    }
}

/// A grant with these rights of the table, for all topics. It always includes the subject `r`, for NATS replies.
fn grant(has: impl Fn(&str) -> bool) -> Grant {
    let topics = |groups: &[(bool, &[&str])]| -> Vec<Permission> {
        let chosen = groups
            .iter()
            .filter(|(is_chosen, _)| *is_chosen)
            .flat_map(|(_, topics)| *topics);
        chosen.map(|topic| topic.parse().expect("it is a permission")).collect()
    };
    let all = &["*", "security:*", "audit:*"];
    Grant {
        allow_publish: topics(&[
            (has("publish"), all),
            (has("silence"), &["alerts:$silences"]),
            (has("tokens"), &["events:$tokens"]),
            (has("request"), &[REQUESTS]),
        ]),
        deny_publish: topics(&[(!has("request"), &[REQUESTS])]),
        allow_subscribe: topics(&[(has("receive"), all), (true, &["events:$nats:r"])]),
        deny_subscribe: Vec::new(),
        look: has("look"),
        administer: has("administer"),
        administer_endpoints: has("administer_endpoints"),
    }
}

/// A grant with all rights.
pub fn all_rights() -> Grant {
    grant(|_| true)
}
