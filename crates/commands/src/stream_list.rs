//! The warnings below a list of streams.

use bellwether_message::views::stream::ListedStream;
use bellwether_problems::words::MAX_NAMED;
use bellwether_problems::{Judged, stream_problems};

/// A line for each of the most urgent problems, with its remedy, and one that counts the others.
pub(crate) fn warnings(streams: &[ListedStream]) -> Vec<String> {
    let all = stream_problems(streams);
    let named = all.iter().take(MAX_NAMED).cloned().map(Judged::from);
    let named = named.map(|Judged { words, remedy, .. }| format!("{words}. To do: {remedy}"));
    let more = (all.len() > MAX_NAMED).then(|| format!("{} more problems of streams", all.len() - MAX_NAMED));
    named.chain(more).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// A stream of the node `a` with a problem.
    pub(crate) fn troubled(name: &str, file_bytes: u64, kind: &str, level: &str) -> ListedStream {
        let problem = json!({"kind": kind, "level": level, "words": format!("{name} {kind}"), "remedy": "act"});
        let stream = json!({"stream": name, "home": "a", "file_bytes": file_bytes, "problems": [problem]});
        serde_json::from_value(stream).unwrap()
    }

    #[test]
    fn urgent_problems_come_first_and_the_space_of_a_home_once() {
        let with_only_a_reason = json!({"stream": "old", "home": "b", "problem": "it is away"});
        let streams = [
            troubled("small", 1, "low_space", "warning"),
            troubled("large", 9, "low_space", "warning"),
            troubled("bad", 2, "damaged", "critical"),
            serde_json::from_value(with_only_a_reason).unwrap(),
        ];
        let expected = [
            "the stream old cannot be used: it is away. To do: see the log of b",
            "bad damaged. To do: act",
            "large low_space. To do: act",
        ];
        assert_eq!(warnings(&streams), expected);
        let many = warnings(&vec![streams[2].clone(); 12]);
        assert_eq!((many.len(), &*many[10]), (11, "2 more problems of streams"));
    }
}
