//! Signed messages per second (`elem/s`) of every kernel that runs on this processor, for several batch sizes.
//!
//! `scripts/bench micro WORD` runs only the cases whose names contain the word. The results of the last run are kept in
//! `target/criterion`, and the change is printed.

use std::hint::black_box;
use std::time::Duration;

use bellwether_sha256::{Input, Kernel, Mac};
use criterion::{Criterion, Throughput};

/// Signed bytes per message: payloads of 128 B and 1 KiB, each with its head.
const SIZES: [usize; 2] = [163, 1_059];
const BATCHES: [usize; 6] = [1, 2, 4, 8, 16, 56];

fn main() {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .sample_size(30)
        .configure_from_args();
    for bytes in SIZES {
        let (mac, text) = (Mac::new(&[7; 32]), vec![b'x'; bytes]);
        let input = Input {
            mac: &mac,
            bytes: &text,
            trailer: [0; 7],
        };
        let mut group = criterion.benchmark_group(format!("hmac {bytes} B"));
        for kernel in Kernel::available() {
            for batch in BATCHES {
                let mut codes = vec![[0; 32]; batch];
                group.throughput(Throughput::Elements(batch as u64));
                group.bench_function(format!("{}, {batch} at once", kernel.name()), |bencher| {
                    bencher.iter(|| {
                        kernel.finish_many(std::iter::repeat_with(|| black_box(input)), &mut codes);
                        black_box(&codes);
                    });
                });
            }
        }
        group.finish();
    }
    criterion.final_summary();
}
