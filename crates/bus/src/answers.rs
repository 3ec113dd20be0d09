//! The result of a request to many hosts.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::NodeId;

use crate::{Message, Unanswered};

/// What the hosts have answered to [`request_all`](crate::Bus::request_all).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Answers<T> {
    /// The first reply of each selected host, in the order of their arrival.
    pub replies: Vec<Message<T>>,
    /// The other selected hosts, by name.
    pub unanswered: BTreeMap<String, Unanswered>,
    /// Hosts that have replied meanwhile, although the request was not meant for them. A node of 0.9.0 withholds no request.
    pub unselected: BTreeSet<NodeId>,
    /// Whether the node is cut off or has not joined its mesh yet, so that it may not know all selected hosts.
    pub may_lack_hosts: bool,
}

impl<T> Answers<T> {
    /// Whether all selected hosts have replied, and no other.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) -> Result<(), Box<dyn std::error::Error>> {
    /// let answers = bus.request_all::<bool>(&Hosts::all(), "cache:clear", &()).await?;
    /// assert!(answers.is_complete(), "{:?}", answers.unanswered);
    /// # Ok(()) }
    /// ```
    pub fn is_complete(&self) -> bool {
        self.unanswered.is_empty() && self.unselected.is_empty() && !self.may_lack_hosts
    }
}
