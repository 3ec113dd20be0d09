//! Which clients may take jobs of a work group, and change it; and which may read streams.

use std::fmt;

use bellwether::streams::StreamName;
use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Envelope, Instance, Node, Pattern};
use bellwether_access::{Caller, Coverage, Denied};
use bellwether_config::endpoint::endpoint_of;

use crate::denied_copies::DeniedTopics;
use crate::refusal::{Reason, Refusal};

/// Fails if there is no such group, or the client may not work on it.
///
/// # Errors
/// [`Refusal`]
pub fn may_work(node: &Node, caller: &Caller, name: &GroupName) -> Result<(), Refusal> {
    match node.group(name) {
        Some(settings) => check_access(node, caller, name, &settings),
        None => Err(unknown_group(name)),
    }
}

/// Fails if a work group belongs to a webhook and the client may not change endpoints. A client that takes messages of
/// the group, or has them handed out again, changes the deliveries to the webhook.
///
/// # Errors
/// [`Denied`]
pub fn may_affect_endpoint(caller: &Caller, name: &GroupName) -> Result<(), Denied> {
    match endpoint_of(name.as_str()) {
        Some(_) => caller.may_administer_endpoints(),
        None => Ok(()),
    }
}

/// Fails if a work group belongs to a webhook: it follows the settings of the webhook, so clients cannot create or
/// change it.
///
/// # Errors
/// [`Refusal`]
pub fn check_has_own_settings(name: &GroupName) -> Result<(), Refusal> {
    match endpoint_of(name.as_str()) {
        Some(endpoint) => {
            let words =
                format!("the work group `{name}` follows the settings of the endpoint `{endpoint}`: change these");
            Err(Refusal::new(Reason::OtherGroup, words))
        }
        None => Ok(()),
    }
}

/// Fails if the client may not work on a group with these settings.
pub(crate) fn check_access(
    node: &Node,
    caller: &Caller,
    name: &GroupName,
    settings: &GroupSettings,
) -> Result<(), Refusal> {
    may_affect_endpoint(caller, name)?;
    may_receive_all(caller, settings.instance, &settings.patterns)?;
    // Before it takes a job: each one that it may not receive would count as a failed delivery.
    let mut stream = settings
        .stream
        .iter()
        .filter(|_| settings.is_step && caller.has_denials(settings.instance));
    stream.try_for_each(|stream| may_receive_events_of(node, caller, stream))
}

/// Fails if a stream is the log of a process, and the client is denied some of the events that start its runs.
///
/// # Errors
/// [`Refusal`]
pub fn may_receive_events_of(node: &Node, caller: &Caller, log: &StreamName) -> Result<(), Refusal> {
    let process = node.processes().get(log);
    let Some(source) = process.and_then(|process| node.streams().get(&process.settings.stream)) else {
        return Ok(());
    };
    if !DeniedTopics::of(node, caller, source.settings.instance).has_part_of(&source.settings.patterns) {
        return Ok(());
    }
    let (name, stream) = (caller.name().escape_debug(), source.name);
    let words = format!(
        "`{name}` is denied some events of the stream `{stream}`, so it gets no jobs or runs of the process `{log}`"
    );
    Err(Refusal::new(Reason::Denied, words))
}

/// Fails unless the client may receive everything on these topics: it sees the content, or how much there is. Dead
/// letters, which a wildcard also matches, are checked one by one.
///
/// # Errors
/// [`Refusal`]
pub fn may_receive_all(caller: &Caller, instance: Instance, patterns: &[Pattern]) -> Result<(), Refusal> {
    for pattern in patterns {
        if caller.may_work(instance, pattern)? != Coverage::All {
            return Err(refuse_part(
                caller,
                format_args!("on {instance}/{}", pattern.as_str().escape_debug()),
            ));
        }
    }
    Ok(())
}

/// Fails if the client may not receive a message of a stream, although it [may receive all](may_receive_all) that the
/// patterns of the stream select now: a dead letter or another copy, one that is denied because of its payload, or one on a
/// topic that the stream had before.
///
/// # Errors
/// [`Refusal`]
pub fn may_receive_stored(caller: &Caller, message: &Envelope) -> Result<(), Refusal> {
    match caller.may_receive_message(message) {
        true => Ok(()),
        false => Err(refuse_part(
            caller,
            format_args!("in this stream, such as message {}", message.seq()),
        )),
    }
}

/// The refusal of a client that may receive only a part of the messages in a `place`. That must not be the topic of one
/// of them, which the client may not know.
pub(crate) fn refuse_part(caller: &Caller, place: fmt::Arguments<'_>) -> Refusal {
    let name = caller.name().escape_debug();
    let words = format!("`{name}` may not receive everything {place}, which a worker, consumer or reader needs");
    Refusal::new(Reason::Denied, words)
}

/// The refusal if no group has this name.
pub(crate) fn unknown_group(name: &GroupName) -> Refusal {
    let words = format!("there is no work group `{name}`: create it, or name the topics that it is to work on");
    Refusal::new(Reason::UnknownGroup, words)
}
