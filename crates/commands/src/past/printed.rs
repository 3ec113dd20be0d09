//! Times as `logs` and `journalctl` print them, so that people can paste them.

use std::time::Duration;

use bellwether_message::Timestamp;
use jiff::Zoned;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use super::{at_local, in_zone, on_date, timestamp};

/// A day without a year that is further ahead is of the year before.
const MAX_AHEAD: Duration = Duration::from_hours(31 * 24);
const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

pub(super) fn parse(text: &str, now: &Zoned) -> Option<Timestamp> {
    let words = Vec::from_iter(text.split_whitespace().skip_while(|word| WEEKDAYS.contains(word)));
    match words[..] {
        [number] => since_1970(number),
        [date, time] if date.contains('-') => at_local(&format!("{date} {time}"), now),
        [date, time, zone] if date.contains('-') => with_zone(&format!("{date} {time}"), zone, now),
        [month, day] => without_year(month, day, "00:00", now),
        [month, day, time] => without_year(month, day, time, now),
        _ => None,
    }
}

/// Seconds, or the microseconds of the journal's JSON. Without `@`, another number of digits is more likely a slip.
fn since_1970(text: &str) -> Option<Timestamp> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number = text.strip_prefix('@').or([10, 16].contains(&digits).then_some(text))?;
    Timestamp::from_unix(number.parse().ok()?)
}

/// Abbreviations of zones are ambiguous, so only UTC and those of the local zone are read.
fn with_zone(shown: &str, zone: &str, now: &Zoned) -> Option<Timestamp> {
    if zone.starts_with(['+', '-']) {
        return format!("{shown}{zone}").parse().ok();
    }
    let in_utc = at_local(shown, &now.with_time_zone(TimeZone::UTC))?;
    if matches!(zone, "UTC" | "GMT") {
        return Some(in_utc);
    }
    // Clocks show an hour twice when summer time ends.
    let times = now
        .time_zone()
        .to_ambiguous_zoned(in_zone(in_utc, TimeZone::UTC).datetime());
    let mut times = [times.clone().earlier(), times.later()].into_iter().flatten();
    times
        .find(|time| time.strftime("%Z").to_string() == zone)
        .map(|time| timestamp(&time))
}

fn without_year(month: &str, day: &str, time: &str, now: &Zoned) -> Option<Timestamp> {
    let in_year = |year| {
        on_date(
            Date::strptime("%Y %b %d", format!("{year} {month} {day}")).ok()?,
            time,
            now,
        )
    };
    let mut times = (now.year() - 1..=now.year() + 1).rev().filter_map(in_year);
    times.find(|time| time.since(timestamp(now)) <= MAX_AHEAD)
}
