//! Finds the account that owns a connection from this host.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bellwether_access::{Access, LocalAccount};
use bellwether_lock::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use crate::socket_ends::tcp_owner;

const ROOT: u32 = 0;
/// The kernel gives this uid to every account that the node's user namespace does not map. It is also that of `nobody`.
const UNMAPPED: u32 = 65_534;
/// A new member of a group has its rights after this time.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// Time that a connection waits for a directory of accounts, which may be on the network.
const DIRECTORY_WITHIN: Duration = Duration::from_secs(2);
/// Accounts that are remembered. Containers without root give one account 65,536 uids.
const MAX_ACCOUNTS: usize = 4_096;
/// Time for the connection by which the kernel is tested.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);

static OWN_UID: LazyLock<u32> = LazyLock::new(|| rustix::process::geteuid().as_raw());
static MAPS_EVERY_UID: LazyLock<bool> = LazyLock::new(|| {
    let map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    map.split_whitespace().eq(["0", "0", "4294967295"])
});
static LOOKUPS: Mutex<BTreeMap<u32, Lookup>> = Mutex::new(BTreeMap::new());

/// What is known about an account from the host's directory.
struct Lookup {
    asked_at: Instant,
    /// The newest answer. Its sender is gone once the question of `asked_at` is answered.
    answer: watch::Receiver<Option<Arc<LocalAccount>>>,
}

impl Lookup {
    fn is_answered(&self) -> bool {
        self.answer.has_changed().is_err()
    }
}

/// The account of a client, if the policy depends on it. Ask before anything is read: a closed connection has no owner.
pub fn account_of(
    access: &Access,
    stream: &TcpStream,
    client: SocketAddr,
) -> impl Future<Output = Option<Arc<LocalAccount>>> + use<> {
    let own = access.knows_accounts().then(|| stream.local_addr().ok());
    let uid = own.flatten().and_then(|own| tcp_owner(client, own)).filter(is_real);
    async move {
        Some(match uid? {
            uid if uid == ROOT || uid == *OWN_UID => Arc::new(LocalAccount::administrator(uid)),
            // In a box, the wait is not part of each connection.
            uid => Box::pin(look_up(uid)).await,
        })
    }
}

/// Whether the kernel tells who owns a connection. It does not on other systems than Linux, and in some sandboxes.
pub fn kernel_names_owners() -> bool {
    let own_connection = || {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
        let listening = listener.local_addr().ok()?;
        let client = std::net::TcpStream::connect_timeout(&listening, CONNECT_WITHIN).ok()?;
        Some(tcp_owner(client.local_addr().ok()?, listening))
    };
    match own_connection() {
        Some(owner) => owner.filter(is_real) == Some(*OWN_UID),
        // A firewall on loopback says nothing about the kernel, and must not open the node.
        None => cfg!(target_os = "linux"),
    }
}

fn is_real(uid: &u32) -> bool {
    *uid != UNMAPPED || *MAPS_EVERY_UID
}

/// While the directory hangs, its previous answer holds. Without one, the account has no groups.
async fn look_up(uid: u32) -> Arc<LocalAccount> {
    let (mut answer, patience) = ask(uid);
    let _ = timeout_at(patience, answer.changed()).await;
    let known = answer.borrow().clone();
    known.unwrap_or_else(|| Arc::new(LocalAccount::new(uid, None, &[])))
}

/// Asks the directory unless the last answer is fresh, or still awaited. Also returns until when the answer is worth a wait.
fn ask(uid: u32) -> (watch::Receiver<Option<Arc<LocalAccount>>>, Instant) {
    let mut lookups = LOOKUPS.lock();
    let is_current = |lookup: &&Lookup| lookup.asked_at.elapsed() < KEPT_FOR || !lookup.is_answered();
    if let Some(lookup) = lookups.get(&uid).filter(is_current) {
        return (lookup.answer.clone(), lookup.asked_at + DIRECTORY_WITHIN);
    }
    let previous = lookups.get(&uid).and_then(|lookup| lookup.answer.borrow().clone());
    let (sender, answer) = watch::channel(previous);
    spawn_blocking(move || sender.send_replace(Some(read(uid))));
    if lookups.len() >= MAX_ACCOUNTS {
        lookups.pop_last();
    }
    let asked_at = Instant::now();
    let lookup = Lookup {
        asked_at,
        answer: answer.clone(),
    };
    lookups.insert(uid, lookup);
    (answer, asked_at + DIRECTORY_WITHIN)
}

/// Blocks while the directory is asked.
fn read(uid: u32) -> Arc<LocalAccount> {
    let text = |name: &std::ffi::OsStr| name.to_string_lossy().into_owned();
    let user = uzers::get_user_by_uid(uid);
    let groups = user.as_ref().and_then(uzers::User::groups).unwrap_or_default();
    let groups = Vec::from_iter(groups.iter().map(|group| text(group.name())));
    Arc::new(LocalAccount::new(uid, user.map(|user| text(user.name())), &groups))
}
