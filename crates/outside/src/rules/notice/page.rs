//! The words of notices for a person who was asleep: what, where, since when, and what to do.

use bellwether::alerts::{Level, named};
use bellwether_message::{NodeId, Severity, Timestamp};
use bellwether_problems::{Kind, Problem};
use bellwether_text::shortened;
use serde_json::Value;

use super::{ANNOTATIONS, TEST_KEY, listed, story};
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::sequel::Sequel;

/// The fields in the context of a node's own alert that help a person. The other fields, such as epochs, are for programs.
const FOR_PEOPLE: [&str; 4] = ["output", "reason", "error", "services"];
/// Separates the remedy in the title of a node's own alert.
const TO_DO: &str = ". To do: ";
/// Replaces a remedy that does not fit: a command that is cut off may do something else.
const SHORT_REMEDY: &str = "To do: see “bellwether doctor”";
/// The annotation of Prometheus that says what to do.
const RUNBOOK: &str = "runbook_url";

/// Makes a line of users' text harmless at one service.
pub(super) type Escape = fn(&str) -> String;

/// The text of one message, of up to `bytes` also as a string in JSON. Each notice has the same share of them.
pub(super) fn text(notices: &[Notice], bytes: usize, escape: Escape) -> String {
    let share = (bytes / notices.len().max(1)).saturating_sub(r"\n".len());
    let texts = notices
        .iter()
        .map(|notice| of_notice(notice, &mut Room { bytes: share, escape }));
    Vec::from_iter(texts).join("\n\n")
}

/// The word with which a notice begins.
pub(super) fn state(Notice { event, incident }: &Notice) -> String {
    match event {
        Event::Trigger if incident.is_updated() => "UPDATE".to_owned(),
        Event::Trigger => incident.severity.name().to_uppercase(),
        Event::Acknowledge => "ACKNOWLEDGED".to_owned(),
        Event::Resolve => match incident.sequel() {
            Some(Sequel::Paged) => "REPLACED".to_owned(),
            Some(Sequel::Unpaged(_)) => "CHANGED".to_owned(),
            None => "OVER".to_owned(),
        },
    }
}

/// What is wrong, in one line without the remedy.
pub(super) fn headline(incident: &Incident) -> String {
    one_line(&plain(
        own_remedy(incident).map_or(incident.title.as_str(), |(words, _)| words),
    ))
}

fn of_notice(notice @ Notice { event, incident }: &Notice, room: &mut Room) -> String {
    let (state, what) = (state(notice), headline(incident));
    let (first, last) = match event {
        Event::Trigger if !notice.tells_of_failure() => {
            let recovered = Some(incident.recovered_nodes())
                .filter(|nodes| !nodes.is_empty() && !incident.failing_nodes().is_empty());
            let recovered = recovered.map(|nodes| format!("No longer affected: {}.", named(&nodes)));
            let first = room.cut(&format!("🟠 {state}: {what}"), 1 + usize::from(recovered.is_some()));
            return Vec::from_iter(first.into_iter().chain(recovered.and_then(|line| room.cut(&line, 1)))).join("\n");
        }
        Event::Trigger if incident.is_updated() => (format!("🟠 {state}: {what}"), None),
        Event::Trigger if incident.severity >= Severity::Error => (format!("🔴 {state}: {what}"), None),
        Event::Trigger => (format!("🟡 {state}: {what}"), None),
        Event::Acknowledge => {
            let by = incident.acknowledged_by.as_deref().unwrap_or("an unknown person");
            (format!("👀 {state}: {what}"), Some(format!("Acknowledged by {by}")))
        }
        Event::Resolve => {
            let (light, last) = match incident.sequel() {
                Some(Sequel::Paged) => ('🟠', "The problem goes on, and has a newer notification.".to_owned()),
                Some(Sequel::Unpaged(words)) => (
                    '🟠',
                    format!("The problem goes on, without a notification: {}", plain(&words)),
                ),
                None => ('🟢', "The problem is over.".to_owned()),
            };
            (format!("{light} {state} (was: {what})"), Some(last))
        }
    };
    let link = incident
        .story()
        .filter(|_| notice.tells_of_failure())
        .and_then(|url| room.link(url));
    let mut lines = vec![room.cut(&first, 2), room.cut(&when_and_where(notice), 2)];
    match last {
        Some(last) => lines.push(room.cut(&last, 1)),
        None if incident.key.starts_with(TEST_KEY) => lines.push(room.whole("To do: nothing")),
        None => {
            let remedy = room
                .whole(&format!("To do: {}", plain(&remedy(incident))))
                .or_else(|| room.whole(SHORT_REMEDY));
            let acknowledge = to_acknowledge(incident).and_then(|line| room.whole(&line));
            let quote = incident.quote();
            let parts = if quote.is_empty() { 1 } else { 2 };
            lines.push(details(incident).and_then(|details| room.cut(&details, parts)));
            // The last line tells most, so it gets its room first.
            let quote = Vec::from_iter(quote.iter().rev().map(|line| room.cut(line, 1)));
            let tags = tags(incident).and_then(|tags| room.cut(&tags, 1));
            lines.extend(quote.into_iter().rev().chain([tags, remedy, acknowledge]));
        }
    }
    Vec::from_iter(lines.into_iter().flatten().chain(link)).join("\n")
}

/// People copy the command into a shell, and publishers may choose the id.
fn to_acknowledge(incident: &Incident) -> Option<String> {
    let (id, is_plain) = (incident.alert_id(), |byte: u8| {
        byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte)
    });
    id.bytes()
        .all(is_plain)
        .then(|| format!("To acknowledge: bellwether ack {id}"))
}

fn when_and_where(Notice { event, incident }: &Notice) -> String {
    let since = if *event == Event::Resolve { "Began" } else { "Since" };
    let mut nodes = incident.failing_nodes();
    if *event == Event::Resolve {
        nodes.splice(..0, incident.recovered_nodes());
    }
    let nodes = Some(nodes).filter(|nodes| !nodes.is_empty());
    let nodes = nodes.map_or_else(|| incident.node.clone(), |nodes| named(&nodes));
    let nodes = lost_with_zone(incident).unwrap_or(nodes);
    let lasted = lasted(incident)
        .filter(|_| *event == Event::Resolve)
        .unwrap_or_default();
    let is_unanswered =
        *event == Event::Trigger && incident.acknowledged_by.is_none() && incident.level() > Level::Level1;
    let unanswered = if is_unanswered {
        " Nobody has acknowledged it."
    } else {
        ""
    };
    let words = format!(
        "{since} {}. Affected: {nodes}.{unanswered}{lasted}",
        plain(&incident.raised_at.to_string())
    );
    match own_kind(incident) {
        Some(_) => words,
        None => format!("{words} Reported by {}.", incident.source),
    }
}

/// A sentence on how long a problem has lasted, if it is over.
fn lasted(incident: &Incident) -> Option<String> {
    let seconds = incident
        .ended_at()
        .filter(|_| incident.sequel().is_none())?
        .since(incident.raised_at)
        .as_secs();
    Some(match (seconds / 3600, seconds / 60 % 60) {
        (0, 0) => format!(" It lasted {seconds} s."),
        (0, minutes) => format!(" It lasted {minutes} min."),
        (hours @ ..48, minutes) => format!(" It lasted {hours} h {minutes} min."),
        (hours, _) => format!(" It lasted {} days.", hours / 24),
    })
}

/// Words for a person: no service renders backticks, and a time needs no seconds. Commands and links stay as they are.
fn plain(words: &str) -> String {
    let for_people = |word: &str| {
        let time = word.trim_matches(|sign: char| !sign.is_alphanumeric());
        match (
            time.strip_suffix('Z').and_then(|_| time.parse::<Timestamp>().ok()),
            time.split_once('T'),
        ) {
            (Some(_), Some((day, clock))) => {
                word.replace(time, &format!("{day} {} UTC", shortened(clock, "23:59".len())))
            }
            _ => word.to_owned(),
        }
    };
    let parts = words.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.split_inclusive(' ').map(for_people).collect(),
        // If somebody pastes these quotation marks, too, a shell takes them for letters. Within `"`, it would expand a quoted name.
        _ => format!("“{part}”"),
    });
    parts.collect()
}

/// The node of this incident has only reported it. The alert lists the first few hosts.
fn lost_with_zone(incident: &Incident) -> Option<String> {
    own_kind(incident).filter(|kind| *kind == Kind::ZoneUnreachable)?;
    let hosts = incident.context.get("hosts")?.as_array()?;
    let hosts = Vec::from_iter(hosts.iter().filter_map(Value::as_str));
    Some(format!("all hosts there, such as {}", hosts.join(", ")))
}

fn details(incident: &Incident) -> Option<String> {
    let (mut details, annotations) = (incident.lead().details, incident.context.get(ANNOTATIONS));
    if own_kind(incident).is_some() {
        let is_news =
            |value: &Value| !value.is_null() && value.as_str().is_none_or(|text| !incident.title.contains(text));
        details.retain(|name, value| FOR_PEOPLE.contains(&name.as_str()) && is_news(value));
        if let Some(Value::Array(services)) = details.get("services") {
            let services = named(&Vec::from_iter(services.iter().filter_map(Value::as_str)));
            details.insert("services".to_owned(), services.into());
        }
    }
    // The description of an alert of Prometheus is one of its annotations.
    details.retain(|name, value| annotations.and_then(|all| all.get(name)) != Some(&*value));
    if let Some(Value::Object(annotations)) = details.get_mut(ANNOTATIONS) {
        annotations.remove(RUNBOOK);
    }
    (!details.is_empty()).then(|| format!("Details: {}", plain(&listed(&details))))
}

/// The tags of the host, in the alert of a node. A program's field of that name is one of the details.
fn tags(incident: &Incident) -> Option<String> {
    let details = own_kind(incident).map(|_| incident.lead().details)?;
    let tags = details.get("tags")?.as_object()?.iter();
    let tags = Vec::from_iter(tags.filter_map(|(name, value)| Some(format!("{name}={}", value.as_str()?))));
    (!tags.is_empty()).then(|| format!("Tags: {}", tags.join(", ")))
}

/// The advice that `doctor` gives, or the runbook of an alert of Prometheus.
fn remedy(incident: &Incident) -> String {
    if let Some(url) = incident
        .context
        .get(ANNOTATIONS)
        .and_then(|all| all.get(RUNBOOK)?.as_str())
    {
        return format!("follow its {RUNBOOK}: {url}");
    }
    if let Some((_, remedy)) = own_remedy(incident).filter(|_| incident.has_whole_title()) {
        return remedy.to_owned();
    }
    match own_kind(incident).zip(incident.key.split_once(':')) {
        Some((kind, (_, subject))) => {
            let (lead, mut nodes) = (incident.lead(), incident.failing_nodes());
            // A command for one host names the first.
            nodes.sort_by_key(|node| *node != lead.host);
            let nodes = nodes.into_iter().filter_map(|node| NodeId::new(node).ok());
            Problem::new(kind, subject, "")
                .names(lead.details)
                .nodes(nodes)
                .advice()
        }
        None => Problem::new(Kind::Other, &incident.key, "").advice(),
    }
}

/// The words and the remedy of a title that has both.
fn own_remedy(incident: &Incident) -> Option<(&str, &str)> {
    own_kind(incident).and(incident.title.split_once(TO_DO))
}

/// `None` for the alert of a program.
fn own_kind(incident: &Incident) -> Option<Kind> {
    match Kind::of_alert(&incident.key, &incident.node, &incident.context)? {
        // A single node that is cut off uses the key of its own failure.
        Kind::NodeFailure if incident.context.contains_key("nodes") => Some(Kind::NodeCutOff),
        kind => Some(kind),
    }
}

/// A line break in users' text could pass for a further notice, or for a header of a mail.
pub(crate) fn one_line(text: &str) -> String {
    text.replace(
        |letter: char| letter.is_control() || ('\u{2028}'..='\u{202E}').contains(&letter),
        " ",
    )
}

/// The bytes that are left for the lines of one notice.
struct Room {
    bytes: usize,
    escape: Escape,
}

impl Room {
    /// Takes room for a line, unless the line does not fit.
    fn whole(&mut self, line: &str) -> Option<String> {
        let (line, size) = self.escaped(line);
        self.bytes = self.bytes.checked_sub(size)?;
        Some(line)
    }

    /// Takes up to half of the room for the line with a link. It is not escaped, which would break the link.
    fn link(&mut self, url: &str) -> Option<String> {
        let line = format!("{}{url}", story::LABEL);
        let size = line.len() + r"\n".len();
        if size > self.bytes / 2 {
            return None;
        }
        self.bytes -= size;
        Some(line)
    }

    /// Takes up to one of these equal `parts` of the room for the beginning of a line.
    fn cut(&mut self, line: &str, parts: usize) -> Option<String> {
        let (most, mut kept, mut shown) = (self.bytes / parts, line, line.to_owned());
        while !kept.is_empty() {
            match self.escaped(&shown) {
                (_, size) if size <= most => return self.whole(&shown),
                (_, size) => kept = shortened(kept, kept.len() * most / size),
            }
            shown = format!("{kept}…");
        }
        None
    }

    /// The line as it is sent, and its size in JSON. The two quotes count for the line break.
    fn escaped(&self, line: &str) -> (String, usize) {
        let line = (self.escape)(&one_line(line));
        let size = Value::from(line.as_str()).to_string().len();
        (line, size)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rules::notice::tests::notice;

    fn page(event: Event, key: &str, title: &str, context: &Value) -> String {
        let mut notice = notice(event);
        (notice.incident.key, notice.incident.title) = (key.to_owned(), title.to_owned());
        notice.incident.context = context.as_object().unwrap().clone();
        text(&[notice], 2000, str::to_owned)
    }

    #[test]
    fn a_page_says_what_where_since_when_and_what_to_do_and_an_end_says_first_that_it_is_one() {
        let context = json!({"epoch": 7, "active_nodes": ["a"], "cluster_size": 1, "services": ["db", "web"]});
        let told = |event| page(event, "node_failure:db-1", "Node db-1 is down", &context);
        assert_eq!(
            told(Event::Trigger),
            "🔴 CRITICAL: Node db-1 is down\nSince 1970-01-01 00:00 UTC. Affected: db-1.\nDetails: services: db, web\n\
             To do: start the host, or its node; if it is gone for good, run “bellwether forget db-1”\nTo acknowledge: bellwether ack 9f86"
        );
        assert!(told(Event::Resolve).starts_with("🟢 OVER (was: Node db-1 is down)\nBegan 1970"));
    }

    #[test]
    fn an_update_and_an_end_tell_who_has_recovered_and_how_long_it_took() {
        let context =
            json!({"$bw:failing": ["c"], "$bw:recovered": ["a", "b"], "$bw:updated": true, "$bw:ended": 7_500_000});
        let told = |event| page(event, "payout", "it fails on c", &context);
        assert_eq!(
            told(Event::Trigger),
            "🟠 UPDATE: it fails on c\nNo longer affected: a, b."
        );
        let end = told(Event::Resolve);
        assert!(end.contains("Affected: a, b, c. It lasted 2 h 5 min."), "{end}");
    }

    #[test]
    fn sentences_have_short_times_and_no_backticks() {
        let words =
            "since 2026-01-31T23:59:58.123Z: see `logs --since 2026-01-31T23:59:58Z` or https://a/2026-01-31T23:59:58Z";
        let expected =
            "since 2026-01-31 23:59 UTC: see “logs --since 2026-01-31T23:59:58Z” or https://a/2026-01-31T23:59:58Z";
        assert_eq!(plain(words), expected);
    }

    #[test]
    fn the_tags_of_a_host_are_apart_from_the_output() {
        let context = json!({"status": "unhealthy", "output": "exit code 2", "tags": {"env": "live", "role": "db"}});
        let told = page(Event::Trigger, "service_health_failure:backup", "it fails", &context);
        let expected = "\nDetails: output: exit code 2\nTags: env=live, role=db\nTo do: ";
        assert!(told.contains(expected), "{told}");
    }

    #[test]
    fn the_page_about_a_zone_names_its_hosts_and_not_the_reporter() {
        let context = json!({"zone": "nyc", "from": "fra", "hosts": ["n1", "n2"]});
        let told = page(
            Event::Trigger,
            "zone_unreachable:fra:nyc",
            "zone nyc is unreachable",
            &context,
        );
        assert!(told.contains("Affected: all hosts there, such as n1, n2.\n"), "{told}");
    }

    #[test]
    fn a_remedy_is_told_once_and_never_in_part() {
        let told = |title: &str| page(Event::Trigger, "stream_away:s", title, &json!({"stream": "s"}));
        let whole = told("s is away. To do: start b");
        assert!(
            whole.contains("s is away\n") && whole.contains("\nTo do: start b\n"),
            "{whole}"
        );
        let cut = told(&format!("{:300}", "s is away. To do: run `bellwether forget b"));
        assert!(
            cut.contains("To do: start its home") && !cut.contains("forget"),
            "{cut}"
        );
    }

    #[test]
    fn long_texts_fit_after_they_are_escaped_and_leave_room_for_the_remedy() {
        for filling in ["x", "\"", "&", "🔥", "\n"] {
            let mut long = notice(Event::Trigger);
            let Incident {
                title,
                key,
                source,
                node,
                id,
                context,
                ..
            } = &mut long.incident;
            context.insert("dump".to_owned(), filling.repeat(9000).into());
            for field in [title, key, source, node, id] {
                *field = filling.repeat(300);
            }
            for count in 1..=4 {
                let text = text(&vec![long.clone(); count], 2000, |line| line.replace('&', "&amp;"));
                assert!(json!(text).to_string().len() <= 2000, "{text}");
                for start in ["🔴 CRITICAL", "\nSince 1970", "\nTo do: "] {
                    assert_eq!(text.matches(start).count(), count, "{text}");
                }
            }
        }
    }
}
