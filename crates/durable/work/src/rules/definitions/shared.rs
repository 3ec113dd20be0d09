//! Settings as nodes exchange and store them.
//!
//! The group of a stream also has a topic on which nothing is published. The first releases have stored such groups without
//! `stream`, and the topic keeps them from handing out messages a second time.

use bellwether_message::{Pattern, Topic};
use bellwether_streams::StreamId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::rules::done_before::DoneBefore;
use crate::rules::settings::GroupSettings;

/// Begins the topic that stands for a stream where streams are not known.
const UNUSED: &str = "streams:";

/// Whether a pattern stands for a stream.
pub(super) fn is_unused(pattern: &Pattern) -> bool {
    let topic = pattern.as_str().strip_prefix(Topic::MESH);
    topic
        .and_then(|rest| rest.strip_prefix(':')?.strip_prefix(UNUSED))
        .is_some_and(|id| id.parse::<StreamId>().is_ok())
}

#[derive(Serialize, Deserialize)]
struct Shared {
    #[serde(flatten)]
    settings: GroupSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    of_stream: Option<OfStream>,
}

/// What a group of a stream has beside the settings.
#[derive(Serialize, Deserialize)]
struct OfStream {
    id: StreamId,
    patterns: Vec<Pattern>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    done_before: Vec<DoneBefore>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_step: bool,
}

pub(super) fn serialize<S: Serializer>(settings: &Option<GroupSettings>, serializer: S) -> Result<S::Ok, S::Error> {
    let shared = settings.clone().map(|mut settings| {
        let of_stream = settings.stream_id.map(|id| {
            let unused = Pattern::new(&format!("{}:{UNUSED}{id}", Topic::MESH)).expect("a valid pattern");
            let patterns = std::mem::replace(&mut settings.patterns, vec![unused]);
            let done_before = std::mem::take(&mut settings.done_before);
            OfStream {
                id,
                patterns,
                done_before,
                is_step: settings.is_step,
            }
        });
        Shared { settings, of_stream }
    });
    shared.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<GroupSettings>, D::Error> {
    let shared = Option::<Shared>::deserialize(deserializer)?;
    Ok(shared.map(
        |Shared {
             mut settings,
             of_stream,
         }| {
            if let Some(OfStream {
                id,
                patterns,
                done_before,
                is_step,
            }) = of_stream
            {
                (settings.stream_id, settings.patterns) = (Some(id), patterns);
                (settings.done_before, settings.is_step) = (done_before, is_step);
            }
            settings
        },
    ))
}
