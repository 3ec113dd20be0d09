//! URLs of endpoints.

use std::fmt;
use std::str::FromStr;

use bellwether_text::value::trim;
use serde::{Deserialize, Serialize};

use crate::address::{self, UrlParts};

/// Longest URL in bytes.
const MAX_URL_BYTES: usize = 2048;

/// An `http://` or `https://` URL. Its path is often a secret: show only its [`origin`](Self::origin), as `Debug` does.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Url {
    is_tls: bool,
    /// Lower case; an IPv6 address without its brackets.
    host: String,
    port: u16,
    /// With the query; begins with `/`.
    path: String,
}

impl Url {
    /// Whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Name or address of the host; an IPv6 address without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Path and query. They may be secret.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Host and port as in a `Host` header: without the usual port.
    pub fn authority(&self) -> String {
        let host = match self.host.contains(':') {
            true => format!("[{}]", self.host),
            false => self.host.clone(),
        };
        let usual = if self.is_tls { 443 } else { 80 };
        match self.port == usual {
            true => host,
            false => format!("{host}:{}", self.port),
        }
    }

    /// The URL without its path: `https://hooks.example.com`.
    pub fn origin(&self) -> String {
        let scheme = if self.is_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.authority())
    }

    /// Appends `suffix` to the path, unless the path ends with it.
    #[must_use]
    pub fn with_suffix(mut self, suffix: &str) -> Self {
        let path = self.path.trim_end_matches('/');
        if !path.ends_with(suffix) {
            self.path = format!("{path}{suffix}");
        }
        self
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Url({}/…)", self.origin())
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let text = trim(text);
        if text.len() > MAX_URL_BYTES {
            return Err(UrlError::TooLong(text.len()));
        }
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !br#"<>"\^`{|}"#.contains(&byte);
        if !text.bytes().all(is_allowed) {
            return Err(UrlError::Characters);
        }
        let (scheme, _) = text.split_once("://").ok_or(UrlError::Scheme)?;
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "https" => true,
            "http" => false,
            _ => return Err(UrlError::Scheme),
        };
        let parts = UrlParts::of(text)?;
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        let is_name = (1..=253).contains(&parts.host.len()) && parts.host.bytes().all(is_of_name);
        if !is_name && !parts.is_ipv6() {
            return Err(UrlError::Host);
        }
        let port = match parts.port.as_deref() {
            None | Some("") => Some(if is_tls { 443 } else { 80 }),
            Some(port) => address::port(port).ok(),
        };
        Ok(Self {
            is_tls,
            host: parts.host,
            port: port.filter(|port| *port > 0).ok_or(UrlError::Port)?,
            path: parts.path,
        })
    }
}

impl TryFrom<String> for Url {
    type Error = UrlError;

    fn try_from(text: String) -> Result<Self, UrlError> {
        text.parse()
    }
}

impl From<Url> for String {
    fn from(url: Url) -> Self {
        url.origin() + &url.path
    }
}

/// Why text is not the URL of an endpoint. The messages never quote it, since it may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The scheme is missing, or not supported.
    #[error("the URL must begin with `https://` or `http://`")]
    Scheme,
    /// The URL has a user name or password.
    #[error("the URL must not have a user or password before `@`; put a token into the secrets of the endpoint")]
    Credentials,
    /// The host is missing, or has invalid characters.
    #[error("the host of the URL is not a name or an IP address; write names with other letters in their form `xn--…`")]
    Host,
    /// The port is not a number from 1 to 65535.
    #[error("the port of the URL is not a number from 1 to 65535")]
    Port,
    /// The URL has a space, a control character or a letter outside ASCII.
    #[error("the URL has a space or another character that must be percent-encoded")]
    Characters,
    /// The URL is too long.
    #[error("the URL has {0} bytes; at most {MAX_URL_BYTES} are allowed")]
    TooLong(usize),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_split_into_what_a_request_needs() {
        for (text, origin, host, port, path) in [
            (
                "https://Hooks.example.com/a/b?c=d#e",
                "https://hooks.example.com",
                "hooks.example.com",
                443,
                "/a/b?c=d",
            ),
            (" HTTP://10.0.0.1:8080 ", "http://10.0.0.1:8080", "10.0.0.1", 8080, "/"),
            ("http://[::1]:80?x", "http://[::1]", "::1", 80, "/?x"),
            ("https://a_b:443/", "https://a_b", "a_b", 443, "/"),
            // A browser would rewrite the host, the path and the query.
            ("http://127.1:/a/../%2e?'", "http://127.1", "127.1", 80, "/a/../%2e?'"),
            ("http://web.1#a", "http://web.1", "web.1", 80, "/"),
        ] {
            let url: Url = text.parse().unwrap();
            assert_eq!(
                (url.origin().as_str(), url.host(), url.port(), url.path()),
                (origin, host, port, path)
            );
            assert_eq!(String::from(url.clone()).parse(), Ok(url));
        }
        for (text, err) in [
            ("hooks.example.com", UrlError::Scheme),
            ("ftp://a/", UrlError::Scheme),
            ("https://", UrlError::Host),
            ("https://:80/", UrlError::Host),
            ("https://[::1/", UrlError::Host),
            ("https://[a]/", UrlError::Host),
            ("https://[::1]a/", UrlError::Host),
            ("https://[::1]a:80/", UrlError::Host),
            ("https://a[::1]/", UrlError::Host),
            ("https://a:b@c/", UrlError::Credentials),
            ("https://a:0/", UrlError::Port),
            ("https://a:+1/", UrlError::Port),
            ("https://a:65536/", UrlError::Port),
            ("https://a/b c", UrlError::Characters),
            ("https://a/\nb", UrlError::Characters),
            ("https://a/{b}", UrlError::Characters),
            ("https://é/", UrlError::Characters),
        ] {
            assert_eq!(text.parse::<Url>(), Err(err), "{text}");
        }
    }

    #[test]
    fn the_path_is_not_shown() {
        let url: Url = "https://hooks.example.com/services/T0/B0/secret".parse().unwrap();
        assert!(!format!("{url:?}").contains("services"));
        let base: Url = "http://127.0.0.1:9093/prefix/".parse().unwrap();
        let whole = base.with_suffix("/api/v2/alerts");
        assert_eq!(whole.path(), "/prefix/api/v2/alerts");
        assert_eq!(whole.clone().with_suffix("/api/v2/alerts"), whole);
    }
}
