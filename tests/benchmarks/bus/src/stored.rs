//! `stored-load SERVER WAY NAME PAYLOAD COUNT CAPACITY` uses a stream, bucket or work group `COUNT` times, and prints how often that is
//! in a second.
//!
//! A server is a node (`http://…`), or speaks NATS. The ways are `append`, `put` and `get`, one after the other, and `read`, `jobs` and
//! `search`, which take `COUNT` messages that are stored already.

use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use async_nats::jetstream::consumer::{PullConsumer, pull};
use bellwether_client::{Beginning, Client, Delivery, Draft, Expect, Instance, Pattern, Timestamp, Topic};
use futures_util::StreamExt;

struct Load {
    way: String,
    /// Of the stream, bucket or group. In a search, the text to find.
    name: String,
    payload: String,
    count: usize,
    /// Jobs that a worker may have without an answer.
    capacity: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [server, way, name, payload, count, capacity] = &arguments[..] else {
        bail!("usage: stored-load SERVER WAY NAME PAYLOAD COUNT CAPACITY");
    };
    let load = Load {
        way: way.clone(),
        name: name.clone(),
        payload: payload.clone(),
        count: count.parse()?,
        capacity: capacity.parse()?,
    };
    let began = Instant::now();
    match server.starts_with("http://") {
        true => at_node(&Client::connect(server).await?, &load).await?,
        false => at_nats(async_nats::connect(server).await?, &load).await?,
    }
    println!("{:.0}", load.count as f64 / began.elapsed().as_secs_f64());
    Ok(())
}

async fn at_node(client: &Client, load: &Load) -> Result<()> {
    let Load { name, payload, .. } = load;
    let turns = 0..load.count;
    match load.way.as_str() {
        "append" => {
            let stream = client.stream(name);
            let events = [Draft::new(Topic::new(&format!("{name}:new"))?, "placed").text(payload)];
            for _ in turns {
                stream.append(Expect::Any, &events).await?;
            }
        }
        "read" => {
            let mut reader = client.stream(name).read().follow().await?;
            for _ in turns {
                reader.next().await.context("the stream has ended")??;
            }
        }
        "put" => {
            let bucket = client.bucket(name);
            for _ in turns {
                bucket.set("key", payload.clone()).await?;
            }
        }
        "get" => {
            let bucket = client.bucket(name);
            for _ in turns {
                bucket.get("key").await?.context("the key has no value")?;
            }
        }
        "jobs" => {
            let mut worker = client.work(name).capacity(load.capacity).open().await?;
            for _ in turns {
                worker.next().await.context("the worker has ended")??.done();
            }
            worker.close().await;
        }
        "search" => search(client, name).await?,
        other => bail!("there is no way `{other}`"),
    }
    Ok(())
}

async fn search(client: &Client, text: &str) -> Result<()> {
    let logs = client.subscribe([(Instance::Logging, Pattern::new("*")?)]);
    let search = logs.from(Beginning::Time(Timestamp::from_millis(0)));
    let search = search.parameter("text", [text]).parameter("until", ["now"]);
    let mut found = search.replay_only(true).open().await?;
    let mut lines = 0;
    loop {
        match found.next().await.context("the search has ended early")?? {
            Delivery::Message(_) => lines += 1,
            Delivery::Live(_) => break,
            _ => {}
        }
    }
    ensure!(lines > 0, "nothing was found");
    Ok(())
}

/// `put` and `get` send what the library's store of keys sends.
async fn at_nats(client: async_nats::Client, load: &Load) -> Result<()> {
    let Load { name, payload, .. } = load;
    let turns = 0..load.count;
    let jetstream = async_nats::jetstream::new(client.clone());
    match load.way.as_str() {
        way @ ("append" | "put") => {
            let subject = match way {
                "append" => format!("events.{name}.new"),
                _ => format!("$KV.{name}.key"),
            };
            for _ in turns {
                jetstream
                    .publish(subject.clone(), payload.clone().into())
                    .await?
                    .await?;
            }
        }
        "read" => {
            let stream = jetstream.get_stream(name).await?;
            let reader = stream.create_consumer(pull::OrderedConfig::default()).await?;
            let mut messages = reader.messages().await?;
            for _ in turns {
                messages.next().await.context("the stream has ended")??;
            }
        }
        "get" => {
            let bucket = jetstream.get_stream(format!("KV_{name}")).await?;
            for _ in turns {
                bucket.direct_get_last_for_subject(format!("$KV.{name}.key")).await?;
            }
        }
        "jobs" => {
            let (stream, _) = name.split_once('-').context("a group is called STREAM-NUMBER")?;
            let group: PullConsumer = jetstream.get_consumer_from_stream(name, stream).await?;
            let batches = group.stream().max_messages_per_batch(load.capacity as usize);
            let mut jobs = batches.messages().await?;
            for _ in turns {
                let job = jobs.next().await.context("the worker has ended")??;
                job.ack().await.map_err(anyhow::Error::from_boxed)?;
            }
            client.flush().await?;
        }
        other => bail!("NATS has no way `{other}`"),
    }
    Ok(())
}
