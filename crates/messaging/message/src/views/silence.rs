//! Silences: times in which some alerts call nobody.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Selector;
use crate::{NodeId, Timestamp, named};

/// The request for a silence.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewSilence {
    /// The alerts that it holds back. It must not be empty.
    pub select: Selector,
    /// How long it lasts: 1 s to 30 days.
    pub duration: Duration,
    /// Why, for others who see it: 1 to 512 bytes.
    pub reason: String,
    /// When it begins, within 30 days. `None`: at once.
    pub starts_at: Option<Timestamp>,
    /// Whether it also takes the selected backends out of their balancers.
    pub maintenance: bool,
}

impl NewSilence {
    /// A silence that begins at once.
    pub fn new(select: Selector, duration: Duration, reason: impl Into<String>) -> Self {
        Self {
            select,
            duration,
            reason: reason.into(),
            starts_at: None,
            maintenance: false,
        }
    }

    /// Lets it begin later.
    #[must_use]
    pub fn starting_at(mut self, time: Timestamp) -> Self {
        self.starts_at = Some(time);
        self
    }

    /// Lets it take its hosts, or their selected services, out of their balancers. It must select hosts or tags, and no keys.
    #[must_use]
    pub fn for_maintenance(mut self) -> Self {
        self.maintenance = true;
        self
    }
}

named! {
    /// Whether a silence holds.
    #[non_exhaustive]
    pub enum SilenceState {
        /// It holds.
        Active = "active",
        /// It begins later.
        Pending = "pending",
        /// Its time is over, or somebody has ended it.
        Ended = "ended",
    }
}

/// While a silence holds, its alerts are not sent to on-call services, and do not escalate.
///
/// Nodes also share and store this JSON: a new field needs a default, and none may be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Silence {
    /// Identifies it in the mesh.
    pub id: String,
    /// Its state when the node answered.
    pub state: SilenceState,
    /// The alerts that it holds back.
    pub select: Selector,
    /// Why it was made.
    pub reason: String,
    /// The principal that has made it.
    pub created_by: String,
    /// When it was made.
    pub created_at: Timestamp,
    /// When it begins.
    pub starts_at: Timestamp,
    /// When it ends, or has ended.
    pub ends_at: Timestamp,
    /// The principal that has ended it before its time.
    pub ended_by: Option<String>,
    /// Whether the selected backends are out of their balancers while it holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
}

impl Silence {
    /// A start in the past shortens the silence, so that it ends when its maker expects.
    #[doc(hidden)]
    pub fn new(id: String, new: NewSilence, by: &str, now: Timestamp) -> Self {
        let starts_at = new.starts_at.unwrap_or(now);
        Self {
            id,
            state: if starts_at > now {
                SilenceState::Pending
            } else {
                SilenceState::Active
            },
            select: new.select,
            reason: new.reason,
            created_by: by.to_owned(),
            created_at: now,
            starts_at: starts_at.max(now),
            ends_at: starts_at.after(new.duration),
            ended_by: None,
            maintenance: new.maintenance,
        }
    }

    /// Its state at a time. A start "at once" and an end by a person also count where the clock is behind.
    #[doc(hidden)]
    pub fn state_at(&self, now: Timestamp) -> SilenceState {
        if self.ended_by.is_some() || now >= self.ends_at {
            SilenceState::Ended
        } else if self.starts_at > self.created_at.max(now) {
            SilenceState::Pending
        } else {
            SilenceState::Active
        }
    }
}

/// A silence that was just made or ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SilenceChange {
    /// The silence as it is now.
    #[serde(flatten)]
    pub silence: Silence,
    /// Nodes that have not confirmed the change. They learn of it when they are back.
    pub missing: Vec<NodeId>,
    /// Why the silence may not do what is expected, such as a node that has not confirmed it.
    pub warnings: Vec<String>,
}

impl From<Silence> for SilenceChange {
    fn from(silence: Silence) -> Self {
        Self {
            silence,
            missing: Vec::new(),
            warnings: Vec::new(),
        }
    }
}
