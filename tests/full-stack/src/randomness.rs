//! Seeded randomness: replaces libc's `getrandom` in every program that links this library.
//!
//! The hash keys of the standard library and the `rand` crates come from this function. They are derived from the seed
//! of the thread, so that the order of hash tables, back-off jitter and gossip's choices repeat. ring uses its own
//! system call to generate keys, so TLS keys stay random, and so do the contents of packets, but not their lengths.

#![expect(
    unsafe_code,
    reason = "this replaces a libc function, whose callers pass a raw buffer"
)]

use std::cell::Cell;
use std::ffi::{c_uint, c_void};

use crate::rng::Rng;

thread_local! {
    /// Every thread begins with the same seed: `#[tokio::test]` draws for its runtime before a test could set one.
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// Derives all further randomness of this thread from `seed`.
pub fn seed_this_thread(seed: u64) {
    SEED.set(seed);
}

/// Fills a buffer with random bytes, as libc's `getrandom(2)`.
///
/// # Safety
/// `buffer` must be valid for writes of `len` bytes, as for the function of libc.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut c_void, len: usize, _flags: c_uint) -> isize {
    if len == 0 || buffer.is_null() {
        return 0;
    }
    // SAFETY: the caller guarantees `len` writable bytes; they are zeroed before a reference to them exists.
    let bytes = unsafe {
        buffer.cast::<u8>().write_bytes(0, len);
        std::slice::from_raw_parts_mut(buffer.cast::<u8>(), len)
    };
    let mut rng = Rng::new(SEED.get());
    for chunk in bytes.chunks_mut(8) {
        let drawn = rng.next().to_le_bytes();
        chunk.iter_mut().zip(drawn).for_each(|(to, from)| *to = from);
    }
    SEED.set(rng.next());
    isize::try_from(len).unwrap_or(isize::MAX)
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};
    use std::thread;

    use super::*;

    #[test]
    fn a_thread_draws_the_same_in_every_run_until_it_gets_another_seed() {
        let hash = |seed: Option<u64>| {
            let drawing = thread::spawn(move || {
                seed.into_iter().for_each(seed_this_thread);
                RandomState::new().hash_one(0)
            });
            drawing.join().unwrap()
        };
        assert_eq!(hash(None), hash(None));
        assert_ne!(hash(None), hash(Some(1)));
    }
}
