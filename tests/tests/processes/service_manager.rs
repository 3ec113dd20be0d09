//! Notifications of a node to its service manager, by the protocol of systemd.

use std::path::PathBuf;

use bellwether_tests::deadline::soon;
use bellwether_tests::{Lab, NodeCommand};
use rustix::time::{ClockId, clock_gettime};
use tokio::net::UnixDatagram;

/// The service manager's socket.
struct Manager {
    path: PathBuf,
    socket: UnixDatagram,
}

impl Manager {
    fn new(lab: &Lab) -> Self {
        let path = lab.folder().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        Self { path, socket }
    }

    fn manage(&self, node: NodeCommand) -> NodeCommand {
        node.variable("NOTIFY_SOCKET", &self.path)
    }

    async fn next(&self) -> String {
        let mut buffer = [0; 4096];
        let bytes = soon("a notification arrives", self.socket.recv(&mut buffer))
            .await
            .unwrap();
        String::from_utf8(buffer[..bytes].to_vec()).unwrap()
    }

    /// Skips notifications until one contains `words`, and returns it.
    async fn until(&self, words: &str) -> String {
        loop {
            let notification = self.next().await;
            if notification.contains(words) {
                return notification;
            }
        }
    }
}

#[tokio::test]
async fn start_reload_and_stop_are_notified() {
    let lab = Lab::default();
    let manager = Manager::new(&lab);
    let config = lab.write("a.toml", "");
    let mut a = manager.manage(lab.node("a").config(&config)).start().await;
    assert_eq!(manager.next().await, "READY=1\nSTATUS=serving");

    let began = clock_gettime(ClockId::Monotonic);
    a.send_sighup();
    let reloading = manager.next().await;
    let lines: Vec<&str> = reloading.lines().collect();
    assert_eq!((lines.len(), lines[0]), (3, "RELOADING=1"), "{reloading}");
    let usec: i64 = lines[1].strip_prefix("MONOTONIC_USEC=").unwrap().parse().unwrap();
    assert!(usec >= began.tv_sec * 1_000_000, "{reloading}");
    assert_eq!(manager.next().await, "READY=1\nSTATUS=serving");

    std::fs::write(&config, "nme = \"a\"").unwrap();
    a.send_sighup();
    assert!(manager.next().await.starts_with("RELOADING=1\n"));
    let ready = manager.next().await;
    assert!(
        ready.starts_with("READY=1\nSTATUS=serving with the previous configuration; the new one is invalid"),
        "{ready}"
    );
    assert!(ready.contains("a.toml:1: unknown key `nme`"), "{ready}");

    assert_eq!(a.terminate().await, 0);
    let stopping = manager.next().await;
    let lines: Vec<&str> = stopping.lines().collect();
    assert_eq!((lines.len(), lines[0]), (3, "STOPPING=1"), "{stopping}");
    let usec: u64 = lines[1].strip_prefix("EXTEND_TIMEOUT_USEC=").unwrap().parse().unwrap();
    assert!(usec > 0 && lines[2].starts_with("STATUS="), "{stopping}");
}

/// The node serves its clients, so it counts as started. The status mentions that it has not found its seeds.
#[tokio::test]
async fn a_node_without_reachable_seeds_reports_ready() {
    let lab = Lab::default();
    let manager = Manager::new(&lab);
    let seed = lab.free_address();
    let a = lab.node("a").seed(seed);
    let a = manager.manage(a).start().await;
    assert_eq!(
        manager.next().await,
        "READY=1\nSTATUS=serving clients; still looking for other nodes"
    );
    assert_eq!(a.client().await.get("/readyz").await.status, 503);
    let _seed = lab.node("b").listen(seed).start().await;
    assert_eq!(manager.next().await, "STATUS=serving");
}

#[tokio::test]
async fn watchdog_notifications_continue_until_the_node_stops() {
    let lab = Lab::default();
    let manager = Manager::new(&lab);
    let node = manager.manage(lab.node("a")).variable("WATCHDOG_USEC", "100000");
    let mut a = node.start().await;
    for _ in 0..5 {
        manager.until("WATCHDOG=1").await;
    }
    // Notifications continue while the node handles a request.
    a.client().await.publish("events", "t", "x").await;
    manager.until("WATCHDOG=1").await;
    let stopping = async {
        manager.until("STOPPING=1").await;
    };
    let (code, ()) = tokio::join!(a.terminate(), stopping);
    assert_eq!(code, 0);
}
