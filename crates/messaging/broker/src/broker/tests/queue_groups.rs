use std::time::Duration;

use bellwether_message::Instance::Alerts;

use super::{broker, pattern, publish, remote, seqs, subscribe};
use crate::{QueueSeat, SubscribeError, samples};

#[test]
fn one_member_of_a_queue_group_gets_each_message_and_other_subscriptions_get_all() {
    let broker = broker();
    let mut one = subscribe(&broker, "$queue:w:a:*");
    let mut two = subscribe(&broker, "$queue:w:a:*");
    let mut other = subscribe(&broker, "$queue:v:a:*");
    let mut plain = subscribe(&broker, "a:*");
    for _ in 0..6 {
        publish(&broker, "a:b");
    }
    publish(&broker, "b");
    let (first, second) = (seqs(&mut one), seqs(&mut two));
    let mut both: Vec<u64> = first.iter().chain(&second).copied().collect();
    both.sort_unstable();
    assert_eq!(both, [1, 2, 3, 4, 5, 6]);
    assert_eq!((first.len(), second.len()), (3, 3), "the less busy one is chosen");
    assert_eq!(seqs(&mut other), [1, 2, 3, 4, 5, 6]);
    assert_eq!(seqs(&mut plain), [1, 2, 3, 4, 5, 6]);
    drop(one);
    publish(&broker, "a:b");
    assert_eq!(seqs(&mut two), [8]);
    assert_eq!(broker.subscriptions(Alerts).len(), 3);
    drop((two, other, plain));
    assert!(!broker.is_wanted(Alerts, "a:b"));
}

#[test]
fn a_slow_member_of_a_queue_group_gets_fewer_messages() {
    let broker = broker();
    let mut busy = subscribe(&broker, "$queue:w:a");
    let mut idle = subscribe(&broker, "$queue:w:a");
    publish(&broker, "a");
    publish(&broker, "a");
    let mut read = seqs(&mut idle);
    for _ in 0..5 {
        publish(&broker, "a");
        read.extend(seqs(&mut idle));
    }
    assert_eq!((read.len(), seqs(&mut busy).len()), (6, 1));
}

#[test]
fn a_stalled_member_is_chosen_only_if_no_member_reads() {
    let broker = broker();
    let queue = pattern("$queue:w:a");
    // More than are compared for a message.
    let mut stalled: Vec<_> = (0..20).map(|_| subscribe(&broker, "$queue:w:a")).collect();
    let mut handles: Vec<_> = stalled.iter().map(|member| member.queue_member().unwrap()).collect();
    handles.iter_mut().for_each(|handle| handle.set_stalled(true));
    let announced = || broker.interest().resized_after(0).last().unwrap().1.members;
    assert_eq!(announced(), 0);

    let mut reading = subscribe(&broker, "$queue:w:a");
    for _ in 0..3 {
        publish(&broker, "a");
    }
    assert_eq!((seqs(&mut reading), announced()), (vec![1, 2, 3], 1));
    drop(reading);

    let seat = broker.queue_seat(Alerts, samples::source("b"));
    seat.join(&queue, u64::MAX);
    publish(&broker, "a");
    seat.resize(&queue, 0);
    publish(&broker, "a");
    let mut of_peer = Vec::new();
    seat.chosen(1..=99, &mut of_peer);
    assert_eq!(of_peer, [(4, queue)]);
    assert_eq!(Vec::from_iter(stalled.iter_mut().flat_map(seqs)), [5]);
}

#[test]
fn an_embedded_member_is_stalled_only_while_it_leaves_messages_unread_and_takes_none() {
    let broker = broker();
    let mut member = subscribe(&broker, "$queue:w:a");
    let seat = broker.queue_seat(Alerts, samples::source("b"));
    seat.join(&pattern("$queue:w:a"), u64::MAX);
    let mut now = Duration::ZERO;
    let mut goes_to_peer_after = |seconds| {
        for _ in 0..seconds {
            now += Duration::from_secs(1);
            broker.tick(now);
        }
        let seq = publish(&broker, "a");
        let mut of_peer = Vec::new();
        seat.chosen(seq..=seq, &mut of_peer);
        !of_peer.is_empty()
    };
    assert!(!goes_to_peer_after(60), "it had nothing to read");
    for _ in 0..10 {
        assert!(!goes_to_peer_after(0));
    }
    for _ in 0..10 {
        assert!(!goes_to_peer_after(3), "it reads slowly");
        member.try_next().unwrap();
    }
    assert!(goes_to_peer_after(5));
    member.try_next().unwrap();
    assert!(!goes_to_peer_after(1));
}

#[test]
fn a_member_is_stalled_until_all_its_handles_say_that_it_reads() {
    let broker = broker();
    let mut member = subscribe(&broker, "$queue:w:a");
    let _other = subscribe(&broker, "$queue:w:a");
    let mut socket = member.queue_member().unwrap();
    let mut credit = member.queue_member().unwrap();
    socket.set_stalled(true);
    credit.set_stalled(true);
    socket.set_stalled(false);
    for _ in 0..4 {
        publish(&broker, "a");
    }
    credit.set_stalled(false);
    publish(&broker, "a");
    assert_eq!(seqs(&mut member), [5]);

    member.leave_queue_group();
    credit.set_stalled(true);
    credit.set_stalled(false);
    publish(&broker, "a");
    assert_eq!(seqs(&mut member), [0; 0], "a stall does not bring it back");
}

#[test]
fn a_member_of_a_queue_group_leaves_it_after_the_messages_that_it_wants() {
    let broker = broker();
    let join = || subscribe(&broker, "$queue:w:a");
    let publish = |count| {
        for _ in 0..count {
            publish(&broker, "a");
        }
    };
    let (mut limited, mut other) = (join(), join());
    publish(4);
    limited.leave_queue_group_after(3);
    publish(6);
    assert_eq!((seqs(&mut limited).len(), seqs(&mut other).len()), (3, 7));
    let mut full = join();
    publish(4);
    full.leave_queue_group_after(1);
    publish(2);
    assert_eq!(
        (seqs(&mut full).len(), seqs(&mut other).len()),
        (2, 4),
        "what it has not read stays with it"
    );
    drop(other);
    assert!(!broker.is_wanted(Alerts, "a"));
}

#[test]
fn a_queue_group_must_be_the_only_pattern_of_its_subscription() {
    let refused = broker().subscribe(Alerts, [pattern("$queue:w:a"), pattern("b")]);
    assert_eq!(refused.err(), Some(SubscribeError::QueueNotAlone));
}

#[test]
fn peers_are_chosen_only_without_local_members() {
    let broker = broker();
    let peer = samples::source("b");
    let seat = broker.queue_seat(Alerts, peer.clone());
    let chosen = |seat: &QueueSeat| {
        let mut found = Vec::new();
        seat.chosen(1..=99, &mut found);
        found.into_iter().map(|(seq, _)| seq).collect::<Vec<_>>()
    };
    publish(&broker, "a");
    assert_eq!(seat.join(&pattern("$queue:w:a"), 2), (1, None));
    assert!(broker.is_wanted(Alerts, "a") && !broker.is_wanted(Alerts, "b"));
    publish(&broker, "a");
    let mut here = subscribe(&broker, "$queue:w:a");
    publish(&broker, "a");
    assert_eq!(seqs(&mut here), [3]);
    drop(here);
    publish(&broker, "a");
    assert_eq!(chosen(&seat), [2, 4]);
    // The next link to the same peer finds the earlier choices.
    let next = broker.queue_seat(Alerts, peer);
    drop(seat);
    publish(&broker, "a");
    assert_eq!(chosen(&next), [2, 4, 5], "an absent member keeps its seat");
    assert!(!broker.is_wanted(Alerts, "a"), "the new seat has not joined");
}

#[test]
fn a_chosen_message_of_another_source_goes_to_one_member() {
    let broker = broker();
    let slot = broker.attach(samples::source("b"), false);
    let queue = pattern("$queue:w:a");
    let mut one = subscribe(&broker, "$queue:w:a");
    let mut two = subscribe(&broker, "$queue:w:a");
    let mut plain = subscribe(&broker, "a");
    for (wanted, added) in [(&queue, 1), (&pattern("a"), 2)] {
        assert!(broker.confirm(slot, Alerts, wanted, added, 1));
    }
    broker.deliver_chosen(slot, Alerts, &remote("a", [1, 2, 3]), &[(1, queue.clone())]);
    broker.deliver_chosen(slot, Alerts, &remote("a", [4]), &[(0, queue)]);
    broker.deliver_chosen(slot, Alerts, &remote("a", [5]), &[(0, pattern("$queue:gone:a"))]);
    let mut both = seqs(&mut one);
    both.extend(seqs(&mut two));
    both.sort_unstable();
    assert_eq!(both, [2, 4]);
    assert_eq!(seqs(&mut plain), [1, 2, 3, 4, 5]);
}
