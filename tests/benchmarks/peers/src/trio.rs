//! The three measured processes of one system: A publishes, B and C subscribe.

use bellwether_tests::measured::{Child, Command, Pass, Trio as Processes};
use tempfile::TempDir;

use crate::arguments::{PROCESSES, PUBLISHER, ProcessSpec};
use crate::servers::{Servers, free_address};
use crate::system::System;
use crate::workload::Workload;
use crate::{bellwether_servers, certificate, nats_servers};

/// The processes and their servers, if any. Killed when dropped.
#[derive(Debug)]
pub(crate) struct Trio {
    // Killed before the folder of the processes is deleted.
    servers: Option<Servers>,
    processes: Processes,
}

impl Trio {
    /// Starts the processes. Returns when messages reach both subscribers.
    pub(crate) async fn start(system: System) -> anyhow::Result<Self> {
        let folder = TempDir::with_prefix("bellwether-peers-")?;
        let servers = match system {
            System::Nats => Some(nats_servers::start(folder.path()).await?),
            System::BellwetherNats => Some(bellwether_servers::start(folder.path()).await?),
            System::Bellwether | System::ZenohTcp | System::ZenohQuic => None,
        };
        if system == System::ZenohQuic {
            certificate::write(folder.path())?;
        }
        let (mut children, mut earlier) = (Vec::new(), Vec::new());
        for index in 0..PROCESSES {
            let servers_address = servers.as_ref().and_then(|servers| servers.addresses.get(index));
            let spec = ProcessSpec {
                system,
                index: u8::try_from(index)?,
                folder: folder.path().to_owned(),
                address: servers_address.copied().unwrap_or_else(free_address),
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
        Ok(Self {
            servers,
            processes: Processes::new(publisher, children, folder),
        })
    }

    /// Runs a workload for `ms` milliseconds and returns the results. It is an error if a message is lost.
    pub(crate) async fn pass(&mut self, workload: Workload, ms: u64) -> anyhow::Result<ServedPass> {
        let before = self.servers_cpu_ns()?;
        let mut all = self.processes.pass(workload.command(ms)).await?;
        let servers_cpu_ns = self.servers_cpu_ns()?.saturating_sub(before);
        all.cpu_ns += servers_cpu_ns;
        let servers = Pass {
            cpu_ns: servers_cpu_ns,
            ..all
        };
        Ok(ServedPass { all, servers })
    }

    fn servers_cpu_ns(&self) -> anyhow::Result<u64> {
        self.servers.as_ref().map_or(Ok(0), Servers::cpu_ns)
    }
}

/// Results of one pass.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ServedPass {
    /// The pass with the CPU time of all processes, including servers.
    pub(crate) all: Pass,
    /// The pass with the CPU time of the servers alone.
    pub(crate) servers: Pass,
}
