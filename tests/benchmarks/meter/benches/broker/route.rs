//! Routing by topic, from known routes and by the matcher. There are no subscriptions, so nothing else is measured.

use bellwether_message::Batch;
use bellwether_meter::{Meter, sample};

pub(crate) fn measure(meter: &mut Meter) {
    // 131,072 topics are as many as a broker keeps routes for: their look-ups miss the processor's caches.
    for (name, topics) in [("1 topic", 1), ("1,000 topics", 1_000), ("131,072 topics", 131_072)] {
        meter.step("route", name, || {
            let broker = sample::receiving_broker();
            let slot = broker.attach(sample::writer(), true);
            let drafts = (0..topics.max(sample::BATCH)).map(|n| sample::draft_on(sample::topic(n % topics), 128));
            let feed = sample::feed(drafts);
            let feed: Vec<Batch> = feed.chunks(sample::BATCH).filter_map(Batch::copied).collect();
            let mut at = 0;
            move |watch| {
                let batch = &feed[at];
                watch.time(|| {
                    broker.deliver(slot, sample::INSTANCE, batch);
                    batch.len()
                });
                at = (at + 1) % feed.len();
            }
        });
    }
}
