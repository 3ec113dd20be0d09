//! HTTP proxies for the requests to endpoints, as the configuration or the usual variables name them.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether_protocol::address::parse_subnet;
use percent_encoding::percent_decode_str;

use super::{Secret, Url, UrlError};

/// The table `proxy`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProxySettings {
    /// `http://HOST:PORT`, with `USER:PASSWORD@` if needed. Default empty: no proxy.
    pub url: Secret,
    /// The hosts that are reached directly, written as in `NO_PROXY`. Default none.
    pub except: Vec<String>,
}

/// An HTTP proxy.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    /// The address, without user and password.
    pub url: Url,
    /// Value of the header `Proxy-Authorization`.
    pub authorization: Option<Secret>,
}

/// Why text is not the URL of a proxy. The messages never quote the text, which may have a password.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProxyError {
    #[error("the URL of a proxy must begin with `http://`; requests to `https://` endpoints pass through it encrypted")]
    Scheme,
    #[error(transparent)]
    Url(#[from] UrlError),
}

impl ProxySettings {
    /// What the usual variables say about requests to `target`. Names in lower case come first, as in curl.
    #[doc(hidden)]
    pub fn of_variables(target: &Url, variable: impl Fn(&str) -> Option<String>) -> Self {
        let given = |name: &str| variable(name).filter(|text| !text.trim().is_empty());
        let either = |name: &str| given(name).or_else(|| given(&name.to_ascii_uppercase()));
        let url = either(if target.is_tls() { "https_proxy" } else { "http_proxy" });
        Self {
            url: Secret::new(&url.or_else(|| either("all_proxy")).unwrap_or_default()),
            except: Vec::from_iter(either("no_proxy")),
        }
    }

    /// The proxy, if one is named.
    #[doc(hidden)]
    pub fn proxy(&self) -> Result<Option<Proxy>, ProxyError> {
        let text = self.url.expose();
        if text.is_empty() {
            return Ok(None);
        }
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(ProxyError::Scheme);
        }
        // A parser of URLs would end the host at a `/`, `?` or `#` that the password has without an escape.
        let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let decoded = [user, password].map(|part| Vec::from_iter(percent_decode_str(part)));
        let basic = STANDARD.encode(decoded.join(&b':'));
        Ok(Some(Proxy {
            url: format!("http://{address}").parse()?,
            authorization: (!login.is_empty()).then(|| Secret::new(&format!("Basic {basic}"))),
        }))
    }

    /// Whether `target`, whose name has these addresses, is reached without the proxy.
    #[doc(hidden)]
    pub fn excepts(&self, target: &Url, addresses: &[IpAddr]) -> bool {
        let (host, port) = (target.host().trim_end_matches('.'), format!(":{}", target.port()));
        let entries = self.except.iter().flat_map(|list| list.split([',', ';', ' ']));
        entries.filter(|entry| !entry.is_empty()).any(|entry| {
            let name = entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']']);
            if let Some(subnet) = parse_subnet(name) {
                return addresses.iter().any(|address| subnet.contains(address));
            }
            let domain = name.trim_start_matches('*').trim_matches('.').to_ascii_lowercase();
            name == "*" || host == domain || host.ends_with(&format!(".{domain}"))
        })
    }
}

impl Default for ProxySettings {
    fn default() -> Self {
        Self {
            url: Secret::new(""),
            except: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target() -> Url {
        "https://events.pager.test/".parse().unwrap()
    }

    fn with(variable: &str, value: &str) -> ProxySettings {
        ProxySettings::of_variables(&target(), |name| (name == variable).then(|| value.to_owned()))
    }

    #[test]
    fn a_proxy_is_read_as_people_write_it() {
        for (variable, text, login) in [
            ("https_proxy", "http://proxy.test:3128", None),
            ("HTTPS_PROXY", " proxy.test:3128/ ", None),
            ("ALL_PROXY", "HTTP://ann:p%40s@s%@proxy.test:3128", Some("ann:p@s@s%")),
        ] {
            let proxy = with(variable, text).proxy().unwrap().unwrap();
            assert_eq!(proxy.url.origin(), "http://proxy.test:3128");
            let expected = login.map(|login| Secret::new(&format!("Basic {}", STANDARD.encode(login))));
            assert_eq!(proxy.authorization, expected);
        }
        assert_eq!(with("http_proxy", "proxy.test").proxy(), Ok(None));
        assert_eq!(
            with("https_proxy", "socks5://proxy.test").proxy(),
            Err(ProxyError::Scheme)
        );
    }

    #[test]
    fn exceptions_are_domains_addresses_and_networks() {
        let excepts = |list| with("NO_PROXY", list).excepts(&target(), &[[10, 1, 2, 3].into()]);
        for list in [
            "*",
            "a, Pager.test",
            ".pager.test",
            "*.pager.test",
            "events.pager.test:443",
            "10.0.0.0/8",
            "10.1.2.3:443",
        ] {
            assert!(excepts(list), "{list}");
        }
        for list in ["", ",", "ager.test", "pager.test:80", "10.2.0.0/16", "localhost,::1"] {
            assert!(!excepts(list), "{list}");
        }
    }
}
