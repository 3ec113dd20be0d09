//! The messages that are published later, in a journal of the data directory. Each record is a
//! line of JSON, and behind it the payload.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::LaterMessage;
use bellwether_message::{ContentType, Draft, Headers, Instance, LaterId, NodeId, Timestamp, Topic};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};
use serde::{Deserialize, Serialize};

/// Opens the journal, and reads the records of an earlier epoch. Blocks.
pub(super) fn open(disk: Arc<dyn Disk>, data_dir: &Path, now: &HostTime) -> io::Result<(Journal, Vec<LaterMessage>)> {
    let folder = StateFolder::later(data_dir);
    let read = |record: &[u8]| read(record, now).ok();
    let (journal, records) = Journal::open_if_there(disk, folder, "messages", read)?;
    let mut messages: Vec<LaterMessage> = Vec::new();
    let mut removed = HashSet::new();
    for record in records {
        match record {
            Record::Added(message) => messages.push(message),
            Record::Removed(id) => drop(removed.insert(id)),
        }
    }
    // A message may be there twice.
    let mut gone_or_known = removed;
    messages.retain(|message| gone_or_known.insert(message.id));
    Ok((journal, messages))
}

/// The present time by the clocks of the host.
#[derive(Debug)]
pub(super) struct HostTime {
    clock: Timestamp,
    /// `None` if the host has no such clock.
    since_boot: Option<SinceBoot>,
}

/// A time by the clock that counts from the start of the host, which nobody can set.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct SinceBoot {
    /// Identifies the start of the host.
    boot: String,
    ms: u64,
}

impl HostTime {
    /// Returns the time at which the node's clock shows `clock`.
    pub(super) fn at(clock: Timestamp) -> Self {
        // A simulated clock shows another time than the host's.
        let is_of_host = clock.as_millis().abs_diff(Timestamp::now().as_millis()) < 1000;
        let since_boot = if is_of_host { SinceBoot::now() } else { None };
        Self { clock, since_boot }
    }
}

impl SinceBoot {
    #[cfg(target_os = "linux")]
    fn now() -> Option<Self> {
        use rustix::time::{ClockId, clock_gettime};

        let boot = bellwether_store::boot_id()?;
        let time = Duration::try_from(clock_gettime(ClockId::Boottime)).ok()?;
        Some(Self {
            boot,
            ms: time.as_millis() as u64,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn now() -> Option<Self> {
        None
    }
}

/// One change of the state.
#[derive(Debug)]
enum Record {
    Added(LaterMessage),
    /// Published or cancelled.
    Removed(LaterId),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Added(Box<Fields>),
    Removed(LaterId),
}

/// A field that is added later gets `#[serde(default)]`.
#[derive(Serialize, Deserialize)]
struct Fields {
    id: LaterId,
    due: Timestamp,
    delay_ms: Option<u64>,
    publisher: String,
    instance: Instance,
    topic: Topic,
    event: String,
    originating_node: Option<NodeId>,
    correlation_id: Option<String>,
    causation_id: Option<String>,
    schema_version: u16,
    reply_to: Option<String>,
    headers: Vec<(String, String)>,
    content_type: String,
    /// The end of a delay. If the host was restarted since, `due` counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    due_since_boot: Option<SinceBoot>,
}

pub(super) fn added(message: &LaterMessage, now: &HostTime) -> Vec<u8> {
    let draft = &message.draft;
    let headers = draft.headers.view().iter();
    let fields = Fields {
        id: message.id,
        due: message.due,
        delay_ms: message.delay.map(|delay| delay.as_millis() as u64),
        publisher: message.publisher.clone(),
        instance: message.instance,
        topic: draft.topic.clone(),
        event: draft.event.to_string(),
        originating_node: draft.originating_node.clone(),
        correlation_id: draft.correlation_id.clone(),
        causation_id: draft.causation_id.clone(),
        schema_version: draft.schema_version,
        reply_to: draft.reply_to.clone(),
        headers: headers
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        content_type: draft.content_type.name().to_owned(),
        due_since_boot: now
            .since_boot
            .clone()
            .filter(|_| message.delay.is_some())
            .map(|now_since_boot| SinceBoot {
                ms: now_since_boot.ms + message.due.since(now.clock).as_millis() as u64,
                ..now_since_boot
            }),
    };
    let mut record = line(&Line::Added(Box::new(fields)));
    record.extend_from_slice(&draft.payload);
    record
}

pub(super) fn removed(id: LaterId) -> Vec<u8> {
    line(&Line::Removed(id))
}

fn line(line: &Line) -> Vec<u8> {
    // Texts and numbers can always be written into memory as JSON.
    let mut record = serde_json::to_vec(line).unwrap_or_default();
    record.push(b'\n');
    record
}

/// Reads a record.
///
/// # Errors
/// It was not written by this program or an earlier one.
fn read(record: &[u8], now: &HostTime) -> io::Result<Record> {
    let end = record.iter().position(|byte| *byte == b'\n');
    let end = end.ok_or(ErrorKind::InvalidData)?;
    let (line, payload) = record.split_at(end);
    let fields = match serde_json::from_slice(line)? {
        Line::Removed(id) => return Ok(Record::Removed(id)),
        Line::Added(fields) => *fields,
    };
    let mut headers = Headers::default();
    for (name, value) in &fields.headers {
        headers.push(name, value).map_err(io::Error::other)?;
    }
    let mut draft = Draft::new(fields.topic, fields.event)
        .payload(
            ContentType::from_name(&fields.content_type),
            payload.get(1..).unwrap_or_default(),
        )
        .headers(headers);
    draft.originating_node = fields.originating_node;
    draft.correlation_id = fields.correlation_id;
    draft.causation_id = fields.causation_id;
    draft.schema_version = fields.schema_version;
    draft.reply_to = fields.reply_to;
    let due = match (fields.due_since_boot, &now.since_boot) {
        (Some(due), Some(since_boot)) if due.boot == since_boot.boot => {
            let [due, passed] = [due.ms, since_boot.ms].map(Duration::from_millis);
            now.clock.after(due).before(passed)
        }
        _ => fields.due,
    };
    Ok(Record::Added(LaterMessage {
        id: fields.id,
        instance: fields.instance,
        draft: Arc::new(draft),
        publisher: fields.publisher,
        due,
        delay: fields.delay_ms.map(Duration::from_millis),
        is_on_disk: true,
    }))
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;

    use super::*;

    #[test]
    fn a_message_is_read_back_as_it_was() {
        let mut headers = Headers::default();
        headers.push("a", " 1").unwrap();
        let mut draft = Draft::new(Topic::new("orders:é").unwrap(), "e")
            .payload(ContentType::from_name("text/csv"), *b"1\n\n\xff")
            .originating_node(NodeId::new("b").unwrap())
            .correlation_id("c")
            .reply_to("events/r")
            .headers(headers);
        draft.schema_version = 3;
        let id = LaterId {
            epoch: Epoch(5),
            number: 7,
        };
        let message = LaterMessage {
            id,
            instance: Instance::Audit,
            draft: Arc::new(draft),
            publisher: "billing".to_owned(),
            due: Timestamp::from_millis(1_795_258_674_123),
            delay: Some(Duration::from_millis(90_001)),
            is_on_disk: true,
        };
        let now = time(1_795_258_600_000, 1000, "boot 1");
        let Record::Added(found) = read(&added(&message, &now), &now).unwrap() else {
            panic!("it was added");
        };
        assert_eq!(format!("{found:?}"), format!("{message:?}"));
        assert!(matches!(read(&removed(id), &now).unwrap(), Record::Removed(found) if found == id));
        for damaged in [&b""[..], b"{}\n", b"\n", b"{\"removed\":\"x\"}\n"] {
            assert!(read(damaged, &now).is_err());
        }
    }

    fn time(clock: i64, ms: u64, boot: &str) -> HostTime {
        let boot = boot.to_owned();
        HostTime {
            clock: Timestamp::from_millis(clock),
            since_boot: Some(SinceBoot { boot, ms }),
        }
    }

    #[test]
    fn a_delay_goes_on_whatever_the_clock_shows_until_the_host_is_restarted() {
        let message = |delay| LaterMessage {
            id: LaterId {
                epoch: Epoch(1),
                number: 1,
            },
            instance: Instance::Audit,
            draft: Arc::new(Draft::new(Topic::new("t").unwrap(), "e")),
            publisher: String::new(),
            due: Timestamp::from_millis(70_000),
            delay,
            is_on_disk: true,
        };
        let minute = Some(Duration::from_secs(60));
        let written_at = time(10_000, 5_000, "boot 1");
        for (delay, found_at, due) in [
            (minute, time(20_000, 15_000, "boot 1"), 70_000),
            (minute, time(3_620_000, 15_000, "boot 1"), 3_670_000),
            (minute, time(0, 95_000, "boot 1"), -30_000),
            (minute, time(3_620_000, 15_000, "boot 2"), 70_000),
            (None, time(3_620_000, 15_000, "boot 1"), 70_000),
        ] {
            let record = added(&message(delay), &written_at);
            let Record::Added(found) = read(&record, &found_at).unwrap() else {
                panic!("it was added");
            };
            assert_eq!(found.due.as_millis(), due, "{found_at:?}");
        }
    }

    /// A line that the first version has written. Later ones must read it.
    #[test]
    fn the_first_format_is_read() {
        let line = r#"{"added":{"id":"5-7","due":"2026-11-21T10:57:54.123Z","delay_ms":null,"publisher":"anonymous","instance":"audit","topic":"t","event":"e","originating_node":null,"correlation_id":null,"causation_id":null,"schema_version":1,"reply_to":null,"headers":[["idempotency-key","5-7"]],"content_type":"text/plain"}}"#;
        let record = read(format!("{line}\nx").as_bytes(), &HostTime::at(Timestamp::now())).unwrap();
        assert!(matches!(record, Record::Added(message) if message.draft.payload == b"x"));
    }
}
