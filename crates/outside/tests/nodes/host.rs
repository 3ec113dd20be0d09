//! Nodes of a mesh that can be killed.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;

use bellwether::{Node, NodeBuilder};
use bellwether_outside::{Endpoints, Settings};
use bellwether_tests::Lab;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::network::{TestNetwork, until};

/// A node on a runtime of its own. Dropping it ends both at once, as `kill -9` does.
pub(crate) struct Host {
    pub(crate) node: Node,
    pub(crate) endpoints: Endpoints,
    kill: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Host {
    /// Starts a node that keeps `audit` on disk. It joins the mesh of the seeds.
    pub(crate) fn start(name: &str, lab: &Lab, seeds: Vec<String>, settings: Settings, network: &TestNetwork) -> Self {
        let builder = seeds.into_iter().fold(lab.on_disk(name), NodeBuilder::seed);
        let (network, (started, wait)) = (network.clone(), sync_channel(1));
        let (kill, killed) = oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let node = builder.start().await.unwrap();
                node.integration().enable();
                let endpoints = Endpoints::start_on(&node, settings, Arc::new(network));
                started.send((node, endpoints)).unwrap();
                let _ = killed.await;
            });
            runtime.shutdown_background();
        });
        let (node, endpoints) = wait.recv().unwrap();
        Self {
            node,
            endpoints,
            kill: Some(kill),
            thread: Some(thread),
        }
    }

    /// Starts the nodes `a`, `b` and `c` in one mesh, and waits until they know each other.
    pub(crate) async fn three(lab: &Lab, settings: &Settings, network: &TestNetwork) -> Vec<Self> {
        let first = Self::start("a", lab, Vec::new(), settings.clone(), network);
        let seed = vec![first.node.listen_addr().unwrap().to_string()];
        let mut hosts = vec![first];
        hosts.extend(["b", "c"].map(|name| Self::start(name, lab, seed.clone(), settings.clone(), network)));
        until("all nodes know each other", || {
            hosts.iter().all(|host| host.node.members().len() == 3)
        })
        .await;
        hosts
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        drop(self.kill.take());
        self.thread.take().unwrap().join().unwrap();
    }
}
