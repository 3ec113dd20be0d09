//! The streams of a mesh with their problems, as a node lists them.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// A row of `GET /v1/streams`: a stream or a bucket. Its figures are missing if it cannot be used.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ListedStream<Settings = Copies, Voting = Failover, Problem = StreamProblem> {
    pub stream: String,
    /// Its name as a bucket, if it is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// The node that keeps it.
    pub home: String,
    /// The nodes that keep a copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<String>,
    /// Whether it goes on by itself when its home is lost, and its voters.
    pub failover: Option<Voting>,
    /// Whether its copies follow the size of the mesh, because nobody has chosen a number.
    #[serde(default)]
    pub default_copies: bool,
    /// What a JetStream client has forbidden.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<String>,
    pub created_at: Option<Timestamp>,
    #[serde(flatten)]
    pub settings: Settings,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<u64>,
    /// `None` for a stream without copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_copies: Option<u64>,
    /// `None` for a stream that refuses nothing at a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_used: Option<f64>,
    /// Why there are no figures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// What an operator has to look at, the most urgent first.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

/// The one setting of a stream that readers of the list need.
#[derive(Debug, Clone, Deserialize)]
pub struct Copies {
    #[serde(default)]
    pub copies: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Failover {
    pub on: bool,
    pub words: String,
    pub term: u64,
    pub voters: Vec<Voter>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Voter {
    pub node: String,
    pub state: String,
}

/// Such as `a home, b current, c away`.
pub fn states(voters: &[Voter]) -> String {
    let states = voters.iter().map(|Voter { node, state }| format!("{node} {state}"));
    states.collect::<Vec<_>>().join(", ")
}

/// A problem of a stream. Later releases may have further kinds and levels.
#[derive(Debug, Clone, Deserialize)]
pub struct StreamProblem {
    pub kind: String,
    level: String,
    pub words: String,
    pub remedy: String,
}

impl ListedStream {
    /// `stream` or `bucket`, and its name as that.
    pub fn known_as(&self) -> (&'static str, &str) {
        match &self.bucket {
            Some(bucket) => ("bucket", bucket),
            None => ("stream", &self.stream),
        }
    }

    /// Its problems, the most urgent first. For some errors, a node only says why the stream cannot be used.
    pub fn problems(&self) -> Vec<StreamProblem> {
        let (kind, name) = self.known_as();
        match &self.problem {
            Some(why) if self.problems.is_empty() => vec![StreamProblem {
                kind: "failed".to_owned(),
                level: "critical".to_owned(),
                words: format!("the {kind} {name} cannot be used: {why}"),
                remedy: format!("see the log of {}", self.home),
            }],
            _ => self.problems.clone(),
        }
    }
}

impl StreamProblem {
    pub fn is_critical(&self) -> bool {
        self.level != "warning"
    }
}
