//! Holds a large payload once, however many connections have yet to write it.
//!
//! Each protocol renders a message in its own way, with a beginning and an end for one client. So this compares what was rendered
//! with what other connections hold, and knows no format.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bellwether::ClientMemory;
use bellwether_lock::Mutex;
use bytes::Bytes;

use crate::place::Place;

/// Smaller output is never shared. A chunk of small messages stays below this size.
pub const SHARED_FROM_BYTES: usize = 128 * 1024;
/// The end of the output, in which resume tokens and metadata may differ.
const END_BYTES: usize = 4 * 1024;
const BLOCK_BYTES: usize = 1024;
/// New output is compared with this many others.
const MAX_RECENT: usize = 64;

static RECENT: Mutex<VecDeque<Weak<Held>>> = Mutex::new(VecDeque::new());

/// Output that counts once towards the budget, until its last connection has written it.
struct Held {
    bytes: Bytes,
    memory: Arc<ClientMemory>,
    charged: usize,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.memory.remove_output(self.charged);
    }
}

struct Holder(Arc<Held>);

impl AsRef<[u8]> for Holder {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

/// Splits output into its beginning, a middle that is shared and counted already, and its end. Either no part is empty, or all
/// is in the first one: if the output is small, or the present task serves no connection.
pub fn share(output: Bytes) -> [Bytes; 3] {
    let Some(place) = (output.len() >= SHARED_FROM_BYTES).then(Place::current).flatten() else {
        return [output, Bytes::new(), Bytes::new()];
    };
    let end = output.len() - END_BYTES;
    let recent = Vec::from_iter(RECENT.lock().iter().filter_map(Weak::upgrade));
    let same = |held: Arc<Held>| Some((find_middle(&output[1..end], &held.bytes)?, held));
    let (middle, held) = recent.into_iter().find_map(same).unwrap_or_else(|| {
        let (bytes, memory, charged) = (output.clone(), place.memory.clone(), place.counted(output.len()));
        memory.add_output(charged);
        let held = Arc::new(Held { bytes, memory, charged });
        let mut recent = RECENT.lock();
        recent.retain(|held| held.strong_count() > 0);
        recent.truncate(MAX_RECENT - 1);
        recent.push_front(Arc::downgrade(&held));
        (1..end, held)
    });
    [
        Bytes::copy_from_slice(&output[..end - middle.len()]),
        Bytes::from_owner(Holder(held)).slice(middle),
        Bytes::copy_from_slice(&output[end..]),
    ]
}

/// The part of `held` with which `output` ends, if that is more than half of `output`.
fn find_middle(output: &[u8], held: &[u8]) -> Option<Range<usize>> {
    let last_block = &output[output.len() - BLOCK_BYTES..];
    // The ends of most have the same length. In a payload that repeats itself, a search would find another place.
    let (usual, from) = (held.len() - END_BYTES, held.len() - 2 * END_BYTES - BLOCK_BYTES);
    let end = match held[..usual].ends_with(last_block) {
        true => usual,
        false => from + memchr::memmem::rfind(&held[from..], last_block)? + BLOCK_BYTES,
    };
    let blocks = output
        .rchunks_exact(BLOCK_BYTES)
        .zip(held[..end].rchunks_exact(BLOCK_BYTES));
    let bytes = blocks.take_while(|(one, other)| one == other).count() * BLOCK_BYTES;
    (bytes > output.len() / 2).then(|| end - bytes..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_payload_between_other_beginnings_and_ends_is_held_once_and_another_is_not_taken_for_it() {
        let memory = Arc::new(ClientMemory::default());
        memory.set_limit(4_000_000);
        let payload = String::from_iter((0..100_000).map(|number| format!("{number},")));
        let test = async {
            let split = |text: String| {
                let parts = share(text.clone().into());
                assert!(parts.concat() == text.as_bytes() && parts.iter().all(|part| !part.is_empty()));
                parts
            };
            let with_edges = |bytes| split(format!("{0}{payload}{0}", "e".repeat(bytes)));
            let all = Vec::from_iter((0..3_000).step_by(100).map(with_edges));
            assert!(all.iter().all(|parts| parts[1].len() > payload.len() - 2 * END_BYTES));
            assert!(!memory.is_short());
            let others = ["70000,", "80000,"].map(|number| split(payload.replace(number, "other,")));
            assert!(memory.is_short(), "three payloads are held");
            drop(others);
            assert!(!memory.is_short());
        };
        Place::serve(memory.clone(), Box::pin(test)).await;
    }
}
