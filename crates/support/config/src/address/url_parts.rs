//! Splits the URLs in settings: those of endpoints, of the team listener, and the origins of web pages.

use std::net::Ipv6Addr;

use http::Uri;

use crate::endpoint::UrlError;

/// The parts of `SCHEME://HOST[:PORT][/PATH]`, as they are written. Each setting has its own rules for them.
pub(crate) struct UrlParts {
    /// In lower case; an IPv6 address without its brackets.
    pub(crate) host: String,
    /// The text after the colon, which may be empty or not a number.
    pub(crate) port: Option<String>,
    /// With the query, and without the fragment. Begins with `/`.
    pub(crate) path: String,
}

impl UrlParts {
    /// Splits a URL whose scheme the caller has checked.
    ///
    /// # Errors
    /// [`UrlError::Credentials`] if it has a user, and [`UrlError::Host`] for any other fault.
    pub(crate) fn of(text: &str) -> Result<Self, UrlError> {
        let uri: Uri = text.parse().map_err(|_| UrlError::Host)?;
        let authority = uri.authority().ok_or(UrlError::Host)?;
        if authority.as_str().contains('@') {
            return Err(UrlError::Credentials);
        }
        // `Uri` takes an invalid port for none, and accepts any text in and after brackets.
        let host = authority.host();
        let port = match authority.as_str().strip_prefix(host).ok_or(UrlError::Host)? {
            "" => None,
            rest => Some(rest.strip_prefix(':').ok_or(UrlError::Host)?),
        };
        let host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
            Some(_) => return Err(UrlError::Host),
            None => host,
        };
        Ok(Self {
            host: host.to_ascii_lowercase(),
            port: port.map(str::to_owned),
            path: match uri.query() {
                Some(query) => format!("{}?{query}", uri.path()),
                None => uri.path().to_owned(),
            },
        })
    }

    /// Whether the host is an IPv6 address.
    pub(crate) fn is_ipv6(&self) -> bool {
        self.host.contains(':')
    }
}
