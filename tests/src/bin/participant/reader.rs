//! Reads one subscription.

use std::sync::{Arc, MutexGuard};

use bellwether::messages::Source;
use bellwether::{Delivery, Subscription};
use bellwether_history::{Feed, Kind};
use bellwether_lock::Mutex;
use bellwether_tests::participant::Reading;
use bellwether_tests::{Recorder, fingerprint};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Duration, sleep};

use crate::tally::Tally;

/// Number of deliveries read before the history is written.
const BATCH: usize = 64;

#[derive(Debug)]
pub(crate) struct Reader {
    reading: watch::Sender<Reading>,
    tally: Arc<Mutex<Tally>>,
    task: JoinHandle<()>,
    recorder: Recorder,
    sub: u64,
}

impl Reader {
    pub(crate) fn start(sub: u64, subscription: Subscription, recorder: Recorder) -> Self {
        let (reading, changes) = watch::channel(Reading::Fast);
        let tally = Arc::new(Mutex::new(Tally::default()));
        let work = Work {
            sub,
            subscription,
            recorder: recorder.clone(),
            tally: tally.clone(),
        };
        Self {
            reading,
            tally,
            task: tokio::spawn(work.run(changes)),
            recorder,
            sub,
        }
    }

    pub(crate) fn read(&mut self, reading: Reading) {
        self.reading.send_replace(reading);
    }

    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }

    pub(crate) async fn unsubscribe(self) {
        self.recorder.write(Kind::Unsubscribe { sub: self.sub });
        self.task.abort();
        // The task was aborted, so an error is expected.
        let _ = self.task.await;
    }

    /// Waits until the node has ended the subscription and everything has been read.
    pub(crate) async fn ended(self) {
        self.task.await.expect("a reader does not panic");
        self.recorder.write(Kind::StreamEnded { sub: self.sub });
    }
}

struct Work {
    sub: u64,
    subscription: Subscription,
    recorder: Recorder,
    tally: Arc<Mutex<Tally>>,
}

impl Work {
    async fn run(mut self, mut reading: watch::Receiver<Reading>) {
        loop {
            let now = *reading.borrow_and_update();
            tokio::select! {
                // The sender is gone when the participant stops.
                changed = reading.changed(), if now == Reading::Stopped => if changed.is_err() { return },
                delivery = self.subscription.next(), if now != Reading::Stopped => {
                    let Some(delivery) = delivery else { return };
                    self.on_delivery(delivery);
                    match now {
                        Reading::Slow(ms) => sleep(Duration::from_millis(ms)).await,
                        _ => self.read_batch(),
                    }
                    self.recorder.flush();
                }
            }
        }
    }

    fn read_batch(&mut self) {
        for _ in 1..BATCH {
            let Some(delivery) = self.subscription.try_next() else {
                break;
            };
            self.on_delivery(delivery);
        }
    }

    fn on_delivery(&mut self, delivery: Delivery) {
        let mut tally = self.tally.lock();
        let sub = self.sub;
        let feed = |source: &Source, instance| Feed::new(source.node.as_str(), source.epoch.0, instance);
        let kind = match &delivery {
            Delivery::Message(envelope) => {
                let (source, seq, payload) = (envelope.source(), envelope.seq(), envelope.payload());
                tally.on_message(source, seq, payload);
                let feed = feed(source, envelope.instance());
                Kind::deliver(sub, feed, seq, envelope.topic(), fingerprint(payload))
            }
            Delivery::Gap(gap) => {
                tally.on_gap(gap);
                let (feed, seqs) = (feed(&gap.source, gap.instance), gap.first..=gap.last);
                Kind::gap(sub, feed, seqs, gap.count, gap.exact, gap.cause.name())
            }
            Delivery::EpochEnded(end) => {
                tally.on_end(&end.source);
                let feed = feed(&end.source, end.instance);
                Kind::epoch_ended(sub, feed, end.last_seq, end.tail_unknown)
            }
            other => panic!("an unknown kind of delivery: {other:?}"),
        };
        self.recorder.append(kind);
    }
}
