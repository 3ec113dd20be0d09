//! Answers the questions of other nodes about streams and their copies.

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Mesh, Raw};
use bellwether_message::Envelope;
use bytes::Bytes;
use serde::Serialize;

use super::{NewHome, Router};
use crate::backup::save_part;
use crate::copies::{
    COPY, Compare, CopyError, CopyQuestion, Elect, Fetch, IsWhole, Keep, Part, Poll, Rewrite, Stand, State, Survey,
    Update,
};
use crate::log::Waiting;
use crate::questions::{
    AcceptLoss, AllowAges, Append, AppendHead, Asks, Captured, CheckDisk, Create, Delete, Deleted, Figures, FiguresOf,
    Find, HandOver, Impaired, KeptBy, Known, MayGo, News, OrRefused, Outcomes, PageHead, Purge, PurgeDamaged, Question,
    Reached, Read, Refused, Reserve, STREAM, Save, Set, SetAnswer, TakeOver, Topics, WasHome, frame, split_head,
    unframe,
};
use crate::requests::{self, ReadStream, SetOutcome, StreamError};
use crate::rules::{Definition, StreamId, StreamName};

impl Router {
    /// Answers the questions of other nodes.
    pub(crate) fn answer_nodes(self: &Arc<Self>, mesh: &Mesh) {
        let this = Arc::downgrade(self);
        mesh.answer(&STREAM, move |question| {
            let this = this.upgrade();
            async move { this?.answer(&question).await }
        });
    }

    /// `None` refuses the question: the other node asks again, perhaps elsewhere.
    pub(super) async fn answer(self: &Arc<Self>, question: &Raw) -> Option<Raw> {
        let (question, messages) = unframe::<Question>(&question.0)?;
        let answer_to_set = |name: &StreamName, set: SetOutcome| {
            SetAnswer(set.is_new, self.directory.known(name).ok().flatten(), set.before)
        };
        match question {
            Question::Reserve(Reserve(name, id, home)) => reply::<Reserve>(self.directory.on_reserve(&name, id, home)),
            Question::Find(Find(name)) => reply::<Find>(self.directory.known(&name).ok().flatten()),
            Question::Known(Known(id)) => reply::<Known>(self.directory.by_id(id)),
            Question::Set(Set(name, wanted, is_known)) => {
                let is_there = !is_known || matches!(self.directory.known(&name), Ok(Some(_)));
                let set = match is_there {
                    true => self.serving.set_here(&name, None, wanted).await.map_err(Refused::from),
                    false => Err(Refused::Unknown),
                };
                reply::<Set>(set.map(|set| answer_to_set(&name, set)))
            }
            Question::Create(Create(name, wanted)) => {
                let set = self.set(&name, wanted, NewHome::Named).await;
                outcome::<Create, _>(set.map(|set| answer_to_set(&name, set)))
            }
            Question::AllowAges(AllowAges(id)) => outcome::<AllowAges, _>(self.serving.allow_ages(id).await),
            Question::WasHome(WasHome(name)) => {
                let was_home = self
                    .directory
                    .with_table(|table| table.definitions.was_home(self.node.own(), &name));
                reply::<WasHome>(was_home)
            }
            Question::Deleted(Deleted(name)) => {
                reply::<Deleted>(self.directory.with_table(|table| table.definitions.deleted(&name)))
            }
            Question::Delete(Delete(id)) => {
                let deleted = self.serving.delete_here(id, false).await;
                outcome::<Delete, _>(deleted.map(|was_there| self.directory.by_id(id).filter(|_| was_there)))
            }
            Question::Figures => reply::<Figures>(self.serving.figures_here().await),
            Question::Purge(Purge(id, asked)) => {
                let purging = async {
                    let stream = self.serving.open_own(id).await?;
                    self.serving.purge(&stream, asked.purge, asked.hiding).await
                };
                outcome::<Purge, _>(purging.await)
            }
            Question::PurgeDamaged(PurgeDamaged(id)) => {
                outcome::<PurgeDamaged, _>(async { self.serving.open_own(id).await?.purge_damaged().await }.await)
            }
            Question::Append(Append(id, appends)) => reply::<Append>(self.append_for_node(id, appends, messages).await),
            Question::Read(Read(id, read)) => self.read_for_node(id, &read).await,
            Question::Topics(Topics(id, pattern)) => {
                outcome::<Topics, _>(async { self.serving.open_own(id).await?.topics_of(pattern).await }.await)
            }
            Question::Captured(Captured(id, message)) => match self.serving.open_own(id).await {
                Ok(stream) => reply::<Captured>(stream.bridge.captured(&message).await),
                Err(StreamError::HomeAway { .. }) => None,
                Err(_) => reply::<Captured>(false),
            },
            Question::Save(Save(id, after)) => match save_part(&self.serving, id, after).await {
                Ok((head, groups)) => Some(Raw([reply::<Save>(Ok(head))?.0, groups].concat())),
                Err(err) => outcome::<Save, _>(Err(err)),
            },
            Question::News(News(known)) => reply::<News>(self.wait_for_news(known).await),
            Question::HandOver(HandOver(id, to)) => outcome::<HandOver, _>(self.serving.hand_over(id, to).await),
            Question::TakeOver(TakeOver(id)) => outcome::<TakeOver, _>(self.take_over(id).await),
            Question::AcceptLoss(AcceptLoss(id)) => outcome::<AcceptLoss, _>(self.accept_loss(id).await),
            Question::KeptBy(KeptBy(node)) => reply::<KeptBy>(self.directory.with_table(|table| {
                let is_kept = |known: &&Definition| known.home == node || known.holders.contains(&node);
                table.definitions.present().filter(is_kept).cloned().collect()
            })),
            Question::MayGo(question) => {
                let keepers = self.directory.keepers_of(|known| question.1.contains(&known.id));
                self.node.check_disks_of(keepers, &question.0).await;
                reply::<MayGo>(self.serving.on_may_go(question))
            }
            Question::Impaired(said) => {
                self.node.impairments.on_impaired(said);
                reply::<Impaired>(())
            }
            Question::Reached(Reached(nodes)) => reply::<Reached>(self.node.reached_among(nodes)),
            Question::CheckDisk(question) => reply::<CheckDisk>(self.node.on_check_disk(question).await),
            Question::FiguresOf(FiguresOf(id)) => {
                let figures = async {
                    let stream = self.serving.open_own(id).await?;
                    stream.figures().present(&stream).await
                };
                outcome::<FiguresOf, _>(figures.await)
            }
        }
    }

    /// The answer with a page: its head, and then its messages.
    async fn read_for_node(&self, id: StreamId, read: &ReadStream) -> Option<Raw> {
        let page = match async { self.serving.open_own(id).await?.page(read).await }.await {
            Ok(page) => page,
            Err(err) => return outcome::<Read, _>(Err(err)),
        };
        let head = PageHead {
            through: page.through,
            is_end: page.is_end,
            pending: page.pending,
            last: page.last,
            lineage: page.lineage,
            removed: page.removed,
            unloaded: page.unloaded,
        };
        let messages = Vec::from_iter(page.messages.into_iter().map(|message| message.envelope));
        Some(frame(&OrRefused::Ok(head), &messages))
    }

    /// Answers the questions of other nodes about copies.
    pub(crate) fn answer_about_copies(self: &Arc<Self>, mesh: &Mesh) {
        fn reply<Q: Asks<CopyQuestion>>(answer: Result<Q::Answer, CopyError>) -> Raw {
            frame(&answer, &[])
        }
        let this = Arc::downgrade(self);
        mesh.answer(&COPY, move |Raw(question)| {
            let (this, question) = (this.upgrade(), Bytes::from(question));
            async move {
                let (this, (head, batches)) = (this?, split_head(&question)?);
                let batches = question.slice_ref(batches);
                let (copies, elections) = (&this.serving.copies, &this.serving.elections);
                Some(match head {
                    CopyQuestion::Survey(Survey(stream)) => reply::<Survey>(copies.on_survey(*stream).await),
                    CopyQuestion::Update(Update(id, session, update)) => {
                        let has_groups = update.groups.is_some();
                        let updated = copies.update_copy(id, session, *update, batches).await;
                        if has_groups && updated.is_ok() {
                            this.serving.groups.forget_former(id);
                        }
                        reply::<Update>(updated)
                    }
                    CopyQuestion::State(State(id, session)) => reply::<State>(copies.state_of_copy(id, session).await),
                    CopyQuestion::Fetch(Fetch(id, session, from)) => match copies.read_copy(id, session, from).await {
                        Ok((is_end, batches)) => Raw([reply::<Fetch>(Ok(is_end)).0, batches].concat()),
                        Err(err) => reply::<Fetch>(Err(err)),
                    },
                    CopyQuestion::Rewrite(Rewrite(id, session, order)) => {
                        reply::<Rewrite>(copies.rewrite_copy(id, session, order).await)
                    }
                    CopyQuestion::Part(Part(id, wanted)) => match this.serving.part_for(id, wanted).await {
                        Ok(batches) => Raw([reply::<Part>(Ok(())).0, batches].concat()),
                        Err(err) => reply::<Part>(Err(err)),
                    },
                    CopyQuestion::IsWhole(IsWhole(id)) => {
                        // A node that asks this about a stream with voters does not know them. It is told that the copy
                        // is not whole, or it would take the stream over without an election.
                        let has_voters = this.directory.by_id(id).is_some_and(|known| !known.voters.is_empty());
                        let is_whole = copies.has_whole_copy(id).await;
                        reply::<IsWhole>(is_whole.map(|is_whole| is_whole && !has_voters))
                    }
                    CopyQuestion::Poll(Poll(stream, candidate)) => {
                        reply::<Poll>(elections.on_poll(*stream, &candidate).await)
                    }
                    CopyQuestion::Elect(Elect(stream, candidate, term)) => {
                        reply::<Elect>(elections.vote(*stream, &candidate, term).await)
                    }
                    CopyQuestion::Stand(Stand(stream)) => reply::<Stand>(elections.on_stand(*stream).await),
                    CopyQuestion::Keep(Keep(stream)) => reply::<Keep>(copies.keep_definition(*stream).await),
                    CopyQuestion::Compare(Compare(id, node, log)) => {
                        reply::<Compare>(this.serving.on_compare(id, &node, &log))
                    }
                })
            }
        });
    }

    /// Appends messages for another node. They are stored together.
    async fn append_for_node(
        self: &Arc<Self>,
        id: StreamId,
        appends: Vec<AppendHead>,
        messages: Vec<Envelope>,
    ) -> Outcomes {
        let stream = match self.serving.open_own(id).await {
            Ok(stream) => stream,
            Err(err) => {
                let refused = Refused::from(err);
                return appends.iter().map(|_| Err(refused.clone())).collect();
            }
        };
        let (mut messages, settings, name) = (messages.iter(), stream.settings(), stream.name());
        let (mut requests, mut waiting) = (Vec::with_capacity(appends.len()), Vec::with_capacity(appends.len()));
        for head in appends {
            let drafts = messages.by_ref().take(head.expect.len()).map(Envelope::to_draft);
            let mut append = requests::Append {
                messages: drafts.zip(head.expect).collect(),
                key: head.key,
                first_sent: head.first_sent_ms.map(Duration::from_millis),
                expect_last: head.expect_last,
                expect_last_key: head.expect_last_key,
                expect_newest: head.expect_newest,
                max_age: head.max_age_ms.map(Duration::from_millis),
                published_at: None,
                is_of_process: false,
                is_only_repetition: false,
            };
            waiting.push(match self.check(&name, &settings, &mut append) {
                Ok(bytes) => {
                    // The append already counts against the limit of waiting appends at the node that has sent it. If
                    // it waited for space here too, two nodes that forward to each other could deadlock.
                    let (waiting, answered) = Waiting::new(append, bytes);
                    requests.push(waiting);
                    Ok(answered)
                }
                Err(err) => Err(Refused::from(err)),
            });
        }
        stream.ask_together(requests);
        let mut outcomes = Vec::with_capacity(waiting.len());
        for answered in waiting {
            outcomes.push(match answered {
                Ok(answered) => match answered.await {
                    Ok(outcome) => outcome.map_err(Refused::from),
                    Err(_) => Err(stream.gone().into()),
                },
                Err(refused) => Err(refused),
            });
        }
        outcomes
    }
}

fn reply<Q: Asks<Question>>(answer: Q::Answer) -> Option<Raw> {
    Some(frame(&answer, &[]))
}

/// The answer with an outcome; `None` if this node is not the home of the stream at present.
fn outcome<Q, T>(outcome: Result<T, impl Into<Refused>>) -> Option<Raw>
where
    Q: Asks<Question, Answer = OrRefused<T>>,
    T: Serialize,
{
    match outcome.map_err(Into::into) {
        Err(Refused::Stopping) => None,
        outcome => Some(frame(&outcome, &[])),
    }
}
