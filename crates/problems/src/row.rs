//! What the table says about one kind of problem.

use std::time::Duration;

use bellwether_message::Severity;
use serde_json::{Map, Value};

use crate::Kind;

/// How a problem ends. None ends by age, an acknowledgement or a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Course {
    /// When a node sees it end, or its subject is removed.
    Condition,
    /// When a person resolves it: it has happened, and cannot be undone.
    Event,
}

/// What has a problem. That decides which nodes can see it end, and whether it ends with a forgotten node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum About {
    /// The reporting node, whose name begins the subject. No other node sees the problem, and it ends with that node.
    OwnNode,
    /// A program that uses the reporting node. No other node sees the problem, and it ends with that node.
    Client,
    /// The member that the subject names. Other nodes see the problem, too, and it ends with that member.
    Member,
    /// Something of the whole mesh, such as a stream. The problem outlasts every node.
    Mesh,
}

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// How the problem ends.
    pub course: Course,
    /// What has the problem.
    pub about: About,
    /// The severity of its alert, unless the source finds the problem more or less urgent.
    pub severity: Severity,
    /// A field in the context of its alert. It tells that alert from a program's alert of the same type.
    pub mark: &'static str,
    /// How long a condition holds before it has an alert, with default settings. It also applies after a resolution.
    pub delay: Duration,
    /// The kinds from which it can follow. It pages nobody while it only follows from them.
    pub explained_by: &'static [Kind],
    /// What to do, where the problem itself does not say it.
    pub remedy: &'static str,
    /// The anchor of its section in the runbooks.
    pub runbook: &'static str,
}

impl Row {
    pub(crate) const fn new(course: Course, about: About, severity: Severity, mark: &'static str) -> Self {
        Self {
            course,
            about,
            severity,
            mark,
            delay: Duration::ZERO,
            explained_by: &[],
            remedy: "",
            runbook: "",
        }
    }

    pub(crate) const fn after_seconds(self, seconds: u64) -> Self {
        let delay = Duration::from_secs(seconds);
        Self { delay, ..self }
    }

    pub(crate) const fn explained_by(self, explained_by: &'static [Kind]) -> Self {
        Self { explained_by, ..self }
    }

    pub(crate) const fn remedy(mut self, runbook: &'static str, remedy: &'static str) -> Self {
        (self.runbook, self.remedy) = (runbook, remedy);
        self
    }
}

impl Kind {
    /// The key of the alert about this subject.
    pub fn key(self, subject: &str) -> String {
        format!("{self}:{subject}")
    }

    /// The kind of an alert that a node has raised itself. `None` for the alert of a program, whatever its type.
    pub fn of_alert(key: &str, reporter: &str, context: &Map<String, Value>) -> Option<Self> {
        let (alert_type, subject) = key.split_once(':')?;
        let kind = Self::from_name(alert_type)?;
        let row = kind.row();
        let has_own_subject = row.about != About::OwnNode || subject.split(':').next() == Some(reporter);
        (has_own_subject && context.contains_key(row.mark)).then_some(kind)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_alert_of_a_program_has_no_kind_even_with_the_type_of_one() {
        for (key, context, kind) in [
            ("node_failure:b", json!({"epoch": 3}), Some(Kind::NodeFailure)),
            ("node_failure:b", json!({"node": "b"}), None),
            ("disk_slow:a", json!({"node": "a"}), Some(Kind::DiskSlow)),
            ("disk_slow:nas", json!({"node": "nas"}), None),
            ("payout", json!({}), None),
        ] {
            assert_eq!(Kind::of_alert(key, "a", context.as_object().unwrap()), kind, "{key}");
        }
    }
}
