//! The three measured processes of one system: A publishes, B and C subscribe.

use bellwether_tests::measured::{Child, Command, Trio};
use bellwether_tests::port;
use tempfile::TempDir;

use crate::arguments::{PROCESSES, PUBLISHER, ProcessSpec};
use crate::certificate;
use crate::system::System;

/// Starts the processes. Returns when messages reach both subscribers.
pub(crate) async fn start(system: System) -> anyhow::Result<Trio> {
    let folder = TempDir::with_prefix("bellwether-peers-")?;
    if system == System::ZenohQuic {
        certificate::write(folder.path())?;
    }
    let (mut children, mut earlier) = (Vec::new(), Vec::new());
    for index in 0..PROCESSES {
        let spec = ProcessSpec {
            system,
            index: u8::try_from(index)?,
            folder: folder.path().to_owned(),
            address: port::free_on_loopback(),
            earlier: earlier.clone(),
        };
        let mut child = Child::start(&spec.name(), "process", &spec)?;
        child.answer("started").await?;
        children.push(child);
        earlier.push(spec.address);
    }
    for child in &mut children {
        child.answer("ready").await?;
    }
    let mut publisher = children.remove(PUBLISHER.into());
    publisher.command(Command::Greet).await?;
    publisher.answer("greeted").await?;
    Ok(Trio::new(publisher, children, folder))
}
