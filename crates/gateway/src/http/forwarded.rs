//! Recognises requests that a proxy has forwarded. Their senders may be anybody, although they come from this host.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::header::HOST;
use bellwether_delivery::Transport;

use crate::http::guard::split_port;

/// Headers that proxies add, besides those that begin with `x-forwarded-`.
const HEADERS: [&str; 7] = [
    "forwarded",
    "via",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "cf-connecting-ip",
    "x-envoy-external-address",
];

/// Looks for a header of a proxy, and for a `Host` by which nobody can have dialed a listener on loopback. `is_on_loopback` is about
/// the listener of the setting `http`.
pub(crate) fn is_forwarded(headers: &HeaderMap, transport: Transport, is_on_loopback: bool) -> bool {
    let mut names = headers.keys().map(|name| name.as_str());
    let has_header = names.any(|name| name.starts_with("x-forwarded-") || HEADERS.contains(&name));
    let is_foreign = || {
        let host = headers.get(HOST).and_then(|host| split_port(host.to_str().ok()?));
        host.is_some_and(|(host, _)| !is_this_host(&host))
    };
    match transport {
        Transport::Team => false,
        Transport::Unix { .. } => has_header,
        Transport::Tcp | Transport::Tls => has_header || (is_on_loopback && is_foreign()),
    }
}

fn is_this_host(host: &str) -> bool {
    let is_local = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
    host == "localhost" || host.parse().is_ok_and(is_local)
}
