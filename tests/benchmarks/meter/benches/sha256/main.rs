//! Time per message of every kernel that runs on this processor, for several batch sizes.

use std::hint::black_box;

use bellwether_meter::Meter;
use bellwether_sha256::{Input, Kernel, Mac};

/// Signed bytes per message: payloads of 128 B and 1 KiB, each with its head.
const SIZES: [usize; 2] = [163, 1_059];
const BATCHES: [usize; 6] = [1, 2, 4, 8, 16, 56];
/// Messages per measurement.
const ROUND: usize = 448;

fn main() {
    Meter::run(&[measure]);
}

fn measure(meter: &mut Meter) {
    for bytes in SIZES {
        for kernel in Kernel::available() {
            for batch in BATCHES {
                let case = format!("{}, {batch} at once", kernel.name());
                meter.step(&format!("hmac {bytes} B"), &case, || {
                    let (mac, text) = (Mac::new(&[7; 32]), vec![b'x'; bytes]);
                    let mut codes = vec![[0; 32]; batch];
                    move |watch| {
                        let input = Input {
                            mac: &mac,
                            bytes: &text,
                            trailer: [0; 7],
                        };
                        watch.time(|| {
                            for _ in 0..ROUND / batch {
                                kernel.finish_many(std::iter::repeat_with(|| black_box(input)), &mut codes);
                                black_box(&codes);
                            }
                            ROUND / batch * batch
                        });
                    }
                });
            }
        }
    }
}
