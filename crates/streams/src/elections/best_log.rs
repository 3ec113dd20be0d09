//! The log with which a new home goes on: the best one among the votes, or its own if an operator accepts a loss.

use std::sync::Arc;

use bellwether_message::NodeId;
use tokio::time::timeout;

use super::{Elections, MAJORITY_WITHIN};
use crate::copies::{CopyError, Source, Voted};
use crate::requests::MoveError;
use crate::rules::election::{self, TERMS_AFTER_LOSS, Vote, next_term};
use crate::rules::{Cut, Definition, StreamId};

impl Elections {
    /// Gives the files of this node the best log among the votes, with the purges of all, and makes them those of the home
    /// in `term`. Returns its last number and where it is from; `None` if the copy of this node cannot be continued by it.
    pub(super) async fn take_best_log(
        self: &Arc<Self>,
        stream: &Definition,
        term: u64,
        voted: Vec<(NodeId, Voted)>,
    ) -> Result<Option<(u64, NodeId)>, CopyError> {
        let (id, own) = (stream.id, self.node.own());
        let voted = voted
            .into_iter()
            .map(|(node, vote)| (Source::new(node, vote.surveyed, vote.state), vote.has_own_groups));
        let mut voted: Vec<(Source, bool)> = voted.collect();
        // A copy from an old backup would bring back what forgotten purges have removed.
        let forgotten = voted.iter().map(|(of, _)| of.offer.removed.erasures.forgotten).max();
        voted.retain(|(of, _)| Some(of.surveyed.rewritten.erased) >= forgotten);
        let of_node = |node: &NodeId| voted.iter().map(|(of, _)| of).find(|of| of.offer.node == *node);
        let Some(mine) = of_node(own) else { return Ok(None) };
        let votes = voted.iter().map(|(of, _)| Vote {
            node: of.offer.node.clone(),
            standing: of.surveyed.standing,
            last: of.offer.log.last.max(of.offer.removed.through()),
        });
        let votes: Vec<Vote> = votes.collect();
        let best = election::best(stream, own, &votes).and_then(|best| Some((of_node(&best.node)?, best.last)));
        let (source, last) = best.ok_or_else(|| CopyError::failed("too few voters have voted for it"))?;

        let mut removed = mine.offer.removed.clone();
        for (other, _) in &voted {
            if !removed.covers(&other.offer.removed) {
                removed.extend(other.offer.removed.purges());
            }
            removed.erasures.raise(other.offer.removed.erasures);
        }
        let progress = voted.iter().filter_map(|(of, _)| of.state.progress.clone());
        let progress = progress.max_by_key(|progress| progress.order());
        // The progress of work groups is sorted with the most recent last. A former home that votes without the present
        // progress of its groups has only older progress than its holders, so it comes before them.
        let mut by_groups: Vec<_> = voted.iter().collect();
        by_groups.sort_by_key(|(of, has_own_groups)| {
            (
                of.surveyed.standing.copied_in,
                *has_own_groups,
                of.offer.node != stream.home,
                of.state.groups_change,
            )
        });
        let groups = by_groups.into_iter().filter_map(|(of, _)| of.state.groups.clone());
        let groups = Some(self.groups.inherit(id, groups.collect()));
        let session = (id, mine.surveyed.session);
        // If this node has the best log and all purges, nothing is cut or fetched, so its copy keeps its index.
        if source.offer.node != *own || removed != mine.offer.removed {
            let cut = Cut {
                last: mine.offer.log.agreed_with(&source.offer.log),
                empties: false,
            };
            // This node cannot win if its copy would have to be begun again: a new copy gets a new id, and is no voter.
            let lacks_beginning = mine.offer.log.lacks_beginning_of(&source.offer.log, removed.through());
            if lacks_beginning || !mine.surveyed.fits(cut, last, removed.erasures) {
                return Ok(None);
            }
            self.copies
                .fetch(session, cut, source, (&removed, progress.clone(), None))
                .await?;
        }
        let becoming = self.copies.in_session(session, move |files, _, _| {
            // Damaged parts of the source's log are left out and mended later, but the end of the log must be here.
            let has_all = files.end() >= last;
            has_all.then(|| files.become_home(term, progress, groups)).transpose()
        });
        let has_all = becoming.await?.is_some();
        Ok(has_all.then(|| (last.max(removed.through()), source.offer.node.clone())))
    }

    /// Makes this node the only voter and the home of a stream, with the copy that it has.
    pub(crate) async fn go_on_alone(self: &Arc<Self>, id: StreamId) -> Result<Definition, MoveError> {
        let (stream, own) = (self.directory.latest(id).await?, self.node.own());
        let failed = |err: CopyError| MoveError::Failed(err.to_string());
        let mine = self.poll(own, &stream).await.map_err(failed)?;
        if !mine.serves && !mine.is_whole {
            let why = match stream.holders.is_empty() {
                true => "it has no copies: start its home, or delete the stream and restore a backup".to_owned(),
                false => format!("`{own}` has no complete copy of it: name one of the `holders` that is running"),
            };
            return Err(MoveError::Failed(why));
        }
        let running = self.node.running();
        let others = stream.holders.iter().chain([&stream.home]);
        for node in others.filter(|node| *node != own && running.contains(*node)) {
            let other = timeout(MAJORITY_WITHIN, self.poll(node, &stream)).await;
            if other.is_ok_and(|other| {
                other.is_ok_and(|other| (other.serves || other.is_whole) && other.rank() > mine.rank())
            }) {
                return Err(MoveError::Failed(format!(
                    "`{node}` has a better copy than `{own}`: name that node"
                )));
            }
        }
        let (this, own) = (self.clone(), own.clone());
        let going_on = async move {
            // Keeps this node from standing for election meanwhile, which would end the session begun below.
            let _candidacy = this.hold(id).await;
            this.stop_serving(id).await?;
            let groups = this.groups.states(id, stream.term).filter(|_| stream.home == own);
            let surveyed = this.copies.begin_session(stream.clone()).await?;
            let term = next_term(&stream, [surveyed.standing]) + TERMS_AFTER_LOSS;
            let progress = this.groups.clone();
            let becoming = this.copies.in_session((id, surveyed.session), move |files, _, _| {
                let groups = groups.map(|own| progress.join(vec![files.groups(), own]));
                files.become_home(term, None, groups)?;
                Ok(files.end())
            });
            let alone = stream.moved(own, Vec::new(), becoming.await?).in_term(term);
            if !this.directory.store(alone.clone()).await.map_err(CopyError::failed)? {
                return Err(CopyError::failed("the stream was changed at the same time"));
            }
            tracing::error!(stream = %alone.name, "a stream goes on from its last copy: messages that were answered may be lost");
            Ok(alone)
        };
        self.node.complete(async move { going_on.await.map_err(failed) }).await
    }
}
