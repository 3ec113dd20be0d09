//! Turns the reports about the reach of a subscription into items.

use bellwether_message::NodeId;

use crate::Error;

/// The nodes that a subscription knows to be away.
#[derive(Debug, Default)]
pub struct Absences {
    nodes: Vec<NodeId>,
    is_cut_off: bool,
}

impl Absences {
    /// The item for a report, if that is news.
    pub fn on_report(&mut self, nodes: Vec<NodeId>, is_cut_off: bool) -> Option<Error> {
        if nodes == self.nodes && is_cut_off == self.is_cut_off {
            return None;
        }
        self.nodes.clone_from(&nodes);
        self.is_cut_off = is_cut_off;
        Some(match nodes.is_empty() && !is_cut_off {
            true => Error::AllBack,
            false => Error::Away { nodes, is_cut_off },
        })
    }
}
