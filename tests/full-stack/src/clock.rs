//! Wall clocks of the simulated hosts. Each follows tokio's paused clock and can be set on its own.

use std::cell::{Cell, RefCell};

use bellwether::Timestamp;
use bellwether::host::WallClock;
use tokio::time::Instant;

/// Maximum number of hosts.
pub const HOSTS: usize = 16;
/// Wall-clock time at the start of every simulation: January 2027.
const BEGIN_MS: i64 = 1_800_000_000_000;

thread_local! {
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
    static SET_BY_MS: RefCell<[i64; HOSTS]> = const { RefCell::new([0; HOSTS]) };
}

/// Starts all clocks of this thread at the same time.
pub fn begin() {
    BEGAN.set(Some(Instant::now()));
    SET_BY_MS.set([0; HOSTS]);
}

/// Microseconds since [`begin`], unaffected by [`set`].
pub fn elapsed_micros() -> u64 {
    let elapsed = BEGAN.get().map(|began| began.elapsed()).unwrap_or_default();
    elapsed.as_micros() as u64
}

/// Moves the clock of a host forward by `by_ms`, or back if it is negative.
pub fn set(host: usize, by_ms: i64) {
    SET_BY_MS.with_borrow_mut(|all| {
        if let Some(set_by) = all.get_mut(host) {
            *set_by += by_ms;
        }
    });
}

/// Returns the clock of a host.
///
/// # Panics
/// If `host` is not below [`HOSTS`].
pub fn of(host: usize) -> WallClock {
    const ALL: [WallClock; HOSTS] = [
        read::<0>, read::<1>, read::<2>, read::<3>, read::<4>, read::<5>, read::<6>, read::<7>, read::<8>, read::<9>,
        read::<10>, read::<11>, read::<12>, read::<13>, read::<14>, read::<15>,
    ];
    *ALL.get(host).expect("a host of the simulation")
}

fn read<const HOST: usize>() -> Timestamp {
    let set_by = SET_BY_MS.with_borrow(|all| all.get(HOST).copied().unwrap_or(0));
    let elapsed = i64::try_from(elapsed_micros() / 1000).unwrap_or(i64::MAX);
    Timestamp::from_millis(BEGIN_MS + set_by + elapsed)
}
