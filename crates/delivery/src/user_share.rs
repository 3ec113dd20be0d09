//! Keeps the users of an application to their [share](bellwether_message::user_share) of what all clients of a node use.

use bellwether::{Draft, Node, UserShare};
use bellwether_access::{Held, Session, UserAccount};
use bellwether_message::USER;
use bellwether_message::user_share::for_user;
use tokio::time::sleep;

use crate::refusal::{Reason, Refusal};

/// Patterns in the subscriptions of all users. A pattern takes memory in each subscription, also if the node has it already.
const MAX_HELD_PATTERNS: usize = 1 << 20;

/// Counts the patterns of a user's subscription until the result is dropped.
pub(crate) fn hold_patterns(user: &UserAccount, count: usize) -> Result<[Held; 2], Refusal> {
    let most = for_user(MAX_HELD_PATTERNS, user.patterns.sum() + count);
    let held = user.all_patterns.hold(count, most).zip(user.patterns.hold(count, most));
    held.map(Into::into).ok_or_else(too_many_patterns)
}

pub(crate) fn too_many_patterns() -> Refusal {
    let words = "this node is short of room for the patterns of users; subscribe to fewer patterns, or try again later";
    Refusal::new(Reason::LimitExceeded, words)
}

/// Waits until a user may subscribe or watch once more. A user who `enters` a room also waits until the bytes of earlier entries
/// are within the user's rate: a refusal would end the page's subscription. Cancel safe.
pub(crate) async fn wait_to_subscribe(node: &Node, session: &Session, enters: bool) {
    let Some(user) = session.user() else { return };
    let _turn = user.subscribing_turn.acquire().await;
    while let Err(wait) = user.take_subscribing(node.uptime()) {
        sleep(wait).await;
    }
    let wait = session.time_until(0, node.uptime());
    if enters && !wait.is_zero() {
        sleep(wait).await;
    }
}

/// What a subscription may take whose patterns are [held](hold_patterns).
pub(crate) fn share_of(node: &Node, name: &str, user: &UserAccount) -> UserShare {
    UserShare {
        max_patterns: node.internals().max_patterns_for_user(user.patterns.sum()),
        replay_turn: user.replay_turn.clone(),
        replay_memory: node.internals().client_memory().of_user(name),
    }
}

/// Counts the headers and ids that a user has given an accepted message towards the user's bytes. The next message waits for them.
pub(crate) fn spend_headers(node: &Node, session: &Session, draft: &Draft) {
    if session.user().is_some() {
        let headers = draft.headers.view().iter().filter(|(name, _)| *name != USER);
        let ids = [&draft.correlation_id, &draft.causation_id, &draft.reply_to];
        let texts = headers.flat_map(|(name, value)| [name, value]);
        let texts = texts.chain(ids.into_iter().filter_map(Option::as_deref));
        session.spend_afterwards(texts.map(str::len).sum(), node.uptime());
    }
}
