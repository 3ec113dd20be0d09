//! Writing the JSON of a message, which HTTP clients receive.

use std::hint::black_box;

use bellwether_message::json::MessageJson;
use bellwether_meter::{Meter, sample};

pub(crate) fn measure(meter: &mut Meter) {
    for (name, bytes) in sample::PAYLOADS {
        meter.step("json", name, || {
            let payload = format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes - r#"{"text":""}"#.len()));
            let envelopes = sample::feed(vec![sample::draft(0).json(payload); sample::BATCH]);
            let mut out = Vec::new();
            move |watch| {
                watch.time(|| {
                    for envelope in &envelopes {
                        out.clear();
                        MessageJson::new(black_box(envelope)).write(&mut out);
                        black_box(&out);
                    }
                    envelopes.len()
                });
            }
        });
    }
}
