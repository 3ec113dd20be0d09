//! Processes: the epochs of the nodes, from start to end.

use super::moment::Moment;
use super::names::FastMap;
use super::view::View;

/// All epochs of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    list: Vec<Process>,
    by_epoch: FastMap<(usize, u64), usize>,
    /// The processes of each node, in the order of their starts.
    by_node: FastMap<usize, Vec<usize>>,
}

/// One epoch of one node.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) node: usize,
    pub(crate) epoch: u64,
    pub(crate) start: Moment,
    pub(crate) end: Option<Ending>,
    pub(crate) killed: bool,
    /// Whether it started without the data directory of the epoch before it.
    pub(crate) has_forgotten: bool,
    /// Index of the `exit` event, and the exit code.
    pub(crate) exit: Option<(usize, Option<i32>)>,
    pub(crate) view: View,
}

/// When and how a node ended.
#[derive(Debug)]
pub(crate) struct Ending {
    pub(crate) moment: Moment,
    pub(crate) kind: EndKind,
}

/// How a node ended.
#[derive(Debug)]
pub(crate) enum EndKind {
    /// The process stopped cleanly: all the peers it saw have confirmed everything, except the `unconfirmed`.
    Stopped {
        unconfirmed: Vec<usize>,
        /// The peers it saw, with their epochs; `None` if it never reported any.
        seen: Option<Vec<(usize, u64)>>,
    },
    /// The process was killed or crashed: messages not yet sent are lost.
    Dead,
}

impl Process {
    pub(crate) fn ended_by(&self, t: u64) -> bool {
        self.end.as_ref().is_some_and(|end| end.moment.t <= t)
    }

    /// Whether it had ended at `quiet`, or ever, if the run has no `quiet`.
    pub(crate) fn ended_before(&self, quiet: Option<Moment>) -> bool {
        let end = self.end.as_ref();
        end.is_some_and(|end| quiet.is_none_or(|quiet| end.moment.at < quiet.at))
    }

    /// Whether this node stopped cleanly and the other had confirmed everything. Epoch 0 stands for any epoch of the
    /// other.
    ///
    /// Where two nodes run under the same id, a confirmation by one does not count for the other.
    pub(crate) fn handed_over_to(&self, (node, epoch): (usize, u64), has_views: bool) -> bool {
        match &self.end {
            Some(Ending {
                kind: EndKind::Stopped { unconfirmed, seen },
                ..
            }) => {
                let saw = match seen {
                    Some(seen) => seen
                        .iter()
                        .any(|(other, seen)| *other == node && (*seen == epoch || *seen == 0 || epoch == 0)),
                    None => !has_views,
                };
                node == self.node || (saw && !unconfirmed.contains(&node))
            }
            _ => false,
        }
    }
}

impl Processes {
    /// Adds a started epoch. Returns the highest earlier epoch of the node as an error if the new one is not above it.
    pub(crate) fn begin(&mut self, node: usize, epoch: u64, start: Moment) -> Result<(), u64> {
        let earlier = self.by_node.entry(node).or_default();
        let highest = earlier.iter().map(|process| self.list[*process].epoch).max();
        self.list.push(Process {
            node,
            epoch,
            start,
            end: None,
            killed: false,
            has_forgotten: false,
            exit: None,
            view: View::default(),
        });
        let process = self.list.len() - 1;
        earlier.push(process);
        self.by_epoch.insert((node, epoch), process);
        match highest {
            Some(highest) if highest >= epoch => Err(highest),
            _ => Ok(()),
        }
    }

    /// Finds a node's epoch. Epoch 0 finds the one that is running, or else the last.
    pub(crate) fn find(&self, node: usize, epoch: u64) -> Option<usize> {
        if epoch != 0 {
            return self.by_epoch.get(&(node, epoch)).copied();
        }
        let processes = self.by_node.get(&node)?;
        let running = processes
            .iter()
            .rev()
            .find(|process| self.list[**process].end.is_none());
        running.or(processes.last()).copied()
    }

    pub(crate) fn end(&mut self, process: usize, moment: Moment, kind: EndKind) {
        self.list[process].end.get_or_insert(Ending { moment, kind });
    }

    pub(crate) fn get(&self, process: usize) -> &Process {
        &self.list[process]
    }

    pub(crate) fn get_mut(&mut self, process: usize) -> &mut Process {
        &mut self.list[process]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Process> {
        self.list.iter()
    }

    /// The nodes that have not ended.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Process> {
        self.list.iter().filter(|process| process.end.is_none())
    }

    /// Whether a newer epoch of the same node was running at `quiet`, with the data directory of this one.
    pub(crate) fn is_remembered(&self, process: &Process, quiet: Moment) -> bool {
        let all = self.by_node.get(&process.node).into_iter().flatten();
        let mut later = all
            .map(|other| &self.list[*other])
            .filter(|other| other.start.at > process.start.at);
        self.has_successor(process, quiet) && !later.any(|other| other.has_forgotten)
    }

    /// Whether a newer epoch of the same node was running at `quiet`.
    pub(crate) fn has_successor(&self, process: &Process, quiet: Moment) -> bool {
        let newest = self.by_node.get(&process.node).and_then(|processes| processes.last());
        newest.is_some_and(|newest| {
            let newest = &self.list[*newest];
            newest.epoch > process.epoch && newest.start.at < quiet.at && !newest.ended_before(Some(quiet))
        })
    }
}
