//! How much freed memory the allocator keeps, and in how many heaps. Only that of glibc needs to be told; with others, nothing here
//! has an effect.

use std::hint::black_box;
use std::sync::Once;

/// Freed memory that each heap keeps for the next messages. A process has a heap for each of its busy threads.
const KEPT_BYTES: usize = 8 * 1024 * 1024;
/// A process gets one heap for this much of the memory that it may use. What is freed in one heap serves no other, so each can
/// grow to all that clients ever hold.
const BYTES_PER_HEAP: u64 = 128 * 1024 * 1024;
/// The thread of the node and that of its listeners would otherwise wait for each other.
const MIN_HEAPS: usize = 2;

/// Makes glibc keep some freed memory in each heap, for the next messages.
///
/// By default, it returns everything beyond 128 KiB to the kernel. Messages that wait for clients come and go by the
/// megabyte, and each time the kernel would clear the pages and map them again. Freeing one large block raises the
/// limit to twice the size of that block (mallopt(3), `M_MMAP_THRESHOLD`), as a large message does, too. The block
/// itself takes no memory, because nothing is written to it. Unlike [`fix_limits`], this suits a library.
pub fn keep_freed_memory() {
    static KEPT: Once = Once::new();
    KEPT.call_once(|| drop(black_box(Vec::<u8>::with_capacity(KEPT_BYTES / 2))));
}

/// Keeps large blocks from raising the limit of [`keep_freed_memory`], which glibc would let grow to 64 MiB for each heap.
/// Also limits the number of heaps, by the `usable` memory in bytes. glibc would give each thread that reads a file its own, up to
/// eight for each processor. For the start of a program, before it has other threads.
#[cfg_attr(not(all(target_os = "linux", target_env = "gnu")), expect(unused_variables))]
pub fn fix_limits(usable: Option<u64>) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        glibc::mallopt(glibc::M_MMAP_THRESHOLD, (KEPT_BYTES / 2) as _);
        glibc::mallopt(glibc::M_TRIM_THRESHOLD, KEPT_BYTES as _);
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        glibc::mallopt(glibc::M_ARENA_MAX, heaps(usable, processors) as _);
    }
}

#[cfg_attr(not(all(target_os = "linux", target_env = "gnu")), expect(dead_code))]
fn heaps(usable: Option<u64>, processors: usize) -> usize {
    let for_threads = MIN_HEAPS + processors;
    let for_memory = usable.map_or(for_threads, |bytes| (bytes / BYTES_PER_HEAP) as usize);
    for_memory.clamp(MIN_HEAPS, for_threads)
}

/// Returns the free pages within the heaps to the system. By itself, glibc returns only those at the end of a heap, so one
/// lasting allocation after a burst keeps all that the burst took. Blocks for some milliseconds per 100 MiB.
pub fn give_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no access to these functions")]
mod glibc {
    use std::ffi::c_int;

    pub(crate) const M_TRIM_THRESHOLD: c_int = -1;
    pub(crate) const M_MMAP_THRESHOLD: c_int = -3;
    pub(crate) const M_ARENA_MAX: c_int = -8;

    // SAFETY: the signatures are those of <malloc.h>. Neither function takes a pointer or touches memory that is in use, and
    // both take the locks of the heaps.
    unsafe extern "C" {
        pub(crate) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(crate) safe fn malloc_trim(pad: usize) -> c_int;
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod tests {
    use super::*;

    fn resident_pages() -> usize {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
        statm.split(' ').nth(1).unwrap().parse().unwrap()
    }

    #[test]
    fn a_small_container_has_few_heaps_also_on_a_large_host() {
        let of = |mib: u64, processors| heaps(Some(mib << 20), processors);
        assert_eq!([of(64, 64), of(256, 64), of(1024, 64), of(65_536, 4)], [2, 2, 8, 6]);
    }

    #[test]
    fn memory_between_lasting_allocations_goes_back() {
        fix_limits(None);
        let before = resident_pages();
        let (burst, lasting): (Vec<_>, Vec<_>) = (0..1_000).map(|_| (vec![1_u8; 64_000], vec![1_u8; 2_000])).unzip();
        let taken = resident_pages() - before;
        drop(black_box(burst));
        assert!(resident_pages() > before + taken / 2);
        give_back();
        assert!(resident_pages() < before + taken / 2);
        drop(black_box(lasting));
    }
}
