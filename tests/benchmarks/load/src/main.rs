//! A client for `scripts/bench listeners` that takes little processor time, so that the servers are measured.
//!
//! `load MODE SECONDS BYTES CLIENTS SUBJECT ADDRESS [OTHER]` prints an empty line when its clients are connected and begin,
//! and then one line of JSON. The modes:
//!
//! - `stream`: one publisher at ADDRESS, and subscribers at OTHER, of whom it is at most 2 MiB or 8,192 messages ahead.
//! - `flood`: one publisher that waits for nothing.
//! - `request`: each client waits for its reply: from a stream, or from a further client at OTHER.
//! - `pipeline`: one client appends to a stream, and is up to 2,000 appends ahead of the replies.
//! - `http`, `websocket`: one client publishes on `events`, and waits for each answer.
//! - `single-to-FORMAT`, `batch-to-FORMAT`: as `stream`, but the publisher sends requests of HTTP with one or 1,000 messages, and
//!   one subscriber reads `ndjson`, `sse` or a `websocket`.

mod nats;
mod web;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::{JoinSet, LocalSet};

use self::nats::Nats;
use self::web::{Publisher, Subscriber};

/// Time for subscriptions to reach the other servers.
const SETTLE: Duration = Duration::from_millis(300);
/// A publisher writes about this many bytes at once.
const WRITTEN_BYTES: usize = 64 * 1024;
/// Messages in a request of the modes `batch-to-…`.
const BATCH: usize = 1_000;
/// Most messages by which a publisher is ahead of its subscribers.
const AHEAD: usize = 8_192;
/// Unanswered appends of the mode `pipeline`.
const PIPELINED: usize = 2_000;
/// Time for the last replies of the mode `pipeline`.
const DRAINED_WITHIN: Duration = Duration::from_secs(60);

/// What the clients have got so far.
#[derive(Default)]
struct Tally {
    /// Messages of each subscriber.
    received: RefCell<Vec<usize>>,
    has_received: Notify,
    waits: RefCell<Vec<Duration>>,
}

impl Tally {
    fn slowest(&self) -> usize {
        self.received.borrow().iter().copied().min().unwrap_or(0)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [mode, seconds, bytes, clients, subject, address, other @ ..] = &arguments[..] else {
        return Err("usage: load MODE SECONDS BYTES CLIENTS SUBJECT ADDRESS [OTHER]".into());
    };
    let duration = Duration::try_from_secs_f64(seconds.parse()?)?;
    let (payload, clients): (String, usize) = ("x".repeat(bytes.parse()?), clients.parse()?);
    let (tally, local, mut tasks) = (Rc::new(Tally::default()), LocalSet::new(), JoinSet::new());
    match (mode.as_str(), other) {
        ("stream", [_]) | ("flood", []) => {
            for other in other.iter().cycle().take(clients) {
                let mut subscriber = Nats::connect(other, Some(subject)).await?;
                tasks.spawn_local_on(
                    count(async move || subscriber.receive(|_, _| ()).await, tally.clone()),
                    &local,
                );
            }
            let message = nats::message(subject, "", &payload);
            tasks.spawn_local_on(
                publish(Nats::connect(address, None).await?, message, tally.clone()),
                &local,
            );
        }
        ("request", _) => {
            for other in other {
                tasks.spawn_local_on(echo(Nats::connect(other, Some(subject)).await?), &local);
            }
            for client in 0..clients {
                let inbox = format!("_INBOX.{}.{client}", std::process::id());
                let (client, message) = (
                    Nats::connect(address, Some(&inbox)).await?,
                    nats::message(subject, &inbox, &payload),
                );
                tasks.spawn_local_on(request(client, message, tally.clone()), &local);
            }
        }
        ("pipeline", []) => {
            let inbox = format!("_INBOX.{}", std::process::id());
            let client = Nats::connect(address, Some(&inbox)).await?;
            let message = nats::message(subject, &inbox, &payload);
            tasks.spawn_local_on(pipeline(client, message, duration, tally.clone()), &local);
        }
        ("http" | "websocket", []) => {
            let mut client = match mode.as_str() {
                "http" => Publisher::over_http(address, subject, &payload, 1).await?,
                _ => Publisher::over_websocket(address, subject, &payload).await?,
            };
            let tally = tally.clone();
            tasks.spawn_local_on(
                async move { time_each(&tally, async || client.publish().await).await },
                &local,
            );
        }
        (_, [other]) if mode.contains("-to-") => {
            let (kind, format) = mode.split_once("-to-").unwrap_or_default();
            let together = if kind == "batch" { BATCH } else { 1 };
            let mut subscriber = Subscriber::connect(other, format, subject).await?;
            let mut publisher = Publisher::over_http(address, subject, &payload, together).await?;
            tasks.spawn_local_on(count(async move || subscriber.receive().await, tally.clone()), &local);
            tasks.spawn_local_on(
                stay_ahead(async move || publisher.publish().await, together, AHEAD, tally.clone()),
                &local,
            );
        }
        _ => return Err(format!("unknown mode `{mode}`, or a wrong number of addresses").into()),
    }
    tokio::time::sleep(SETTLE).await;
    println!();
    let began = Instant::now();
    let limit = if mode == "pipeline" {
        duration + DRAINED_WITHIN
    } else {
        duration
    };
    if let Ok(Some(ended)) = local.run_until(tokio::time::timeout(limit, tasks.join_next())).await {
        ended??;
    }
    let seconds = began.elapsed().as_secs_f64();
    let mut waits = tally.waits.take();
    waits.sort();
    let count = waits.len() + tally.slowest() * clients;
    let [p50, p99] = [50, 99].map(|percent| waits.get(waits.len() * percent / 100).map_or(0, Duration::as_micros));
    let rate = count as f64 / seconds;
    println!(r#"{{"count":{count},"seconds":{seconds},"rate":{rate:.0},"p50_us":{p50},"p99_us":{p99}}}"#);
    Ok(())
}

async fn count(mut receive: impl AsyncFnMut() -> io::Result<usize>, tally: Rc<Tally>) -> io::Result<()> {
    let own = tally.received.borrow().len();
    tally.received.borrow_mut().push(0);
    loop {
        let messages = receive().await?;
        tally.received.borrow_mut()[own] += messages;
        tally.has_received.notify_one();
    }
}

async fn publish(mut publisher: Nats, message: String, tally: Rc<Tally>) -> io::Result<()> {
    let together = WRITTEN_BYTES / message.len() + 1;
    let (batch, ahead) = (message.repeat(together), ((2 << 20) / message.len()).min(AHEAD));
    stay_ahead(async || publisher.send(batch.as_bytes()).await, together, ahead, tally).await
}

/// Sends `together` messages at a time, while the slowest subscriber is at most `ahead` behind.
async fn stay_ahead(
    mut send: impl AsyncFnMut() -> io::Result<()>,
    together: usize,
    ahead: usize,
    tally: Rc<Tally>,
) -> io::Result<()> {
    let mut sent = 0;
    loop {
        while !tally.received.borrow().is_empty() && sent > tally.slowest() + ahead {
            tally.has_received.notified().await;
        }
        send().await?;
        sent += together;
        // Subscribers read in turns with it.
        tokio::task::yield_now().await;
    }
}

async fn echo(mut service: Nats) -> io::Result<()> {
    let mut replies = String::new();
    loop {
        replies.clear();
        let reply = |to: &str, payload: &[u8]| replies += &nats::message(to, "", &String::from_utf8_lossy(payload));
        service.receive(reply).await?;
        service.send(replies.as_bytes()).await?;
    }
}

async fn request(mut client: Nats, message: String, tally: Rc<Tally>) -> io::Result<()> {
    time_each(&tally, async || {
        client.send(message.as_bytes()).await?;
        while replies(&mut client).await? == 0 {}
        Ok(())
    })
    .await
}

/// Appends for `duration`, and waits for the last replies: a server that syncs each append may send 2,000 replies at once.
async fn pipeline(mut client: Nats, message: String, duration: Duration, tally: Rc<Tally>) -> io::Result<()> {
    let (all, mut sent_at, began) = (message.repeat(PIPELINED), VecDeque::new(), Instant::now());
    loop {
        if began.elapsed() < duration {
            let free = PIPELINED - sent_at.len();
            sent_at.resize(PIPELINED, Instant::now());
            client.send(&all.as_bytes()[..free * message.len()]).await?;
        } else if sent_at.is_empty() {
            return Ok(());
        }
        let (answered, now) = (replies(&mut client).await?, Instant::now());
        let waits = sent_at.drain(..answered).map(|sent| now - sent);
        tally.waits.borrow_mut().extend(waits);
    }
}

/// Reads once, and returns the number of replies. Fails if any of them is an error.
async fn replies(client: &mut Nats) -> io::Result<usize> {
    let mut error = None;
    let check = |_: &str, reply: &[u8]| {
        if reply.starts_with(br#"{"error""#) {
            error = Some(String::from_utf8_lossy(reply).into_owned());
        }
    };
    let count = client.receive(check).await?;
    error.map_or(Ok(count), |error| Err(io::Error::other(error)))
}

/// Repeats a round trip, and notes how long each takes.
async fn time_each(tally: &Tally, mut round_trip: impl AsyncFnMut() -> io::Result<()>) -> io::Result<()> {
    loop {
        let began = Instant::now();
        round_trip().await?;
        tally.waits.borrow_mut().push(began.elapsed());
    }
}
