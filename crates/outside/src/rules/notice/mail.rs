//! Notices as a mail in plain text. Each later mail about an incident answers the mail that has opened it.

use std::time::UNIX_EPOCH;

use bellwether_message::Timestamp;
use bellwether_text::shortened;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue, MIME_VERSION_1_0};
use lettre::{Address, Message};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{Rate, page};
use crate::rules::Endpoint;
use crate::rules::incident::{Event, Notice, Thread};

/// Exchange Online takes 30 mails in a minute. A few incidents have a thread each; more would have to wait too long for that.
pub(super) const RATE: Rate = Rate {
    shares_from: 6,
    ..Rate::new(50, 2100)
};
/// Longest text. Gmail hides what follows the first 100 KB.
const TEXT_BYTES: usize = 64_000;
/// Longest part of a subject that comes from an alert.
const SUBJECT_BYTES: usize = 200;

/// The id of the mail with these notices. It is the same for each try at any node, so that mailboxes recognise a copy. `version`
/// changes whenever the service has accepted a notice about the incident with an id.
pub(crate) fn id_of(endpoint: &str, notices: &[Notice], version: impl Fn(&str) -> Option<u64>) -> u128 {
    let mut digest = Sha256::new_with_prefix(endpoint);
    for notice @ Notice { event, incident } in notices {
        // A failed end changes the version, too. The thread tells the ends of one id apart.
        let version = version(&incident.id).filter(|_| *event != Event::Resolve);
        // The words of a page may follow a figure between two tries. An update with other words is news.
        let news = (*event == Event::Trigger && !notice.is_page()).then_some(incident);
        let known = (
            &incident.id,
            &incident.key,
            incident.raised_at,
            incident.severity,
            incident.thread(),
        );
        digest.update(json!([notice.name(), known, version, news]).to_string());
    }
    digest
        .finalize()
        .first_chunk()
        .map_or(0, |bytes| u128::from_be_bytes(*bytes))
}

/// Notes in the new incidents that the mail with this `id` opens them.
pub(super) fn begin_threads(notices: &mut [Notice], id: u128) {
    let thread = Thread {
        id: format!("{id:032x}"),
        subject: subject(notices).filter(|_| notices.len() == 1),
    };
    for notice in notices.iter_mut().filter(|notice| notice.is_page()) {
        notice.incident.set_thread(&thread);
    }
}

/// The headers and the body. `None` if an address is invalid, which the check of the endpoint prevents.
pub(super) fn message(endpoint: &Endpoint, notices: &[Notice], id: u128, now: Timestamp) -> Option<Vec<u8>> {
    let from: Address = endpoint.from.as_ref()?.parse().ok()?;
    let in_header = |id: &str| format!("<{id}@{}>", from.domain());
    let mut mail = Message::builder()
        .from(Mailbox::new(Some("Bellwether".to_owned()), from.clone()))
        .date(UNIX_EPOCH + now.since(Timestamp::from_millis(0)))
        .message_id(Some(in_header(&format!("{id:032x}"))))
        // Programs that group mails by their subject ignore a word in brackets (RFC 5256).
        .subject(format!("[{}] {}", page::state(notices.first()?), subject(notices)?))
        .header(MIME_VERSION_1_0)
        .header(ContentType::TEXT_PLAIN)
        // Asks for no notes of absence (RFC 3834).
        .raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned()));
    for to in &endpoint.to {
        mail = mail.to(Mailbox::new(None, to.parse().ok()?));
    }
    let later = notices.iter().filter(|notice| !notice.is_page());
    let mut answered = Vec::from_iter(later.filter_map(|notice| Some(in_header(&notice.incident.thread()?.id))));
    answered.sort();
    answered.dedup();
    if !answered.is_empty() {
        mail = mail.in_reply_to(answered.join(" "));
    }
    // Both sides of a cut may open an incident. Their mails have this ancestor in common.
    let digest = Sha256::digest(&notices.first()?.incident.id);
    answered.insert(
        0,
        in_header(&format!("{:032x}", u128::from_be_bytes(*digest.first_chunk()?))),
    );
    mail = mail.references(answered.join(" "));
    Some(
        mail.body(page::text(notices, TEXT_BYTES, str::to_owned))
            .ok()?
            .formatted(),
    )
}

fn subject(notices: &[Notice]) -> Option<String> {
    let (Notice { incident, .. }, further) = notices.split_first()?;
    // A reader would decode what follows `=?` (RFC 2047).
    let own = || shortened(&page::headline(incident), SUBJECT_BYTES).replace("=?", "= ?");
    let first = incident.thread().and_then(|thread| thread.subject).unwrap_or_else(own);
    Some(match further.len() {
        0 => first,
        count => format!("{first} (and {count} more)"),
    })
}
