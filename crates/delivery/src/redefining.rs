//! Who may give a name another definition.
//!
//! Streams, work groups, consumers, processes and endpoints keep their messages when they are defined again. So whoever can
//! read through the new definition must be allowed to read through the present one.

use std::collections::BTreeMap;

use bellwether::streams::StreamSettings;
use bellwether::work::DEAD_LETTERS;
use bellwether::{Instance, Pattern};
use bellwether_access::{Caller, Coverage};
use bellwether_config::endpoint::Endpoint;

use crate::group_access::may_receive_all;
use crate::refusal::{Reason, Refusal};

/// A definition, as far as it selects messages.
#[derive(Debug, Clone, Copy)]
pub enum Selecting<'a> {
    /// A stream or bucket. An administrator needs no right to its messages.
    Stream(&'a StreamSettings),
    /// A work group, by the instance and the patterns of its messages. An administrator needs no right to these.
    Group(Instance, &'a [Pattern]),
    /// A NATS consumer, by the instance and the patterns of its messages.
    Consumer(Instance, &'a [Pattern]),
    /// A process, by the stream with its events.
    Process(&'a StreamSettings),
    /// A webhook or an on-call service.
    Endpoint(&'a Endpoint),
}

/// Fails unless a client may define something, and replace its `present` definition. Rights that do not depend on the
/// messages, such as `administer`, are not checked here.
///
/// # Errors
/// [`Reason::Denied`]
pub fn may_define(caller: &Caller, new: Selecting<'_>, present: Option<Selecting<'_>>) -> Result<(), Refusal> {
    let may_read = |instance, patterns: &[Pattern]| {
        patterns
            .iter()
            .all(|pattern| caller.has_work_permission(instance, pattern))
    };
    match new {
        // An account could fill its spool, or take the topics from their stream.
        _ if caller.only_defines() => new.may_receive(caller)?,
        // A client that cannot read through the new definition gains nothing by it.
        Selecting::Stream(stream) if !may_read(stream.instance, &stream.patterns) => return Ok(()),
        Selecting::Group(instance, patterns) if !may_read(instance, patterns) => return Ok(()),
        _ => new.may_receive(caller)?,
    }
    let allowed = present.map_or(Ok(()), |present| present.may_receive(caller));
    allowed.map_err(|err| {
        err.map_words(|words| {
            format!("the name is in use, and a change needs the right to its present messages: {words}")
        })
    })
}

impl Selecting<'_> {
    fn may_receive(self, caller: &Caller) -> Result<(), Refusal> {
        match self {
            Self::Stream(stream) | Self::Process(stream) => may_receive_all(caller, stream.instance, &stream.patterns),
            Self::Group(instance, patterns) | Self::Consumer(instance, patterns) => {
                may_receive_all(caller, instance, patterns)
            }
            Self::Endpoint(endpoint) => may_forward_all(caller, endpoint),
        }
    }
}

/// Fails unless the client may receive everything that an endpoint would be sent.
fn may_forward_all(caller: &Caller, endpoint: &Endpoint) -> Result<(), Refusal> {
    let mut patterns: BTreeMap<Instance, Vec<Pattern>> = endpoint.by_instance();
    if endpoint.kind.is_on_call() {
        patterns.insert(Instance::Alerts, Pattern::new("*").into_iter().collect());
    }
    if endpoint.quote_logs {
        // Its pages may quote any line.
        patterns.insert(Instance::Logging, Pattern::new("*").into_iter().collect());
    }
    for (instance, mut patterns) in patterns {
        // The message in a dead letter may come from any topic.
        let is_of_dead_letters = |pattern: &Pattern| pattern.levels().next() == Some(DEAD_LETTERS);
        if patterns.iter().any(is_of_dead_letters) {
            patterns.extend(Pattern::new("*"));
        }
        for pattern in patterns {
            if caller.may_forward(instance, &pattern)? != Coverage::All {
                let words = format!(
                    "the endpoint would get all of {instance}/{}, but `{}` may receive only a part of it",
                    pattern.as_str(),
                    caller.name().escape_debug()
                );
                return Err(Refusal::new(Reason::Denied, words));
            }
        }
    }
    Ok(())
}
