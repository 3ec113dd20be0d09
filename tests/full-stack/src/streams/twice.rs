//! A stream that is created on both sides of a partition.
//!
//! In the end, all nodes know each stream that was created, one of them under the name that both have asked for. Each
//! append that was answered is in one of them, with its number.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether::streams::{Append, Expect, ReadStream, StreamName, StreamSettings};
use bellwether::{Draft, Instance, Node, Topic};
use bellwether_lock::Mutex;
use tokio::time::sleep;

use super::{PAUSE, pattern};
use crate::record::Record;

const NAME: &str = "twice";
/// Appends of each creator. In a short partition, the last ones come after its end.
const APPENDS: usize = 12;

/// What the clients of a run know of the stream. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Twice(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// The nodes that are to create the stream, and have not begun. `None` before the first partition.
    creators: Option<BTreeSet<String>>,
    /// Number of clients that were told that their stream is new.
    created: usize,
    /// Number and text of the appends that were answered.
    appended: BTreeSet<(u64, String)>,
}

impl Twice {
    /// Has the clients at two nodes create the stream, unless others were asked before.
    pub fn ask(&self, nodes: [String; 2]) {
        self.0.lock().creators.get_or_insert_with(|| nodes.into());
    }

    /// Creates the stream and appends to it, if this node is asked to. Never ends.
    pub(super) async fn create_when_asked(self, node: Node, instance: Instance) {
        let is_asked = |creators: &mut BTreeSet<String>| creators.remove(node.id().as_str());
        while !self.0.lock().creators.as_mut().is_some_and(is_asked) {
            sleep(PAUSE).await;
        }
        let (streams, name) = (node.streams(), StreamName::new(NAME).expect("a valid name"));
        let settings = StreamSettings::new(instance, [pattern("twice:*")]);
        if let Ok(true) = streams.set(&name, settings).await {
            self.0.lock().created += 1;
        }
        for nth in 0..APPENDS {
            let text = format!("{}/{nth}", node.id());
            let draft = Draft::new(Topic::new("twice:a").expect("a valid topic"), "twice").text(text.clone());
            if let Ok(appended) = streams.append(&name, Append::new(draft, Expect::Any)).await {
                self.0.lock().appended.insert((appended.last, text));
            }
            sleep(PAUSE).await;
        }
        std::future::pending().await
    }

    /// Checks the streams as a node sees them in the end.
    pub async fn check(&self, node: &Node, record: &Record) {
        let violation = |text: String| record.violation(format!("streams created twice, at {}: {text}", node.id()));
        let (created, mut missing) = {
            let known = self.0.lock();
            (known.created, known.appended.clone())
        };
        let mut all = node.streams().list();
        all.retain(|stream| stream.name.as_str().starts_with(NAME));
        let names: Vec<&str> = all.iter().map(|stream| stream.name.as_str()).collect();
        // A creator may have been killed before its answer.
        if names.len() < created || names.first().is_some_and(|first| *first != NAME) {
            violation(format!("{created} were created, and there are {names:?}"));
        }
        for stream in &all {
            match node.streams().read(&stream.name, &ReadStream::new([])).await {
                Ok(page) => page.messages.iter().for_each(|message| {
                    let text = String::from_utf8_lossy(message.envelope.payload()).into_owned();
                    missing.remove(&(message.number, text));
                }),
                Err(err) => violation(format!("{} cannot be read: {err}", stream.name)),
            }
        }
        if let Some((number, text)) = missing.first() {
            violation(format!(
                "`{text}` was appended as {number}, and is in none of {names:?}"
            ));
        }
        if created > 1 {
            record.reached("stream created on both sides of a partition");
        }
    }
}
