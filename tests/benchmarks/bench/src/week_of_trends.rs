//! Writes the trends of the last seven days into a data directory, as its node would have. For `scripts/bench metrics`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bellwether_mesh::TrendFeed;
use bellwether_message::{BatchBuilder, Epoch, Instance, KeyId, NodeId, Sealer, Source, StreamHeader, Timestamp};
use bellwether_protocol::history::{Addition, Limits};
use bellwether_reporting::rules::series::{SeriesId, Summary};
use bellwether_reporting::rules::trends::record::{Entry, encode};
use bellwether_store::OsDisk;
use bellwether_store::history::HistoryFiles;
use clap::Parser;

const PERIOD: Duration = Duration::from_mins(5);
const PERIODS: u32 = 7 * 288;
const CLUSTER: &str = "bellwether";
/// Each name has a series for each of these.
const QUEUES: [&str; 4] = ["mail", "invoices", "exports", "thumbnails"];

#[derive(Parser)]
struct Arguments {
    data_dir: PathBuf,
    node: NodeId,
    /// Number of series
    series: usize,
}

fn main() -> anyhow::Result<()> {
    let Arguments { data_dir, node, series } = Arguments::parse();
    let ids: Vec<Arc<SeriesId>> = (0..series).map(|nth| Arc::new(id(nth, &node))).collect();
    let now_ms = Timestamp::now().as_millis();
    let began = Timestamp::from_millis(now_ms - now_ms % PERIOD.as_millis() as i64).before(PERIOD * PERIODS);
    let source = Source {
        node,
        epoch: Epoch(began.as_millis().unsigned_abs()),
    };
    let (own, instance) = (Arc::new(source.clone()), Instance::Metrics);
    let stream = StreamHeader {
        cluster: CLUSTER.to_owned(),
        key: KeyId::NONE,
        source,
        instance,
    };
    let files = HistoryFiles::open(Arc::new(OsDisk), &data_dir, own.clone(), &[], 1 << 30);
    let (sealer, mut seq) = (Sealer::new(CLUSTER, None, own.clone(), instance), 1);
    for start in (0..PERIODS).map(|nth| began.after(PERIOD * nth)) {
        for record in encode(start, &ids.iter().map(|id| (id.clone(), random_entry())).collect()) {
            let (draft, latest, mut batch) = (
                TrendFeed::draft(record),
                start.after(PERIOD),
                BatchBuilder::new(own.clone()),
            );
            sealer.seal(sealer.absorb(&draft.payload), &draft, seq, latest, &mut batch)?;
            let frames = vec![batch.finish().context("the batch is empty")?.frames(0..1)];
            let addition = Addition {
                stream: stream.clone(),
                first: seq,
                last: seq,
                latest,
                limits: Limits::default(),
                frames,
            };
            seq = files.add(&addition, latest)?;
        }
        while files.may_pack() {
            files.pack_next()?;
        }
    }
    Ok(())
}

fn id(nth: usize, node: &NodeId) -> SeriesId {
    let labels = [("queue", QUEUES[nth % QUEUES.len()]), ("version", "2.14.1")];
    SeriesId {
        name: format!("duration_{}", nth / QUEUES.len()),
        component: "shop".to_owned(),
        host: node.to_string(),
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        topic: "performance".to_owned(),
    }
}

/// All digits are random, so real values pack better.
fn random_entry() -> Entry {
    let [min, mean, max] = [0.0, 100.0, 200.0].map(|least| least + 100.0 * rand::random::<f64>());
    Entry {
        unit: "ms".to_owned(),
        minutes: 0b1_1111,
        summary: Summary {
            min,
            mean,
            max,
            count: 30,
        },
    }
}
