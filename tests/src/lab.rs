//! A lab: the shared setup of a test's nodes, whether they are programs or [embedded](crate::embedded).

use std::borrow::Borrow;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use crate::deadline::eventually;
use crate::log::Log;
use crate::port;
use crate::process::{NodeCommand, Process};

/// What keeps the nodes of one test apart from those of all other tests: a temporary folder, a random cluster secret,
/// and on Linux a random network 127.X.Y.0/24.
///
/// Nodes dial the members that they remember. With a shared secret, they would join another test's node that has got
/// such a port. With a shared address, another test could take the port of a node that is being restarted.
///
/// A clone is the same lab. The folder is deleted when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Lab {
    folder: Arc<TempDir>,
    secret: String,
    /// The second and third byte of the lab's addresses.
    network: [u8; 2],
}

impl Default for Lab {
    fn default() -> Self {
        // Other systems have only 127.0.0.1, unless their owner adds more.
        let network = if cfg!(target_os = "linux") {
            [rand::random_range(1..u8::MAX), rand::random()]
        } else {
            [0, 0]
        };
        Self {
            folder: Arc::new(TempDir::with_prefix("bellwether-test-").expect("a temporary folder")),
            secret: format!("the-secret-of-lab-{:032x}", rand::random::<u128>()),
            network,
        }
    }
}

impl Lab {
    /// The cluster secret.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// The loopback address on which the nodes listen.
    pub fn ip(&self) -> IpAddr {
        self.host(1)
    }

    /// The lab's loopback address that ends with `number`, for nodes that need one each. Only Linux has more than the
    /// first.
    pub fn host(&self, number: u8) -> IpAddr {
        let [second, third] = self.network;
        Ipv4Addr::new(127, second, third, number).into()
    }

    /// The lab's address with port 0: the system chooses the port.
    pub fn any_port(&self) -> SocketAddr {
        SocketAddr::new(self.ip(), 0)
    }

    /// The lab's address with a port that is free, for an address that must be known before anything listens on it.
    pub fn free_address(&self) -> SocketAddr {
        SocketAddr::new(self.ip(), port::free_on(&[self.ip()]))
    }

    /// Configures the program as a node with the lab's secret, without seeds, on free ports of the lab's address. Its
    /// name determines where its data and log are stored, so starting another node with the same name is a restart.
    pub fn node(&self, name: &str) -> NodeCommand {
        NodeCommand::new(name, self.any_port(), &self.folder().join(name), self.log(name)).secret(&self.secret)
    }

    /// Starts two programs, a and b, and waits until they are linked.
    pub async fn two(&self) -> [Process; 2] {
        let a = self.node("a").start().await;
        let b = self.node("b").seed(a.mesh()).start().await;
        let nodes = [a, b];
        wait_until_linked(&nodes).await;
        nodes
    }

    /// Starts three programs, a, b and c, and waits until they are linked.
    pub async fn three(&self) -> [Process; 3] {
        self.three_with(|node| node).await
    }

    /// Starts three programs with more settings, and waits until they are linked.
    pub async fn three_with(&self, configure: impl Fn(NodeCommand) -> NodeCommand) -> [Process; 3] {
        let node = |name| configure(self.node(name));
        let a = node("a").start().await;
        let (b, c) = tokio::join!(node("b").seed(a.mesh()).start(), node("c").seed(a.mesh()).start());
        let nodes = [a, b, c];
        wait_until_linked(&nodes).await;
        nodes
    }

    /// Starts a node again on the same addresses, as a service manager does.
    pub async fn restart(&self, ended: &Process, seed: &Process) -> Process {
        let node = self.node(ended.name()).listen(ended.mesh()).http(ended.http());
        node.seed(seed.mesh()).start().await
    }

    /// Writes a file that only its owner can read, as nodes require it of secrets. Returns its path.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let file = self.folder().join(name);
        fs::write(&file, text).expect("a file in the lab's folder");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("it is there");
        file
    }

    /// A folder for files of the test. The data folder of a node is in it, and has the node's name.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The log of the node with this name.
    pub fn log(&self, name: &str) -> Log {
        Log::new(self.folder.path().join(format!("{name}.log")))
    }

    /// Leaves the folder behind when the lab is dropped, unless the lab has clones.
    pub(crate) fn keep_folder(&mut self) {
        if let Some(folder) = Arc::get_mut(&mut self.folder) {
            folder.disable_cleanup(true);
        }
    }
}

/// Waits until all nodes are linked with each other in both directions, and know no other node.
pub async fn wait_until_linked<N: Borrow<Process>>(nodes: &[N]) {
    for node in nodes.iter().map(Borrow::borrow) {
        eventually(&format!("{} is linked with all others", node.name()), async || {
            let members = node.members().await;
            let linked = members.iter().filter(|member| member.is_linked()).count();
            members.len() == nodes.len() && linked == nodes.len()
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deadline::until;

    #[tokio::test]
    async fn a_node_of_another_lab_is_refused() {
        let (here, there) = (Lab::default(), Lab::default());
        let a = here.start("a", &[]).await;
        let b = there.start("b", &[&a]).await;
        until("a refuses b", || a.strangers() > 0).await;
        assert_eq!((a.members().len(), b.members().len()), (1, 1));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn labs_listen_on_addresses_of_their_own() {
        let labs = [(); 8].map(|()| Lab::default());
        assert!(labs.iter().all(|lab| lab.ip() != Ipv4Addr::LOCALHOST));
        assert!(labs.iter().any(|lab| lab.ip() != labs[0].ip()));
        let node = labs[0].start("a", &[]).await;
        assert_eq!(node.listen_addr().unwrap().ip(), labs[0].ip());
    }
}
