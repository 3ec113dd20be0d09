//! Metrics of the streams that this node keeps, and of those whose home it misses.

use bellwether::Node;
use bellwether::streams::{StreamFigures, StreamInfo};

use super::exposition::{Exposition, Metric, metrics};

const STREAMS: [Metric<StreamFigures>; 6] = metrics! {
    /// Messages that were added to the stream, which is the number of the last one.
    bellwether_stream_added_total: |stream| stream.last;
    /// Messages in the stream.
    bellwether_stream_messages: |stream| stream.messages;
    /// Size of the messages in the stream.
    bellwether_stream_bytes: |stream| stream.bytes;
    /// Size of the files of the stream.
    bellwether_stream_file_bytes: |stream| stream.file_bytes;
    /// Copies of the stream that are missing, away, or still being filled.
    bellwether_stream_missing_copies: |stream| stream.missing_copies as u64;
    /// Messages of the stream that are damaged, and that no copy has mended.
    bellwether_stream_damaged_messages: |stream| stream.damaged_messages;
};

pub(super) fn write_streams(node: &Node, out: &mut Exposition) {
    let all = node.streams().examine();
    let open = || all.iter().filter_map(|stream| Some((&stream.info, stream.figures?)));
    let figures = open().map(|(info, figures)| (label(info), figures));
    out.table(&STREAMS, &figures.collect::<Vec<_>>());

    let help = "Whether the stream is known as a stream, a bucket or a process, and by which name.";
    out.family("bellwether_stream_info", help, open().map(|(info, _)| (names(info), 1)));
    let used = open().filter_map(|(info, figures)| Some((label(info), info.limit_used(&figures)?)));
    let help = "How near the stream is to a limit of its own at which it refuses appends, from 0 to 1.";
    out.family("bellwether_stream_limit_used_ratio", help, used);
    let free = open().find_map(|(_, figures)| Some(("", figures.space_left()?)));
    let help = "Bytes by which the streams of this node can still grow, up to their limit or to the end of the disk.";
    out.family("bellwether_streams_free_bytes", help, free);

    let help = "Elections that this node has won, each of which has made it the home of a stream.";
    out.single(
        "bellwether_stream_elections_total",
        help,
        node.streams().elections_won(),
    );

    let problems = all.iter().flat_map(|stream| {
        stream.problems.iter().flatten().map(|problem| {
            let (names, home) = (names(&stream.info), &stream.info.home);
            let (kind, level) = (problem.kind.name(), problem.level.name());
            (
                format!("{names},home=\"{home}\",problem=\"{kind}\",level=\"{level}\""),
                1,
            )
        })
    });
    let help = "A problem of a stream that this node keeps, or whose home is away.";
    out.family("bellwether_stream_problem", help, problems);
}

fn label(info: &StreamInfo) -> String {
    format!("stream=\"{}\"", info.name)
}

fn names(info: &StreamInfo) -> String {
    let (kind, name) = info.known_as();
    format!("{},kind=\"{kind}\",name=\"{name}\"", label(info))
}
