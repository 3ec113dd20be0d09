//! The answer to "what is wrong?".

use std::fmt;

use bellwether_message::{NodeId, Severity, Timestamp};
use serde::Serialize;

use crate::{Check, Kind, Problem, WHOLE_MESH};

/// All that is wrong in a mesh.
#[derive(Debug, Default, Serialize)]
pub struct Judgement {
    /// Causes before what follows from them, and then the most severe first.
    pub problems: Vec<Judged>,
    /// The members of the zone.
    pub members: MemberCount,
}

/// How many members answer the node that was asked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct MemberCount {
    /// The members that answer, with the node itself.
    pub up: usize,
    /// Also the lasting members that are absent, until they are forgotten.
    pub all: usize,
}

/// A problem, with what its alert adds. It is displayed without its remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Judged {
    /// Its row in the table.
    pub kind: Kind,
    /// What has the problem.
    pub subject: String,
    /// The key that its alert has, or would have.
    pub key: String,
    /// `info` is a note: the mesh is well in spite of it.
    pub severity: Severity,
    /// The check of `doctor` that names it.
    pub check: Check,
    /// One line for people to read.
    pub words: String,
    /// What to do.
    pub remedy: String,
    /// The nodes that have the problem.
    pub nodes: Vec<NodeId>,
    /// When it began, if that is known.
    pub since: Option<Timestamp>,
    /// The id of its alert, if it has one.
    pub alert_id: Option<String>,
    /// Who works on it.
    pub acknowledged_by: Option<String>,
    /// If its alert is silenced: `silenced`, or `silenced on HOSTS` if other hosts have the problem, too.
    pub silenced: Option<String>,
    /// The key of the listed problem from which it follows, or of which it is a part.
    pub follows: Option<String>,
}

impl Judged {
    /// The remedy, unless that of its cause is enough. A stream may need further steps if its home does not return.
    /// But refused nodes run, and go on with their streams, so these must not be moved as lost.
    pub fn own_remedy(&self) -> Option<&str> {
        let may_be_lost = |cause: &str| self.check == Check::Streams && cause != Kind::NodeTooOld.key(WHOLE_MESH);
        let is_needed = self.follows.as_deref().is_none_or(may_be_lost);
        is_needed.then_some(self.remedy.as_str())
    }
}

impl From<Problem> for Judged {
    fn from(problem: Problem) -> Self {
        let row = problem.kind.row();
        let unchecked = Check::from_name(&problem.subject).filter(|_| problem.kind == Kind::NotChecked);
        Self {
            kind: problem.kind,
            key: problem.key(),
            severity: problem.severity,
            check: unchecked.unwrap_or(row.check),
            remedy: problem.advice(),
            subject: problem.subject,
            words: problem.words,
            nodes: problem.nodes,
            since: None,
            alert_id: None,
            acknowledged_by: None,
            silenced: None,
            follows: None,
        }
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words)?;
        if let Some(cause) = &self.follows {
            let relation = if self.kind == Kind::UnitFailing {
                "part of"
            } else {
                "follows from"
            };
            write!(f, " ({relation} {cause})")?;
        }
        if let Some(silenced) = &self.silenced {
            write!(f, " ({silenced})")?;
        }
        match &self.acknowledged_by {
            Some(person) => write!(f, " ({person} is on it)"),
            None => Ok(()),
        }
    }
}
