//! The check that requests a URL. Its words name no path, header or body, since these may be secret.

use anyhow::{Context, bail, ensure};
use bellwether::Timestamp;
use bellwether::config::CheckOptions;
use bellwether::config::endpoint::Url;
use bellwether::services::ServiceStatus::{Degraded, Healthy, Unhealthy};
use bellwether_http::{Dialler, HttpConnection, TlsClient};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue, LOCATION, TRANSFER_ENCODING, USER_AGENT,
};
use hyper::{HeaderMap, Request, Response};

use super::blocking::Blocking;
use super::certificate::Certificate;
use super::network::{connect, explain};
use super::{Finding, Progress};

/// The beginning of a body, which has to arrive in time. Kubernetes reads as much.
const BEGINNING_BYTES: usize = 10 * 1024;
/// The part of a body that is searched for the expected text.
const SEARCHED_BYTES: usize = 1024 * 1024;
const MAX_REDIRECTS: usize = 10;

/// One run of an HTTP check.
pub(super) struct HttpRun<'a> {
    pub(super) url: &'a Url,
    pub(super) options: &'a CheckOptions,
    pub(super) tls: &'a TlsClient,
    pub(super) blocking: &'a mut Blocking,
    pub(super) progress: &'a mut Progress,
}

impl HttpRun<'_> {
    pub(super) async fn run(mut self) -> anyhow::Result<Finding> {
        let (options, headers, mut url) = (self.options, self.read_headers().await?, self.url.clone());
        for redirects in 0..=MAX_REDIRECTS {
            let (_connection, response) = self.request(&url, &headers).await?;
            let (code, location) = (response.status(), response.headers().get(LOCATION));
            let expected = options.expects(code.as_u16());
            let after = if redirects > 0 { " after a redirect" } else { "" };
            let mut words = format!("{} answers {code}{after}", url.origin());
            if let Some(location) = location.filter(|_| code.is_redirection() && expected != Some(true)) {
                let target = location.to_str().ok().and_then(|location| resolve(&url, location));
                let target = target.and_then(|target| self.on_own_address(target, &headers));
                if options.follow_redirects {
                    url = target.with_context(|| format!("{words}, with a location that is not an HTTP URL"))?;
                    continue;
                }
                let may_look = expected.is_none() && options.expect_text.is_none();
                if let Some(target) = target.filter(|target| may_look && target.origin() == url.origin()) {
                    (url, self.progress.is_behind_redirect) = (target, true);
                    continue;
                }
                words += " (not followed; see `follow_redirects`)";
            }
            let status = match (expected, code.as_u16()) {
                (Some(true), _) | (None, 200..400) => Healthy,
                (Some(false), _) => bail!("{words}, which is not in `expect_status`"),
                (None, 429) => Degraded,
                // Such as the page of a login.
                (None, ..500) if self.progress.is_behind_redirect => Healthy,
                (None, _) if self.progress.is_behind_redirect => Degraded,
                (None, _) => Unhealthy,
            };
            if status == Healthy {
                self.read_body(response).await.with_context(|| words.clone())?;
            }
            return Ok((status, words));
        }
        bail!("{} redirects more than {MAX_REDIRECTS} times", self.url.origin())
    }

    async fn read_headers(&mut self) -> anyhow::Result<HeaderMap> {
        let read = match self.options.headers_file {
            Some(_) => {
                self.progress.waits_for = Some("`headers_file`, or an earlier look-up of a name");
                let options = self.options.clone();
                self.blocking.call(move || options.read_headers()).await?
            }
            None => self.options.read_headers(),
        };
        let parse = |(name, value): (String, String)| {
            Ok((HeaderName::try_from(name)?, HeaderValue::from_bytes(value.as_bytes())?))
        };
        read.map_err(anyhow::Error::msg)?.into_iter().map(parse).collect()
    }

    /// A server redirects to the name in the header `Host`. The check stays with the address of its URL.
    fn on_own_address(&self, target: Url, headers: &HeaderMap) -> Option<Url> {
        let is_named = |host: &HeaderValue| host.as_bytes().eq_ignore_ascii_case(target.authority().as_bytes());
        match target.is_tls() == self.url.is_tls() && headers.get(HOST).is_some_and(is_named) {
            true => (self.url.origin() + target.path()).parse().ok(),
            false => Some(target),
        }
    }

    /// The body can be read until the connection is dropped.
    async fn request(
        &mut self,
        url: &Url,
        headers: &HeaderMap,
    ) -> anyhow::Result<(HttpConnection, Response<Incoming>)> {
        let origin = url.origin();
        let mut connection = self
            .open(url)
            .await
            .with_context(|| format!("no connection with {origin}"))?;
        let request = Request::get(url.path())
            .header(HOST, url.authority())
            .header(CONNECTION, "close");
        let mut request = request.header(USER_AGENT, "Bellwether check").body(Full::default())?;
        // Another server must not get the secrets. The step from http:// to https:// keeps the server.
        if url.authority() == self.url.authority() && (url.is_tls() || !self.url.is_tls()) {
            request.headers_mut().extend(headers.clone());
        }
        self.progress.waits_for = Some("the answer");
        connection.ready().await?;
        let response = connection.send(request).await.map_err(|err| err.into_error());
        Ok((
            connection,
            response.with_context(|| format!("no answer from {origin}"))?,
        ))
    }

    async fn open(&mut self, url: &Url) -> anyhow::Result<HttpConnection> {
        let name = self
            .options
            .tls_server_name
            .as_deref()
            .filter(|_| url.host() == self.url.host());
        let name = name.unwrap_or(url.host());
        let (tls, address) = (self.tls, format!("{}:{}", url.host(), url.port()));
        let handshake = |socket| async move {
            let dialler = match url.is_tls() {
                true => Dialler::default().with_tls(tls, name),
                false => Dialler::default(),
            };
            dialler.open(socket).await.map_err(|err| explain(err, name))
        };
        let connection = connect(&address, self.blocking, self.progress, handshake).await?;
        if self.progress.certificate.is_none() {
            let site = format!("{name}:{}", url.port());
            self.progress.certificate = Certificate::of(site, connection.certificates(), Timestamp::now());
        }
        Ok(connection)
    }

    /// Reads the beginning of a body, or up to the expected text.
    async fn read_body(&mut self, mut response: Response<Incoming>) -> anyhow::Result<()> {
        // Small servers end such a body by a reset, or without closing TLS.
        let ends_by_closing = ![CONTENT_LENGTH, TRANSFER_ENCODING]
            .iter()
            .any(|name| response.headers().contains_key(name));
        self.progress.waits_for = Some("the body of the answer");
        let expected = self.options.expect_text.as_deref().map(str::as_bytes);
        let (mut read, limit) = (Vec::new(), expected.map_or(BEGINNING_BYTES, |_| SEARCHED_BYTES));
        while read.len() < limit {
            let frame = match response.body_mut().frame().await {
                None => break,
                Some(Err(_)) if ends_by_closing => break,
                Some(frame) => frame.context("the body breaks off")?,
            };
            let known = read.len();
            read.extend_from_slice(&frame.into_data().unwrap_or_default());
            let is_found = |text: &[u8]| {
                read[known.saturating_sub(text.len())..]
                    .windows(text.len())
                    .any(|part| part == text)
            };
            if expected.is_some_and(is_found) {
                return Ok(());
            }
        }
        ensure!(expected.is_none(), "the body lacks the text of `expect_text`");
        Ok(())
    }
}

/// The URL that a header `Location` in the answer from `base` means.
fn resolve(base: &Url, location: &str) -> Option<Url> {
    if let Ok(absolute) = location.parse() {
        return Some(absolute);
    }
    // The library rewrites or refuses hosts such as `[0::1]` and `web.1`, but the check knows its own server by the
    // spelling. So the library gets a placeholder for the host.
    let placeholder = if base.is_tls() {
        "https://base.invalid"
    } else {
        "http://base.invalid"
    };
    let requested = url::Url::parse(&format!("{placeholder}{}", base.path())).ok()?;
    let target = requested.join(location).ok()?;
    match target
        .as_str()
        .strip_prefix(placeholder)
        .filter(|path| path.starts_with('/'))
    {
        Some(path) => (base.origin() + path).parse().ok(),
        None => target.as_str().parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_relative_to_the_url_of_the_request() {
        let base = "http://a/b/c?q".parse().unwrap();
        for (location, expected) in [
            ("https://g:8/x", "https://g:8/x"),
            ("//g", "http://g/"),
            ("/g/?to=http://x#f", "http://a/g/?to=http://x"),
            ("g h", "http://a/b/g%20h"),
            ("?y", "http://a/b/c?y"),
            (".", "http://a/b/"),
            ("../../g", "http://a/g"),
            ("mailto:g", ""),
            ("//ann@g", ""),
        ] {
            assert_eq!(resolve(&base, location).map(String::from).unwrap_or_default(), expected);
        }
    }

    #[test]
    fn a_redirect_to_the_same_server_keeps_the_spelling_of_its_host() {
        for origin in ["https://[0::1]:8", "http://web.1", "http://127.1"] {
            let (base, expected) = (origin.parse().unwrap(), format!("{origin}/g"));
            for location in ["/g", &expected] {
                assert_eq!(resolve(&base, location).map(String::from).as_ref(), Some(&expected));
            }
        }
    }
}
