use bellwether_message::Instance::Events;

use super::*;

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
        assert!(waiting * size_of::<Delivery>() < 9 * MIB, "{waiting}");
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

#[test]
fn while_deliveries_pause_for_room_the_largest_buffers_lose_first() {
    let broker = with_budget(16 * MIB);
    let mut phones = Vec::from_iter((0..20).map(|user| phone(&broker, Events, user)));
    broker.client_memory().add_output(8 * MIB);
    for user in 0..20 {
        let draft = samples::draft(&format!("user:{user}"), &vec![0; if user == 0 { 1 } else { MIB }]);
        broker.publish(Events, &draft).unwrap();
        broker.tick(Duration::from_secs(user));
    }
    assert_eq!([read_all(&mut phones[0]), read_all(&mut phones[1])], [(1, 0), (0, 1)]);
}

#[test]
fn a_burst_for_many_clients_waits_until_it_is_known_who_reads() {
    let broker = with_budget(8 * MIB);
    let mut phones = Vec::from_iter((0..100).map(|user| phone(&broker, Events, user)));
    let (mut now, mut read, mut waited) = (Duration::ZERO, 0, Duration::ZERO);
    for _ in 0..10_000 {
        // The node serves a client only while the source waits.
        while broker.is_swamped(Events, || now) {
            let (messages, lost) = read_all(&mut phones[0]);
            assert_eq!(lost, 0);
            (read, waited) = (read + messages, waited + Duration::from_millis(100));
            now += Duration::from_millis(100);
            if now.subsec_millis() == 0 {
                broker.tick(now);
            }
        }
        broker.publish(Events, &samples::draft("ticker", &[0; 20])).unwrap();
    }
    assert_eq!(read_all(&mut phones[0]), (10_000 - read, 0));
    assert!(broker.client_memory().lost.value() > 0 && waited <= Duration::from_secs(5));
}
