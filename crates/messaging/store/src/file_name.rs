//! Names of the files of a feed: `EPOCH-SEQ.feed`, the epoch that wrote it and its first seq, each with 20 digits. So
//! the names are in the order of the messages.

use bellwether_message::Epoch;

/// A note about the feeds of earlier epochs, in the name of an empty file: see `lost` and `comparison`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Note {
    Lost,
    Restored,
    Compared,
}

impl Note {
    fn suffix(self) -> &'static str {
        match self {
            Self::Lost => ".lost",
            Self::Restored => ".restored",
            Self::Compared => ".compared",
        }
    }
}

const SUFFIX: &str = ".feed";
/// Digits of the largest number.
const DIGITS: usize = 20;

pub(crate) fn format(epoch: Epoch, first: u64) -> String {
    format_with(epoch, first, SUFFIX)
}

/// The same form of name with another suffix.
pub(crate) fn format_with(epoch: Epoch, first: u64, suffix: &str) -> String {
    format!("{:0DIGITS$}-{first:0DIGITS$}{suffix}", epoch.0)
}

pub(crate) fn format_note(before: Epoch, note: Note) -> String {
    format!("{:0DIGITS$}{}", before.0, note.suffix())
}

/// Returns the epoch of a note; `None` for any other name.
pub(crate) fn parse_note(name: &str) -> Option<(Epoch, Note)> {
    let all = [Note::Lost, Note::Restored, Note::Compared];
    all.into_iter().find_map(|note| {
        let epoch = number(name.strip_suffix(note.suffix())?)?;
        Some((Epoch(epoch), note))
    })
}

/// Returns epoch and first seq; `None` for any other name.
pub(crate) fn parse(name: &str) -> Option<(Epoch, u64)> {
    parse_with(name, SUFFIX)
}

/// Returns epoch and first seq of a name with this suffix.
pub(crate) fn parse_with(name: &str, suffix: &str) -> Option<(Epoch, u64)> {
    let (epoch, first) = name.strip_suffix(suffix)?.split_once('-')?;
    Some((Epoch(number(epoch)?), number(first).filter(|first| *first > 0)?))
}

fn number(text: &str) -> Option<u64> {
    let is_number = text.len() == DIGITS && text.bytes().all(|digit| digit.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_back_and_sort_like_the_messages() {
        let places = [(9, 1), (9, 2), (9, 10), (10, 1), (u64::MAX, u64::MAX)];
        let names: Vec<String> = places
            .iter()
            .map(|(epoch, first)| format(Epoch(*epoch), *first))
            .collect();
        assert!(names.is_sorted(), "{names:?}");
        for (name, (epoch, first)) in names.iter().zip(places) {
            assert_eq!(parse(name), Some((Epoch(epoch), first)));
        }
        for other in [
            "",
            "lock",
            ".feed",
            "1-1.feed",
            &names[0][1..],
            &names[0].replace('-', "+"),
            &format(Epoch(1), 0),
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
