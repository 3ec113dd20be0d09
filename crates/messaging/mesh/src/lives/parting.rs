//! How a node tells the others that it goes, that all go, or that a member is gone for good.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::PublishedUntil;
use bellwether_message::{NodeId, ZoneName};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::life::{Life, MemberLife, Notice, Parting};
use bellwether_protocol::member::MemberState;
use futures_core::future::BoxFuture;
use serde_json::Value;

use super::notice_entry;
use super::notices::{correct_own_notice, drop_parted, learn_notices, stops_with_all, write_entries};
use crate::questions::Subject;
use crate::records::register::Record;
use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// Gives a node notices. Publishing them would not tell the sender when they have arrived.
const NOTICES: Subject<Vec<Record>, ()> = Subject::new("notices", Lane::Urgent).within(Duration::from_millis(500));
/// Asks a node to stop. Answered with whether its program does that.
const STOP: Subject<(), bool> = Subject::new("stop", Lane::Urgent).within(Duration::from_secs(3));

/// Why a member or a zone cannot be forgotten.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// No member has this name.
    #[error("`{node}` is no member of the mesh: `bellwether members` lists them")]
    Unknown {
        /// The name.
        node: NodeId,
    },
    /// The member runs, and may have data that no other node has.
    #[error(
        "`{node}` is running, or was a few seconds ago. If it has just been switched off or locked out, try again in ten \
         seconds. To retire a running node, run `bellwether leave --forget` there, which passes on its data"
    )]
    Runs {
        /// The member.
        node: NodeId,
    },
    /// The members that are down may be running, and this node may be the one that is cut off.
    #[error(
        "this node reaches {reached} other members of its zone, and {down} are down: they may be running without it. Run the \
         command at one of them. If they are gone for good, add `--force`, or forget each by its name"
    )]
    MayBeCutOff {
        /// Number of the other members of its zone that this node reaches.
        reached: usize,
        /// Number of members that would have been forgotten.
        down: usize,
    },
    /// No zone has this name.
    #[error("`{zone}` is no zone of the mesh: `bellwether members` lists them")]
    UnknownZone {
        /// The name.
        zone: ZoneName,
    },
    /// The zone runs, or has not been away for long enough to tell.
    #[error(
        "the zone `{zone}` has neither stopped nor is it unreachable: run `bellwether leave --forget` at its nodes"
    )]
    ZoneRuns {
        /// The zone.
        zone: ZoneName,
    },
    /// Only another zone can tell whether the zone runs.
    #[error("the zone `{zone}` was never reached from here, and may be running: forget it at a node of `{reached_by}`")]
    ZoneApart {
        /// The zone.
        zone: ZoneName,
        /// A zone that has reached it.
        reached_by: ZoneName,
    },
}

pub(super) fn notice_about(
    member: &MemberLife,
    parting: Parting,
    mesh: &Mesh,
    back_within: Option<Duration>,
) -> Notice {
    let since = mesh.shared.broker.timestamp();
    Notice {
        epoch: member.epoch,
        earlier: mesh.epochs_before(&member.node, member.epoch),
        published: mesh.published_by(&member.node, member.epoch),
        parting,
        since,
        behind_ms: Some(mesh.clock_behind().as_millis() as u64).filter(|ms| *ms > 0),
        back_by: back_within.map(|time| since.after(time)),
        address: member.address,
        may_vote: member.may_vote,
        zone: member.zone.clone(),
        version: mesh.version_of(&member.node, member.epoch),
    }
}

impl Mesh {
    pub(super) fn answer_partings(&self) {
        let weak = Arc::downgrade(&self.shared);
        let of_notices = weak.clone();
        self.answer(&NOTICES, move |records| {
            std::future::ready(of_notices.upgrade().map(|shared| learn_notices(&shared, records)))
        });
        self.answer(&STOP, move |()| {
            std::future::ready(
                weak.upgrade()
                    .map(|shared| shared.lives.stop_requested.send(true).is_ok()),
            )
        });
    }

    /// Writes and publishes notices at once. The result waits until the members that answer have them.
    fn tell(&self, notices: Vec<(NodeId, Option<Notice>)>, to: impl Fn(&NodeId) -> bool) -> BoxFuture<'static, ()> {
        self.tell_entries(notices.into_iter().map(notice_entry).collect(), to)
    }

    /// Like [`tell`](Self::tell), for any keys of the register.
    pub(super) fn tell_entries(
        &self,
        entries: Vec<(String, Option<Value>)>,
        to: impl Fn(&NodeId) -> bool,
    ) -> BoxFuture<'static, ()> {
        let records = write_entries(&self.shared, entries, self.shared.broker.timestamp());
        self.publish_notices();
        self.give(&records, self.linked_and_alive().into_iter().filter(to))
    }

    /// Sends records to nodes. The result waits until those that answer have them.
    fn give(&self, records: &Vec<Record>, nodes: impl Iterator<Item = NodeId>) -> BoxFuture<'static, ()> {
        let answers = self
            .ask_all(&NOTICES, nodes.filter(|_| !records.is_empty()), records)
            .all();
        Box::pin(async move { drop(answers.await) })
    }

    /// The other members that are alive, and can be asked.
    fn linked_and_alive(&self) -> Vec<NodeId> {
        let alive = self
            .members()
            .into_iter()
            .filter(|member| member.state == MemberState::Alive);
        let is_linked = |node: &NodeId| self.features(node).is_some();
        alive.map(|member| member.node).filter(is_linked).collect()
    }

    /// Tells the members that this node stops or retires. The result waits until those of its zone know it, so that of two
    /// nodes that go at the same time, at least one knows of the other. An earlier announcement of a stop stays.
    pub fn announce_parting(&self, parting: Parting, back_within: Option<Duration>) -> BoxFuture<'static, ()> {
        let (lives, own) = (&self.shared.lives, &self.shared.own);
        let member = self.lives().into_iter().find(|member| member.node == own.node);
        let Some(member) = member.filter(|member| !member.is_ephemeral) else {
            return Box::pin(std::future::ready(()));
        };
        let earlier = lives.notice_of(&own.node).filter(|earlier| {
            let is_final = matches!(
                earlier.parting,
                Parting::Stops | Parting::StopsWithAll | Parting::Retired
            );
            earlier.epoch == own.epoch && is_final && parting != Parting::Retired
        });
        let notice = earlier.unwrap_or_else(|| notice_about(&member, parting, self, back_within));
        *lives.intent.lock() = Some(notice.clone());
        let is_near = |node: &NodeId| in_other_zone(&self.shared, node).is_none();
        self.tell(vec![(own.node.clone(), Some(notice))], is_near)
    }

    /// Adds to the announced stop until when this node has published in each instance, and tells all members.
    pub(crate) fn tell_published(&self, published: Vec<Option<PublishedUntil>>) -> BoxFuture<'static, ()> {
        let notice = self.shared.lives.intent.lock().as_mut().map(|notice| {
            notice.published = published;
            (self.shared.own.node.clone(), Some(notice.clone()))
        });
        self.tell(Vec::from_iter(notice), |_| true)
    }

    /// Tells the members that this node no longer retires.
    pub fn cancel_retiring(&self) {
        let mut intent = self.shared.lives.intent.lock();
        intent.take_if(|notice| notice.parting == Parting::Retires);
        drop(intent);
        correct_own_notice(&self.shared);
    }

    /// Whether this node stops together with the whole mesh, so that its streams stay where they are.
    pub fn stops_with_all(&self) -> bool {
        stops_with_all(&self.shared)
    }

    /// Tells all members that the whole mesh stops, and then asks each of the others to stop. Returns those that go on
    /// running: their release or their program does not do that, or they do not answer.
    pub async fn stop_others(&self, back_within: Option<Duration>) -> Vec<NodeId> {
        let (own, able) = (&self.shared.own.node, self.linked_and_alive());
        let mut running = self.lives();
        running.retain(|member| member.life.runs());
        let stopping = running.iter().filter(|member| {
            !member.is_ephemeral && member.life == Life::Alive && (member.node == *own || able.contains(&member.node))
        });
        let notice = |member: &MemberLife| notice_about(member, Parting::StopsWithAll, self, back_within);
        let notices = stopping.map(|member| (member.node.clone(), Some(notice(member))));
        self.tell(notices.collect(), |_| true).await;
        let (stops, _) = self.ask_all(&STOP, able, &()).all().await;
        let others = running.into_iter().map(|member| member.node).filter(|node| node != own);
        others.filter(|node| stops.get(node) != Some(&true)).collect()
    }

    /// Waits until another node asks this one to [stop](Self::stop_others). It is told that this node does so only while
    /// this is awaited. Cancel safe.
    pub async fn stop_requested(&self) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.shared.lives.stop_requested.subscribe().wait_for(|is| *is).await;
    }

    /// Gives up all lasting members of this zone that are down. Returns their names.
    ///
    /// # Errors
    /// [`ForgetError::MayBeCutOff`], unless it `is_forced`.
    pub async fn forget_down(&self, is_forced: bool) -> Result<Vec<NodeId>, ForgetError> {
        let is_near = |member: &MemberLife| {
            let zones = member.zone.as_ref().zip(self.zone());
            zones.is_none_or(|(theirs, own)| theirs == own)
        };
        // Before the first join, the remembered members may all be running.
        let mut down = if self.has_joined() {
            self.lives()
        } else {
            self.witnessed_lives()
        };
        down.retain(|member| member.life == Life::Down && !member.is_ephemeral && is_near(member));
        let mut others = self.lives();
        others.retain(|member| member.life.runs() && member.node != self.shared.own.node);
        let reached = others.iter().filter(|member| is_near(member)).count();
        // From the smaller side of a cut, the healthy rest of the mesh looks just like lost hosts.
        let may_be_cut_off = others.is_empty() || down.len() > reached + 1;
        if may_be_cut_off && !down.is_empty() && !is_forced {
            let down = down.len();
            return Err(ForgetError::MayBeCutOff { reached, down });
        }
        let notice = |member: &MemberLife| notice_about(member, Parting::Forgotten, self, None);
        let notices = down.iter().map(|member| (member.node.clone(), Some(notice(member))));
        self.tell(notices.collect(), |_| true).await;
        drop_parted(&self.shared);
        Ok(down.into_iter().map(|member| member.node).collect())
    }

    /// Gives up a member that has stopped or is down. Succeeds if that was done before.
    ///
    /// # Errors
    /// [`ForgetError`]
    pub async fn forget(&self, node: &NodeId) -> Result<(), ForgetError> {
        let member = self.lives().into_iter().find(|member| member.node == *node);
        // A remembered member has no life if it has left, or is of another zone.
        let remembered = || {
            let mut known = self.shared.members.remembered().members().into_iter();
            known.find(|known| known.node == *node).map(MemberLife::remembered)
        };
        let unknown = || ForgetError::Unknown { node: node.clone() };
        let member = member.or_else(remembered).ok_or_else(unknown)?;
        if member.life.runs()
            || self
                .unlinked()
                .iter()
                .any(|other| other.node == *node && member.life != Life::Down)
        {
            return Err(ForgetError::Runs { node: node.clone() });
        }
        let notice = notice_about(&member, Parting::Forgotten, self, None);
        self.tell(vec![(node.clone(), Some(notice))], |_| true).await;
        drop_parted(&self.shared);
        Ok(())
    }
}
