//! Notifies the service manager about the state of a node (`sd_notify(3)`), with one datagram each time.
//!
//! The crate `sd_notify` writes the fields, but does not send them: its socket blocks while the manager's queue is full,
//! and cannot reach an abstract name.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use sd_notify::NotifyState::{self, ExtendTimeoutUsec, Ready, Reloading, Status, Stopping, Watchdog};
use tokio::time::{MissedTickBehavior, interval, sleep};

/// Time between two attempts to send a notification that the manager must receive while its queue is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Longest status field with its name, in bytes: `systemctl status` shows it on one line.
const MAX_STATUS_BYTES: usize = 500;

/// Each notification of a start or stop asks for 20 s more, so that these may take longer than the manager's timeouts.
const EXTENSION: NotifyState = ExtendTimeoutUsec(20_000_000);

/// Sends notifications to the service manager; does nothing without one. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Systemd {
    socket: Option<Arc<(UnixDatagram, SocketAddr)>>,
    /// Longest time between two keep-alives that the manager accepts, if it watches the node.
    watchdog: Option<Duration>,
}

impl Systemd {
    /// Configured by `NOTIFY_SOCKET`, `WATCHDOG_USEC` and `WATCHDOG_PID`.
    pub(crate) fn from_environment() -> Self {
        Self::from_variables(|name| std::env::var_os(name), std::process::id())
    }

    fn from_variables(variable: impl Fn(&str) -> Option<OsString>, own_pid: u32) -> Self {
        let Some(path) = variable("NOTIFY_SOCKET").filter(|path| !path.is_empty()) else {
            return Self::default();
        };
        let number = |name: &str| variable(name)?.to_str()?.parse::<u64>().ok();
        // The watchdog may be meant for the parent process.
        let is_ours = variable("WATCHDOG_PID").is_none() || number("WATCHDOG_PID") == Some(own_pid.into());
        let watchdog = number("WATCHDOG_USEC").filter(|usec| is_ours && *usec > 0);
        let opened = address(path.as_bytes()).and_then(|address| {
            let socket = UnixDatagram::unbound()?;
            // A manager that does not read must not block the node.
            socket.set_nonblocking(true)?;
            Ok((socket, address))
        });
        match opened {
            Ok(opened) => Self {
                socket: Some(Arc::new(opened)),
                watchdog: watchdog.map(Duration::from_micros),
            },
            Err(err) => {
                tracing::warn!(%err, "cannot notify the service manager: NOTIFY_SOCKET is not a usable socket");
                Self::default()
            }
        }
    }

    /// Reports that the node is ready. The manager waits for this, so it is repeated while the manager's queue is full.
    pub(crate) async fn ready(&self, status: &str) {
        while !self.notify(&[Ready, Status(&one_line(status))]) {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Whether a service manager has asked for notifications.
    pub(crate) fn is_listening(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports why the node is not ready yet, and asks for [`EXTENSION`]. Call it again before that is over.
    pub(crate) fn starting(&self, status: &str) {
        self.notify(&[EXTENSION, Status(&one_line(status))]);
    }

    /// Updates the status text.
    pub(crate) fn status(&self, status: &str) {
        self.notify(&[Status(&one_line(status))]);
    }

    /// Reports that the node is reloading its configuration. [`ready`](Self::ready) must follow, even if the reload
    /// fails.
    pub(crate) fn reloading(&self) {
        let mut fields = vec![Reloading];
        fields.extend(NotifyState::monotonic_usec_now());
        fields.push(Status("reloading the configuration"));
        self.notify(&fields);
    }

    /// Reports that the node is stopping and asks for [`EXTENSION`]. Call it again before that is over.
    pub(crate) fn stopping(&self, status: &str) {
        self.notify(&[Stopping, EXTENSION, Status(&one_line(status))]);
    }

    /// Sends keep-alives forever, twice as often as the manager requires. Run it on the runtime whose stalls it should
    /// detect.
    pub(crate) async fn keep_alive(self) {
        let Some(within) = self.watchdog else { return };
        let mut ticks = interval((within / 2).max(Duration::from_millis(1)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.notify(&[Watchdog]);
        }
    }

    /// Sends a notification. Returns false only if the manager's queue is full, so that trying again makes sense.
    fn notify(&self, fields: &[NotifyState]) -> bool {
        let Some(socket) = &self.socket else { return true };
        let text = Vec::from_iter(fields.iter().map(ToString::to_string)).join("\n");
        let Err(err) = socket.0.send_to_addr(text.as_bytes(), &socket.1) else {
            return true;
        };
        tracing::debug!(%err, "service manager not notified");
        err.kind() != ErrorKind::WouldBlock
    }
}

/// Parses the path of a socket, or `@` and the name of an abstract socket.
fn address(given: &[u8]) -> std::io::Result<SocketAddr> {
    match given.strip_prefix(b"@") {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        Some(name) => {
            use std::os::linux::net::SocketAddrExt;
            SocketAddr::from_abstract_name(name)
        }
        _ => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(given)),
    }
}

/// Puts the status on one line, up to [`MAX_STATUS_BYTES`]: further lines would be fields of their own in the protocol.
fn one_line(status: &str) -> String {
    let mut line = String::new();
    for word in status.split_whitespace() {
        if "STATUS=".len() + line.len() + " ".len() + word.len() > MAX_STATUS_BYTES {
            line.push('…');
            break;
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(pairs: &[(&str, &str)]) -> Systemd {
        let variable = |name: &str| {
            pairs
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, value)| value.into())
        };
        Systemd::from_variables(variable, 7)
    }

    fn received(socket: &UnixDatagram) -> String {
        let mut buffer = [0; 2048];
        let bytes = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..bytes].to_vec()).unwrap()
    }

    #[tokio::test]
    async fn notifications_reach_a_socket_path_and_an_abstract_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let name = format!("@bellwether-test-{}", std::process::id());
        let at_path = UnixDatagram::bind(&path).unwrap();
        let by_name = UnixDatagram::bind_addr(&address(name.as_bytes()).unwrap()).unwrap();
        for (socket, name_or_path) in [(at_path, path.to_str().unwrap()), (by_name, &name)] {
            let systemd = configured(&[("NOTIFY_SOCKET", name_or_path)]);
            systemd.ready("serves").await;
            assert_eq!(received(&socket), "READY=1\nSTATUS=serves");
            systemd.reloading();
            let reloading = received(&socket);
            let usec = reloading.lines().find_map(|line| line.strip_prefix("MONOTONIC_USEC="));
            assert!(usec.unwrap().parse::<u64>().unwrap() > 0);
            assert!(reloading.starts_with("RELOADING=1\n"), "{reloading}");
            systemd.stopping("a\nREADY=1\n b");
            assert_eq!(
                received(&socket),
                "STOPPING=1\nEXTEND_TIMEOUT_USEC=20000000\nSTATUS=a READY=1 b"
            );
            systemd.status(&"long ".repeat(1000));
            let long = received(&socket);
            assert!(long.ends_with("long…") && long.len() <= MAX_STATUS_BYTES + '…'.len_utf8());
        }
    }

    #[tokio::test]
    async fn a_watchdog_for_another_process_is_ignored() {
        for (pairs, watchdog) in [
            (&[("WATCHDOG_USEC", "2000000")][..], Some(Duration::from_secs(2))),
            (
                &[("WATCHDOG_USEC", "2000000"), ("WATCHDOG_PID", "7")],
                Some(Duration::from_secs(2)),
            ),
            (&[("WATCHDOG_USEC", "2000000"), ("WATCHDOG_PID", "8")], None),
            (&[("WATCHDOG_USEC", "2000000"), ("WATCHDOG_PID", "x")], None),
            (&[("WATCHDOG_USEC", "0")], None),
            (&[("WATCHDOG_USEC", "soon")], None),
            (&[], None),
        ] {
            let socket = [("NOTIFY_SOCKET", "/run/none")];
            assert_eq!(configured(&[&socket, pairs].concat()).watchdog, watchdog, "{pairs:?}");
            // Nothing listens there, which is not an error.
            configured(&[&socket, pairs].concat()).ready("").await;
            assert_eq!(configured(pairs).watchdog, None, "without a socket");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn readiness_is_sent_again_while_the_managers_queue_is_full() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        let systemd = configured(&[("NOTIFY_SOCKET", path.to_str().unwrap())]);
        // Fill the manager's datagram queue, which is short; further datagrams are lost.
        let mut waiting = 0;
        while systemd.notify(&[Watchdog]) {
            waiting += 1;
        }
        let notifying = tokio::spawn(async move { systemd.ready("serves").await });
        sleep(RETRY_INTERVAL * 3).await;
        assert!(!notifying.is_finished());
        for _ in 0..waiting {
            assert_eq!(received(&socket), "WATCHDOG=1");
        }
        notifying.await.unwrap();
        assert_eq!(received(&socket), "READY=1\nSTATUS=serves");
    }

    #[tokio::test(start_paused = true)]
    async fn keep_alives_are_sent_twice_as_often_as_required() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        let pairs = [("NOTIFY_SOCKET", path.to_str().unwrap()), ("WATCHDOG_USEC", "10000000")];
        let alive = tokio::time::timeout(Duration::from_secs(29), configured(&pairs).keep_alive());
        assert!(alive.await.is_err(), "for ever");
        socket.set_nonblocking(true).unwrap();
        let mut buffer = [0; 64];
        let times = std::iter::from_fn(|| socket.recv(&mut buffer).ok()).count();
        assert_eq!(times, 6);
    }
}
