//! Options of the commands that publish.

use std::borrow::Cow;
use std::num::NonZeroU16;
use std::time::Duration;

use bellwether_client::{Assurance, Confirm, NEWEST_VERSION, Published};
use bellwether_message::{ContentType, DEFAULT_EVENT, Draft, Headers, MAX_CONTENT_TYPE_BYTES, Topic};
use bellwether_problems::words::shortened;
use bellwether_text::is_text;
use bytes::Bytes;
use clap::Args;

use super::error;
use super::values::{bounded, event};
use crate::failure::Failure;
use crate::{duration, input};

/// The options that describe a message, shared by `pub` and `request`.
#[derive(Debug, Args)]
pub(crate) struct DraftOptions {
    /// Event tag, which names the message's type, such as `critical_alert` [default: message]
    #[arg(long, value_name = "TAG", value_parser = event)]
    event: Option<String>,
    /// Version of the payload's schema [default: the present one of its event type, or 1]
    #[arg(long, value_name = "N")]
    schema_version: Option<NonZeroU16>,
    /// Header of the message, such as `Trace-Id: 17`; repeatable. Nodes pass headers on unchanged
    #[arg(short = 'H', long = "header", value_name = "NAME: VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Media type of the payload [default: application/json for a JSON object or array, text/plain for other text, else
    /// application/octet-stream]
    #[arg(long, value_name = "TYPE", value_parser = content_type)]
    content_type: Option<ContentType>,
}

impl DraftOptions {
    /// A message without payload.
    pub(crate) fn draft(&self, topic: Topic) -> Result<Draft, Failure> {
        let event = self.event.clone();
        let mut draft = Draft::new(topic, event.map_or(Cow::Borrowed(DEFAULT_EVENT), Cow::Owned));
        draft.schema_version = self.schema_version.map_or(NEWEST_VERSION, NonZeroU16::get);
        for (name, value) in &self.headers {
            draft.headers.push(name, value).map_err(error)?;
        }
        Ok(draft)
    }

    /// Returns a payload as it is published, with its content type.
    pub(crate) fn typed_payload(&self, payload: Bytes) -> (ContentType, Bytes) {
        input::typed_payload(payload, self.content_type.clone())
    }

    /// Whether a payload is not text, and no `--content-type` says that this is intended.
    pub(crate) fn needs_content_type(&self, payload: &[u8]) -> bool {
        self.content_type.is_none() && !is_text(payload)
    }

    /// The content type of a payload; detected if `--content-type` is not given.
    pub(crate) fn content_type_of(&self, payload: &[u8]) -> ContentType {
        let given = self.content_type.clone();
        given.unwrap_or_else(|| ContentType::detect(payload))
    }
}

/// Says which hosts `--confirm all` could not ask, if any.
pub(crate) fn unreached_warning(published: &Published) -> Option<String> {
    let hosts = shortened(published.unreached(), ", ");
    (!hosts.is_empty()).then(|| format!("not reached: {hosts}; new subscribers there may not have the message yet"))
}

/// The options for waiting, confirmations and the lifetime of a message, shared by `pub` and `say`.
#[derive(Debug, Args)]
pub(crate) struct AssuranceOptions {
    /// Before each message, wait up to SECONDS [default: 30, the maximum] until peers and subscribers have free buffer
    /// space, so that none of them loses messages to this publisher's speed; a message that finds no space in time
    /// fails and is not published
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        default_missing_value = "30",
        value_parser = |text: &str| duration::seconds(text, 0..=30)
    )]
    wait: Option<Duration>,
    /// Who must confirm a message: `none`, `local` (this node), `all` peers that want it, or a number of them [default:
    /// local]
    #[arg(long, value_name = "WHO")]
    confirm: Option<Confirm>,
    /// Seconds to wait for peers to confirm a message, up to 60; after that it counts as failed, although it is
    /// published [default: 10]
    #[arg(
        long,
        value_name = "SECONDS",
        requires = "confirm",
        value_parser = |text: &str| duration::seconds(text, 1..=60)
    )]
    confirm_within: Option<Duration>,
    /// How long the message may wait for a worker, such as `10m`; after that, work groups skip it [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| duration::seconds(text, 1..=31_536_000))]
    ttl: Option<Duration>,
}

impl AssuranceOptions {
    pub(crate) fn assurance(&self) -> Assurance {
        let mut assurance = Assurance::default();
        if let Some(longest) = self.wait {
            assurance = assurance.wait(longest);
        }
        if let Some(confirm) = self.confirm {
            assurance = assurance.confirm(confirm);
        }
        if let Some(longest) = self.confirm_within {
            assurance = assurance.within(longest);
        }
        if let Some(time) = self.ttl {
            assurance = assurance.ttl(time);
        }
        assurance
    }
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text
        .split_once(':')
        .ok_or("write a name, a colon and a value, such as `Trace-Id: 17`")?;
    let value = value.trim();
    Headers::default().push(name, value).map_err(|err| err.to_string())?;
    Ok((name.to_owned(), value.to_owned()))
}

fn content_type(text: &str) -> Result<ContentType, String> {
    if !text.is_ascii() || !text.contains('/') {
        return Err("write a media type such as `application/json` or `text/plain`".to_owned());
    }
    bounded(text, MAX_CONTENT_TYPE_BYTES).map(|text| ContentType::from_name(&text))
}
