//! Clients that read slowly and without a pause, and must not be disconnected.

use std::time::Duration;

use bellwether_tests::deadline::under_load;
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep};

use crate::clients::Http;

/// A steady reader takes 40 kB a second.
pub(crate) const SIP: (usize, Duration) = (4_000, Duration::from_millis(100));
/// The end of each message that readers look for.
pub(crate) const END: &str = "#end#";
/// The first byte of a ping on a WebSocket, which no text of these tests has, and a whole pong.
const PING: u8 = 0x89;
const PONG: [u8; 6] = [0x8a, 0x80, 0, 0, 0, 0];
/// What a client of Phoenix sends by itself, and how often.
const HEARTBEAT: &str = r#"[null,"2","phoenix","heartbeat",{}]"#;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Clients that read steadily until they are told to hurry.
pub(crate) struct SteadyCrowd {
    readers: JoinSet<()>,
    hurries: watch::Sender<bool>,
    sends_heartbeats: bool,
}

impl SteadyCrowd {
    pub(crate) fn new() -> Self {
        Self::by("HTTP")
    }

    /// A crowd whose clients all speak this protocol, and may stay for minutes.
    pub(crate) fn by(protocol: &str) -> Self {
        Self {
            readers: JoinSet::new(),
            hurries: watch::Sender::new(false),
            sends_heartbeats: protocol == "Phoenix",
        }
    }

    pub(crate) fn extend(&mut self, clients: Vec<Http>) {
        clients.into_iter().for_each(|client| self.add(client));
    }

    /// The client reads up to the [`END`] of a message, or a gap. It must not be disconnected. Like a browser, it answers a
    /// ping once it has read as far.
    pub(crate) fn add(&mut self, mut client: Http) {
        let hurries = self.hurries.subscribe();
        let sends_heartbeats = self.sends_heartbeats;
        let mut heartbeats = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        self.readers.spawn(async move {
            let mut read = Vec::new();
            while ![END, r#""gap""#]
                .iter()
                .any(|end| String::from_utf8_lossy(&read).contains(end))
            {
                let mut sip = [0; SIP.0];
                let bytes = tokio::select! {
                    bytes = client.0.read(&mut sip) => bytes.unwrap_or(0),
                    _ = heartbeats.tick(), if sends_heartbeats => {
                        client.send_frame(HEARTBEAT).await;
                        continue;
                    }
                };
                let last = String::from_utf8_lossy(&read[read.len().saturating_sub(200)..]);
                assert!(bytes > 0, "a steady reader was disconnected after {last:?}");
                read.drain(..read.len().saturating_sub(END.len()));
                read.extend_from_slice(&sip[..bytes]);
                if sip[..bytes].contains(&PING) {
                    client.send(&PONG).await;
                }
                if !*hurries.borrow() {
                    sleep(SIP.1 * bytes as u32 / SIP.0 as u32).await;
                }
            }
        });
    }

    pub(crate) async fn finish(self) {
        self.hurries.send_replace(true);
        under_load("each has its message or a gap", self.readers.join_all()).await;
    }
}
