//! Confirmations: which nodes must have a message before its publisher continues.

use std::fmt;
use std::str::FromStr;

use crate::codec::{Decode, Encode};

/// The nodes that must have a message before its publisher continues. Written `none`, `local`, `all` or a number, on
/// every listener.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "crate::codec::bincode")]
pub enum Confirm {
    /// No node: the publisher need not even wait for a response.
    None,
    /// The node that the message is published through.
    #[default]
    Local,
    /// Every member of the zone that wants the message. One that is down or unreachable counts if it wanted the topic, or if that
    /// is unknown. A node that has not joined its mesh confirms nothing.
    All,
    /// This many of the peers that want the message.
    Peers(usize),
}

impl FromStr for Confirm {
    type Err = ConfirmTextError;

    fn from_str(text: &str) -> Result<Self, ConfirmTextError> {
        match text {
            "none" => Ok(Self::None),
            "local" => Ok(Self::Local),
            "all" => Ok(Self::All),
            number => number.parse().map(Self::Peers).map_err(|_| ConfirmTextError),
        }
    }
}

impl fmt::Display for Confirm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::Local => f.write_str("local"),
            Self::All => f.write_str("all"),
            Self::Peers(count) => count.fmt(f),
        }
    }
}

/// Text that is not a valid [`Confirm`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("write none, local, all or a number of peers")]
pub struct ConfirmTextError;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirm_survives_a_text_round_trip() {
        for confirm in [Confirm::None, Confirm::Local, Confirm::All, Confirm::Peers(2)] {
            assert_eq!(confirm.to_string().parse(), Ok(confirm));
        }
        assert_eq!("some".parse::<Confirm>(), Err(ConfirmTextError));
    }
}
