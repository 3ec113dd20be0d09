//! The services that get text over HTTP. Each has a row, with the limits of its documentation. No message has markup, so that
//! the text of users stays text.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether_message::Severity;
use serde_json::{Value, json};

use super::page::{self, Escape};
use super::{Rate, Request, story};
use crate::rules::incident::{Event, Notice};
use crate::rules::{Endpoint, Kind};

/// How one service is sent a message.
#[derive(Debug)]
pub(super) struct Row {
    /// Such that fifty notices take less than 40 s, and each has about 500 bytes or more.
    pub(super) rate: Rate,
    /// Longest text. No service counts more than bytes.
    bytes: usize,
    escape: Escape,
    /// Gets the text of the notices.
    request: fn(&str, &Endpoint, &[Notice]) -> Request,
    /// Where the JSON of a refusal has the seconds to wait.
    wait_at: Option<&'static str>,
    /// The statuses for a wrong token at a service that bans clients for repeating it.
    pub(super) wrong_token: &'static [u16],
}

/// One message in a second. Slack cuts a text at 40,000 characters, and Mattermost splits it at 16,383.
pub(super) const SLACK: Row = Row {
    rate: Rate::new(10, 1100),
    bytes: 16_000,
    escape: for_slack,
    request: |text, _, _| Request::json(&slack(&with_slack_links(text))),
    wait_at: None,
    wrong_token: &[],
};

/// Mattermost ignores `mrkdwn`, and Slack would show the backslashes.
const MATTERMOST: Row = Row {
    escape: |line| for_slack(&without_markdown(line)),
    request: |text, _, _| Request::json(&slack(text)),
    ..SLACK
};

/// In the long run, one request in 5 s. A text of 4,096 bytes becomes an attachment.
const NTFY: Row = Row {
    rate: Rate::new(8, 5000),
    bytes: 4000,
    escape: str::to_owned,
    request: ntfy,
    wait_at: None,
    wrong_token: &[],
};

/// A group takes 20 messages in a minute, of 4,096 characters. Without `parse_mode`, there is no markup.
const TELEGRAM: Row = Row {
    rate: Rate::new(8, 3100),
    bytes: 4096,
    escape: without_mentions,
    request: telegram,
    wait_at: Some("/parameters/retry_after"),
    wrong_token: &[],
};

/// Up to 2,000 characters. Discord promises no rate; a channel is known to take 30 messages in a minute.
const DISCORD: Row = Row {
    rate: Rate::new(4, 2100),
    bytes: 2000,
    escape: for_discord,
    // The flag turns previews of links off.
    request: |text, _, _| Request::json(&json!({"content": text, "allowed_mentions": {"parse": []}, "flags": 4})),
    wait_at: Some("/retry_after"),
    wrong_token: &[401, 403, 404],
};

/// A workflow posts 25 cards in five minutes, of 28 KB with their JSON. It accepts a request before it finds that out.
const TEAMS: Row = Row {
    rate: Rate::new(20, 12_100),
    bytes: 10_000,
    // Cards replace `{{DATE(…)}}`, and `<at>` begins a mention.
    escape: |line| line.replace('{', "{\u{200B}").replace("<at>", "<\u{200B}at>"),
    request: teams,
    wait_at: None,
    wrong_token: &[],
};

impl Row {
    /// `None` for mail, and for the kinds that get no text.
    pub(super) fn of(endpoint: &Endpoint) -> Option<&'static Self> {
        match endpoint.kind {
            Kind::Webhook | Kind::PagerDuty | Kind::Alertmanager | Kind::Email => None,
            Kind::Slack if endpoint.http_url().is_some_and(|url| url.path().contains("/hooks/")) => Some(&MATTERMOST),
            Kind::Slack => Some(&SLACK),
            Kind::Ntfy => Some(&NTFY),
            Kind::Telegram => Some(&TELEGRAM),
            Kind::Discord => Some(&DISCORD),
            Kind::Teams => Some(&TEAMS),
        }
    }

    pub(super) fn request(&self, endpoint: &Endpoint, notices: &[Notice]) -> Request {
        (self.request)(&self.text(notices), endpoint, notices)
    }

    pub(super) fn text(&self, notices: &[Notice]) -> String {
        page::text(notices, self.bytes, self.escape)
    }

    /// The pause for which the body of an answer asks.
    pub(super) fn wait(&self, body: &str) -> Option<Duration> {
        let (place, body) = (self.wait_at?, serde_json::from_str::<Value>(body).ok()?);
        Duration::try_from_secs_f64(body.pointer(place)?.as_f64()?).ok()
    }
}

fn slack(text: &str) -> Value {
    json!({"text": text, "mrkdwn": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
}

/// With `parse` off, Slack links only an address in angle brackets.
fn with_slack_links(text: &str) -> String {
    let lines = text.lines().map(|line| match line.strip_prefix(story::LABEL) {
        Some(url) => format!("{}<{}>", story::LABEL, url.replace('&', "&amp;")),
        None => line.to_owned(),
    });
    Vec::from_iter(lines).join("\n")
}

fn ntfy(text: &str, endpoint: &Endpoint, notices: &[Notice]) -> Request {
    // From 4 on, a phone rings long. With 2, it stays silent.
    let priority = |notice: &Notice| match notice.incident.severity {
        _ if notice.event != Event::Trigger => 2,
        Severity::Critical if notice.is_page() => 5,
        Severity::Error if notice.is_page() => 4,
        _ => 3,
    };
    // Without a title, a phone shows the topic, which is often the only secret.
    let (title, body) = match (notices.len(), text.split_once('\n')) {
        (1, Some((first, rest))) => (first.to_owned(), rest),
        (1, None) => ("Bellwether".to_owned(), text),
        (count, _) => (format!("{count} alerts"), text),
    };
    let mut headers = vec![
        ("content-type", "text/plain; charset=utf-8".to_owned()),
        ("x-title", format!("=?UTF-8?B?{}?=", STANDARD.encode(title))),
        (
            "x-priority",
            notices.iter().map(priority).max().unwrap_or(3).to_string(),
        ),
    ];
    let story = notices
        .iter()
        .filter(|notice| notice.tells_of_failure())
        .find_map(|notice| notice.incident.story());
    headers.extend(story.map(|link| ("x-click", link.to_owned())));
    Request {
        headers,
        body: body.into(),
    }
    .with_token(endpoint)
}

fn telegram(text: &str, endpoint: &Endpoint, _: &[Notice]) -> Request {
    let chat = endpoint.to.first();
    Request::json(&json!({"chat_id": chat, "text": text, "link_preview_options": {"is_disabled": true}}))
}

/// An Adaptive Card. Unlike a `TextBlock`, a `TextRun` has no Markdown.
fn teams(text: &str, _: &Endpoint, _: &[Notice]) -> Request {
    let lines = text.split("\n\n").flat_map(|notice| notice.lines().enumerate());
    let blocks = lines.map(|(index, line)| match (index, line.strip_prefix(story::LABEL)) {
        (_, Some(url)) => {
            let open = json!({"type": "Action.OpenUrl", "url": url});
            json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": "Story", "selectAction": open}]})
        }
        (0, _) => json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line, "weight": "bolder"}]}),
        _ => json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line}], "spacing": "none"}),
    });
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard", "version": "1.2", "msteams": {"width": "Full"}, "body": Vec::from_iter(blocks),
    });
    let attachment =
        json!({"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card});
    Request::json(&json!({"type": "message", "attachments": [attachment]}))
}

/// Escapes mentions, and links that hide their address.
fn for_slack(line: &str) -> String {
    let escaped = line.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    without_mentions(&escaped.replace("](", "]\u{200B}("))
}

/// Discord has no switch for Markdown. In an address, it would take a backslash for a part of the address.
fn for_discord(line: &str) -> String {
    let mut escaped = String::new();
    for word in line.split_inclusive(' ') {
        let is_address = word.starts_with("https://") || word.starts_with("http://");
        for letter in word.chars() {
            if "\\*`~[|<".contains(letter) || (letter == '_' && !is_address) {
                escaped.push('\\');
            }
            escaped.push(letter);
        }
    }
    without_mentions(&escaped)
}

/// Services take `@name` for a mention even without markup. Within a word, as in `getty@tty1`, it stays fit for copying.
fn without_mentions(line: &str) -> String {
    let mut parts = line.split('@');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, name| {
        let calls_all = ["channel", "here", "all", "everyone"]
            .iter()
            .any(|call| name.starts_with(call));
        let is_harmless = !calls_all && before.ends_with(|letter: char| letter.is_ascii_alphanumeric());
        before + if is_harmless { "@" } else { "@\u{200B}" } + name
    })
}

/// Escapes emphasis, code, links, tables and headings. After a letter, `_` and `#` begin none of these.
fn without_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if "\\*`~[|".contains(letter) || ("_#".contains(letter) && !escaped.ends_with(char::is_alphanumeric)) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}
