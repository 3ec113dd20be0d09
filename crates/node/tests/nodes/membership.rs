//! Joining, publishing, subscribing, restarting and being refused.

use std::net::UdpSocket;
use std::time::Duration;

use bellwether::{Delivery, Instance, Member, Node, NodeBuilder, NodeId};
use bellwether_tests::deadline::{SOON, soon, until};
use bellwether_tests::embedded::*;
use tokio::time::timeout;

#[tokio::test]
async fn a_message_from_any_node_reaches_all_nodes_signed_and_tagged() {
    let lab = Lab::default();
    let nodes = lab.three_embedded().await;
    let mut subscriptions = Vec::new();
    for node in &nodes {
        let subscribing = node.subscribe(Instance::Alerts, [pattern("system_alerts:*")]);
        let (subscription, report) = subscribing.await.unwrap();
        assert_eq!((report.live, report.nodes, report.not_yet), (3, 3, vec![]));
        subscriptions.push(subscription);
    }
    let message = draft("system_alerts:critical", "disk full").originating_node(NodeId::new("elsewhere").unwrap());
    for node in &nodes {
        node.publish(Instance::Alerts, &message).unwrap();
    }
    for subscription in &mut subscriptions {
        let mut reporters = Vec::new();
        for _ in 0..3 {
            let envelope = next_message(subscription).await;
            assert_eq!(envelope.payload(), b"disk full");
            assert_eq!(envelope.originating_node(), "elsewhere");
            assert!(envelope.is_signed());
            reporters.push(envelope.reporting_node().to_owned());
        }
        reporters.sort();
        assert_eq!(reporters, ["a", "b", "c"]);
    }
    for node in &nodes {
        assert_eq!(node.shutdown().await.unconfirmed, []);
    }
}

/// Subscribes on one node and at once publishes a message on another, a thousand times.
#[tokio::test]
async fn a_confirmed_subscription_always_gets_the_next_message() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    for round in 0..1000 {
        let instance = Instance::ALL[round % 10];
        let topic = format!("round:{round}");
        let mut subscription = subscribe(&c, instance, &topic).await;
        a.publish(instance, &draft(&topic, &topic)).unwrap();
        assert_eq!(next_text(&mut subscription).await, topic);
    }
    for node in [&a, &b, &c] {
        assert_eq!(node.foreign_datagrams(), 0, "no packet of a member counts as foreign");
    }
}

#[tokio::test]
async fn nothing_is_sent_to_a_node_without_interest() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let mut wanted = subscribe(&b, Instance::Events, "wanted").await;
    let bytes_to = |node: &Node| {
        let mut peers = a.data_stream_bytes().into_iter();
        peers.find(|(peer, _)| peer == node.id()).unwrap().1
    };
    until("the stream of `system` has begun", || bytes_to(&c) > 0).await;
    // The roll of the members is shared on `system` soon after the join. A round that it falls into is repeated.
    for round in 1.. {
        let before = [&b, &c].map(bytes_to);
        for n in 0..2000 {
            let large = draft("unwanted", &"x".repeat(1000));
            a.publish(Instance::Events, &large).unwrap();
            let small = draft("unwanted", &n.to_string());
            a.publish(Instance::Metrics, &small).unwrap();
        }
        a.publish(Instance::Events, &draft("wanted", "end")).unwrap();
        assert_eq!(next_text(&mut wanted).await, "end");
        assert_eq!(a.counters(Instance::Events).forwarded.value(), round);
        assert_eq!(a.counters(Instance::Metrics).forwarded.value(), 0);
        assert_eq!(b.counters(Instance::Events).received.value(), round);
        assert_eq!(c.counters(Instance::Events).received.value(), 0);
        // The marks for the kinds of shared records may have followed.
        let (to_b, to_c) = (bytes_to(&b) - before[0], bytes_to(&c) - before[1]);
        if bytes_to(&b) >= 150 && to_b < 2000 && to_c < 250 {
            break;
        }
        assert!(round < 4, "{to_b} and {to_c} bytes");
    }
}

#[tokio::test]
async fn a_clean_shutdown_loses_nothing_and_removes_the_member() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let mut subscription = subscribe(&c, Instance::Events, "*").await;
    for n in 0..5000 {
        b.publish(Instance::Events, &draft("t", &n.to_string())).unwrap();
    }
    assert_eq!(b.shutdown().await.unconfirmed, []);
    for n in 0..5000 {
        assert_eq!(next_text(&mut subscription).await, n.to_string());
    }
    assert!(matches!(
        next_delivery(&mut subscription).await,
        Delivery::EpochEnded(ended) if ended.last_seq == 5000 && !ended.tail_unknown
    ));
    for node in [&a, &c] {
        until("b has left", || node.members().len() == 2).await;
    }
}

/// The socket stands for connections of the stopped node that have not ended yet.
#[tokio::test]
async fn a_node_waits_for_the_port_that_its_process_has_just_given_up() {
    let lab = Lab::default();
    let node = lab.builder("a").start().await.unwrap();
    let listen = node.listen_addr().unwrap();
    node.shutdown().await;
    until("the port is free", || UdpSocket::bind(listen).is_ok()).await;
    let socket = UdpSocket::bind(listen).unwrap();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        drop(socket);
    });
    let node = lab.builder("a").listen(listen).start().await.unwrap();
    assert_eq!(node.listen_addr(), Some(listen));
}

#[tokio::test]
async fn a_restarted_node_returns_with_a_higher_epoch() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let mut subscription = subscribe(&c, Instance::Alerts, "*").await;
    let (before, listen) = (b.epoch(), b.listen_addr().unwrap());
    b.shutdown().await;
    let b = lab.builder("b").listen(listen).seed(address(&a)).start().await.unwrap();
    assert!(b.epoch() > before);
    wait_until_linked(&[a, b.clone(), c]).await;
    b.publish(Instance::Alerts, &draft("t", "again")).unwrap();
    loop {
        match next_delivery(&mut subscription).await {
            Delivery::Message(envelope) => {
                assert_eq!(envelope.source().epoch, b.epoch());
                assert_eq!(envelope.payload(), &b"again"[..]);
                return;
            }
            other => assert!(matches!(other, Delivery::EpochEnded(_)), "{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_second_node_of_the_same_name_is_refused() {
    let lab = Lab::default();
    let [a, _b, c] = lab.three_embedded().await;
    for seed in [&c, &a] {
        let twin = lab.joining("a", &[seed]).data_dir(lab.folder().join("twin"));
        let twin = twin.start().await.unwrap();
        let reason = soon("the newcomer gives up", twin.failed()).await;
        assert!(reason.starts_with("duplicate_node_id"), "{reason}");
        twin.shutdown().await;
    }
    let is_a = |member: &Member| member.node == *a.id() && member.epoch == a.epoch();
    assert!(c.members().iter().any(is_a));
}

#[tokio::test]
async fn unauthenticated_nodes_never_become_members() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let secret = "another secret that is also long enough";
    let other_secret = lab.joining("x", &[&a]).secrets([secret]).unwrap();
    let other_secret = other_secret.start().await.unwrap();
    let other_cluster = lab.joining("y", &[&a]).cluster("other").start().await.unwrap();
    let (mut subscription, _) = other_secret.subscribe(Instance::Alerts, [pattern("*")]).await.unwrap();
    // Plain chitchat over UDP, and other foreign datagrams.
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for n in 0..200u8 {
        socket.send_to(&[0, n, 1, 2, 3], a.listen_addr().unwrap()).unwrap();
        socket.send_to(&[n; 1200], a.listen_addr().unwrap()).unwrap();
    }
    let are_refused = || a.strangers() >= 4 && a.foreign_datagrams() >= 200;
    until("both unauthenticated nodes were refused", are_refused).await;
    a.publish(Instance::Alerts, &draft("t", "secret")).unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;
    for node in [&a, &other_secret, &other_cluster] {
        assert_eq!(node.members().len(), 1);
    }
    assert!(subscription.try_next().is_none());
}

#[tokio::test]
async fn without_a_secret_there_is_no_mesh_and_messages_are_unsigned() {
    let lab = Lab::default();
    let node = lab.without_secret("alone").start().await.unwrap();
    let (mut subscription, report) = node.subscribe(Instance::Audit, [pattern("*")]).await.unwrap();
    assert_eq!((report.live, report.nodes), (1, 1));
    node.publish(Instance::Audit, &draft("t", "x")).unwrap();
    assert!(!next_message(&mut subscription).await.is_signed());
    assert_eq!(node.listen_addr(), None);
    let seeded = lab.without_secret("alone").seed("127.0.0.1:7400").start().await;
    assert!(seeded.unwrap_err().to_string().contains("secret"));
}

/// The newcomer must give up, whichever node dials: its address is among the seeds of the others.
#[tokio::test]
async fn a_duplicate_node_id_never_stops_the_incumbent() {
    let lab = Lab::default();
    let taken_address = lab.free_address();
    let a = lab.start("a", &[]).await;
    let x = lab.joining("x", &[&a]).seed(taken_address.to_string());
    let x = x.start().await.unwrap();
    wait_until_linked(&[a.clone(), x.clone()]).await;
    let other_data = lab.folder().join("twin");
    let twin = lab.joining("x", &[&x]).data_dir(other_data).listen(taken_address);
    let twin = twin.start().await.unwrap();
    let reason = soon("the newcomer gives up", twin.failed()).await;
    assert!(reason.starts_with("duplicate_node_id"), "{reason}");
    twin.shutdown().await;
    let failed = timeout(Duration::from_secs(2), x.failed()).await;
    assert!(failed.is_err(), "the incumbent must keep running: {failed:?}");
    wait_until_linked(&[a, x]).await;
}

/// Both seeds are addresses of one node, and neither is the advertised one. Their links must not replace each other
/// forever.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has several loopback addresses")]
async fn two_addresses_of_one_seed_settle_on_one_link() {
    let lab = Lab::default();
    let advertised = lab.free_address();
    let port = advertised.port();
    let a = lab.builder("a").listen(([0, 0, 0, 0], port).into());
    let a = a.advertise(advertised).start().await.unwrap();
    let seeds = [2, 3].map(|host| format!("{}:{port}", lab.host(host)));
    let b = seeds.into_iter().fold(lab.builder("b"), NodeBuilder::seed);
    let b = b.start().await.unwrap();
    wait_until_linked(&[a.clone(), b.clone()]).await;
    // Both seeds have been tried within two rounds. After that the view must not change.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let mut views = std::collections::HashSet::new();
    for _ in 0..100 {
        views.insert(format!("{:?}{:?}", a.members(), b.members()));
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    assert_eq!(views.len(), 1, "{views:#?}");
    assert!(b.members().iter().all(|member| member.inbound && member.outbound));
}

/// A node with a long history must not send it to a newcomer.
#[tokio::test]
async fn a_newcomer_reads_only_what_is_published_after_it_joined() {
    let lab = Lab::default();
    let [_a, b, c] = lab.three_embedded().await;
    let _keep = subscribe(&c, Instance::Events, "*").await;
    for n in 0..500 {
        b.publish(Instance::Events, &draft("old", &n.to_string())).unwrap();
    }
    for _ in 0..5 {
        let d = lab.start("d", &[&c]).await;
        let (mut all, report) = d.subscribe(Instance::Events, [pattern("*")]).await.unwrap();
        assert_eq!((report.live, report.nodes), (4, 4));
        b.publish(Instance::Events, &draft("new", "new")).unwrap();
        assert_eq!(next_text(&mut all).await, "new");
        d.shutdown().await;
        until("d has left", || b.members().len() == 3 && c.members().len() == 3).await;
    }
}

#[tokio::test]
async fn a_subscription_reports_whether_its_node_has_joined() {
    let lab = Lab::default();
    let later = lab.free_address();
    let a = lab.builder("a").seed(later.to_string()).start().await.unwrap();
    let (subscription, report) = a.subscribe(Instance::Alerts, [pattern("t")]).await.unwrap();
    assert_eq!((report.live, report.nodes, report.joined), (1, 1, false));
    assert!(!report.is_complete());
    let joined = a.internals().became_live(&subscription);
    let _b = lab.builder("b").listen(later).start().await.unwrap();
    let report = timeout(SOON * 2, joined).await.unwrap();
    assert_eq!((report.live, report.nodes), (2, 2));
    assert!(report.is_complete());
}
