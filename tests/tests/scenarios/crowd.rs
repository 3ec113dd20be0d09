//! A crowd subscribes at one node, and a tenth of it stalls. That node restarts, and all resume at another at the same moment.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bellwether_tests::deadline::{patiently, under_load};
use bellwether_tests::environment::{is_soak, raise_file_limit};
use bellwether_tests::memory::peak_resident;
use bellwether_tests::{Client, Lab, WebhookReceiver, wait_until_linked};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};

use super::load::{run_for, seconds};

/// What the shipped unit allows a node.
const MAX_BYTES: u64 = 1 << 30;
/// Each of the two publishers sends a batch at this interval: 1,000 messages a second together.
const PERIOD: Duration = Duration::from_millis(100);
const BATCH: usize = 50;

/// The messages that were published for a user, or that it has received: on its own topic, and on the common one.
type Counts = [AtomicU64; 2];

/// Opens a stream of events, after the position `from` if that is not empty.
async fn open(node: SocketAddr, user: usize, from: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(node).await.expect("the node accepts clients");
    let path = format!("/v1/subscribe?format=sse&pattern=events/user:{user}&pattern=events/all");
    // HTTP/1.0 has no chunks, so each line is whole.
    let request = format!("GET {path} HTTP/1.0\r\nHost: {node}\r\nLast-Event-ID: {from}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("the node reads");
    BufReader::with_capacity(2_048, stream)
}

/// Reads until the stream ends, or only until it is subscribed. Each payload is the number of its message on its topic.
async fn read(stream: &mut BufReader<TcpStream>, counts: &Counts, from: &mut String, is_to_end: bool) {
    let (mut line, mut event) = (String::new(), String::new());
    while stream.read_line(&mut line).await.is_ok_and(|bytes| bytes > 0) {
        match line.trim_end().split_once(": ") {
            _ if line.starts_with("HTTP/") => assert!(line.contains(" 200 "), "{line}"),
            Some(("id", id)) => id.clone_into(from),
            Some(("event", name)) => name.clone_into(&mut event),
            Some(("data", data)) if event == "message" => {
                let message: serde_json::Value = serde_json::from_str(data).expect("it is JSON");
                let count = &counts[usize::from(message["topic"] == "all")];
                assert_eq!(message["payload"], count.fetch_add(1, Relaxed) + 1, "{data}");
            }
            Some(("data", data)) => assert!(!["gap", "error"].contains(&event.as_str()), "{data}"),
            None if event == "subscribed" && !is_to_end => return,
            _ => {}
        }
        line.clear();
    }
}

/// Publishes for each second user in turn, from `first` on. The first publisher also sends one message a second to all.
async fn publish(mut client: Client, first: usize, sent: Arc<Vec<Counts>>, is_over: Arc<AtomicBool>) {
    let (mut ticks, mut users) = (interval(PERIOD), (first..sent.len()).step_by(2).cycle());
    let line = |topic: &str, count: &AtomicU64| {
        let number = count.fetch_add(1, Relaxed) + 1;
        format!("{{\"instance\":\"events\",\"topic\":\"{topic}\",\"payload\":{number}}}\n")
    };
    for tick in (0_u64..).take_while(|_| !is_over.load(Relaxed)) {
        ticks.tick().await;
        let own = users
            .by_ref()
            .take(BATCH)
            .map(|user| line(&format!("user:{user}"), &sent[user][0]));
        let common = (first == 0 && tick % 10 == 0).then(|| line("all", &sent[0][1]));
        let body = String::from_iter(own.chain(common));
        let answer = client.post("/v1/publish", "application/x-ndjson", body).await;
        assert!(
            answer.status.is_success() && !answer.body.contains("error"),
            "{answer:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crowd_resumes_at_another_node_and_gets_each_message_once() {
    raise_file_limit();
    let (users, lab, pager) = (
        if is_soak() { 10_000 } else { 2_000 },
        Lab::default(),
        WebhookReceiver::start().await,
    );
    let shop = TcpListener::bind(lab.any_port()).await.expect("the lab has ports");
    let (address, url) = (shop.local_addr().expect("it is bound"), pager.url("/"));
    let settings = format!(
        "checks.shop = {{tcp = '{address}', interval_ms = 1000}}\nendpoints = [{{name = 'duty', kind = 'slack', url = '{url}'}}]"
    );
    let a = lab.node("a").with_integration().start().await;
    let mut b = lab.node("b").with_integration().seed(a.mesh()).start().await;
    let c = lab.node("c").with_integration().seed(a.mesh());
    let c = c.config(&lab.write("c.toml", &settings)).start().await;
    wait_until_linked(&[&a, &b, &c]).await;

    let [sent, received] = [(); 2].map(|()| Arc::new(Vec::from_iter((0..users).map(|_| Counts::default()))));
    let (resume, subscribed, mut tasks) = (watch::Sender::new(false), Arc::new(Semaphore::new(0)), JoinSet::new());
    let reads = |user: &usize| user % 10 != 9;
    for user in 0..users {
        let (mut stream, other) = (open(b.http(), user, "").await, c.http());
        let (received, subscribed, mut resume) = (received.clone(), subscribed.clone(), resume.subscribe());
        tasks.spawn(async move {
            let mut from = String::new();
            read(&mut stream, &received[user], &mut from, false).await;
            subscribed.add_permits(1);
            if reads(&user) {
                read(&mut stream, &received[user], &mut from, true).await;
            }
            drop(resume.wait_for(|is_time| *is_time).await);
            drop(stream);
            stream = open(other, user, &from).await;
            if reads(&user) {
                read(&mut stream, &received[user], &mut from, true).await;
            }
            std::future::pending::<()>().await;
        });
    }
    drop(under_load("all have subscribed", subscribed.acquire_many(users as u32)).await);
    let (is_over, mut publishers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
    for (first, node) in [&a, &c].into_iter().enumerate() {
        publishers.spawn(publish(node.client().await, first, sent.clone(), is_over.clone()));
    }
    run_for(seconds(3, 30)).await;

    let mut peaks = vec![peak_resident(b.pid())];
    drop(shop);
    assert_eq!(b.terminate().await, 0);
    let (began, due) = (Instant::now(), sent[0][1].load(Relaxed) + 1);
    resume.send_replace(true);
    let b = lab.restart(&b, &a).await;
    let mut have_all = |expected: &dyn Fn(usize) -> [u64; 2]| {
        tasks
            .try_join_next()
            .transpose()
            .expect("each client gets its messages in order");
        let has_all = |user: usize| {
            received[user]
                .iter()
                .zip(expected(user))
                .all(|(count, least)| count.load(Relaxed) >= least)
        };
        (0..users).filter(reads).all(has_all)
    };
    patiently("all have caught up", async || have_all(&|_| [0, due])).await;
    println!("{users} clients have caught up after {:.1?}", began.elapsed());
    is_over.store(true, Relaxed);
    publishers.join_all().await;
    let all = |user: usize| [sent[user][0].load(Relaxed), sent[0][1].load(Relaxed)];
    patiently("all have every message", async || have_all(&all)).await;

    let pages_for_shop = |page: &bellwether_tests::Webhook| page.body.to_string().contains("shop");
    patiently("the check pages", async || pager.received().iter().any(pages_for_shop)).await;
    peaks.extend([&a, &c].map(|node| peak_resident(node.pid())));
    println!(
        "MiB of b, a and c: {:?}",
        Vec::from_iter(peaks.iter().map(|bytes| bytes >> 20))
    );
    assert!(peaks.iter().all(|bytes| *bytes < MAX_BYTES));
    for node in [&a, &b, &c] {
        assert_eq!(node.log().lines_with("member is down"), [""; 0]);
    }
}
