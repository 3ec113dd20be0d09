//! One suite for the `Bus` of an embedded node and that of a client. In both, the program is at `own`, and the node `peer` is a
//! process.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::bus::{ChangeKind, Error, Hosts, MemberList, Subscription, Unanswered};
use bellwether::config::Overflow;
use bellwether::{Bus, Instance, Node};
use bellwether_client::{Client, Draft, Topic};
use bellwether_tests::deadline::{SOON, eventually, soon};
use bellwether_tests::program::{bellwether, spawn};
use bellwether_tests::{Lab, Process, wait_until_linked};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::nats_nodes::url;

macro_rules! for_both {
    ($($test:ident,)+) => {
        mod embedded {
            $(#[tokio::test] async fn $test() { super::$test(super::Source::Embedded).await })+
        }
        mod connected {
            $(#[tokio::test] async fn $test() { super::$test(super::Source::Connected).await })+
        }
    };
}

for_both! {
    values_text_and_bytes_travel_both_ways_and_a_bad_payload_ends_nothing,
    invalid_input_publishes_nothing,
    many_requests_at_once_get_their_own_replies_from_a_queue_group,
    a_request_fails_without_responders_and_at_its_time_limit,
    requests_work_with_the_commands_and_with_nats_clients,
    a_reply_goes_only_to_an_inbox,
    a_draft_keeps_its_fields_and_its_key_holds_at_every_node,
    a_responder_says_that_it_has_failed,
    a_request_to_many_runs_only_on_the_selected_hosts,
    the_asker_is_told_of_a_reply_that_is_too_large,
    members_are_selected_by_their_tags,
    the_backends_of_a_service_follow_its_reports,
    work_runs_under_a_lock_and_is_dropped_when_that_is_lost,
    a_bus_outlives_the_runtime_of_its_first_request,
    a_slow_reader_is_told_of_each_lost_message,
    a_disconnected_reader_goes_on,
    a_crash_is_an_item_and_a_change_of_the_members,
    a_short_program_delivers_its_messages_by_closing,
    the_program_of_the_manual_runs,
    a_flood_arrives_whole_and_in_order_beside_a_subscription_that_is_not_read,
    a_sender_reports_its_failures_and_goes_on,
    a_subscription_resumes_after_any_message_at_any_node,
    a_responder_that_drains_leaves_no_request_unanswered,
    a_subscription_says_when_a_node_is_away_if_it_is_asked_to,
}

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Embedded,
    Connected,
}

struct Mesh {
    /// The bus under test.
    bus: Bus,
    /// The bus of a client of `peer`.
    far: Bus,
    peer: Process,
    own: Option<Process>,
    lab: Lab,
}

/// Messages in the buffer of a subscription at `own`.
const BUFFER: usize = 256;

async fn mesh(source: Source) -> Mesh {
    mesh_with(source, Overflow::DropOldest).await
}

async fn mesh_with(source: Source, overflow: Overflow) -> Mesh {
    let lab = Lab::default();
    let peer = lab.node("peer").with_nats();
    let peer = peer
        .config(&lab.write("peer.toml", "[tags]\nrole = 'web'"))
        .start()
        .await;
    let far = bus_at(&peer).await;
    let (bus, own) = start_own(&lab, &peer, source, overflow).await;
    Mesh {
        bus,
        far,
        peer,
        own,
        lab,
    }
}

/// It does not wait for an embedded node to join, as no program would.
async fn start_own(lab: &Lab, peer: &Process, source: Source, overflow: Overflow) -> (Bus, Option<Process>) {
    if source == Source::Embedded {
        let builder = lab.builder("own").seed(peer.mesh().to_string());
        let builder = builder.instance(Instance::Events, |it| {
            (it.queue_messages, it.overflow) = (BUFFER, overflow)
        });
        return (builder.start().await.unwrap().bus(), None);
    }
    let own = (lab.node("own").seed(peer.mesh()))
        .variable("BELLWETHER_EVENTS_QUEUE_MESSAGES", BUFFER.to_string())
        .variable("BELLWETHER_EVENTS_OVERFLOW", overflow.name());
    let own = own.start().await;
    wait_until_linked(&[peer, &own]).await;
    (bus_at(&own).await, Some(own))
}

async fn bus_at(node: &Process) -> Bus {
    Client::connect(&node.url()).await.unwrap().bus().with_timeout(SOON)
}

async fn next<T>(items: &mut Subscription<T>) -> Result<T, Error> {
    soon("an item", items.next()).await.expect("the stream goes on")
}

async fn values_text_and_bytes_travel_both_ways_and_a_bad_payload_ends_nothing(source: Source) {
    let mesh = mesh(source).await;
    let mut orders = mesh.bus.subscribe::<BTreeMap<String, u32>>("orders:*").await.unwrap();
    let mut texts = mesh.bus.subscribe_text("orders:*").await.unwrap();
    let order = BTreeMap::from([("number".to_owned(), 1)]);
    mesh.far.on(Instance::Audit).publish("orders:new", &0).await.unwrap();
    mesh.far.publish_bytes("orders:odd", [0xff]).await.unwrap();
    let observed = Draft::new(Topic::new("orders:new").unwrap(), "placed").json_of(&order);
    let observed = observed.unwrap().originating_node("shop".parse().unwrap());
    let client = Client::connect(mesh.peer.url()).await.unwrap();
    let id = client.publish(Instance::Events, &observed).await.unwrap();

    for bad in [
        next(&mut orders).await.unwrap_err(),
        next(&mut texts).await.unwrap_err(),
    ] {
        assert!(bad.to_string().contains("orders:odd"), "{bad}");
        assert!(matches!(bad, Error::Unparsed { message, .. } if message.payload == [0xff]));
    }
    let got = next(&mut orders).await.unwrap();
    assert_eq!((&got.payload, &got.id, got.is_request()), (&order, &id, false));
    let names = [
        got.topic.as_str(),
        got.originating_node.as_str(),
        got.reporting_node.as_str(),
        &got.event,
    ];
    assert_eq!(names, ["orders:new", "shop", "peer", "placed"]);
    assert_eq!(next(&mut texts).await.unwrap().payload, r#"{"number":1}"#);

    let mut all = mesh.far.on(Instance::Audit).subscribe_bytes("x").await.unwrap();
    let audit = mesh.bus.on(Instance::Audit);
    audit.publish("x", "é").await.unwrap();
    audit.publish_text("x", "é\n").await.unwrap();
    audit.publish_bytes("x", [0, 0xff]).await.unwrap();
    for expected in ["\"é\"".as_bytes(), "é\n".as_bytes(), &[0, 0xff]] {
        let got = next(&mut all).await.unwrap();
        assert_eq!((&got.payload[..], got.originating_node.as_str()), (expected, "own"));
    }
}

async fn a_draft_keeps_its_fields_and_its_key_holds_at_every_node(source: Source) {
    let mesh = mesh(source).await;
    let mut orders = mesh.bus.subscribe_text("orders:*").await.unwrap();
    let mut order = Draft::new(Topic::new("orders:new").unwrap(), "placed").text("7");
    order.correlation_id = Some("cart-1".to_owned());
    order.headers.push("idempotency-key", "order-7").unwrap();
    let id = mesh.far.publish_draft(order.clone()).await.unwrap();
    assert_eq!(mesh.bus.publish_draft(order.clone()).await.unwrap(), id);
    order.headers.replace("idempotency-key", "order-8").unwrap();
    let got = next(&mut orders).await.unwrap();
    assert_eq!(
        (&got.id, &*got.event, got.correlation_id.as_deref()),
        (&id, "placed", Some("cart-1"))
    );
    assert_eq!(got.content_type, order.content_type);
    assert_eq!(got.headers.view().get("idempotency-key"), Some("order-7"));

    let own = mesh.bus.publish_draft(order.clone()).await.unwrap();
    assert_eq!(mesh.bus.publish_draft(order).await.unwrap(), own);
    let last = mesh.bus.publish_text("orders:new", "last").await.unwrap();
    assert_eq!(
        [next(&mut orders).await.unwrap().id, next(&mut orders).await.unwrap().id],
        [own, last]
    );
}

async fn a_responder_says_that_it_has_failed(source: Source) {
    let mesh = mesh(source).await;
    let mut questions = mesh.bus.subscribe_text("prices").await.unwrap();
    tokio::spawn(async move {
        while let Some(question) = questions.next().await {
            let question = question.unwrap();
            question.reply_failed("no such article").await.unwrap();
            question.reply_text("too late").await.unwrap();
        }
    });
    let failed = mesh.far.request_text("prices", "sku-7").await.unwrap_err();
    assert_eq!(failed.to_string(), "the responder at own has failed: no such article");
    assert!(failed.may_be_published());
    mesh.peer
        .run("request events prices --timeout 20s")
        .await
        .expect(0, &["own: no such article"]);

    // It would take the reason for the answer.
    let unaware = Client::connect(mesh.peer.url()).await.unwrap();
    let question = Draft::new(Topic::new("prices").unwrap(), "wanted").text("sku-7");
    let answer = unaware.request(Instance::Events, &question, SOON).await.unwrap();
    assert_eq!(answer.payload, "too late");
}

async fn a_request_to_many_runs_only_on_the_selected_hosts(source: Source) {
    let mesh = mesh(source).await;
    let mut responders = JoinSet::new();
    for bus in [&mesh.bus, &mesh.far] {
        let mut requests = bus.subscribe::<bool>("count").await.unwrap();
        responders.spawn(async move {
            for count in 1.. {
                let request = next(&mut requests).await.unwrap();
                match request.payload {
                    true => request.reply(&count).await.unwrap(),
                    false => request.reply_failed("no").await.unwrap(),
                }
            }
        });
    }
    let bus = mesh.bus.with_timeout(SOON);
    let counts = async |hosts: Hosts| {
        let answers = bus.request_all::<u32>(&hosts, "count", &true).await.unwrap();
        assert!(answers.unanswered.is_empty() && answers.unselected.is_empty());
        let replies = answers.replies.iter();
        let counts = replies.map(|reply| format!("{} {}", reply.reporting_node, reply.payload));
        Vec::from_iter(BTreeSet::from_iter(counts))
    };
    assert_eq!(counts(Hosts::all().named("peer")).await, ["peer 1"]);
    assert_eq!(counts(Hosts::all().named("peer")).await, ["peer 2"]);
    assert_eq!(counts(Hosts::all().named("own")).await, ["own 1"]);
    assert_eq!(counts(Hosts::all()).await, ["own 2", "peer 3"]);

    let with_typo = Hosts::all().named("peer").named("typo");
    let answers = bus.request_all::<u32>(&with_typo, "count", &false).await.unwrap();
    assert!(!answers.is_complete());
    let reasons = Vec::from_iter(answers.unanswered.into_values());
    assert_eq!(reasons, [Unanswered::Failed("no".to_owned()), Unanswered::NotAMember]);
    let nobody = Hosts::all().with_tag("role", "typo");
    let refused = bus.request_all::<u32>(&nobody, "count", &true).await.unwrap_err();
    assert_eq!(refused.to_string(), "no member is selected");
}

async fn the_asker_is_told_of_a_reply_that_is_too_large(source: Source) {
    let mesh = mesh(source).await;
    let mut requests = mesh.bus.subscribe_text("list").await.unwrap();
    let answering = async { next(&mut requests).await.unwrap().reply_bytes(vec![0; 2_000_000]).await };
    let patient = mesh.far.with_timeout(SOON);
    let (answered, asked) = tokio::join!(answering, patient.request_text("list", ""));
    assert!(answered.is_err());
    let Err(Error::ResponderFailed { reason, .. }) = asked else {
        panic!("{asked:?}");
    };
    assert!(reason.contains("max_payload_bytes"), "{reason}");
}

async fn members_are_selected_by_their_tags(source: Source) {
    let mesh = mesh(source).await;
    let key_file = mesh
        .lab
        .write("keys", &format!("# of the lab\n{}\n", mesh.lab.secret()));
    let db = mesh
        .lab
        .without_secret("db")
        .secret_file(key_file)
        .unwrap()
        .listen(mesh.lab.any_port());
    let _db = db
        .tag("role", "db")
        .seed(mesh.peer.mesh().to_string())
        .start()
        .await
        .unwrap();
    for (role, expected) in [("web", "peer"), ("db", "db")] {
        let mut lists = mesh.bus.watch_members_with(&[("role", role)]).await.unwrap();
        let mut members = Vec::new();
        while members.is_empty() {
            members = next(&mut lists).await.unwrap().members;
        }
        assert_eq!(
            Vec::from_iter(members.iter().map(|member| member.node.as_str())),
            [expected]
        );
    }
}

async fn the_backends_of_a_service_follow_its_reports(source: Source) {
    let mesh = mesh(source).await;
    mesh.peer.run("integration enable").await.expect(0, &[]);
    let mut lists = mesh.bus.watch_backends("shop", &[("role", "web")]).await.unwrap();
    for (service, status, is_in) in [
        ("db", "healthy", None),
        ("shop", "healthy", Some(true)),
        ("shop", "down", Some(false)),
    ] {
        let report = format!(r#"{{"component":"{service}","status":"{status}","details":{{"port":8080}}}}"#);
        let broadcast = mesh.peer.run(&format!("broadcast health_update {report}")).await;
        broadcast.expect(0, &[]);
        let expected = Vec::from_iter(is_in.map(|is_in| ("shop".to_owned(), 8080, is_in)));
        loop {
            let list = next(&mut lists).await.unwrap();
            let backends = list.backends.iter().map(|it| (it.service.clone(), it.port, it.is_in()));
            if !list.cut_off && Vec::from_iter(backends) == expected {
                break;
            }
        }
    }
}

async fn work_runs_under_a_lock_and_is_dropped_when_that_is_lost(source: Source) {
    let mesh = mesh(source).await;
    let refused = mesh.bus.with_lock("job", "own", async |_| ()).await.unwrap_err();
    assert!(refused.to_string().contains("cannot take the lock `job`"), "{refused}");
    mesh.peer.run("kv create locks").await.expect(0, &[]);
    let contend = async |_| mesh.peer.run("lock -n job -- true").await;
    let contender = eventually("the bucket is known", async || {
        mesh.bus.with_lock("job", "own", contend).await.ok()
    });
    contender.await.expect(1, &["is held by own"]);
    mesh.peer.run("lock -n job -- true").await.expect(0, &[]);
    let robbed = mesh.bus.with_lock("job", "own", async |_| {
        mesh.peer.run("kv set locks job other").await.expect(0, &[]);
        std::future::pending::<()>().await;
    });
    assert!(matches!(soon("the loss", robbed).await, Err(Error::LockLost { .. })));
}

async fn a_bus_outlives_the_runtime_of_its_first_request(source: Source) {
    let mesh = mesh(source).await;
    let mut pings = mesh.far.subscribe_text("ping").await.unwrap();
    tokio::spawn(async move {
        while let Some(ping) = pings.next().await {
            ping.unwrap().reply_text("pong").await.unwrap();
        }
    });
    for _ in 0..3 {
        let bus = mesh.bus.clone();
        let asking = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(bus.request_text("ping", ""))
        });
        assert_eq!(asking.await.unwrap().unwrap(), "pong");
    }
}

#[tokio::test]
async fn a_publish_that_begins_while_its_node_is_away_waits() {
    let mut mesh = mesh(Source::Connected).await;
    let mut own = mesh.own.take().unwrap();
    own.terminate().await;
    let publishing = mesh.bus.publish_text("orders:new", "7");
    let (published, _own) = tokio::join!(publishing, mesh.lab.restart(&own, &mesh.peer));
    assert_eq!(published.unwrap().node.as_str(), "own");
}

async fn a_flood_arrives_whole_and_in_order_beside_a_subscription_that_is_not_read(source: Source) {
    const MESSAGES: u32 = 20 * BUFFER as u32;
    let Mesh { bus, .. } = &mesh(source).await;
    let mut unread = bus.subscribe_text("flood").await.unwrap();
    flood(bus).await;
    let mut orders = bus.subscribe::<u32>("orders:*").await.unwrap();
    let mut out = bus.sender();
    let sending = async {
        for number in 0..MESSAGES {
            // Long runs on one topic, and topics that change with each message.
            let topic = if number < MESSAGES / 2 { 0 } else { number % 7 };
            out.send(&format!("orders:{topic}"), &number).await.unwrap();
        }
        out.flush().await.unwrap();
    };
    let reading = async {
        for number in 0..MESSAGES {
            assert_eq!(next(&mut orders).await.unwrap().payload, number);
        }
    };
    tokio::join!(sending, reading);
    while let Ok(message) = next(&mut unread).await {
        assert_eq!(message.payload.len(), 30_000);
    }
}

async fn a_sender_reports_its_failures_and_goes_on(source: Source) {
    let Mesh { bus, .. } = &mesh(source).await;
    let mut all = bus.subscribe_bytes("x").await.unwrap();
    let mut out = bus.sender();
    let too_large = vec![0; (1 << 20) + 1];
    assert!(matches!(out.send("a::b", &1).await, Err(Error::Failed(_))));
    out.send_bytes("x", [1]).await.unwrap();
    out.send_bytes("x", &too_large).await.unwrap();
    let err = out.flush().await.unwrap_err();
    assert!(
        matches!(
            err,
            Error::NotSent {
                refused: 1,
                uncertain: 0,
                ..
            }
        ),
        "{err}"
    );
    assert!(err.to_string().contains("max_payload_bytes"), "{err}");
    out.send_draft(&Draft::new(Topic::new("x").unwrap(), "second").text("2"))
        .await
        .unwrap();
    out.flush().await.unwrap();
    assert_eq!(next(&mut all).await.unwrap().payload, [1]);
    assert_eq!(next(&mut all).await.unwrap().event, "second");

    // The call that reports a failure has sent its own message.
    out.send_bytes("x", &too_large).await.unwrap();
    let mut sent = 0_u32;
    while out.send("x", &sent).await.is_ok() {
        sent += 1;
        assert_eq!(next(&mut all).await.unwrap().payload, (sent - 1).to_string().as_bytes());
    }
    assert_eq!(next(&mut all).await.unwrap().payload, sent.to_string().as_bytes());

    out.send_bytes("x", &too_large).await.unwrap();
    drop(out);
    let err = bus.close().await.unwrap_err();
    assert!(matches!(err, Error::NotSent { refused: 1, .. }), "{err}");
}

async fn a_subscription_resumes_after_any_message_at_any_node(source: Source) {
    const MESSAGES: u32 = 40;
    let mesh = mesh(source).await;
    let mut orders = mesh.bus.subscribe::<u32>("orders:*").await.unwrap();
    let mut cursors = vec![orders.cursor().unwrap()];
    // Many of them share a frame.
    for publisher in [&mesh.far, &mesh.bus] {
        let mut out = publisher.sender();
        for number in 0..MESSAGES / 2 {
            out.send("orders:new", &number).await.unwrap();
        }
        out.flush().await.unwrap();
    }
    let mut ids = Vec::new();
    for _ in 0..MESSAGES {
        ids.push(next(&mut orders).await.unwrap().id);
        cursors.push(orders.cursor().unwrap().as_str().parse().unwrap());
    }
    ids.push(mesh.far.publish("orders:new", &MESSAGES).await.unwrap());
    for (read, cursor) in cursors.into_iter().enumerate().step_by(5) {
        let bus = [&mesh.bus, &mesh.far][read % 2].after(cursor);
        let mut resumed = bus.subscribe::<u32>("orders:*").await.unwrap();
        let mut expected = BTreeSet::from_iter(&ids[read..]);
        while !expected.is_empty() {
            let id = next(&mut resumed).await.unwrap().id;
            assert!(expected.remove(&id), "{id} after {read} messages");
        }
        assert!(bus.in_queue("workers").subscribe_text("orders:*").await.is_err());
    }
    let foreign = mesh.bus.after("nothing".parse().unwrap());
    assert!(foreign.subscribe_text("orders:*").await.is_err());
}

async fn a_responder_that_drains_leaves_no_request_unanswered(source: Source) {
    const REQUESTS: u32 = 300;
    let mesh = mesh(source).await;
    let mut responders = JoinSet::new();
    for (bus, drains_after) in [(&mesh.bus, 10), (&mesh.bus, 30), (&mesh.far, u32::MAX)] {
        let mut requests = bus.in_queue("doublers").subscribe::<u32>("double").await.unwrap();
        let mut out = bus.sender();
        responders.spawn(async move {
            for count in 1.. {
                let Some(request) = requests.next().await.transpose().unwrap() else {
                    break;
                };
                out.reply(&request, &(2 * request.payload)).await.unwrap();
                if count == drains_after {
                    requests.drain();
                }
            }
            out.flush().await.unwrap();
        });
    }
    let mut asking = JoinSet::new();
    for number in 0..REQUESTS {
        let bus = [&mesh.bus, &mesh.far][number as usize % 2].with_timeout(SOON);
        asking.spawn(async move { assert_eq!(bus.request::<u32>("double", &number).await.unwrap(), 2 * number) });
        if asking.len() > 20 {
            asking.join_next().await.unwrap().unwrap();
        }
    }
    asking.join_all().await;
    for _ in 0..2 {
        soon("the end of a drain", responders.join_next())
            .await
            .unwrap()
            .unwrap();
    }
}

async fn a_subscription_says_when_a_node_is_away_if_it_is_asked_to(source: Source) {
    let mut mesh = mesh(source).await;
    let mut plain = mesh.bus.subscribe_text("x").await.unwrap();
    let mut told = mesh.bus.with_absences().subscribe_text("x").await.unwrap();
    mesh.peer.pause();
    while !matches!(next(&mut told).await, Err(Error::Away { nodes, .. }) if nodes == ["peer".parse().unwrap()]) {}
    mesh.peer.resume();
    while !matches!(next(&mut told).await, Err(Error::AllBack)) {}
    mesh.far.publish_text("x", "back").await.unwrap();
    assert_eq!(next(&mut plain).await.unwrap().payload, "back");

    // Only a client can outlive its node.
    let Some(own) = &mut mesh.own else { return };
    own.kill().await;
    while !matches!(next(&mut told).await, Err(Error::Away { is_cut_off: true, .. })) {}
}

/// Goal: a stop of the node costs a flood nothing. A crash costs only messages that are reported, and doubles none.
#[tokio::test]
async fn a_flood_goes_on_after_a_stop_and_after_a_crash_of_its_node() {
    for is_crash in [false, true] {
        let mut mesh = mesh(Source::Connected).await;
        let mut own = mesh.own.take().unwrap();
        let mut orders = mesh.far.subscribe::<u64>("orders:*").await.unwrap();
        let bus = Client::options().repeat_within(SOON).client(own.url()).unwrap().bus();
        let is_back = std::cell::Cell::new(false);
        let sending = async {
            let mut out = bus.sender();
            let mut failed = 0;
            let mut count = |outcome| match outcome {
                Ok(()) => {}
                Err(Error::NotSent { refused, uncertain, .. }) if is_crash => failed += refused + uncertain,
                Err(err) => panic!("{err}"),
            };
            let mut sent = 0;
            while !is_back.get() {
                count(out.send("orders:new", &sent).await);
                sent += 1;
            }
            count(out.flush().await);
            bus.publish("orders:last", &sent).await.unwrap();
            failed
        };
        let (is_under_way, under_way) = tokio::sync::oneshot::channel();
        let reading = async {
            let mut is_under_way = Some(is_under_way);
            let mut received = Vec::new();
            loop {
                match next(&mut orders).await {
                    Ok(last) if last.topic.as_str() == "orders:last" => return (received, last.payload),
                    Ok(order) => received.push(order.payload),
                    Err(Error::TailUnknown(_)) if is_crash => {}
                    Err(err) => panic!("{err}"),
                }
                is_under_way
                    .take_if(|_| received.len() > 2_000)
                    .map(|sender| sender.send(()));
            }
        };
        let restarting = async {
            under_way.await.unwrap();
            match is_crash {
                true => drop(own.kill().await),
                false => assert_eq!(own.terminate().await, 0),
            }
            let restarted = mesh.lab.restart(&own, &mesh.peer).await;
            is_back.set(true);
            restarted
        };
        let (failed, (received, sent), _own) = tokio::join!(sending, reading, restarting);
        assert!(received.is_sorted_by(|earlier, later| earlier < later));
        assert!(
            is_crash || (failed, received.len() as u64) == (0, sent),
            "{} of {sent}",
            received.len()
        );
    }
}

#[tokio::test]
async fn a_bus_goes_on_with_a_renewed_token_and_has_one_connection() {
    let lab = Lab::default();
    let access = lab.write("access.toml", "[access]");
    let node = lab.node("own").config(&access).start().await;
    let new_token = async |expires: &str| {
        let mut command = bellwether();
        command.args("token new --name shop --allow-publish * --allow-subscribe * --expires".split(' '));
        command.arg(expires).env("SECRET_KEY_BASE", lab.secret());
        String::from_utf8(command.output().await.unwrap().stdout).unwrap()
    };
    let lasting = new_token("1h").await;
    let file = lab.write("token", &new_token("4s").await);
    let bus = Client::options().token_file(&file).client(node.url()).unwrap().bus();
    let mut numbers = bus.subscribe::<u32>("x").await.unwrap();
    let mut member = bus.in_queue("workers").subscribe_text("y").await.unwrap();
    lab.write("token", &lasting);
    let mut number = 0;
    // Only the member of the queue group notices the new connection.
    while !matches!(
        timeout(Duration::from_millis(5), member.next()).await,
        Ok(Some(Err(Error::NotResumed)))
    ) {
        bus.publish("x", &number).await.unwrap();
        assert_eq!(next(&mut numbers).await.unwrap().payload, number);
        number += 1;
    }
    // More than a socket of JSON takes.
    let mut many = Vec::new();
    for topic in 0..1_100 {
        many.push(bus.subscribe_text(&format!("many:{topic}")).await.unwrap());
    }
    let sockets = std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count();
    assert!(sockets < 100, "{sockets} open files");
    bus.publish_text("many:1099", "last").await.unwrap();
    assert_eq!(next(&mut many[1_099]).await.unwrap().payload, "last");
}

#[tokio::test]
async fn nodes_in_memory_run_side_by_side_and_leave_no_files() {
    let [one, other] = [Node::in_memory().await.unwrap(), Node::in_memory().await.unwrap()];
    let mut audit = one.bus().on(Instance::Audit).subscribe_text("x").await.unwrap();
    other
        .bus()
        .on(Instance::Audit)
        .publish_text("x", "other")
        .await
        .unwrap();
    one.bus().on(Instance::Audit).publish_text("x", "own").await.unwrap();
    assert_eq!(next(&mut audit).await.unwrap().payload, "own");
    one.bus().close().await.unwrap();
    eventually("its folder is deleted", async || {
        (!one.data_dir().exists()).then_some(())
    })
    .await;
    assert!(other.data_dir().exists());
}

#[test]
fn a_node_in_memory_that_ends_with_its_runtime_leaves_no_files() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let folder = runtime.block_on(async { Node::in_memory().await.unwrap().data_dir().to_owned() });
    drop(runtime);
    assert!(!folder.exists());
}

async fn invalid_input_publishes_nothing(source: Source) {
    let Mesh { bus, .. } = &mesh(source).await;
    let mut all = bus.subscribe_text("*").await.unwrap();
    let no_json = BTreeMap::from([([1], 2)]);
    for (err, words) in [
        (
            bus.publish("a::b", &1).await.unwrap_err(),
            "`a::b` is not a valid topic",
        ),
        (bus.publish("$bw:x", &1).await.unwrap_err(), "belong to the mesh"),
        (bus.publish("a", &no_json).await.unwrap_err(), "JSON"),
        (bus.publish_bytes("a", vec![0; 2 << 20]).await.unwrap_err(), "bytes"),
        (bus.subscribe_text("").await.unwrap_err(), "not a valid pattern"),
        (
            bus.in_queue("a:b").subscribe_text("a").await.unwrap_err(),
            "queue group",
        ),
    ] {
        assert!(err.to_string().contains(words) && !err.may_be_published(), "{err}");
    }
    bus.publish_text("a", "first").await.unwrap();
    assert_eq!(next(&mut all).await.unwrap().payload, "first");
    bus.close().await.unwrap();
    assert!(soon("the end", all.next()).await.is_none());
}

async fn many_requests_at_once_get_their_own_replies_from_a_queue_group(source: Source) {
    const REQUESTS: u32 = 100;
    let mesh = mesh(source).await;
    let (mut tasks, (sender, mut handled)) = (JoinSet::new(), tokio::sync::mpsc::channel(1000));
    for _ in 0..2 {
        let mut questions = mesh.bus.in_queue("doublers").subscribe::<u32>("double").await.unwrap();
        let sender = sender.clone();
        tasks.spawn(async move {
            loop {
                let question = questions.next().await.unwrap().unwrap();
                sender.try_send(question.payload).unwrap();
                question.reply(&(2 * question.payload)).await.unwrap();
            }
        });
    }
    let mut asking = JoinSet::new();
    for number in 0..REQUESTS {
        let bus = [&mesh.bus, &mesh.far][number as usize % 2].with_timeout(SOON);
        asking.spawn(async move { assert_eq!(bus.request::<u32>("double", &number).await.unwrap(), 2 * number) });
    }
    asking.join_all().await;
    let mut handled = Vec::from_iter(std::iter::from_fn(|| handled.try_recv().ok()));
    handled.sort_unstable();
    assert_eq!(handled, Vec::from_iter(0..REQUESTS));
    let inboxes = mesh.peer.ask("subscribers events").await.to_string();
    assert_eq!(inboxes.matches("_inbox:").count(), 2, "one for each bus: {inboxes}");
}

async fn a_request_fails_without_responders_and_at_its_time_limit(source: Source) {
    let mesh = mesh(source).await;
    let mut questions = mesh.bus.subscribe_text("slow").await.unwrap();
    // Until the peer's interest has arrived, it may have a responder.
    eventually("there are no responders", async || {
        let hasty = mesh.bus.with_timeout(Duration::from_millis(500));
        let err = hasty.request_text("nobody", "").await.unwrap_err();
        (matches!(err, Error::NoResponders) && !err.may_be_published()).then_some(())
    })
    .await;
    let hasty = mesh.bus.with_timeout(Duration::from_secs(3));
    let (err, late) = tokio::join!(hasty.request_text("slow", "one"), next(&mut questions));
    assert!(matches!(&err, Err(err @ Error::TimedOut { .. }) if err.may_be_published()));
    let late = late.unwrap();
    let patient = mesh.bus.with_timeout(SOON);
    let (answer, ()) = tokio::join!(patient.request_bytes("slow", "two"), async {
        let second = next(&mut questions).await.unwrap();
        late.reply_text("too late").await.unwrap();
        second.reply_bytes([2]).await.unwrap();
    });
    assert_eq!(answer.unwrap(), [2]);
}

async fn requests_work_with_the_commands_and_with_nats_clients(source: Source) {
    use tokio_stream::StreamExt;

    let mesh = mesh(source).await;
    let (bus, mut tasks) = (mesh.bus.with_timeout(SOON), JoinSet::new());
    let mut questions = bus.subscribe_text("upper").await.unwrap();
    tasks.spawn(async move {
        while let Some(Ok(question)) = questions.next().await {
            question.reply_text(question.payload.to_uppercase()).await.unwrap();
        }
    });
    let nats = async_nats::connect(url(&mesh.peer)).await.unwrap();
    assert_eq!(
        nats.request("events.upper", "nats".into()).await.unwrap().payload,
        "NATS"
    );
    let asked = mesh.peer.run("request events upper shell --timeout 20s").await;
    assert!(asked.stdout.contains("SHELL"), "{}", asked.stderr);

    let _replying = spawn(&mut mesh.peer.command("reply events ping pong"));
    let mut requests = nats.subscribe("events.echo").await.unwrap();
    tasks.spawn(async move {
        while let Some(request) = requests.next().await {
            nats.publish(request.reply.unwrap(), request.payload).await.unwrap();
        }
    });
    for (topic, expected) in [("ping", "pong"), ("echo", "hello")] {
        let asking = async || bus.request_text(topic, "hello").await.ok();
        assert_eq!(eventually("the responder has subscribed", asking).await, expected);
    }
    assert_eq!(bus.request::<u32>("echo", &7).await.unwrap(), 7);
    let err = bus.request::<String>("ping", "").await.unwrap_err();
    assert!(matches!(err, Error::Unparsed { .. }) && err.may_be_published(), "{err}");
}

async fn a_reply_goes_only_to_an_inbox(source: Source) {
    let mesh = mesh(source).await;
    let mut questions = mesh.bus.subscribe_text("ask").await.unwrap();
    let mut orders = mesh.bus.subscribe_text("orders:*").await.unwrap();
    let client = Client::connect(mesh.peer.url()).await.unwrap();
    for (address, is_inbox) in [
        ("events/_inbox:ann:1", true),
        ("events/$nats:_INBOX:x", true),
        ("events/orders:new", false),
        ("events/_inboxes:x", false),
        ("events/$nats:orders", false),
        ("audit/_inbox:x", false),
    ] {
        let request = Draft::new(Topic::new("ask").unwrap(), "ask").text("").reply_to(address);
        client.publish(Instance::Events, &request).await.unwrap();
        let replied = next(&mut questions).await.unwrap().reply_text("forged").await;
        assert_eq!(replied.is_ok(), is_inbox, "{address}: {replied:?}");
    }
    mesh.bus.publish_text("orders:new", "true").await.unwrap();
    assert_eq!(next(&mut orders).await.unwrap().payload, "true");
}

/// More than the buffer of a subscription and the sockets of a client hold. Returns their number.
async fn flood(bus: &Bus) -> u64 {
    let messages = 4 * BUFFER as u64;
    for _ in 0..messages {
        bus.publish_text("flood", "x".repeat(30_000)).await.unwrap();
    }
    messages
}

async fn a_slow_reader_is_told_of_each_lost_message(source: Source) {
    let Mesh { bus, .. } = &mesh(source).await;
    let mut items = bus.subscribe_text("flood").await.unwrap();
    let (published, mut received, mut lost) = (flood(bus).await, 0, 0);
    while received + lost < published {
        match next(&mut items).await {
            Ok(_) => received += 1,
            Err(Error::Gap(gap)) if gap.exact && gap.cause == "slow_subscriber" => lost += gap.count,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(lost > 0 && received + lost == published, "{received} + {lost}");
    bus.publish_text("flood", "after").await.unwrap();
    assert_eq!(next(&mut items).await.unwrap().payload, "after");
}

async fn a_disconnected_reader_goes_on(source: Source) {
    let Mesh { bus, .. } = &mesh_with(source, Overflow::Disconnect).await;
    let mut items = bus.subscribe_text("flood").await.unwrap();
    let published = flood(bus).await;
    let mut accounted = 0;
    while accounted < published {
        accounted += match next(&mut items).await {
            Ok(_) => 1,
            Err(Error::Gap(gap)) => gap.count,
            Err(Error::NotResumed) if source == Source::Embedded => break,
            Err(other) => panic!("{other}"),
        };
    }
    bus.publish_text("flood", "after").await.unwrap();
    assert_eq!(next(&mut items).await.unwrap().payload, "after");
}

async fn list_where(lists: &mut Subscription<MemberList>, is_it: impl Fn(&MemberList) -> bool) -> MemberList {
    loop {
        let list = next(lists).await.unwrap();
        if is_it(&list) {
            return list;
        }
    }
}

async fn a_crash_is_an_item_and_a_change_of_the_members(source: Source) {
    let mut mesh = mesh(source).await;
    let mut third = mesh.lab.node("third").seed(mesh.peer.mesh()).start().await;
    let mut lists = mesh.bus.watch_members().await.unwrap();
    let is_web = |list: &MemberList| list.members[1].tags.get("role").is_some_and(|role| role == "web");
    list_where(&mut lists, |list| {
        list.members.len() == 3 && is_web(list) && !list.cut_off
    })
    .await;
    let mut items = mesh.bus.subscribe_text("x").await.unwrap();
    bus_at(&third).await.publish_text("x", "before").await.unwrap();
    assert_eq!(next(&mut items).await.unwrap().payload, "before");

    third.kill().await;
    let has = |kind| move |list: &MemberList| list.changes.iter().any(|it| it.change == kind);
    assert!(!list_where(&mut lists, has(ChangeKind::Down)).await.members[2].runs());
    let third = mesh.lab.restart(&third, &mesh.peer).await;
    assert!(list_where(&mut lists, has(ChangeKind::Back)).await.members[2].runs());
    assert!(matches!(next(&mut items).await, Err(Error::TailUnknown(node)) if node.as_str() == "third"));
    bus_at(&third).await.publish_text("x", "after").await.unwrap();
    assert_eq!(next(&mut items).await.unwrap().payload, "after");

    // Only a client can outlive its node.
    let Some(own) = &mut mesh.own else { return };
    let mut jobs = mesh.bus.in_queue("workers").subscribe_text("y").await.unwrap();
    own.terminate().await;
    let kept = list_where(&mut lists, |list| list.cut_off).await;
    assert_eq!(kept.members.len(), 3);
    mesh.far.publish_text("x", "meanwhile").await.unwrap();
    let _own = mesh.lab.restart(own, &mesh.peer).await;
    assert_eq!(next(&mut items).await.unwrap().payload, "meanwhile");
    assert!(matches!(next(&mut jobs).await, Err(Error::NotResumed)));
    list_where(&mut lists, |list| !list.cut_off).await;
}

async fn a_short_program_delivers_its_messages_by_closing(source: Source) {
    const MESSAGES: u32 = 200;
    let lab = Lab::default();
    let peer = lab.node("peer").start().await;
    let mut received = bus_at(&peer).await.subscribe::<u32>("x").await.unwrap();
    let (bus, _own) = start_own(&lab, &peer, source, Overflow::DropOldest).await;
    for number in 0..MESSAGES {
        bus.publish("x", &number).await.unwrap();
    }
    // This publish is under way when the close begins.
    let (last, closed) = tokio::join!(biased; bus.publish("x", &MESSAGES), bus.close());
    assert!(last.is_ok() && closed.is_ok(), "{last:?} {closed:?}");
    assert!(!bus.publish("x", &0).await.unwrap_err().may_be_published());
    for number in 0..=MESSAGES {
        assert_eq!(next(&mut received).await.unwrap().payload, number);
    }
}

#[tokio::test]
async fn an_embedded_node_that_has_found_no_mesh_says_so_when_it_closes() {
    let lab = Lab::default();
    let node = lab.builder("own").seed(lab.free_address().to_string()).start().await;
    let bus = node.unwrap().bus();
    bus.publish("x", &1).await.unwrap();
    let err = bus.request_text("x", "").await.unwrap_err();
    assert!(!err.may_be_published() && err.to_string().contains("seeds"), "{err}");
    let err = bus.close().await.unwrap_err();
    assert!(err.may_be_published() && err.to_string().contains("seeds"), "{err}");
}

async fn the_program_of_the_manual_runs(source: Source) {
    let mesh = mesh(source).await;
    let mut program = crate::languages::in_rust::start_with_bus(mesh.bus.clone());
    program.until("995 cents from own", 1).await;
    program.until("2 members", 1).await;
}
