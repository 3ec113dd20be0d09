//! The tasks at both ends of a link: they admit the peer, report the link to all that follow members, and pass on its requests.

pub(crate) mod admission;
pub(crate) mod inbound;
pub(crate) mod outbound;

use std::sync::Arc;

use bellwether_message::Source;
use quinn::ConnectionError;

use crate::linking::update::update;
use crate::network::close::is_for_good;
use crate::shared::Shared;

/// Records that a node has stopped cleanly, and has closed a connection for this `reason`.
fn on_left(shared: &Arc<Shared>, source: &Source, reason: Option<&ConnectionError>) {
    let has_left_for_good = reason.is_some_and(is_for_good);
    shared.lives.on_left(source, has_left_for_good);
    update(shared, |roster, _| roster.on_left(source));
    shared.members.remember_left(source);
    if has_left_for_good {
        shared.members.forget_remembered(&source.node);
        shared.links.on_left_for_good(&source.node);
    }
    shared.sources.end(source);
    shared.confirmations.send_replace(());
}
