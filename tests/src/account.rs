//! Connections that belong to another account than the test.

use std::net::SocketAddr;
use std::os::unix::fs::fchown;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket};

use crate::environment::skip;

/// Returns an address that leads to `target` by connections of the account `uid`. Only root can give a socket away, so for others
/// this [skips](skip) the test.
pub async fn as_account(uid: u32, target: SocketAddr) -> Option<SocketAddr> {
    let socket_of_account = move || {
        let socket = TcpSocket::new_v4()?;
        socket.set_nodelay(true)?;
        fchown(&socket, Some(uid), None).map(|()| socket)
    };
    if let Err(err) = socket_of_account() {
        skip(format_args!("only root can connect as another account: {err}"));
        return None;
    }
    let listener = TcpListener::bind((target.ip(), 0)).await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                client.set_nodelay(true)?;
                let mut node = socket_of_account()?.connect(target).await?;
                copy_bidirectional(&mut client, &mut node).await
            });
        }
    });
    Some(address)
}
