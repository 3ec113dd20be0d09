//! Gives a view a home.
//!
//! The view goes on while the new stream captures what the nodes retain. Then each consumer's group is replaced by one of the
//! stream, which leaves out what the nodes report as done. Nothing is taken from the old groups before that, so every step
//! can be repeated.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Timestamp;
use bellwether::streams::{AdoptError, ReadStream, StreamMessage, StreamName, Views, is_done_before};
use bellwether::work::{DoneBefore, GroupBegin, GroupName, GroupSettings};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::config::HomeConfig;
use crate::jetstream::api::{GroupConsumer, StreamConsumer};
use crate::jetstream::backup;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::View;
use crate::server_context::ServerContext;
use crate::subject::Naming;

/// Longest wait for the answers to messages that clients have. Those without one are delivered again.
const ANSWERED_WITHIN: Duration = Duration::from_secs(3);
/// The old groups hand out nothing for this long. If the node ends meanwhile, they go on by themselves.
const PAUSED_FOR: Duration = Duration::from_secs(30);
/// Longest wait until another node knows the new groups, and that the view is gone.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);
/// Ranges of finished messages that the definition of a group can have.
const MAX_ENTRIES: usize = 1_000;

/// A consumer whose group works on the instance.
struct OldGroup {
    name: GroupName,
    before: GroupSettings,
    /// The settings that it gets.
    after: GroupSettings,
}

impl Views for ServerContext {
    fn consumers_of(&self, stream: &StreamName) -> Vec<Value> {
        backup::consumers_of(&self.definitions(), stream)
    }

    fn restore_consumers(&self, stream: &StreamName, consumers: Vec<Value>) {
        self.change_definitions(|known| backup::restore_consumers(known, stream, consumers, |_| true));
    }

    fn adopt(self: Arc<Self>, name: StreamName) -> Pin<Box<dyn Future<Output = Result<(), AdoptError>> + Send>> {
        Box::pin(async move {
            let view = self.definitions().view(name.as_str()).ok();
            let view = view.filter(|view| view.created.is_some() || self.home_stream(view.name()).is_none());
            match &view {
                Some(view) => self.capture(&name, view).await?,
                // A crash may have left groups behind.
                None if self
                    .node
                    .streams()
                    .find(&name)
                    .await?
                    .settings
                    .additions
                    .captures_from
                    .is_some() => {}
                None => {
                    return Err(AdoptError::Failed(format!(
                        "`{name}` has had a home from its beginning"
                    )));
                }
            }
            self.replace_groups(&name).await?;
            if view.is_some() {
                // Fails if another call was faster.
                let _ = self.change_definitions(|definitions| definitions.delete_view(name.as_str(), Timestamp::now()));
                // Clients may have created consumers of the view meanwhile.
                self.replace_groups(&name).await?;
            }
            Ok(())
        })
    }
}

impl ServerContext {
    /// Creates the stream of a view, and waits until it has what the nodes retain.
    async fn capture(&self, name: &StreamName, view: &View) -> Result<(), AdoptError> {
        let (streams, failed) = (self.node.streams(), |why: String| Err(AdoptError::Failed(why)));
        if view.is_instance() {
            return failed(format!(
                "`{name}` is an instance; create a stream with another name for its topics"
            ));
        }
        match streams.find(name).await.ok() {
            Some(known) if known.settings.additions.captures_from != view.created => {
                return failed(format!(
                    "there is another stream `{name}`, with a home: delete one of the two"
                ));
            }
            Some(known) if known.home != *self.node.id() => {
                return failed(format!(
                    "the node `{}` has begun with it: repeat the request there",
                    known.home
                ));
            }
            _ => {}
        }
        let Value::Object(mut config) = json!(view.config) else {
            return failed("its configuration has no JSON form".to_owned());
        };
        config.retain(|field, _| {
            [
                "name",
                "subjects",
                "description",
                "metadata",
                "no_ack",
                "allow_direct",
                "allow_msg_ttl",
            ]
            .contains(&field.as_str())
        });
        let (_, mut settings) = HomeConfig::read(config, Naming::Instances)
            .map_err(|err| AdoptError::Failed(err.description().to_owned()))?;
        settings.additions.captures_from = view.created;
        streams.set(name, settings).await?;
        match streams.caught_up(name).await? {
            true => Ok(()),
            false => {
                failed("a node does not send its messages: repeat the request when all nodes are running".to_owned())
            }
        }
    }

    /// Lets the consumers of a stream work on it. After an error, those that do not yet go on as before.
    async fn replace_groups(&self, stream: &StreamName) -> Result<(), AdoptError> {
        let mut groups = self.old_groups(stream).await?;
        let replaced = self.replace(&mut groups).await;
        if replaced.is_err() {
            for group in groups
                .into_iter()
                .filter(|group| self.node.group(&group.name).is_some())
            {
                // Refused for a group that is replaced already. Otherwise its pause ends by itself.
                let _ = self.node.set_group(&group.name, group.before);
            }
        }
        replaced
    }

    /// The consumers of a stream whose groups still work on the instance.
    async fn old_groups(&self, stream: &StreamName) -> Result<Vec<OldGroup>, AdoptError> {
        let home = Stream::with_home(&self.node.streams().find(stream).await?, self.naming);
        let consumers: Vec<_> = self
            .definitions()
            .consumers()
            .filter(|consumer| consumer.stream == stream.as_str())
            .cloned()
            .collect();
        let mut groups = Vec::new();
        for consumer in consumers {
            let Ok(name) = home.group(&consumer.name) else { continue };
            let Some(before) = self.node.group(&name).filter(|settings| settings.stream.is_none()) else {
                continue;
            };
            let mut after = before.clone();
            (after.stream, after.begin) = (Some(stream.clone()), GroupBegin::Earliest);
            if consumer.config.filters().is_empty() {
                after.patterns.clear();
            }
            // All selected messages up to this number are done. A group that begins there does not count them as pending.
            let (read, done) = (ReadStream::new(after.patterns.clone()), self.done_by(&name).await?);
            let is_open = |message: &StreamMessage| !is_done_before(&done, &message.envelope);
            after.after = Some(self.number_before_first(stream, read, is_open).await?);
            groups.push(OldGroup { name, before, after });
        }
        Ok(groups)
    }

    async fn done_by(&self, group: &GroupName) -> Result<Vec<DoneBefore>, AdoptError> {
        self.node.internals().group_done(group).await.map_err(|node| {
            AdoptError::Failed(format!(
                "the node `{node}` does not say what `{group}` has done: repeat the request when all nodes are running"
            ))
        })
    }

    /// Lets the old groups come to rest, and replaces them.
    async fn replace(&self, groups: &mut [OldGroup]) -> Result<(), AdoptError> {
        let node = &self.node;
        let set = |name, settings| {
            node.set_group(name, settings)
                .map_err(|err| AdoptError::Failed(err.to_string()))
        };
        let names: Vec<GroupName> = groups.iter().map(|group| group.name.clone()).collect();
        for (name, group) in names.iter().zip(&*groups) {
            let mut paused = group.before.clone();
            paused.paused_until = paused.paused_until.max(Some(Timestamp::now().after(PAUSED_FOR)));
            set(name, paused)?;
        }
        let answered = async {
            for name in &names {
                while node
                    .mesh_group_figures(name)
                    .await
                    .is_ok_and(|(figures, _)| figures.unacknowledged > 0)
                {
                    sleep(POLL).await;
                }
            }
        };
        let _ = timeout(ANSWERED_WITHIN, answered).await;
        for OldGroup { name, after, .. } in &mut *groups {
            after.done_before = self.done_by(name).await?;
            if after.done_before.iter().map(DoneBefore::entries).sum::<usize>() > MAX_ENTRIES {
                return Err(AdoptError::Failed(format!(
                    "`{name}` has more than {MAX_ENTRIES} open messages between finished ones: repeat the request when it has fewer"
                )));
            }
        }
        for (name, group) in names.iter().zip(&*groups) {
            // It may have been deleted meanwhile, or replaced by another call.
            if node.group(name).is_some_and(|present| present.stream.is_none()) {
                node.delete_group(name);
                set(name, group.after.clone())?;
            }
        }
        Ok(())
    }
}

/// Whether the group of a consumer has ended because its view has got a home. Waits until this node can serve it there.
pub(crate) async fn goes_on_at_home(server: &ServerContext, consumer: &StreamConsumer) -> bool {
    let StreamConsumer { stream, name, .. } = consumer;
    let has_home = || StreamName::new(stream.name()).is_ok_and(|name| server.node.streams().get(&name).is_some());
    if matches!(stream, Stream::Home(_)) || !has_home() {
        return false;
    }
    let is_there = || {
        GroupConsumer::find(server, stream.name(), name)
            .is_ok_and(|found| matches!(found.consumer.stream, Stream::Home(_)))
    };
    let waiting = async {
        while !is_there() {
            sleep(POLL).await;
        }
    };
    timeout(KNOWN_WITHIN, waiting).await.is_ok()
}
