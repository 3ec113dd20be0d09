use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bellwether_message::Instance::Events;

use super::*;
use crate::ClientTask;

const MIB: usize = 1 << 20;

fn with_budget(bytes: usize) -> Broker {
    let broker = broker();
    broker.client_memory().set_limit(bytes);
    broker
}

/// A client of `ticker`, with a topic of its own, so that it shares no buffer.
fn phone(broker: &Broker, instance: Instance, user: usize) -> Subscription {
    let broker = broker.for_client(Some(Arc::default()));
    let patterns = [pattern("ticker"), pattern(&format!("user:{user}"))];
    broker.subscribe(instance, patterns).unwrap()
}

/// Reads all that waits. Returns the numbers of messages, and of those in gaps.
fn read_all(subscription: &mut Subscription) -> (u64, u64) {
    std::iter::from_fn(|| subscription.try_next()).fold((0, 0), |(read, lost), delivery| match delivery {
        Delivery::Gap(gap) if gap.exact && gap.cause == GapCause::SlowSubscriber => (read, lost + gap.count),
        Delivery::Message(_) => (read + 1, lost),
        other => panic!("{other:?}"),
    })
}

#[test]
fn only_clients_that_stall_lose_to_the_budget_and_their_gaps_are_exact() {
    let broker = with_budget(8 * MIB);
    let mut asleep = Vec::from_iter((0..100).map(|user| phone(&broker, Events, user)));
    let mut awake = [0, 100].map(|user| phone(&broker, Events, user));
    let mut own = broker.subscribe(Events, [pattern("ticker")]).unwrap();
    let mut of_alerts = phone(&broker, Alerts, 0);
    for _ in 0..200 {
        for _ in 0..50 {
            broker.publish(Events, &samples::draft("ticker", &[0; 200])).unwrap();
        }
        publish(&broker, "ticker");
        assert_eq!(awake.each_mut().map(read_all), [(50, 0); 2]);
        // The first phone shares its buffer with a client that reads.
        let waiting: usize = asleep[1..].iter().map(Subscription::unread).sum();
        assert!(waiting * size_of::<Envelope>() < 9 * MIB, "{waiting}");
    }
    broker.tick(Duration::from_secs(1));
    assert_eq!([&mut own, &mut of_alerts].map(read_all), [(10_000, 0), (200, 0)]);
    let counts = Vec::from_iter(asleep.iter_mut().map(read_all));
    assert!(counts.iter().all(|(read, lost)| read + lost == 10_000), "{counts:?}");
    let lost: u64 = counts.iter().map(|(_, lost)| lost).sum();
    assert!(lost > 0 && lost == broker.client_memory().lost.value(), "{lost}");
}

#[test]
fn a_large_payload_counts_once_however_many_wait_for_it() {
    for (topics, loses) in [(["ticker"; 12], false), (["user"; 12], true)] {
        let broker = with_budget(16 * MIB);
        let mut phones = Vec::from_iter((0..100).map(|user| phone(&broker, Events, user)));
        for (second, topic) in (0..).zip(topics) {
            let topics = match topic {
                "user" => [0, 1].map(|nth| format!("user:{}", 2 * second + nth)).to_vec(),
                _ => vec![topic.to_owned()],
            };
            for topic in topics {
                broker.publish(Events, &samples::draft(&topic, &vec![0; MIB])).unwrap();
            }
            broker.tick(Duration::from_secs(second));
        }
        assert_eq!(read_all(&mut phones[0]).1 > 0, loses);
        assert_eq!(read_all(&mut phones[23]).1, 0, "it is least behind");
    }
}

/// The task of a connection, which reads when it is polled. `has_output` is whether its socket takes nothing more afterwards.
struct Connection {
    task: Pin<Box<dyn Future<Output = ()>>>,
    /// The numbers of messages, and of those in gaps.
    counts: Rc<Cell<(u64, u64)>>,
}

impl Connection {
    fn new(mut subscription: Subscription, has_output: bool) -> Self {
        let counts = Rc::new(Cell::new((0, 0)));
        let total = counts.clone();
        let reading = std::future::poll_fn(move |_| {
            let (before, now) = (total.get(), read_all(&mut subscription));
            total.set((before.0 + now.0, before.1 + now.1));
            Poll::Pending
        });
        let task = Box::pin(ClientTask::run(reading, move || has_output));
        let mut this = Self { task, counts };
        this.serve();
        this
    }

    fn serve(&mut self) -> (u64, u64) {
        assert!((self.task.as_mut().poll(&mut Context::from_waker(Waker::noop()))).is_pending());
        self.counts.get()
    }
}

#[test]
fn a_client_that_waits_for_the_node_loses_after_those_whose_sockets_are_full() {
    let broker = with_budget(16 * MIB);
    let mut phones = Vec::from_iter((0..20).map(|user| Connection::new(phone(&broker, Events, user), user > 0)));
    for user in 0..20 {
        let draft = samples::draft(&format!("user:{user}"), &vec![0; MIB]);
        broker.publish(Events, &draft).unwrap();
        broker.tick(Duration::from_secs(user));
    }
    assert_eq!([0, 1, 19].map(|user| phones[user].serve()), [(1, 0), (0, 1), (1, 0)]);
}

#[test]
fn a_burst_waits_for_the_node_to_serve_its_clients_but_not_for_those_that_stall() {
    for (readers, waits) in [(1, false), (100, true)] {
        let broker = with_budget(8 * MIB);
        let connect = |user| Connection::new(phone(&broker, Events, user), user >= readers);
        let mut phones = Vec::from_iter((0..200).map(connect));
        let mut now = Duration::ZERO;
        for _ in 0..5_000 {
            // The node serves its clients only while the source waits.
            while broker.is_swamped(Events, || now) {
                phones[..readers].iter_mut().for_each(|phone| _ = phone.serve());
                now += Duration::from_millis(100);
            }
            broker.publish(Events, &samples::draft("ticker", &[0; 20])).unwrap();
        }
        assert!(phones[..readers].iter_mut().all(|phone| phone.serve() == (5_000, 0)));
        assert!(phones[readers..].iter_mut().any(|phone| phone.serve().1 > 0));
        assert_eq!(!now.is_zero(), waits);
    }
}

#[test]
fn sources_stop_waiting_for_clients_that_are_never_served() {
    let broker = with_budget(4 * MIB);
    let _phones = Vec::from_iter((0..100).map(|user| Connection::new(phone(&broker, Events, user), false)));
    while !broker.is_swamped(Events, || Duration::ZERO) {
        broker.publish(Events, &samples::draft("ticker", &[0; 20])).unwrap();
    }
    let waits_after = |now: &Duration| {
        broker.tick(*now);
        broker.is_swamped(Events, || *now)
    };
    assert_eq!((1..100).map(Duration::from_secs).take_while(waits_after).count(), 19);
}
