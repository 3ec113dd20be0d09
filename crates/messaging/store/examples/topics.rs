//! Measures the index of a stream: rows of a million topics in random order, while topics are looked up.
//!
//! `cargo run --release --package bellwether-store --example topics -- 1000000 5000000 50000` writes 5 million rows of a
//! million topics, 50,000 each second. It needs some 300 MB in the folder for temporary files.

#![expect(
    clippy::disallowed_methods,
    reason = "there is no runtime, and rows come at a steady rate"
)]

use std::error::Error;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bellwether_store::{OsDisk, Row, StreamTopics};
use procfs_core::FromRead;
use procfs_core::process::{Stat, Status};

/// Rows after which they are written, as for a stream.
const WRITTEN_ROWS: usize = 65_536;
/// Pause between two lookups.
const PAUSE: Duration = Duration::from_micros(200);

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).map(|argument| argument.parse::<u64>());
    let mut next = |default| arguments.next().unwrap_or(Ok(default));
    let (topics, rows, per_second) = (next(1_000_000)?, next(5_000_000)?, next(50_000)?);
    let folder = tempfile::tempdir()?;
    let index = Arc::new(StreamTopics::open(Arc::new(OsDisk), folder.path().to_owned())?);
    let is_done = Arc::new(AtomicBool::new(false));
    let reading = thread::spawn({
        let (index, is_done) = (index.clone(), is_done.clone());
        move || look_up(&index, topics, &is_done)
    });

    let (began, used) = (Instant::now(), cpu_seconds()?);
    let (mut random, mut writing) = (1, thread::spawn(|| Ok(())));
    for number in 1..=rows {
        // Each topic once, and then any.
        let topic = if number <= topics {
            number * 7_919 % topics
        } else {
            next_random(&mut random) % topics
        };
        let topic = name(topic);
        let version = index.newest(&topic)?.map_or(1, |newest| newest.version + 1);
        let row = Row {
            number,
            version,
            at: 0,
            bytes: 200,
            crc: 0,
        };
        index.add(&topic, row);
        if number % 1_000 == 0 {
            let due = began + Duration::from_secs_f64(number as f64 / per_second as f64);
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let (unwritten, is_writing) = index.unwritten();
            if unwritten >= WRITTEN_ROWS && !is_writing {
                index.freeze(number, Vec::new());
                let written = std::mem::replace(&mut writing, {
                    let index = index.clone();
                    thread::spawn(move || index.write().and_then(|()| index.merge(0)))
                });
                // Merging may still go on: rows are written beside it.
                drop(written);
            }
        }
    }
    let (seconds, used) = (began.elapsed().as_secs_f64(), cpu_seconds()? - used);
    is_done.store(true, Ordering::Relaxed);
    let mut lookups = reading.join().map_err(|_| "the reader has panicked")?;
    lookups.sort_unstable();
    let at = |part: f64| {
        lookups
            .get((lookups.len() as f64 * part) as usize)
            .copied()
            .unwrap_or_default()
    };
    let files = fs::read_dir(folder.path())?
        .flatten()
        .filter_map(|file| file.metadata().ok());
    let sizes: Vec<u64> = files.map(|file| file.len()).collect();
    println!(
        "{rows} rows of {topics} topics in {seconds:.1} s, {:.0} each second",
        rows as f64 / seconds
    );
    println!(
        "CPU {:.2} µs each row, lookups included; {} MiB of memory",
        used / rows as f64 * 1e6,
        memory_mib()?
    );
    println!("{} files with {} MiB", sizes.len(), sizes.iter().sum::<u64>() >> 20);
    println!(
        "lookups: p50 {:?}, p99 {:?}, p99.9 {:?}, longest {:?}",
        at(0.5),
        at(0.99),
        at(0.999),
        lookups.last()
    );
    let began = Instant::now();
    let mut found = 0;
    index.for_each_topic("", |_, _| found += 1)?;
    println!("newest rows of {found} topics in {:?}", began.elapsed());
    Ok(())
}

fn look_up(index: &StreamTopics, topics: u64, is_done: &AtomicBool) -> Vec<Duration> {
    let (mut random, mut times) = (2, Vec::new());
    while !is_done.load(Ordering::Relaxed) {
        let topic = name(next_random(&mut random) % topics);
        let began = Instant::now();
        index.newest(&topic).expect("the index can be read");
        times.push(began.elapsed());
        thread::sleep(PAUSE);
    }
    times
}

fn name(topic: u64) -> String {
    format!("orders:{topic:08}")
}

fn next_random(state: &mut u64) -> u64 {
    *state = state
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

/// CPU time of this process.
fn cpu_seconds() -> Result<f64, Box<dyn Error>> {
    let stat = Stat::from_file("/proc/self/stat")?;
    Ok((stat.utime + stat.stime) as f64 / 100.0)
}

/// Memory of this process besides files.
fn memory_mib() -> Result<u64, Box<dyn Error>> {
    let kib = Status::from_file("/proc/self/status")?.rssanon;
    Ok(kib.ok_or("no `RssAnon` in /proc/self/status")? / 1024)
}
