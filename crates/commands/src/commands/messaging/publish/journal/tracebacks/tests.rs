use super::*;

/// What programs print. A line begins with `E` if it begins an error, `+` if it continues one, and `.` if it is harmless.
const PRINTED: &str = include_str!("printed.txt");

/// The first characters that `PRINTED` would have for these lines, if each comes `pause` after the previous line.
fn judged(lines: &[&str], has_error_priority: bool, pause: Duration) -> String {
    let mut tracebacks = Tracebacks::default();
    let judge = |(text, number): (&&str, u32)| {
        let text = text.replace("\\t", "\t");
        let level = LogRecord::read("", text.as_bytes()).level;
        let (stream, at) = (1, pause * number);
        match tracebacks.mark(&Printed {
            stream,
            at,
            has_error_priority,
            text,
        }) {
            Some(Mark { continues: true, .. }) => '+',
            None if level.map_or(!has_error_priority, |level| level < Severity::Error) => '.',
            _ => 'E',
        }
    };
    lines.iter().zip(0..).map(judge).collect()
}

/// The name, the expected first characters, and the lines of each program.
fn programs(keeps_empty_lines: bool) -> impl Iterator<Item = (&'static str, String, Vec<&'static str>)> {
    PRINTED.split("\n\n").map(move |program| {
        let (name, rows) = program.split_once('\n').unwrap();
        let rows = rows.lines().filter(|row| keeps_empty_lines || row.len() > 1);
        let (expected, lines): (String, _) = rows.map(|row| (&row[..1], row.get(2..).unwrap_or(""))).unzip();
        (name, expected, lines)
    })
}

#[test]
fn a_traceback_is_one_error_with_the_error_before_it_and_without_other_lines() {
    // The journal drops the empty lines of a unit.
    for (name, expected, lines) in programs(false).chain(programs(true)) {
        assert_eq!(judged(&lines, false, Duration::ZERO), expected, "{name}");
    }
}

#[test]
fn a_crash_on_the_standard_error_of_a_container_is_one_error() {
    for (name, _, lines) in programs(true).filter(|(name, ..)| name.ends_with("crashes")) {
        let judged = judged(&lines, true, Duration::ZERO);
        assert_eq!(judged.matches('E').count(), 1, "{name}: {judged}");
    }
}

#[test]
fn slow_frames_continue_a_traceback_but_a_late_traceback_is_another_error() {
    let lines = [
        "ERROR declined",
        "Traceback (most recent call last):",
        "  File \"a.py\", line 1, in f",
        "Declined",
    ];
    assert_eq!(judged(&lines, false, Duration::from_secs(5)), "EE++");
    assert_eq!(judged(&["Error: a", "  b"], false, Duration::from_hours(1)), "E.");
}
