//! The streams and buckets of the mesh.

use bellwether_message::views::stream::ListedStream;

use super::super::cell::Cell;
use super::{Health, Row};

pub(in crate::commands::operating::top) fn row(stream: &ListedStream) -> Row {
    let ((kind, name), problems) = (stream.known_as(), stream.problems());
    let kinds: Vec<&str> = problems.iter().map(|problem| problem.kind.as_str()).collect();
    // All kinds sort before `ok`.
    let (state, health) = match problems.first() {
        None => ("ok".to_owned(), Health::Fine),
        Some(worst) if worst.is_critical() => (kinds.join(","), Health::Bad),
        Some(_) => (kinds.join(","), Health::Poor),
    };
    let copies = stream.missing_copies.map(|missing| {
        let current = stream.settings.copies.saturating_sub(missing);
        format!("{current}/{}", stream.settings.copies)
    });
    Row {
        cells: vec![
            Cell::text(name),
            Cell::text(kind),
            Cell::text(&stream.home),
            Cell::text(&state),
            Cell::text(&copies.unwrap_or_default()),
            Cell::known_count(stream.messages),
            Cell::bytes(stream.bytes),
            Cell::bytes(stream.file_bytes),
            Cell::percent(stream.limit_used.map(|part| part * 100.0)),
        ],
        health,
    }
}
