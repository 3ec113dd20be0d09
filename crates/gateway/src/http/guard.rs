//! Rejects requests that foreign web pages send through a browser on this host.
//!
//! A page can point a name of its own at 127.0.0.1 (DNS rebinding); its requests then carry that name in `Host`. Or it
//! posts to the address directly; its requests then carry the page's `Origin`. Or it names the address in an image
//! or a link; the browser then sends no `Origin`, but marks the request in `Sec-Fetch-Site`.
//!
//! Other programs are not affected: they send the address they dialed in `Host`, and none of the other headers. No page
//! can reach a Unix socket, so requests from there are not checked. Nor can one omit `Host`, which HTTP/1.0 permits and
//! some probes do.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN, REFERER, USER_AGENT};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Version};
use bellwether_delivery::{Reason, Refusal, Transport};
use tokio::sync::watch;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
/// Paths that answer requests without `Host`.
const PROBE_PATHS: [&str; 3] = ["/healthz", "/readyz", "/metrics"];
/// Beginnings of the paths to which a link of another site must not lead. All others are pages, or only describe the node.
const API_PATHS: [&str; 3] = ["/v1/", "/api/", "/socket/"];
/// Beginnings of the paths at which a `GET` takes something away from others: jobs, or the messages of a queue group.
const TAKING_PATHS: [&str; 2] = ["/v1/work/", "/v1/subscribe"];

/// Host names that clients may use for this node besides IP addresses and `localhost`, from the configuration.
pub(crate) type OwnHosts = watch::Receiver<Arc<[String]>>;

/// Origins of the web pages that may use this node besides its own, from the configuration.
pub(crate) type OtherOrigins = watch::Receiver<Arc<[String]>>;

/// The names by which a gateway is reached, and the pages that may use it.
pub(crate) struct Guard {
    pub(crate) hosts: OwnHosts,
    /// A further name, for the team listener alone.
    pub(crate) team_host: Option<Arc<str>>,
    pub(crate) origins: OtherOrigins,
    /// Whether the listener of the setting `http` is on loopback.
    pub(crate) is_on_loopback: bool,
}

impl Guard {
    /// Refuses the request of a foreign page. Returns the origin of a page of another site that is allowed.
    pub(crate) fn check(&self, request: &Request, transport: Transport) -> Result<Option<HeaderValue>, Refusal> {
        // The request target may contain a host too, which then takes precedence over the header.
        let target = request.uri().authority().map(|authority| authority.as_str());
        let own_port = match transport {
            Transport::Unix { .. } => return Ok(None),
            _ if target.is_none() && is_bare_probe(request) => return Ok(None),
            Transport::Tls | Transport::Team => HTTPS_PORT,
            Transport::Tcp => HTTP_PORT,
        };
        let team_host = self.team_host.as_deref().filter(|_| transport == Transport::Team);
        let host = own_host(request.headers(), target, &self.hosts, team_host)?;
        let is_own = |origin: &str| is_same_origin(origin, host, &self.hosts, own_port);
        check_page(request.headers(), request.uri().path(), is_own, &self.origins)
    }
}

fn is_bare_probe(request: &Request) -> bool {
    let headers = request.headers();
    request.version() == Version::HTTP_10
        && PROBE_PATHS.contains(&request.uri().path())
        && !headers.contains_key(HOST)
        && !headers.contains_key(ORIGIN)
}

/// Checks `Host`, and returns it.
fn own_host<'a>(
    headers: &'a HeaderMap,
    target: Option<&str>,
    hosts: &OwnHosts,
    team_host: Option<&str>,
) -> Result<&'a str, Refusal> {
    let mut given = headers.get_all(HOST).iter();
    let (Some(host), None) = (given.next(), given.next()) else {
        return Err(Refusal::new(
            Reason::BadHost,
            "a request must have exactly one Host header",
        ));
    };
    let host = host.to_str().unwrap_or_default();
    let is_of_team = |host: &str| split_port(host).is_some_and(|(name, _)| team_host == Some(name.as_str()));
    let is_own = |host: &str| is_own_host(host, hosts) || is_of_team(host);
    if !is_own(host) || !target.is_none_or(is_own) {
        return Err(Refusal::new(
            Reason::BadHost,
            "the Host header must be an IP address or localhost, so that web pages cannot reach this node by a name; \
             use its address, or add the name to `http_hosts` in its configuration",
        ));
    }
    Ok(host)
}

/// Checks the page that a request comes from, if any. Returns its origin if that is another one, and allowed.
fn check_page(
    headers: &HeaderMap,
    path: &str,
    is_own: impl Fn(&str) -> bool,
    others: &OtherOrigins,
) -> Result<Option<HeaderValue>, Refusal> {
    let origins: Vec<&HeaderValue> = headers.get_all(ORIGIN).iter().collect();
    let is_allowed = |origin: &str| others.borrow().iter().any(|allowed| is_origin(origin, allowed));
    let words = match origins[..] {
        [] if may_be_foreign(headers, path, &is_own) => {
            "the browser sends this request for an image, a frame or a link of a page that may be of another site. A page \
             in `http_origins` can use fetch, EventSource and WebSocket; to look at the answer, use a program such as curl"
        }
        [] => return Ok(None),
        _ if origins.iter().all(|origin| origin.to_str().is_ok_and(&is_own)) => return Ok(None),
        [origin] if origin.to_str().is_ok_and(is_allowed) => return Ok(Some(origin.clone())),
        _ => {
            "the request comes from a web page of another origin; to allow it, add its origin to `http_origins`. A proxy \
             must pass on the Host header as it is, and its name must be in `http_hosts`"
        }
    };
    Err(Refusal::new(Reason::BadOrigin, words))
}

/// Whether a request without `Origin` has to be taken for one of a foreign page.
fn may_be_foreign(headers: &HeaderMap, path: &str, is_own: impl Fn(&str) -> bool) -> bool {
    let header = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_under = |beginnings: &[&str]| beginnings.iter().any(|beginning| path.starts_with(beginning));
    match header(const { HeaderName::from_static("sec-fetch-site") }) {
        // `none`: a person has typed the address.
        Some("same-origin" | "none") => false,
        Some(_) => {
            header(const { HeaderName::from_static("sec-fetch-dest") }) != Some("document") || is_under(&API_PATHS)
        }
        // Browsers mark requests only over TLS and to loopback. Otherwise a page can hide where it is from, but cannot
        // claim to be ours. All browsers have "Gecko" in their name; programs that begin with "Mozilla" do not.
        None => {
            let is_browser = header(USER_AGENT).is_some_and(|agent| agent.contains("Gecko"));
            let page = header(REFERER).map(|url| url.splitn(4, '/').take(3).collect::<Vec<_>>().join("/"));
            is_browser && is_under(&TAKING_PATHS) && path != "/v1/subscribers" && !page.as_deref().is_some_and(is_own)
        }
    }
}

/// Whether an `Origin` is one that the configuration names. That may have the default port, and a `/` at its end.
fn is_origin(origin: &str, allowed: &str) -> bool {
    let parts = |origin: &str| {
        let (scheme, authority) = origin.split_once("://")?;
        let (scheme, (host, port)) = (scheme.to_ascii_lowercase(), split_port(authority)?);
        let default_port = match scheme.as_str() {
            "http" => Some(HTTP_PORT),
            "https" => Some(HTTPS_PORT),
            _ => None,
        };
        Some((scheme, host, port.or(default_port)))
    };
    parts(origin).is_some_and(|origin| Some(origin) == parts(allowed.trim_end_matches('/')))
}

fn is_configured(name: &str, hosts: &OwnHosts) -> bool {
    hosts.borrow().iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// Whether a `Host` is a literal IP address, `localhost` or a configured name, with any port. Any other name could come
/// from an attacker's DNS.
fn is_own_host(host: &str, hosts: &OwnHosts) -> bool {
    let is_own = |host: &str| host.parse::<IpAddr>().is_ok() || host == "localhost" || is_configured(host, hosts);
    split_port(host).is_some_and(|(host, _)| is_own(&host))
}

/// Whether an `Origin` such as `http://127.0.0.1:7480` has the same host and port as `host`, which has passed
/// [`is_own_host`]. `null` never has. Some WebSocket clients send the scheme of the socket.
fn is_same_origin(origin: &str, host: &str, hosts: &OwnHosts, own_port: u16) -> bool {
    let (authority, origin_port) = match origin.split_once("://") {
        // A node that serves TLS serves no pages without it.
        Some(("http" | "ws", authority)) if own_port == HTTP_PORT => (authority, HTTP_PORT),
        Some(("https" | "wss", authority)) => (authority, HTTPS_PORT),
        _ => return false,
    };
    let (Some((origin, given)), Some((host, host_port))) = (split_port(authority), split_port(host)) else {
        return false;
    };
    // In front of a configured name there may be a proxy that ends TLS. Then a `Host` without a port means the port of
    // the page.
    let default_port = if is_configured(&host, hosts) {
        origin_port
    } else {
        own_port
    };
    origin == host && given.unwrap_or(origin_port) == host_port.unwrap_or(default_port)
}

/// Splits `host[:port]`. `None` if the text has another form. Equal hosts give equal text: a name in lower case, or an
/// IP address without brackets.
pub(crate) fn split_port(authority: &str) -> Option<(String, Option<u16>)> {
    if let Some(rest) = authority.strip_prefix('[') {
        let (address, port) = rest.split_once(']')?;
        let address: Ipv6Addr = address.parse().ok()?;
        let port = match port {
            "" => None,
            port => Some(parse_port(port.strip_prefix(':')?)?),
        };
        return Some((address.to_string(), port));
    }
    let (host, port) = match authority.split_once(':') {
        Some((host, port)) => (host, Some(parse_port(port)?)),
        None => (authority, None),
    };
    Some((host.to_ascii_lowercase(), port))
}

/// Accepts digits only; the parser of `u16` also accepts a sign.
fn parse_port(text: &str) -> Option<u16> {
    text.bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own_hosts<const N: usize>(names: [&str; N]) -> OwnHosts {
        watch::channel(names.map(str::to_owned).into()).1
    }

    #[test]
    fn addresses_and_localhost_are_own_hosts_and_names_are_not() {
        for (host, own) in [
            ("127.0.0.1", true),
            ("127.0.0.1:7480", true),
            ("10.1.2.3:80", true),
            ("[::1]", true),
            ("[::1]:7480", true),
            ("[fe80::1]:7480", true),
            ("localhost", true),
            ("LocalHost:7480", true),
            ("", false),
            (":7480", false),
            ("localhost.", false),
            ("localhost.evil.example", false),
            ("evil.example", false),
            ("evil.example:7480", false),
            ("127.0.0.1.evil.example", false),
            ("127.0.0.1:", false),
            ("127.0.0.1:+80", false),
            ("127.0.0.1:99999", false),
            ("127.0.0.1:80:80", false),
            ("127.0.0.1@evil.example", false),
            ("evil.example@127.0.0.1", false),
            ("127.1", false),
            ("2130706433", false),
            ("0x7f.0.0.1", false),
            ("::1", false),
            ("[::1", false),
            ("[::1]7480", false),
            ("[127.0.0.1]", false),
            ("[evil.example]", false),
        ] {
            assert_eq!(is_own_host(host, &own_hosts([])), own, "{host}");
        }
    }

    #[test]
    fn only_pages_of_this_gateway_have_the_same_origin() {
        for (origin, host, same) in [
            ("http://127.0.0.1:7480", "127.0.0.1:7480", true),
            ("http://localhost:7480", "LOCALHOST:7480", true),
            ("http://[::1]:7480", "[0:0:0:0:0:0:0:1]:7480", true),
            ("http://127.0.0.1", "127.0.0.1:80", true),
            ("ws://127.0.0.1:7480", "127.0.0.1:7480", true),
            ("wss://127.0.0.1", "127.0.0.1", false),
            ("https://127.0.0.1:7480", "127.0.0.1:7480", true),
            ("https://127.0.0.1", "127.0.0.1", false),
            ("http://127.0.0.1:3000", "127.0.0.1:7480", false),
            ("http://127.0.0.2:7480", "127.0.0.1:7480", false),
            ("http://localhost:7480", "127.0.0.1:7480", false),
            ("http://evil.example", "127.0.0.1:7480", false),
            ("file://127.0.0.1:7480", "127.0.0.1:7480", false),
            ("127.0.0.1:7480", "127.0.0.1:7480", false),
            ("null", "127.0.0.1:7480", false),
            ("", "127.0.0.1:7480", false),
        ] {
            let hosts = own_hosts([]);
            assert_eq!(
                is_same_origin(origin, host, &hosts, HTTP_PORT),
                same,
                "{origin} to {host}"
            );
        }
    }

    #[test]
    fn an_allowed_origin_has_the_same_scheme_host_and_port() {
        for (origin, allowed, same) in [
            ("http://localhost:5173", "http://localhost:5173", true),
            ("http://localhost:5173", "HTTP://LocalHost:5173/", true),
            ("https://app.example", "https://app.example:443", true),
            ("http://[::1]:5173", "http://[0::1]:5173", true),
            ("tauri://localhost", "tauri://localhost", true),
            ("http://app.example", "https://app.example", false),
            ("http://localhost:5174", "http://localhost:5173", false),
            ("https://app.example.evil.example", "https://app.example", false),
            ("null", "null", false),
            ("https://app.example", "*", false),
        ] {
            assert_eq!(is_origin(origin, allowed), same, "{origin} for {allowed}");
        }
    }

    #[test]
    fn configured_names_are_own_hosts_and_their_pages_have_the_same_origin() {
        let hosts = own_hosts(["Events.example"]);
        let mut headers = HeaderMap::new();
        for (host, origin, fine) in [
            ("events.example", None, true),
            ("EVENTS.EXAMPLE:7480", None, true),
            ("other.example", None, false),
            ("events.example.evil.example", None, false),
            ("events.example", Some("https://events.example"), true),
            ("events.example", Some("https://Events.Example:443"), true),
            ("events.example:7480", Some("https://events.example:7480"), true),
            ("events.example", Some("http://events.example"), false),
            ("events.example", Some("https://events.example:7480"), false),
            ("events.example", Some("https://other.example"), false),
        ] {
            headers.insert(HOST, host.parse().unwrap());
            headers.remove(ORIGIN);
            if let Some(origin) = origin {
                headers.insert(ORIGIN, origin.parse().unwrap());
            }
            let checked = own_host(&headers, None, &hosts, None).and_then(|host| {
                let is_own = |origin: &str| is_same_origin(origin, host, &hosts, HTTPS_PORT);
                check_page(&headers, "/", is_own, &own_hosts([]))
            });
            assert_eq!(checked.is_ok(), fine, "{origin:?} to {host}");
        }
    }

    #[test]
    fn a_page_behind_a_proxy_that_ends_tls_has_the_same_origin_if_its_name_is_configured() {
        let hosts = own_hosts(["events.example", "10.0.0.5"]);
        for (origin, host, same) in [
            ("https://events.example", "events.example", true),
            ("wss://events.example", "events.example", true),
            ("http://events.example", "events.example", true),
            ("https://events.example:8443", "events.example:8443", true),
            ("https://10.0.0.5", "10.0.0.5", true),
            ("https://events.example:8443", "events.example", false),
            ("https://events.example", "events.example:7480", false),
            ("https://evil.example", "events.example", false),
            ("https://events.example.evil.example", "events.example", false),
            ("https://10.0.0.6", "10.0.0.6", false),
            ("https://localhost", "localhost", false),
        ] {
            assert_eq!(
                is_same_origin(origin, host, &hosts, HTTP_PORT),
                same,
                "{origin} to {host}"
            );
        }
    }
}
