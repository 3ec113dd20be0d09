//! Why no link to a seed or member is up, in words for the operator of this node.

use std::net::SocketAddr;

use crate::roster::MAX_MEMBERS;
use crate::too_old::UPGRADE_STEP;

/// The end of the advice about an address that does not answer.
const OR_CARRY: &str =
    " If they cannot, start the seeds with --carry. A first node is on loopback unless it has --listen";

/// Why a link is missing to or from the node at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialFailure {
    /// Nothing answered in time.
    NoAnswer,
    /// This host cannot send there, for instance because it has no IPv6. The error of the operating system.
    NoSocket(String),
    /// A node of this cluster answered, and has another secret.
    OtherSecret,
    /// A node of the cluster with this name answered.
    OtherCluster(String),
    /// A node answered that has another secret or belongs to another cluster. Its reply does not show which of them is
    /// the reason.
    Unrelated,
    /// The node has no capacity for a further handshake at present.
    Busy,
    /// The node has refused the link: the name of its reason.
    Refused(&'static str),
    /// This node's link is up, but the node there has not dialed back.
    NotDialedBack,
    /// The node is not in the zone for which it was dialed.
    OtherZone,
    /// The address now belongs to the node with this name, which is not known as a member.
    Stranger(String),
    /// The node runs a release before 0.9.0.
    TooOld,
}

/// Why a link is missing, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkProblem {
    /// Name of the problem in JSON.
    pub name: &'static str,
    /// The problem in words.
    pub text: String,
    /// Whether it may pass by itself, as when all nodes of a mesh start at the same time.
    pub may_pass: bool,
}

impl LinkProblem {
    /// The name of a seed has no address: `error` is the resolver's error.
    pub fn unresolved(error: String) -> Self {
        Self {
            name: "unresolved",
            text: format!("its name cannot be resolved: {error}"),
            may_pass: true,
        }
    }

    /// The problem behind a failed dial, for a node of `cluster` that advertises `own`.
    pub fn of_dial(address: SocketAddr, failure: &DialFailure, own: SocketAddr, cluster: &str) -> Self {
        let is_unreachable = matches!(
            failure,
            DialFailure::NoAnswer | DialFailure::NoSocket(_) | DialFailure::NotDialedBack
        );
        if is_unreachable && own.ip().is_loopback() && !address.ip().is_loopback() {
            return Self::loopback_only(format!(
                "this node advertises {own}, which other hosts cannot dial: set `listen` or `advertise` to an address \
                 of this host"
            ));
        }
        let (name, text) = match failure {
            DialFailure::NoAnswer => (
                "no_answer",
                format!("no answer from {address}: does a node run there, and do firewalls let UDP pass?{OR_CARRY}"),
            ),
            DialFailure::NoSocket(error) => ("no_socket", format!("this host cannot send to {address}: {error}")),
            DialFailure::OtherSecret => (
                "other_secret",
                format!("the node at {address} has another cluster secret"),
            ),
            DialFailure::OtherCluster(theirs) => (
                "other_cluster",
                format!("the node at {address} belongs to the cluster `{theirs}`, and this one to `{cluster}`"),
            ),
            DialFailure::Unrelated => (
                "unrelated",
                format!(
                    "the node at {address} has another cluster secret, or belongs to another cluster than `{cluster}`"
                ),
            ),
            DialFailure::OtherZone => (
                "other_zone",
                format!("the node at {address} is no longer in that zone: is `zone` set there?"),
            ),
            DialFailure::Stranger(node) => (
                "other_node",
                format!("{address} now belongs to `{node}`, which is no member: to join its mesh, name it as a seed"),
            ),
            DialFailure::Busy => (
                "busy",
                format!("the node at {address} is busy with the links of other nodes"),
            ),
            DialFailure::Refused("full") => (
                "full",
                format!(
                    "the mesh of the node at {address} has its maximum of {MAX_MEMBERS} members: for more, set `zone`"
                ),
            ),
            DialFailure::TooOld => (
                "unsupported_version",
                format!("the node at {address} runs a release before 0.9.0: {UPGRADE_STEP}"),
            ),
            DialFailure::Refused("unsupported_version") => (
                "unsupported_version",
                format!("the node at {address} has a version that cannot work with this one"),
            ),
            DialFailure::Refused(reason) => (*reason, format!("the node at {address} has refused the link: {reason}")),
            DialFailure::NotDialedBack => (
                "not_dialed_back",
                format!(
                    "the node at {address} does not reach this one at {own}: check `advertise`, and whether firewalls \
                     let UDP pass; behind NAT, start the seeds with --carry"
                ),
            ),
        };
        let is_lasting = matches!(
            failure,
            DialFailure::OtherSecret | DialFailure::OtherCluster(_) | DialFailure::Unrelated | DialFailure::TooOld
        );
        Self {
            name,
            text,
            may_pass: !is_lasting,
        }
    }

    /// Like [`of_dial`](Self::of_dial), for the address that a member advertises.
    pub fn of_member(address: SocketAddr, failure: &DialFailure, own: SocketAddr, cluster: &str) -> Self {
        let is_dialed = !matches!(failure, DialFailure::NotDialedBack);
        if is_dialed && address.ip().is_loopback() && !own.ip().is_loopback() {
            return Self::loopback_only(format!(
                "it advertises {address}, which other hosts cannot dial: set `listen` or `advertise` there to an \
                 address of its host"
            ));
        }
        Self::of_dial(address, failure, own, cluster)
    }

    /// The problem with an address that may be in another zone, to which no carrier leads.
    #[must_use]
    pub fn between_zones(mut self) -> Self {
        self.text.truncate(self.text.trim_end_matches(OR_CARRY).len());
        self
    }

    fn loopback_only(text: String) -> Self {
        Self {
            name: "loopback_only",
            text,
            may_pass: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_advertises_a_loopback_address_is_the_cause() {
        let [near, far] = ["127.0.0.1:7400", "192.0.2.1:7400"].map(|text| text.parse::<SocketAddr>().unwrap());
        let name = |address, failure: DialFailure, own| LinkProblem::of_dial(address, &failure, own, "c").name;
        for failure in [DialFailure::NoAnswer, DialFailure::NotDialedBack] {
            assert_eq!(name(far, failure, near), "loopback_only");
        }
        let of_member = LinkProblem::of_member(near, &DialFailure::NoAnswer, far, "c").text;
        assert!(of_member.starts_with("it advertises 127.0.0.1:7400"), "{of_member}");
        assert_eq!(name(far, DialFailure::NoAnswer, far), "no_answer");
        assert_eq!(name(near, DialFailure::NoAnswer, near), "no_answer");
        assert_eq!(name(far, DialFailure::OtherSecret, near), "other_secret");
    }

    #[test]
    fn a_problem_names_the_address_and_what_differs() {
        let address = "192.0.2.1:7400".parse().unwrap();
        let text = |failure| LinkProblem::of_dial(address, &failure, address, "ours").text;
        let other = text(DialFailure::OtherCluster("theirs".to_owned()));
        for word in ["192.0.2.1:7400", "`ours`", "`theirs`"] {
            assert!(other.contains(word), "{other}");
        }
        assert!(text(DialFailure::OtherSecret).contains("secret"));
        assert!(text(DialFailure::Refused("full")).contains("256"));
    }
}
