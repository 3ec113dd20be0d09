//! Asks an HTTP proxy for a tunnel, by the method `CONNECT`.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::network::Connection;
use crate::rules::endpoint::Proxy;

/// Longest head of the proxy's answer.
const HEAD_BYTES: usize = 8 * 1024;

/// Returns the status of the answer. After a success, the connection leads to `target`, a host and a port.
pub(super) async fn open(connection: &mut Connection, proxy: &Proxy, target: &str) -> io::Result<u16> {
    let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
    if let Some(login) = &proxy.authorization {
        request += &format!("Proxy-Authorization: {}\r\n", login.expose());
    }
    connection.write_all((request + "\r\n").as_bytes()).await?;
    let invalid = || io::Error::new(ErrorKind::InvalidData, "the answer is not HTTP");
    // Byte by byte, since all that follows the head belongs to the endpoint.
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() == HEAD_BYTES {
            return Err(invalid());
        }
        head.push(connection.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head
        .strip_prefix("HTTP/")
        .and_then(|rest| rest.split_whitespace().nth(1)?.parse().ok());
    status.ok_or_else(invalid)
}
