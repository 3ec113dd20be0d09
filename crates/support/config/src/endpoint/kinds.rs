//! The kinds of endpoints, and the URL, secrets and recipients that each needs.

use std::str::FromStr;

use bellwether_message::named;
use bellwether_text::excerpt;

use super::mail::{MailSecurity, is_mail_address};
use super::{Endpoint, EndpointError, MAX_SECRETS, Secret, Url, invalid, require};

/// Path at which Alertmanager takes alerts.
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";
/// The URL of PagerDuty, unless the endpoint has another, such as the URL of the service in the EU.
const PAGERDUTY_URL: &str = "https://events.pagerduty.com/v2/enqueue";
/// Maximum number of recipients of a mail. Each takes a round trip to the server.
const MAX_RECIPIENTS: usize = 20;
/// The Bot API, unless the endpoint has another URL.
const TELEGRAM_URL: &str = "https://api.telegram.org";

named! {
    /// The kind of an endpoint.
    pub enum Kind {
        /// A program that takes messages by the Standard Webhooks specification.
        Webhook = "webhook",
        /// PagerDuty, or another service with its Events API v2.
        PagerDuty = "pagerduty",
        /// Slack, or another chat with its incoming webhooks.
        Slack = "slack",
        /// Alertmanager, by its API v2.
        Alertmanager = "alertmanager",
        /// A mail server, by SMTP.
        Email = "email",
        /// A topic of an ntfy server.
        Ntfy = "ntfy",
        /// A chat of Telegram, by a bot.
        Telegram = "telegram",
        /// A webhook of Discord.
        Discord = "discord",
        /// A webhook of the app Workflows in Microsoft Teams.
        Teams = "teams",
    }
}

impl Kind {
    /// Whether it is sent the alerts of the mesh, and not messages.
    pub fn is_on_call(self) -> bool {
        self != Self::Webhook
    }

    /// Whether it is sent text for people. The other on-call services keep the state of each incident themselves.
    pub fn gets_text(self) -> bool {
        match self {
            Self::Webhook | Self::PagerDuty | Self::Alertmanager => false,
            Self::Slack | Self::Email | Self::Ntfy | Self::Telegram | Self::Discord | Self::Teams => true,
        }
    }
}

impl FromStr for Kind {
    type Err = EndpointError;

    fn from_str(name: &str) -> Result<Self, EndpointError> {
        Self::from_name(name).ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            invalid(format!("`{}` is not a kind of endpoint; write {known}", excerpt(name)))
        })
    }
}

impl Endpoint {
    /// Checks the URL, the secrets and the recipients.
    pub(super) fn check_destination(&self) -> Result<(), EndpointError> {
        let kind = self.kind;
        let secrets = self.secrets.as_slice();
        let url = self.http_url().ok_or_else(|| {
            invalid(format!(
                "this endpoint has no URL, which {kind} needs: give `url`, or a line with it in `secret_file`, with its scheme"
            ))
        });
        match kind {
            Kind::Webhook | Kind::Slack | Kind::Alertmanager if url.is_err() => Err(EndpointError::NoUrl(kind)),
            Kind::Webhook => self.check_secrets(1, MAX_SECRETS),
            Kind::PagerDuty => self.check_secrets(1, 1),
            Kind::Slack => self.check_secrets(0, 0),
            Kind::Alertmanager => self.check_secrets(0, 1),
            Kind::Email => self.check_mail(),
            Kind::Ntfy => {
                require(
                    topic(url?).is_some(),
                    "the URL of ntfy ends with the topic, up to 64 letters, digits, `_` and `-`: https://ntfy.example.com/TOPIC",
                )?;
                require(
                    secrets.len() <= 1,
                    "besides its URL, ntfy has at most one secret: an access token",
                )?;
                Ok(secrets.iter().try_for_each(Secret::check_token)?)
            }
            Kind::Telegram => {
                require(
                    matches!(secrets, [token] if bot_key(token).is_some()),
                    "Telegram needs one secret: the token of a bot as BotFather shows it, such as 123456:ABC-def",
                )?;
                require(
                    matches!(self.to.as_slice(), [chat] if is_chat(chat)),
                    "Telegram needs one chat in `to`: its id, such as \"-1001234567890\", or \"@name\" of a public channel",
                )?;
                require(
                    url.ok().is_none_or(|url| !url.path().contains([':', '?'])),
                    "leave `url` out for Telegram, or give only the address of your own Bot API server",
                )
            }
            Kind::Discord | Kind::Teams => {
                url?;
                require(self.target().is_some(), "the URL is too long")?;
                require(
                    secrets.is_empty(),
                    "the only secret of this kind is the URL of its webhook",
                )
            }
        }
    }

    fn check_secrets(&self, least: usize, most: usize) -> Result<(), EndpointError> {
        let kind = self.kind;
        match self.secrets.len() {
            count if count < least => return Err(EndpointError::NoSecret(kind)),
            count if count > most => return Err(EndpointError::TooManySecrets { kind, count, most }),
            _ => {}
        }
        for secret in &self.secrets {
            match kind {
                Kind::Webhook => drop(secret.signing_key()?),
                _ => secret.check_token()?,
            }
        }
        Ok(())
    }

    fn check_mail(&self) -> Result<(), EndpointError> {
        let Some(server) = self.mail_server() else {
            return Err(invalid(
                "mail needs its server in `url`, such as \"smtp://mail.example.com\"",
            ));
        };
        require(self.from.is_some(), "mail needs the address of its sender in `from`")?;
        if !(1..=MAX_RECIPIENTS).contains(&self.to.len()) {
            return Err(invalid(format!("mail needs 1 to {MAX_RECIPIENTS} addresses in `to`")));
        }
        if let Some(wrong) = self.from.iter().chain(&self.to).find(|one| !is_mail_address(one)) {
            return Err(invalid(format!(
                "`{}` is not a mail address; write it as \"ann@example.com\", in ASCII and without a name, and several as a list",
                excerpt(wrong)
            )));
        }
        match self.secrets.as_slice() {
            [] => require(
                server.user.is_none(),
                "the URL names a user, whose password must be in `secret_file`",
            ),
            _ if server.security == MailSecurity::Plain => Err(invalid(
                "no password is sent without TLS: use smtp:// or smtps://, or give no secret",
            )),
            [password] => require(
                !password.expose().is_empty() && !password.expose().contains(char::is_control),
                "the password is empty, is not UTF-8, or has a control character",
            ),
            _ => Err(invalid(
                "mail has one secret, the password; a user other than `from` is written smtp://USER@HOST",
            )),
        }
    }

    /// The URL of the requests. For mail, it only gives the host, the port, and whether TLS is used.
    pub fn target(&self) -> Option<Url> {
        let url = self.http_url().cloned();
        match self.kind {
            Kind::Webhook | Kind::Slack | Kind::Ntfy | Kind::Teams => url,
            Kind::PagerDuty => url.or_else(|| PAGERDUTY_URL.parse().ok()),
            Kind::Alertmanager => Some(url?.with_suffix(ALERTMANAGER_PATH)),
            Kind::Email => Some(self.mail_server()?.address.clone()),
            Kind::Telegram => {
                let method = format!("/bot{}/sendMessage", self.secrets.first()?.expose());
                Some(url.or_else(|| TELEGRAM_URL.parse().ok())?.with_suffix(&method))
            }
            // Without `wait`, Discord also reports success for a message that it does not save.
            Kind::Discord => {
                let url = String::from(url?);
                let (webhook, query) = url.split_once('?').unwrap_or((&url, ""));
                let others = query
                    .split('&')
                    .filter(|one| !one.is_empty() && !one.starts_with("wait="));
                let query = Vec::from_iter(others.chain(["wait=true"])).join("&");
                format!("{webhook}?{query}").parse().ok()
            }
        }
    }

    /// A secret that is too short to stand out in a URL, or not quoted whole: a short topic, or the rest of a token whose colon is encoded.
    pub(super) fn secret_part(&self) -> Option<&str> {
        match self.kind {
            Kind::Ntfy => topic(self.http_url()?),
            Kind::Telegram => bot_key(self.secrets.first()?),
            _ => None,
        }
    }
}

fn topic(url: &Url) -> Option<&str> {
    url.path()
        .split('?')
        .next()?
        .rsplit('/')
        .next()
        .filter(|topic| is_word(topic))
}

/// The part of a bot's token after its public id.
fn bot_key(token: &Secret) -> Option<&str> {
    let (id, key) = token.expose().split_once(':')?;
    (id.parse::<u64>().is_ok() && is_word(key)).then_some(key)
}

fn is_chat(chat: &str) -> bool {
    // With a plus, it is a phone number.
    (chat.parse::<i64>().is_ok() && !chat.starts_with('+')) || chat.strip_prefix('@').is_some_and(is_word)
}

fn is_word(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn changed(existing: Option<&Endpoint>, fields: &Value) -> Result<Endpoint, EndpointError> {
        Endpoint::from_fields(existing, fields.as_object().unwrap().clone())
    }

    fn valid(kind: &str) -> Endpoint {
        let mut fields = match kind {
            "email" => {
                json!({"url": "smtp://m.test", "from": "a@b.test", "to": "c@b.test", "secrets": ["private word"]})
            }
            "telegram" => json!({"url": "https://t.test", "to": -100, "secrets": ["12:private"]}),
            _ => json!({"url": "https://c.test/private?wait=false&thread_id=7"}),
        };
        fields["kind"] = kind.into();
        changed(None, &fields).unwrap()
    }

    #[test]
    fn the_secrets_of_mail_and_chats_are_not_shown() {
        for kind in ["email", "ntfy", "telegram", "discord", "teams"] {
            let endpoint = valid(kind);
            assert!(!format!("{endpoint:?} {:?}", endpoint.address()).contains("private"));
        }
        assert_eq!(
            valid("discord").target().unwrap().path(),
            "/private?thread_id=7&wait=true"
        );
        assert_eq!(valid("telegram").redact("no /bot12%3Aprivate"), "no /bot12%3A…");
        assert_eq!(valid("ntfy").redact("topic private"), "topic …");
    }

    #[test]
    fn invalid_mail_or_an_invalid_chat_is_refused_with_what_would_be_right() {
        for (kind, change, words) in [
            ("email", json!({"kind": "mail"}), "alertmanager, email, ntfy"),
            ("email", json!({"url": null}), "server in `url`"),
            ("email", json!({"url": "https://m.test"}), "smtps://"),
            ("email", json!({"url": "smtp://a:private@m.test"}), "`secret_file`"),
            ("email", json!({"url": "smtp://m.test:465"}), "write smtps://"),
            (
                "email",
                json!({"url": "smtp+plain://m.test"}),
                "no password is sent without TLS",
            ),
            ("email", json!({"url": "smtp://other.test"}), "give the secret again"),
            (
                "email",
                json!({"url": "smtp://u@m.test", "secrets": null}),
                "names a user",
            ),
            ("email", json!({"secrets": ["ann", "private"]}), "USER@HOST"),
            ("email", json!({"from": null}), "`from`"),
            ("email", json!({"to": []}), "1 to 20"),
            ("email", json!({"to": "a@b.test, c@b.test"}), "as a list"),
            ("email", json!({"to": "a@b.test\r\nBcc: c"}), "not a mail address"),
            ("email", json!({"patterns": ["events/a"]}), "for webhooks"),
            (
                "telegram",
                json!({"url": "https://other.test"}),
                "give the secret again",
            ),
            ("telegram", json!({"secrets": ["12:private/x"]}), "BotFather"),
            ("telegram", json!({"to": "+4912345"}), "one chat"),
            ("telegram", json!({"from": "a@b.test"}), "only for the kind `email`"),
            ("ntfy", json!({"url": "https://c.test"}), "ends with the topic"),
            ("discord", json!({"secrets": ["private"]}), "the URL of its webhook"),
            ("teams", json!({"url": null}), "which teams needs"),
            ("slack", json!({"to": "ops"}), "only for the kinds"),
        ] {
            let err = changed(Some(&valid(kind)), &change).unwrap_err().to_string();
            assert!(err.contains(words) && !err.contains("private"), "{change}: {err}");
        }
    }
}
