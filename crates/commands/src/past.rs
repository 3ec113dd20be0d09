//! Past times as people type them: `8h`, `22:00`, `yesterday`, `2026-12-23`. Times without an offset are local.

mod printed;

use std::time::Duration;

use bellwether_client::Beginning;
use bellwether_message::Timestamp;
use bellwether_text::quantity;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use jiff::Zoned;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use crate::arguments;
use crate::failure::Failure;

/// A planned time of day that has passed for longer is nearer to its next occurrence, and means that.
const MAX_LATE: Duration = Duration::from_hours(12);
/// What can be typed, for errors.
const FORMS: &str = "write how long ago, such as `8h`, or a time: `22:00`, `yesterday`, `2026-12-23` or \
                     `2026-12-23 22:00`, which are local, or `2026-12-23T22:00:00Z`";

/// The options `--since` and `--until`, resolved together.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Period {
    pub(crate) since: Option<Timestamp>,
    pub(crate) until: Option<End>,
}

/// The options `--since` and `--until`.
#[derive(Debug, Args)]
struct TypedPeriod {
    /// Begin at this time: `8h` (ago); `22:00`, `yesterday`, `2026-12-23 22:00` or `Dec 23 22:00` in local time; or RFC 3339.
    /// A time of day is today's if it has passed, and otherwise yesterday's
    #[arg(long, value_name = "TIME", value_parser = since, allow_hyphen_values = true)]
    since: Option<String>,
    /// Show what there is before this time, and end: a time as for `--since`, a future time, or `now` for everything so far.
    /// A time of day is today's if it has passed, and otherwise yesterday's. It is today's if `--since` is a date or an
    /// age. It moves to a later day if it would be before `--since`. To name the day, write `today 23:50` or `yesterday 23:50`
    #[arg(long, value_name = "TIME", value_parser = until, allow_hyphen_values = true)]
    until: Option<String>,
}

impl TypedPeriod {
    /// A time of day is the last that has passed, but after a date or an age it is today, as with `journalctl`. If the period would
    /// then end before it begins, a time of day is the nearest that fits the other end.
    fn resolve(&self, now: &Zoned) -> Period {
        let [first, last] = [&self.since, &self.until].map(|text| text.as_deref().unwrap_or_default());
        let (mut since, mut until) = (parse_any(first, now), parse_any(last, now));
        if since.is_some() && at_time_of_day(first, now).is_none() {
            until = on_date(now.date(), last, now).or(until);
        }
        if let Some((begin, end)) = since.zip(until).filter(|(begin, end)| end < begin) {
            let [begin, end] = [begin, end].map(|time| in_zone(time, now.time_zone().clone()));
            match next_time_of_day(last, &begin) {
                Some(next) => until = Some(next),
                None => since = at_time_of_day(first, &end).or(since),
            }
        }
        let until = until.map(|end| if last == "now" { End::Now } else { End::Before(end) });
        Period { since, until }
    }
}

impl Args for Period {
    fn augment_args(command: Command) -> Command {
        TypedPeriod::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        TypedPeriod::augment_args_for_update(command)
    }
}

impl FromArgMatches for Period {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(TypedPeriod::from_arg_matches(matches)?.resolve(&local(Timestamp::now())))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|period| *self = period)
    }
}

/// The end of a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Everything so far, even if the clock of a node is ahead.
    Now,
    /// What was published before this time.
    Before(Timestamp),
}

impl End {
    /// Whether something that was published at this time belongs to the period.
    pub(crate) fn includes(self, published_at: Timestamp) -> bool {
        match self {
            Self::Now => true,
            Self::Before(end) => published_at < end,
        }
    }
}

impl Period {
    /// Whether the period has what was published at this time.
    pub(crate) fn includes(&self, published_at: Timestamp) -> bool {
        self.since.is_none_or(|since| since <= published_at) && self.until.is_none_or(|end| end.includes(published_at))
    }

    /// A usage error if the period ends before it begins.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match (self.since, self.until) {
            (Some(since), Some(End::Before(end))) if end < since => {
                let [since, end] = [since, end].map(|time| local(time).strftime("%Y-%m-%d %H:%M:%S").to_string());
                Err(arguments::error(format!(
                    "`--until` is {end}, which is before `--since`, {since}"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Where a subscription to the period begins, if it would begin at `from` without these options.
    pub(crate) fn beginning(&self, from: Option<Beginning>) -> Result<Option<Beginning>, Failure> {
        self.check()?;
        match (self.since, self.until, from) {
            (Some(since), ..) => Ok(Some(Beginning::Time(since))),
            (None, Some(_), Some(Beginning::Live)) => Err(arguments::error(
                "`--until` ends with messages that the nodes retain, and `--from live` skips them: use `--since`",
            )),
            (None, Some(_), None) => Ok(Some(Beginning::Earliest)),
            (None, _, from) => Ok(from),
        }
    }
}

/// The time as clocks on this host show it; in UTC if the host has no time zone.
pub(crate) fn local(time: Timestamp) -> Zoned {
    in_zone(time, TimeZone::system())
}

fn in_zone(time: Timestamp, zone: TimeZone) -> Zoned {
    jiff::Timestamp::from_millisecond(time.as_millis())
        .unwrap_or_default()
        .to_zoned(zone)
}

fn since(text: &str) -> Result<String, String> {
    parse(text, &local(Timestamp::now())).map(|_| text.trim().to_owned())
}

fn until(text: &str) -> Result<String, String> {
    let time = parse_any(text, &local(Timestamp::now()));
    time.map(|_| text.trim().to_owned())
        .ok_or_else(|| format!("it is not a time; {FORMS}"))
}

/// Reads a time that has passed at `now`.
fn parse(text: &str, now: &Zoned) -> Result<Timestamp, String> {
    match parse_any(text, now) {
        Some(time) if time <= timestamp(now) => Ok(time),
        Some(_) => Err(format!("it is still to come; {FORMS}")),
        None => Err(format!("it is not a past time; {FORMS}")),
    }
}

/// Reads a time; the zone of `now` is the local zone. A date alone is its first moment, and a time of day that is still to come
/// today is taken from yesterday.
fn parse_any(text: &str, now: &Zoned) -> Option<Timestamp> {
    let present = timestamp(now);
    let beginning_of = |date: Date| at_local(&date.to_string(), now);
    let text = text.trim();
    let on = |date: Date, time: &str| on_date(date, time.trim_start(), now);
    match text {
        "now" => Some(present),
        "today" => beginning_of(now.date()),
        "yesterday" => now.date().yesterday().ok().and_then(beginning_of),
        "tomorrow" => now.date().tomorrow().ok().and_then(beginning_of),
        text if let Some(time) = text.strip_prefix("tomorrow ") => on(now.date().tomorrow().ok()?, time),
        text if let Some(time) = text.strip_prefix("today ") => on(now.date(), time),
        text if let Some(time) = text.strip_prefix("yesterday ") => {
            on(now.date().yesterday().unwrap_or_default(), time)
        }
        text => quantity::duration(text.strip_suffix(" ago").or(text.strip_prefix('-')).unwrap_or(text))
            .map(|age| present.before(age))
            .or_else(|| at_time_of_day(text, now))
            .or_else(|| at_local(text, now))
            .or_else(|| text.parse().ok())
            .or_else(|| printed::parse(text, now)),
    }
}

/// Reads the start of something that is planned, and `lasts` for some time.
pub(crate) fn coming(text: &str, lasts: Duration) -> Result<Timestamp, String> {
    let forms = "write a time such as `22:00` or `2027-01-09 22:00`, or the time until then, such as `2h`";
    parse_coming(text.trim(), lasts, &local(Timestamp::now())).ok_or_else(|| forms.to_owned())
}

/// A time of day is the next that clocks show, unless what was planned for the last is still going on.
fn parse_coming(text: &str, lasts: Duration, now: &Zoned) -> Option<Timestamp> {
    let present = timestamp(now);
    let late_by_up_to = lasts.clamp(Duration::from_mins(1), MAX_LATE);
    at_time_of_day(text, now)
        .filter(|last| present.since(*last) < late_by_up_to)
        .or_else(|| on_date(now.date(), text, now).filter(|time| *time > present))
        .or((text == "now").then_some(present))
        .or_else(|| {
            on_date(
                now.date().tomorrow().ok()?,
                text.strip_prefix("tomorrow ").unwrap_or(text),
                now,
            )
        })
        .or_else(|| quantity::duration(text).map(|wait| present.after(wait)))
        .or_else(|| at_local(text, now))
        .or_else(|| text.parse().ok())
}

/// When clocks have last shown this time of day, with or without seconds.
fn at_time_of_day(text: &str, now: &Zoned) -> Option<Timestamp> {
    let on = |date: Date| on_date(date, text, now);
    let today = on(now.date())?;
    match today <= timestamp(now) {
        true => Some(today),
        false => on(now.date().yesterday().ok()?),
    }
}

/// When clocks next show this time of day.
fn next_time_of_day(text: &str, from: &Zoned) -> Option<Timestamp> {
    let same_day = on_date(from.date(), text, from).filter(|time| *time >= timestamp(from));
    same_day.or_else(|| on_date(from.date().tomorrow().ok()?, text, from))
}

/// When clocks show this time of day on a date.
fn on_date(date: Date, time: &str, now: &Zoned) -> Option<Timestamp> {
    // `9:30` is `09:30`.
    let zero = if time.find(':') == Some(1) { "0" } else { "" };
    at_local(&format!("{date} {zero}{time}"), now)
}

/// When clocks show this date and time. Without a time it is midnight, and seconds may be missing.
fn at_local(text: &str, now: &Zoned) -> Option<Timestamp> {
    let rest = match text.len() {
        10 => " 00:00:00",
        16 => ":00",
        _ => "",
    };
    // The parser of timestamps needs an offset. Its result is what clocks show, not yet when.
    let shown: Timestamp = format!("{text}{rest}Z").parse().ok()?;
    let shown = jiff::Timestamp::from_millisecond(shown.as_millis()).ok()?;
    let shown = shown.to_zoned(TimeZone::UTC).datetime();
    Some(timestamp(&shown.to_zoned(now.time_zone().clone()).ok()?))
}

fn timestamp(time: &Zoned) -> Timestamp {
    Timestamp::from_millis(time.timestamp().as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nine in the morning on a day in winter, in a zone with summer time.
    fn now() -> Zoned {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        "2026-12-24T08:00:00Z"
            .parse::<jiff::Timestamp>()
            .unwrap()
            .to_zoned(zone)
    }

    #[test]
    fn a_planned_time_is_the_next_that_local_clocks_show() {
        for (text, expected) in [
            ("2h", "2026-12-24T10:00:00Z"),
            ("9:00", "2026-12-24T08:00:00Z"),
            ("8:59", "2026-12-25T07:59:00Z"),
            ("tomorrow 22:00", "2026-12-25T21:00:00Z"),
            ("2027-01-09 22:00", "2027-01-09T21:00:00Z"),
            ("2027-01-09T22:00:00Z", "2027-01-09T22:00:00Z"),
            ("soon", ""),
        ] {
            assert_eq!(
                parse_coming(text, Duration::ZERO, &now()),
                expected.parse().ok(),
                "{text}"
            );
        }
    }

    #[test]
    fn planned_work_that_is_going_on_has_begun_in_the_past() {
        for (text, hours, expected) in [
            ("8:57", 2, "2026-12-24T07:57:00Z"),
            ("7:00", 2, "2026-12-25T06:00:00Z"),
            ("tomorrow 8:57", 2, "2026-12-25T07:57:00Z"),
            ("23:00", 11, "2026-12-23T22:00:00Z"),
            ("23:00", 10, "2026-12-24T22:00:00Z"),
            ("10:00", 48, "2026-12-24T09:00:00Z"),
        ] {
            let begins = parse_coming(text, Duration::from_hours(hours), &now());
            assert_eq!(begins, expected.parse().ok(), "{text} for {hours} h");
        }
    }

    #[test]
    fn every_form_is_read_in_local_time() {
        for (text, expected) in [
            ("now", "2026-12-24T08:00:00Z"),
            ("8h", "2026-12-24T00:00:00Z"),
            ("-8h", "2026-12-24T00:00:00Z"),
            ("1d 30m", "2026-12-23T07:30:00Z"),
            ("8 hours ago", "2026-12-24T00:00:00Z"),
            ("90 minutes ago", "2026-12-24T06:30:00Z"),
            ("1 day ago", "2026-12-23T08:00:00Z"),
            ("yesterday 22:00", "2026-12-23T21:00:00Z"),
            ("yesterday 8:00", "2026-12-23T07:00:00Z"),
            ("today 8:00", "2026-12-24T07:00:00Z"),
            ("today", "2026-12-23T23:00:00Z"),
            ("yesterday", "2026-12-22T23:00:00Z"),
            ("9:00", "2026-12-24T08:00:00Z"),
            ("06:30:15", "2026-12-24T05:30:15Z"),
            // Still to come today.
            ("9:01", "2026-12-23T08:01:00Z"),
            ("22:00", "2026-12-23T21:00:00Z"),
            ("2026-12-23", "2026-12-22T23:00:00Z"),
            ("2026-12-23 22:00", "2026-12-23T21:00:00Z"),
            ("2026-12-23T22:00:30", "2026-12-23T21:00:30Z"),
            // As `logs` and journalctl print them.
            ("Dec 23 22:00:30", "2026-12-23T21:00:30Z"),
            ("Dec  3 22:00:30.123456", "2026-12-03T21:00:30.123Z"),
            ("Jul 01 22:00", "2026-07-01T20:00:00Z"),
            ("Wed 2026-12-23 22:00:30 CET", "2026-12-23T21:00:30Z"),
            ("Wed 2026-12-23 22:00:30.123456 UTC", "2026-12-23T22:00:30.123Z"),
            ("Wed 2026-12-23 22:00:30 -03", "2026-12-24T01:00:30Z"),
            ("Sun 2026-10-25 02:30:00 CEST", "2026-10-25T00:30:00Z"),
            ("Sun 2026-10-25 02:30:00 CET", "2026-10-25T01:30:00Z"),
            ("2026-12-23T22:00:30.123456+0100", "2026-12-23T21:00:30.123Z"),
            ("1795258674.123456", "2026-11-21T10:57:54.123Z"),
            ("1795258674123456", "2026-11-21T10:57:54.123Z"),
            ("@1795258674", "2026-11-21T10:57:54Z"),
            // Summer time.
            ("2026-07-01 22:00", "2026-07-01T20:00:00Z"),
            ("2026-12-23T22:00:00Z", "2026-12-23T22:00:00Z"),
            ("2026-12-23T22:00:00+05:00", "2026-12-23T17:00:00Z"),
        ] {
            assert_eq!(parse(text, &now()), Ok(expected.parse().unwrap()), "{text}");
        }
    }

    #[test]
    fn other_texts_and_times_to_come_are_refused_with_the_right_forms() {
        for (text, why) in [
            ("", "not a past time"),
            ("8", "not a past time"),
            ("noon", "not a past time"),
            ("25:00", "not a past time"),
            ("22:00Z", "not a past time"),
            ("23.12.2026", "not a past time"),
            ("26-12-23", "not a past time"),
            ("2026-02-30", "not a past time"),
            ("Wed 2026-12-23 22:00:30 EST", "not a past time"),
            ("20261223", "not a past time"),
            ("Dec 25 10:00", "still to come"),
            ("today 22:00", "still to come"),
            ("2026-12-25", "still to come"),
            ("2026-12-24T08:00:01Z", "still to come"),
        ] {
            let err = parse(text, &now()).unwrap_err();
            assert!(
                err.contains(why) && err.contains("`22:00`, `yesterday`"),
                "{text}: {err}"
            );
        }
    }

    #[test]
    fn a_period_without_its_beginning_has_everything_that_is_retained() {
        let time = Timestamp::from_millis;
        let period = |since, until| Period { since, until };
        let beginning = |period: Period, from| period.beginning(from).unwrap();
        assert_eq!(beginning(Period::default(), None), None);
        let last = Some(Beginning::Last(5));
        assert_eq!(beginning(period(None, Some(End::Now)), last.clone()), last);
        assert_eq!(beginning(period(None, Some(End::Now)), None), Some(Beginning::Earliest));
        let bounded = period(Some(time(5)), Some(End::Before(time(7))));
        assert_eq!(beginning(bounded, None), Some(Beginning::Time(time(5))));
        assert_eq!(
            [4, 5, 6, 7].map(|ms| bounded.includes(time(ms))),
            [false, true, true, false]
        );
    }

    #[test]
    fn both_ends_are_resolved_together_and_the_end_may_be_in_the_future() {
        for (since, until, expected) in [
            ("22:00", "6:00", ["23T21", "24T05"]),
            ("8:00", "10:00", ["24T07", "24T09"]),
            ("10:00", "11:00", ["23T09", "23T10"]),
            ("yesterday", "10:00", ["22T23", "24T09"]),
            ("yesterday", "8:00", ["22T23", "24T07"]),
            ("2d", "10:00", ["22T08", "24T09"]),
            ("1h", "23:00", ["24T07", "24T22"]),
            ("8:00", "2026-12-20 10:00", ["20T07", "20T09"]),
            ("today", "tomorrow", ["23T23", "24T23"]),
            ("Dec 24 08:00", "Dec 25 08:00", ["24T07", "25T07"]),
        ] {
            let period = TypedPeriod {
                since: Some(since.into()),
                until: Some(until.into()),
            }
            .resolve(&now());
            let [begin, end] = expected.map(|hour| format!("2026-12-{hour}:00:00Z").parse::<Timestamp>().ok());
            assert_eq!(
                (period.since, period.until),
                (begin, end.map(End::Before)),
                "{since} to {until}"
            );
        }
    }
}
