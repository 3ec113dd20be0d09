//! The questions by which two nodes compare their shared records, and move those that differ.
//!
//! Records move in pages, one at a time. So a transfer goes at the pace of the link, holds one page, and blocks no thread for long.

use std::sync::Arc;

use bellwether_message::NodeId;
use bellwether_protocol::lane::Lane;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::members::Listed;
use crate::questions::{NoAnswer, Subject};
use crate::records::agreement::{Part, SharedRecords, Taken};
use crate::records::comparison::{Comparison, Description, Fingerprints, Span};
use crate::records::listing::{self, Page};
use crate::shared::Mesh;

/// Questions about one kind of records that wait for their answers. When full, further questions wait in their streams.
const QUESTION_QUEUE: usize = 8;
/// Number of records that are wanted for one page: about as many as fill it, if they are small.
const PAGE_RECORDS: usize = 2048;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    Compare(Vec<(Span, u64)>),
    Take(Fingerprints),
    Give(Vec<Part>),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Answer {
    Spans(Vec<Description>),
    Page(Page),
    Learned,
}

impl Question {
    /// `fingerprints` keeps those of `records` for further questions.
    pub(super) fn answer(self, records: &impl SharedRecords, fingerprints: &mut Option<Fingerprints>) -> Answer {
        match self {
            Self::Compare(spans) => {
                let own = fingerprints.get_or_insert_with(|| listing::fingerprints(records));
                Answer::Spans(own.describe(&spans))
            }
            Self::Take(wanted) => Answer::Page(listing::page(records, &wanted)),
            Self::Give(parts) => {
                learn(records, parts);
                Answer::Learned
            }
        }
    }
}

impl Mesh {
    /// Gives each linked member the records that it lacks. For a node that stops, and may be the only one that has them.
    pub async fn hand_over<R: SharedRecords + Send + 'static>(&self, records: Arc<R>) {
        if records.summary().count == 0 {
            return;
        }
        let own = Arc::new(listing::fingerprints(&*records));
        let linked = self.listed(Listed::Linked);
        let giving = self.ask_each(linked.iter().map(|(node, _)| node.clone()), |node| {
            let mesh = self.clone();
            let records = records.clone();
            let own = own.clone();
            async move { mesh.give_records(&*records, own, &node).await }
        });
        giving.all().await;
    }

    /// The questions of other nodes about these records from now on, each with the channel for its answer.
    pub(super) fn questions_about<R: SharedRecords>(&self) -> mpsc::Receiver<(Question, oneshot::Sender<Answer>)> {
        let (sender, questions) = mpsc::channel(QUESTION_QUEUE);
        self.answer(&subject::<R>(), move |question| {
            let sender = sender.clone();
            async move {
                let (reply, answer) = oneshot::channel();
                sender.send((question, reply)).await.ok()?;
                answer.await.ok()
            }
        });
        questions
    }

    /// Takes the records that this node lacks from another node.
    pub(super) async fn take_records<R: SharedRecords>(&self, records: &R, node: &NodeId) -> Result<Taken, NoAnswer> {
        let own = Arc::new(listing::fingerprints(records));
        let mut lacking = self.compare::<R>(own, node).await?.lacking;
        let mut taken = Taken::Nothing;
        while let Some(wanted) = next_wanted(&mut lacking) {
            let Answer::Page(page) = self.ask(&subject::<R>(), node, &Question::Take(wanted)).await? else {
                return Err(NoAnswer::Lost);
            };
            learn(records, page.parts);
            lacking.extend(page.rest.into_vec());
            taken = Taken::Records;
        }
        records.on_taken();
        Ok(taken)
    }

    /// Gives another node the records that it lacks. `own` are the fingerprints of `records`.
    pub(super) async fn give_records<R: SharedRecords>(
        &self,
        records: &R,
        own: Arc<Fingerprints>,
        node: &NodeId,
    ) -> Result<(), NoAnswer> {
        let mut surplus = self.compare::<R>(own, node).await?.surplus;
        while let Some(wanted) = next_wanted(&mut surplus) {
            let page = listing::page(records, &wanted);
            self.ask(&subject::<R>(), node, &Question::Give(page.parts)).await?;
            surplus.extend(page.rest.into_vec());
        }
        Ok(())
    }

    async fn compare<R: SharedRecords>(&self, own: Arc<Fingerprints>, node: &NodeId) -> Result<Comparison, NoAnswer> {
        let mut comparison = Comparison::new(own);
        while let Some(spans) = comparison.question() {
            let Answer::Spans(answer) = self.ask(&subject::<R>(), node, &Question::Compare(spans)).await? else {
                return Err(NoAnswer::Lost);
            };
            comparison.on_answer(answer);
        }
        Ok(comparison)
    }
}

/// On the lane that every link has. Without a time limit, because a page takes long on a slow link.
fn subject<R: SharedRecords>() -> Subject<Question, Answer> {
    Subject::new(R::TOPIC, Lane::Urgent)
}

/// Removes the fingerprints for the next page from `open`.
fn next_wanted(open: &mut Vec<u64>) -> Option<Fingerprints> {
    let wanted = open.split_off(open.len().saturating_sub(PAGE_RECORDS));
    (!wanted.is_empty()).then(|| wanted.into())
}

fn learn(records: &impl SharedRecords, parts: Vec<Part>) {
    for mut part in parts {
        records.learn_part(&mut part);
    }
}
