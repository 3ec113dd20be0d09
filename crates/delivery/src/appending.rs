//! What clients of all protocols do to a stream: append messages, and change its settings.

use bellwether::Node;
use bellwether::streams::{Append, Appended, StreamInfo};
use bellwether_access::Session;

use crate::publication::check_message;
use crate::refusal::Refusal;

/// After this many checks against event types, a few milliseconds at most, other clients get their turn.
const CHECKS_PER_TURN: usize = 16;

/// Appends messages for a client, all or none. They are checked like messages that it publishes, and count against the
/// same limits.
///
/// # Errors
/// [`Refusal`]; nothing was appended, unless its reason states otherwise.
pub async fn append(
    node: &Node,
    session: &Session,
    stream: &StreamInfo,
    mut append: Append,
) -> Result<Appended, Refusal> {
    for (draft, _) in &mut append.messages {
        check_message(stream.settings.instance, draft, node, session)?;
    }
    let sizes = append.messages.iter().map(|(draft, _)| draft.payload.len());
    let exceeded = session.spend_all(sizes, node.uptime()).err();
    if exceeded.is_some() {
        // A request that is repeated must not be refused if its messages are there: its publisher would take them for
        // missing.
        append.only_if_repeated();
    }
    let mut verdicts = Vec::new();
    for (draft, _) in &append.messages {
        let checking = node
            .event_types()
            .check_ahead(stream.settings.instance, draft, &draft.payload);
        let checked = checking.ended().await;
        if checked.result().is_some() {
            verdicts.push(checked);
            if verdicts.len() % CHECKS_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
    let appended = node.streams().append(&stream.name, append).await;
    match exceeded {
        Some(exceeded) => appended.map_err(|_| exceeded.into()),
        None => Ok(appended?),
    }
}
