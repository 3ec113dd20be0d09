//! What a node offers to its peers, as far as that depends on its settings or its state.
//!
//! A node names its features in its certificate, so both ends of a connection know them before the first frame. Other zones
//! learn them as bits, from a [listing](crate::zones::Listing).

use bellwether_message::codec::{Decode, Encode};

/// The names in certificates, each at the position of its bit. A new name comes last, and has lower-case letters, digits and `-`.
///
/// Nodes of 0.9.0 ask for all of them, and withhold from a peer whatever it does not name. So a node also announces the names
/// that are no [`Feature`].
const NAMES: [&str; 24] = [
    "skips-unknown",
    "gossip-changes",
    "copies",
    "work",
    "questions",
    "stream-copies",
    "key-ages",
    "stream-rewrites",
    "stream-backups",
    "stream-elections",
    "stream-votes",
    "queue-seats",
    "notices",
    "ephemeral",
    "large-meshes",
    "first-join",
    "kept-alerts",
    "tunnels",
    "carries",
    "history",
    "servers-first",
    "trends",
    "rests",
    "roll",
];

/// The bits of `copies` and `stream-copies`. Nodes of 0.9.0 give no copies to a node without them.
const KEEPS_COPIES: u32 = 1 << 2 | 1 << 5;
/// The bit of `roll`, which came with 0.9.0. The version of a program is no proof of its release: an embedding program can set it.
const SINCE_0_9: u32 = 1 << 23;

/// A role that only some nodes have. Its number is its position among the names in certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Has a disk that lasts, and may be a voter of streams.
    StreamVotes = 10,
    /// Comes and goes without notice, and keeps nothing for others. Others copy its feeds.
    Ephemeral = 13,
    /// Has started without remembered members, as a new or cloned host does.
    FirstJoin = 15,
    /// Accepts [tunnels](crate::carrying) on TCP.
    Carries = 18,
    /// Keeps [history](crate::history), and answers requests for it.
    History = 19,
    /// Holds copies of the trends of series in its history.
    Trends = 21,
}

impl Feature {
    const ALL: [Self; 6] = [
        Self::StreamVotes,
        Self::Ephemeral,
        Self::FirstJoin,
        Self::Carries,
        Self::History,
        Self::Trends,
    ];

    fn bit(self) -> u32 {
        1 << self as u8
    }
}

/// The features of a node, as far as this program knows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Features(u32);

impl Features {
    /// What a node of this release announces. `has` says which features it has.
    pub fn announced(has: impl Fn(Feature) -> bool) -> Self {
        let mut bits = (1 << NAMES.len()) - 1;
        for lacking in Feature::ALL.into_iter().filter(|feature| !has(*feature)) {
            bits &= !lacking.bit();
        }
        if has(Feature::Ephemeral) {
            bits &= !KEEPS_COPIES;
        }
        Self(bits)
    }

    /// Reads the names in a certificate. Unknown names are of later releases, and ignored.
    pub fn from_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let position_of = |name| NAMES.iter().position(|known| *known == name);
        let positions = names.into_iter().filter_map(position_of);
        Self(positions.fold(0, |bits, position| bits | 1 << position))
    }

    /// The names for a certificate.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let all = NAMES.into_iter().enumerate();
        all.filter_map(move |(position, name)| (self.0 & 1 << position != 0).then_some(name))
    }

    /// Whether the node has a feature.
    pub fn has(self, feature: Feature) -> bool {
        self.0 & feature.bit() != 0
    }

    /// Whether the node runs a release before 0.9.0, and so is [refused](crate::too_old).
    pub fn is_too_old(self) -> bool {
        self.0 & SINCE_0_9 == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacking(features: Features) -> Vec<&'static str> {
        Vec::from_iter(
            NAMES
                .into_iter()
                .filter(|name| features.names().all(|own| own != *name)),
        )
    }

    #[test]
    fn each_feature_has_its_own_name() {
        let names = Feature::ALL.map(|feature| NAMES[feature as usize]);
        assert_eq!(
            names,
            [
                "stream-votes",
                "ephemeral",
                "first-join",
                "carries",
                "history",
                "trends"
            ]
        );
    }

    /// The numbers are what a relay of 0.9.0 lists for such nodes.
    #[test]
    fn a_node_announces_all_that_0_9_0_asks_for() {
        use Feature::*;

        let server = Features::announced(|feature| matches!(feature, StreamVotes | History | Trends));
        assert_eq!(lacking(server), ["ephemeral", "first-join", "carries"]);
        assert_eq!(server, Features(0b1111_1011_0101_1111_1111_1111));

        let laptop = Features::announced(|feature| matches!(feature, Ephemeral | FirstJoin));
        assert_eq!(
            lacking(laptop),
            [
                "copies",
                "stream-copies",
                "stream-votes",
                "carries",
                "history",
                "trends"
            ]
        );
        assert_eq!(Features::from_names(laptop.names()), laptop);
    }

    #[test]
    fn a_node_without_a_roll_is_too_old_whatever_else_it_names() {
        let all = Features::announced(|_| true);
        assert!(!all.is_too_old() && !Features::announced(|_| false).is_too_old());
        assert!(Features::from_names(all.names().filter(|name| *name != "roll")).is_too_old());
        assert!(Features::from_names([]).is_too_old());
    }

    #[test]
    fn names_of_later_releases_are_ignored() {
        assert_eq!(
            Features::from_names(["of-later", "roll"]),
            Features::from_names(["roll"])
        );
    }
}
