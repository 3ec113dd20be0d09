//! The TCP sockets of all listeners for clients: how they listen, and the options of their connections.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

/// Connections that wait to be accepted, unless the system allows fewer. Further clients try again after a second.
const BACKLOG: i32 = 16_384;
/// A connection without traffic for this long is checked, and again in this interval.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// A client whose host does not answer for this long is gone. One that reads nothing of the output counts as gone, too,
/// since the kernel does not distinguish them.
#[cfg(any(target_os = "linux", target_os = "android"))]
const GONE_AFTER: Duration = Duration::from_secs(120);
/// With this many unsent bytes a socket is full, and with half of them it has room again.
#[cfg(any(target_os = "linux", target_os = "android"))]
const UNSENT_BYTES: u32 = 8 * 1024;

/// Listens for clients, without blocking. Needs no runtime.
///
/// # Errors
/// The address cannot be bound.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, |_| Ok(()))
}

/// Like [`listen`], and sets further options before it binds the address.
///
/// # Errors
/// The address cannot be bound, or `adjust` has failed.
pub fn listen_with(address: SocketAddr, adjust: impl FnOnce(&Socket) -> io::Result<()>) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    prepare(&socket);
    adjust(&socket)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Sets options of a listener, which its connections inherit. That saves six system calls for each.
///
/// `TCP_NODELAY`: answers and deliveries are small and must not wait for the acknowledgement of the previous one.
/// `TCP_NOTSENT_LOWAT`: deliveries that a client does not read should wait in its subscriptions, not in the kernel.
/// There, megabytes would pile up unseen, and a slow reader would look for seconds like one that has stopped. Keepalive
/// and `TCP_USER_TIMEOUT`: a host that vanishes closes nothing. Without these options, its subscriptions would stay for
/// a quarter of an hour, and subscriptions without messages forever.
pub fn prepare(listener: &impl AsFd) {
    let socket = SockRef::from(listener);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    let prepared = socket
        .set_tcp_nodelay(true)
        .and_then(|()| socket.set_tcp_keepalive(&keepalive));
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let prepared = prepared
        .and_then(|()| socket.set_tcp_notsent_lowat(UNSENT_BYTES))
        .and_then(|()| socket.set_tcp_user_timeout(Some(GONE_AFTER)));
    if let Err(err) = prepared {
        tracing::debug!(%err, "cannot set the options for the sockets of clients");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_crowd_waits_to_be_accepted_and_the_kernel_notices_a_host_that_is_gone() {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        // Beyond a full queue, no attempt succeeds until one is accepted.
        let connect = |_| std::net::TcpStream::connect_timeout(&address, Duration::from_secs(20)).unwrap();
        let _clients = Vec::from_iter((0..300).map(connect));
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.tcp_nodelay().unwrap() && socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEPALIVE);
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(GONE_AFTER));
        assert_eq!(socket.tcp_notsent_lowat().unwrap(), UNSENT_BYTES);
    }
}
