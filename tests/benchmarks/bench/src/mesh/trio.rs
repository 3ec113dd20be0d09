//! The three processes measured for one row.

use bellwether_tests::measured::{Child, Trio};
use tempfile::TempDir;

use super::row::Row;
use crate::arguments::Process;
use crate::process::{PUBLISHER, SUBSCRIBERS};

/// Starts them, and waits until they are connected.
pub(crate) async fn start(row: Row) -> anyhow::Result<Trio> {
    let folder = TempDir::with_prefix("bellwether-bench-")?;
    let process = |name: &str, seed: Option<&str>| {
        let process = Process {
            carrier: row.carrier,
            reader: row.reader,
            name: name.to_owned(),
            folder: folder.path().to_owned(),
            seed: seed.map(str::to_owned),
        };
        Child::start(name, "process", &process)
    };
    let mut publisher = process(PUBLISHER, None)?;
    let seed = publisher.answer("started").await?;
    let mut subscribers = Vec::new();
    for name in SUBSCRIBERS {
        let mut subscriber = process(name, Some(&seed))?;
        subscriber.answer("started").await?;
        subscribers.push(subscriber);
    }
    for child in subscribers.iter_mut().chain([&mut publisher]) {
        child.answer("live").await?;
    }
    Ok(Trio::new(publisher, subscribers, folder))
}
