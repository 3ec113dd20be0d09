//! Asks Linux about the client's end of a connection: who owns it, and how many bytes it has yet to take.
//!
//! A full socket has room again only once the client's kernel has passed on most of its buffer. With 128 KiB there, a program that reads
//! 19 kB a second leaves the socket full for almost 7 s, and nothing on the line tells it from a program that sleeps. But if the
//! client's socket is on this host, the kernel knows how much of it was read. Of other clients, it knows what they have acknowledged.

use std::cell::OnceCell;
use std::io::Read;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpStream, UnixStream};

// From netlink(7) and sock_diag(7). Numbers have the byte order of the host, except ports and addresses.
const AF_UNIX: u8 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const HEADER_BYTES: usize = 16;
const ANY_STATE: [u8; 4] = [0xff; 4];
const NO_COOKIE: [u8; 8] = [0xff; 8];
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
const UDIAG_SHOW_PEER: u32 = 0x04;
const UDIAG_SHOW_RQLEN: u32 = 0x10;
const UNIX_DIAG_PEER: u16 = 2;
const UNIX_DIAG_RQLEN: u16 = 4;
/// Offsets in `inet_diag_msg`.
const IDIAG_STATE: usize = 1;
const IDIAG_RQUEUE: usize = 56;
const IDIAG_WQUEUE: usize = 60;
const IDIAG_UID: usize = 64;
const IDIAG_INODE: usize = 68;
/// The size of `unix_diag_msg`, which its attributes follow.
const UNIX_ANSWER_BYTES: usize = 16;
/// An answer about one socket has about a quarter of this.
const MAX_ANSWER_BYTES: usize = 512;

thread_local! {
    /// Opened for the first question, and kept.
    static KERNEL: OnceCell<Socket> = const { OnceCell::new() };
}

/// What the kernel finds both ends of a connection by.
#[derive(Debug)]
pub(crate) enum SocketEnds {
    Tcp { own: SocketAddr, client: SocketAddr },
    Unix { own_inode: u32 },
}

impl SocketEnds {
    pub(crate) fn of_tcp(stream: &TcpStream) -> Option<Self> {
        let own = stream.local_addr().ok()?;
        let client = stream.peer_addr().ok()?;
        Some(Self::Tcp { own, client })
    }

    pub(crate) fn of_unix(stream: &UnixStream) -> Option<Self> {
        let own_inode = rustix::fs::fstat(stream).ok()?.st_ino.try_into().ok()?;
        Some(Self::Unix { own_inode })
    }

    /// Bytes that were written, and that the client is not known to have taken. `None` on other systems, and where a sandbox
    /// forbids the question.
    pub(crate) fn untaken(&self) -> Option<usize> {
        match *self {
            Self::Tcp { own, client } => {
                let unacknowledged = tcp_queue(own, client, IDIAG_WQUEUE)?;
                // The socket of a client on another host, or in another network namespace, is not found.
                let unread = tcp_queue(client, own, IDIAG_RQUEUE).unwrap_or(0);
                Some(unacknowledged as usize + unread as usize)
            }
            Self::Unix { own_inode } => {
                let client_inode = unix_attribute(own_inode, UDIAG_SHOW_PEER, UNIX_DIAG_PEER)?;
                let unread = unix_attribute(client_inode, UDIAG_SHOW_RQLEN, UNIX_DIAG_RQLEN)?;
                Some(unread as usize)
            }
        }
    }
}

/// The bytes in a queue of the TCP socket with these addresses.
fn tcp_queue(local: SocketAddr, remote: SocketAddr, queue: usize) -> Option<u32> {
    number_at(&tcp_socket(local, remote)?, queue)
}

/// The uid of the TCP socket with these addresses. `None` unless a program on this host still has it open.
pub(crate) fn tcp_owner(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let socket = tcp_socket(local, remote)?;
    // A socket that its program has closed has no inode, and seems to belong to root. The node can still read its request.
    let is_open = number_at(&socket, IDIAG_INODE)? != 0;
    number_at(&socket, IDIAG_UID).filter(|_| is_open)
}

/// The `inet_diag_msg` of the TCP socket with these addresses.
fn tcp_socket(local: SocketAddr, remote: SocketAddr) -> Option<Vec<u8>> {
    // A listener for both families gives addresses of IPv4 in the form of IPv6.
    let addresses = [local, remote].map(|address| address.ip().to_canonical());
    let family = if addresses[0].is_ipv4() { AF_INET } else { AF_INET6 };
    let mut question = vec![family, IPPROTO_TCP, 0, 0];
    question.extend(ANY_STATE);
    question.extend(local.port().to_be_bytes());
    question.extend(remote.port().to_be_bytes());
    for address in addresses {
        match address {
            IpAddr::V4(address) => question.extend(address.octets().into_iter().chain([0; 12])),
            IpAddr::V6(address) => question.extend(address.octets()),
        }
    }
    let interface = match local {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(local) => local.scope_id(),
    };
    question.extend(interface.to_ne_bytes());
    question.extend(NO_COOKIE);
    // Without such a connection, the kernel answers with a listener that has the port.
    ask(&question).filter(|answer| answer.get(IDIAG_STATE) != Some(&TCP_LISTEN))
}

/// The first number in an attribute of the Unix socket with this inode. `show` is the flag that asks for the attribute.
fn unix_attribute(inode: u32, show: u32, wanted: u16) -> Option<u32> {
    let mut question = vec![AF_UNIX, 0, 0, 0];
    question.extend(ANY_STATE);
    question.extend(inode.to_ne_bytes());
    question.extend(show.to_ne_bytes());
    question.extend(NO_COOKIE);
    let answer = ask(&question)?;
    // The attribute that was asked for comes first: its length, its type, and its value.
    let attribute = answer.get(UNIX_ANSWER_BYTES..)?;
    number_at(attribute, 4).filter(|_| attribute[2..4] == wanted.to_ne_bytes())
}

/// Returns the answer without its header. Never waits: the kernel answers while it takes the question.
fn ask(question: &[u8]) -> Option<Vec<u8>> {
    let length = (HEADER_BYTES + question.len()) as u32;
    let mut request = length.to_ne_bytes().to_vec();
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.resize(HEADER_BYTES, 0);
    request.extend(question);
    let mut answer = [0; MAX_ANSWER_BYTES];
    let bytes = KERNEL.with(|kernel| {
        let mut socket = match kernel.get() {
            Some(socket) => socket,
            None => open().map(|socket| kernel.get_or_init(|| socket))?,
        };
        socket.send(&request).ok()?;
        socket.read(&mut answer).ok()
    })?;
    // Any other type is an error, such as that no socket was found.
    let is_found = answer[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    answer.get(HEADER_BYTES..bytes).filter(|_| is_found).map(Vec::from)
}

fn open() -> Option<Socket> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let protocol = Protocol::from(NETLINK_SOCK_DIAG);
    let socket = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(protocol)).ok()?;
    socket.set_nonblocking(true).ok()?;
    Some(socket)
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn check(ends: SocketEnds, mut own: impl AsyncWrite + Unpin, mut client: impl AsyncRead + Unpin) {
        own.write_all(&[0; 1_000]).await.unwrap();
        for left in [900, 800] {
            client.read_exact(&mut [0; 100]).await.unwrap();
            // Until they are acknowledged, the bytes count at both ends.
            let untaken = ends.untaken().unwrap();
            assert!([left, left + 1_000].contains(&untaken), "{ends:?}: {untaken}");
        }
    }

    #[tokio::test]
    async fn the_kernel_tells_of_each_read_of_a_client_on_this_host() {
        for (listening, dialed) in [
            ("127.0.0.1", "127.0.0.1"),
            ("::1", "::1"),
            ("::ffff:127.0.0.1", "127.0.0.1"),
        ] {
            let listener = match TcpListener::bind((listening, 0)).await {
                // The host has no IPv6.
                Err(_) if listening.contains(':') => continue,
                bound => bound.unwrap(),
            };
            let port = listener.local_addr().unwrap().port();
            let client = TcpStream::connect((dialed, port)).await.unwrap();
            let (own, _) = listener.accept().await.unwrap();
            check(SocketEnds::of_tcp(&own).unwrap(), own, client).await;
        }
        let (own, client) = UnixStream::pair().unwrap();
        check(SocketEnds::of_unix(&own).unwrap(), own, client).await;
    }

    #[tokio::test]
    async fn a_listener_is_not_taken_for_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(tcp_queue(address, address, IDIAG_RQUEUE), None);
        assert_eq!(tcp_owner(address, address), None);
    }

    #[tokio::test]
    async fn a_connection_has_an_owner_until_it_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut own, of_client) = listener.accept().await.unwrap();
        let owner = || tcp_owner(of_client, listener.local_addr().unwrap());
        client.write_all(b"request").await.unwrap();
        client.shutdown().await.unwrap();
        assert_eq!(owner(), Some(rustix::process::geteuid().as_raw()));
        drop(client);
        assert_eq!(own.read(&mut [0; 16]).await.unwrap(), 7);
        assert_eq!(owner(), None);
    }
}
