//! An on-call service with the Events API of PagerDuty. Hosts reach it also from behind a cut, unless it has an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_full_stack::clock;
use bellwether_lock::Mutex;
use bellwether_outside::{Connection, Network, Pending};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};

use crate::hours::checks::name_of;
use crate::hours::outages::{Fault, Outage};

#[derive(Debug, Default)]
pub(crate) struct Pager {
    /// The key of the alert of each open incident, by the id of the incident.
    incidents: BTreeMap<String, String>,
    /// How often a person was called, by the key of the alert.
    pub(crate) pages: BTreeMap<String, usize>,
    /// The bodies of the requests on which the service has acted.
    pub(crate) requests: Vec<Value>,
    /// What was [open](Self::open) after each end of an incident.
    pub(crate) after_ends: Vec<BTreeSet<String>>,
    pub(crate) outage: Option<Outage>,
    /// The hosts that have called the heartbeat URL, which outages spare.
    pub(crate) heartbeats: Vec<usize>,
    /// Further lines of each answer.
    pub(crate) headers: &'static str,
}

impl Pager {
    /// The keys of the alerts that have an open incident.
    pub(crate) fn open(&self) -> BTreeSet<String> {
        self.incidents.values().cloned().collect()
    }

    pub(crate) fn pages_by_name(&self) -> BTreeMap<String, usize> {
        let mut pages = BTreeMap::new();
        for (key, count) in &self.pages {
            *pages.entry(name_of(key)).or_default() += count;
        }
        pages
    }

    fn on_event(&mut self, event: &Value) {
        self.requests.push(event.clone());
        let text = |pointer| {
            event
                .pointer(pointer)
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        let (action, id, key) = (
            text("/event_action"),
            text("/dedup_key"),
            text("/payload/custom_details/key"),
        );
        println!(
            "{:>7} s    {action} {id} {key} {}",
            clock::elapsed_micros() / 1_000_000,
            text("/payload/summary")
        );
        if action == "resolve" {
            self.incidents.remove(&id);
            self.after_ends.push(self.open());
        } else if action == "trigger" && self.incidents.insert(id, key.clone()).is_none() {
            *self.pages.entry(key).or_default() += 1;
        }
    }
}

/// The way from one process to the service, in memory.
#[derive(Debug, Clone)]
pub(crate) struct Uplink {
    pub(crate) pager: Arc<Mutex<Pager>>,
    pub(crate) host: usize,
    /// Set when the host loses its power: the tasks of its node run a little longer.
    pub(crate) is_dead: Arc<AtomicBool>,
}

impl Uplink {
    fn fault(&self) -> Option<Fault> {
        self.pager.lock().outage.as_ref()?.at(self.host)
    }

    async fn serve(self, connection: DuplexStream) -> io::Result<()> {
        let (mut connection, mut body) = (BufReader::new(connection), Vec::new());
        loop {
            let mut line = String::new();
            if connection.read_line(&mut line).await? == 0 || self.is_dead.load(Ordering::Relaxed) {
                return Ok(());
            }
            if line.starts_with("GET ") {
                self.pager.lock().heartbeats.push(self.host);
                let (status, text) = match line.split(' ').nth(1) {
                    Some("/up?ping=") => (200, "OK"),
                    Some("/deleted") => (200, "OK (not found)"),
                    _ => (404, ""),
                };
                let answer = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{text}", text.len());
                return connection.write_all(answer.as_bytes()).await;
            }
            if let Some(length) = line.to_lowercase().strip_prefix("content-length:") {
                body.resize(length.trim().parse().unwrap(), 0);
            } else if line == "\r\n" {
                connection.read_exact(&mut body).await?;
                if matches!(self.fault(), None | Some(Fault::AnswerLost)) {
                    self.pager.lock().on_event(&serde_json::from_slice(&body)?);
                }
                let status = match self.fault() {
                    None => 202,
                    Some(Fault::Status(status)) => status,
                    Some(Fault::NoWayOut) => continue,
                    Some(Fault::AnswerLost) => return Ok(()),
                };
                let headers = self.pager.lock().headers;
                let answer = format!("HTTP/1.1 {status} \r\n{headers}content-length: 0\r\n\r\n");
                connection.write_all(answer.as_bytes()).await?;
            }
        }
    }
}

impl Network for Uplink {
    fn resolve(&self, _: &str, port: u16) -> Pending<io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(vec![([10, 9, 9, 9], port).into()]) })
    }

    fn connect(&self, _: SocketAddr) -> Pending<io::Result<Connection>> {
        if self.fault() == Some(Fault::NoWayOut) {
            return Box::pin(std::future::pending());
        }
        let (client, server) = duplex(64 * 1024);
        tokio::spawn(self.clone().serve(server));
        Box::pin(async move { Ok(Box::new(client) as Connection) })
    }
}
