//! The server and the addresses of an endpoint that gets mail.

use std::fmt;
use std::str::FromStr;

use bellwether_message::named;
use bellwether_text::value::trim;

use super::{EndpointError, Url, invalid};

named! {
    /// How the connection to a mail server is encrypted. The name is the scheme of its URL.
    pub enum MailSecurity {
        /// By STARTTLS. A server that does not offer it gets nothing.
        StartTls = "smtp",
        /// From the first byte on.
        Tls = "smtps",
        /// Not at all.
        Plain = "smtp+plain",
    }
}

/// A mail server, written `smtp://USER@HOST:PORT`. The user and the port may be left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailServer {
    /// How the connection is encrypted.
    pub security: MailSecurity,
    /// The name for the login, unless that is the address of the sender.
    pub user: Option<String>,
    /// The host and the port, as the URL of an HTTP server to which the same rules for addresses apply.
    pub(super) address: Url,
}

impl FromStr for MailServer {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let (scheme, rest) = trim(text).split_once("://").unwrap_or_default();
        let security = MailSecurity::from_name(&scheme.to_ascii_lowercase()).ok_or_else(|| {
            invalid("the URL of a mail server begins with smtp:// (STARTTLS), smtps:// (TLS) or smtp+plain:// (no TLS)")
        })?;
        let (user, host) = match rest.rsplit_once('@') {
            Some((user, host)) => (Some(user.replace("%40", "@")), host),
            None => (None, rest),
        };
        let is_name = |user: &str| {
            (1..=254).contains(&user.len()) && user.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
        };
        let host = host.trim_end_matches(['/', ':']);
        if !user.as_deref().is_none_or(is_name) || host.contains(['/', '?', '#']) {
            return Err(invalid(
                "the URL of a mail server has only USER@HOST:PORT; the password belongs in `secret_file`",
            ));
        }
        let (like, usual_port) = match security {
            MailSecurity::StartTls => ("https", 587),
            MailSecurity::Tls => ("https", 465),
            MailSecurity::Plain => ("http", 25),
        };
        let address: Url = match host.contains(':') && !host.ends_with(']') {
            true => format!("{like}://{host}").parse()?,
            false => format!("{like}://{host}:{usual_port}").parse()?,
        };
        // Both sides would wait for the other to begin.
        if address.port() == 465 && security != MailSecurity::Tls {
            return Err(invalid("port 465 has TLS from the first byte on: write smtps://"));
        }
        Ok(Self {
            security,
            user,
            address,
        })
    }
}

impl fmt::Display for MailServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://", self.security)?;
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match (self.address.host(), self.address.port()) {
            (host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            (host, port) => write!(f, "{host}:{port}"),
        }
    }
}

/// Whether every server takes this address: by RFC 5321, without quotes and without an IP address.
pub(super) fn is_mail_address(text: &str) -> bool {
    let consists_of = |part: &str, signs: &[u8]| {
        !part.is_empty()
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
    };
    let is_label = |label: &str| label.len() <= 63 && consists_of(label, b"-") && label.trim_matches('-') == label;
    let (local, domain) = text.split_once('@').unwrap_or_default();
    text.len() <= 254
        && local.len() <= 64
        && local.split('.').all(|atom| consists_of(atom, b"!#$%&'*+-/=?^_`{|}~"))
        && domain.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scheme_has_its_usual_port_and_only_one_has_no_tls() {
        for (given, whole, is_tls) in [
            (" SMTP://Mail.test/ ", "smtp://mail.test:587", true),
            (
                "smtps://ann%40b.test@mail.test",
                "smtps://ann@b.test@mail.test:465",
                true,
            ),
            ("smtps://[::1]:443", "smtps://[::1]:443", true),
            ("smtp+plain://[::1]", "smtp+plain://[::1]:25", false),
        ] {
            let server: MailServer = given.parse().unwrap();
            assert_eq!((server.to_string().as_str(), server.address.is_tls()), (whole, is_tls));
            assert_eq!(whole.parse(), Ok(server));
        }
    }
}
