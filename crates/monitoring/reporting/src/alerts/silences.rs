//! Makes, lists and ends the silences of the mesh.

mod profiles;
mod verdicts;

use std::time::Duration;

use bellwether_mesh::records::register::Record;
use bellwether_message::NodeId;
use bellwether_message::views::{NewSilence, Selector, Silence, SilenceChange, SilenceState};
use serde_json::{Value, json};

use self::profiles::Departures;
pub(crate) use self::profiles::OwnProfile;
pub(crate) use self::verdicts::lost_with_zone;
pub(super) use self::verdicts::{Escalations, MergedHosts};
use crate::alerts::{AlertsPart, named};
use crate::audit::Change;
use crate::context::LivingMembers;
use crate::register::send_to_all;
use crate::register::team::{remove_expired_ends, remove_former_urls};
use crate::rules::silences::{SilenceError, admit, outdated};

/// Type of the resource on `audit`.
const SILENCE: &str = "silence";
/// How often old silences, and the profiles of hosts that have gone, are removed.
const PRUNE_EVERY: Duration = Duration::from_secs(60);

/// The silences of the mesh. Every node keeps all of them on disk. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Silences {
    pub(super) node: AlertsPart,
}

impl Silences {
    /// The silences that hold, then those that begin later, then those that have ended within five days.
    pub fn list(&self) -> Vec<Silence> {
        let (mut all, now) = (self.node.uses.read().silences.clone(), self.node.mesh_time());
        for silence in &mut all {
            silence.state = silence.state_at(now);
        }
        all.sort_by_key(|silence| (silence.state, silence.ends_at));
        all
    }

    /// Makes a silence, and waits for up to 2 s until the running nodes have stored it. `by` is recorded on `audit`.
    ///
    /// # Errors
    /// [`SilenceError::Invalid`] or [`SilenceError::TooMany`].
    pub async fn add(&self, new: NewSilence, by: &str) -> Result<SilenceChange, SilenceError> {
        let (node, now) = (&self.node, self.node.mesh_time());
        let silence = Silence::new(format!("{:016x}", rand::random::<u64>()), new.clone(), by, now);
        let changed = node.uses.change(|known| {
            admit(&new, &known.silences, now)?;
            let mut changed = known.remove_silences(&outdated(&known.silences, now), node);
            changed.extend(known.set_silence(&silence, node));
            Ok::<_, SilenceError>(changed)
        })?;
        node.audit(by, Change::between(SILENCE, &silence.id, &Value::Null, &json!(silence)));
        let mut change = confirm(node, silence, changed).await;
        change.warnings.extend(self.unknown_names(&new.select));
        Ok(change)
    }

    /// Ends a silence, and waits like [`add`](Self::add). A silence that has ended stays as it is.
    ///
    /// # Errors
    /// [`SilenceError::Unknown`].
    pub async fn end(&self, id: &str, by: &str) -> Result<SilenceChange, SilenceError> {
        let (node, now) = (&self.node, self.node.mesh_time());
        let before = self
            .list()
            .into_iter()
            .find(|silence| silence.id == id)
            .ok_or(SilenceError::Unknown)?;
        if before.state == SilenceState::Ended {
            return Ok(before.into());
        }
        let mut ended = before.clone();
        (ended.state, ended.ended_by) = (SilenceState::Ended, Some(by.to_owned()));
        (ended.starts_at, ended.ends_at) = (before.starts_at.min(now), now);
        let changed = Vec::from_iter(node.uses.change(|known| known.set_silence(&ended, node)));
        node.audit(
            by,
            Change::new(SILENCE, id, "end").values(&json!(before), &json!(ended)),
        );
        Ok(confirm(node, ended, changed).await)
    }

    /// Asks which running nodes are of a release without silences and routes.
    #[doc(hidden)]
    pub async fn earlier_nodes(&self) -> Vec<NodeId> {
        send_to_all(&self.node, Vec::new()).await.earlier_nodes
    }

    /// A warning about names that may be mistyped. They are not refused: programs and Prometheus use names of their own.
    fn unknown_names(&self, select: &Selector) -> Option<String> {
        let (profiles, members) = (
            self.node.uses.read().profiles.clone(),
            profiles::all_members(&self.node),
        );
        let services = || {
            profiles
                .values()
                .flat_map(|profile| &profile.services)
                .map(String::as_str)
        };
        let mut unknown = Selector::default();
        unknown.services.clone_from(&select.services);
        unknown
            .services
            .retain(|name| !Selector::default().service(name).matches_services(services()));
        unknown
            .hosts
            .extend(select.hosts.iter().filter(|host| !members.contains(*host)).cloned());
        if !profiles.values().any(|profile| select.matches_tags(&profile.tags)) {
            unknown.tags.clone_from(&select.tags);
        }
        (!unknown.is_empty()).then(|| format!("check the spelling: this node knows no {unknown}"))
    }
}

/// Has all nodes store the change of a silence, so that it holds for an alert that is raised right after the answer.
async fn confirm(node: &AlertsPart, silence: Silence, changed: Vec<Record>) -> SilenceChange {
    let (is_stored, unconfirmed) = tokio::join!(node.uses.store(), send_to_all(node, changed));
    let mut change = SilenceChange::from(silence);
    change.missing = unconfirmed.missing;
    if !change.missing.is_empty() {
        let missing = named(&change.missing);
        change.warnings.push(format!(
            "not confirmed by {missing}: a node that is away learns of the change when it is back"
        ));
    }
    if !is_stored {
        change
            .warnings
            .push(format!("the change is in force, but not on the disk of {}", node.id()));
    }
    change
}

/// Shares and stores the records, and removes those that are no longer needed.
pub(crate) fn spawn(node: &AlertsPart) {
    let (serving, pruning) = (node.uses.serve(node), prune(node.clone()));
    node.supervisor.spawn_forever("silences", async move {
        tokio::select! {
            biased;
            () = serving => {}
            () = pruning => {}
        }
    });
}

async fn prune(node: AlertsPart) {
    let (mut ticks, mut departures) = (node.interval(PRUNE_EVERY), Departures::default());
    loop {
        ticks.tick().await;
        let (gone, now) = (departures.check(&node), node.mesh_time());
        // A node that has just started has not compared its clock with the others yet.
        if node.uptime() < PRUNE_EVERY {
            continue;
        }
        if LivingMembers::of(&node).rank() == 0 {
            let changed = node.uses.change(|known| {
                let mut changed = known.remove_silences(&outdated(&known.silences, now), &node);
                changed.extend(gone.iter().filter_map(|host| known.set_profile(host, None, &node)));
                changed
            });
            node.uses.publish(changed, &node);
            node.uses.publish(remove_former_urls(&node.uses, &node), &node);
            node.uses.publish(remove_expired_ends(&node.uses, &node), &node);
        }
    }
}
