"""The size of a week of trends, and the cost of reading it beside a search of logs; a flood of metrics.

Run by `scripts/bench metrics`, in a network namespace of its own. The cost of a read is the processor time of the command and of
all nodes together.
"""

import argparse
import json
import os
import random
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import journal
from logs import NODES, at

MIB = 2**20
# What a row is about, and its figure.
Row = tuple[str, float]


@contextmanager
def running(program: str, folder: Path, nodes: range) -> Iterator[list[int]]:
    """Runs a mesh, and yields the ids of its processes."""
    environment, pids = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}, []
    with ExitStack() as stack:
        for node in nodes:
            command = [program, "start", f"--name=n{node}", f"--data-dir={folder}/n{node}", "--seed=127.0.1.1:7400"]
            command += [f"--listen=127.0.1.{node}:7400", f"--http=127.0.1.{node}:7480"]
            process = stack.enter_context(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            pids.append(process.pid)

        def have_joined() -> bool:
            listed = subprocess.run(at(program, 1, "members", "--format=json"), capture_output=True, check=False).stdout
            return sum(member["in"] and member["out"] for member in json.loads(listed or "[]")) == len(nodes)

        journal.wait_until("the nodes have joined", have_joined)
        yield pids


def processor_s(pids: list[int]) -> float:
    """The time that these processes, and the commands that have ended, have used."""
    return sum(map(journal.processor_seconds, pids)) + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def week(options: argparse.Namespace, folder: Path, series: int) -> tuple[float, float]:
    """The MiB of a week at one host, and the milliseconds for reading one name on all hosts."""
    writers = [subprocess.Popen([options.writer, folder / f"n{node}", f"n{node}", str(series)]) for node in NODES]
    if any(writer.wait() for writer in writers):
        raise RuntimeError("the week was not written")
    size, times = sum(path.stat().st_size for path in folder.glob("n1/history/metrics/n1/*")), []
    with running(options.program, folder, NODES) as pids:
        # The nodes pack the last day.
        time.sleep(1)
        for _ in range(options.passes):
            before = processor_s(pids)
            answer = subprocess.check_output(at(options.program, 1, "metrics", "duration_0", "--since=7d", "--format=json"))
            times.append(1000 * (processor_s(pids) - before))
            steps = [sum(mean is not None for mean in each["mean"]) for each in json.loads(answer)["series"]]
            if len(steps) != 4 * len(NODES) or min(steps) < 7 * 288 - 2:
                raise RuntimeError(f"the week is incomplete: its series have {steps} steps")
    return size / MIB, statistics.median(times)


def search_ms(options: argparse.Namespace, folder: Path) -> float:
    with ExitStack() as stack:
        host = journal.Host(stack, options.program, folder, options.passes)
        host.log_up_to(options.journal_lines)
        host.pack()
        return host.processor_ms([*host.client, "logs", "-g", journal.RARE], len(range(1, host.lines, journal.RARE_EVERY)))


def trends(options: argparse.Namespace, folder: Path) -> Iterator[Row]:
    size, read = week(options, folder / "week", options.series)
    yield f"a week of {options.series} series on disk, MiB", size
    yield "reading a week of one name on five hosts, ms", read
    if options.journal_lines:
        search = search_ms(options, folder)
        yield f"searching {options.journal_lines:,} log lines for a text, ms", search
        yield "the reading, as a share of the search", read / search
    if options.growth > 1:
        grown_size, grown_read = week(options, folder / "grown", options.series * options.growth)
        yield f"{options.growth} times the series: times the size", grown_size / size
        yield f"{options.growth} times the series: times the reading", grown_read / read


def write_metrics(path: Path, series: Iterable[tuple[int, int]]) -> Path:
    """Writes a message for each pair of a name and a label."""
    form = '{"metric_name":"depth_%d","value":%d,"unit":"jobs","node":"n1","component":"shop","tags":{"queue":"q%07d"},"timestamp":"2026-12-23T03:00:00Z"}\n'
    with open(path, "w") as file:
        file.writelines(form % (name, nth % 997, label) for nth, (name, label) in enumerate(series))
    return path


def flood(program: str, lines: Path) -> tuple[float, float]:
    """The seconds in which a new node takes these messages, and its highest memory in MiB."""
    with tempfile.TemporaryDirectory(dir=lines.parent) as folder, running(program, Path(folder), NODES[:1]) as [pid]:
        began = time.perf_counter()
        subprocess.run(at(program, 1, "pub", "metrics", "performance", "--event=performance_metric", f"--lines={lines}"), capture_output=True, check=True)
        seconds = time.perf_counter() - began
        # This makes the trends take the values, as the end of a minute does.
        listed = subprocess.run(at(program, 1, "metrics", "depth_1*"), capture_output=True, check=False)
        if listed.returncode:
            raise RuntimeError(f"the flood has left no series: {listed.stderr.decode()}")
        return seconds, int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def floods(options: argparse.Namespace, folder: Path) -> Iterator[Row]:
    usual = write_metrics(folder / "lines", (divmod(nth % 200, 4) for nth in range(options.messages)))
    passes = [flood(options.program, usual) for _ in range(options.passes)]
    seconds, memory = map(statistics.median, zip(*passes))
    yield "a flood of 200 series, thousand messages a second", options.messages / seconds / 1000
    for what, names in ("of one name", 1), ("each with a name of its own", options.labels):
        lines = write_metrics(folder / "lines", ((1 + nth % names, nth) for nth in range(options.labels)))
        yield f"{options.labels:,} labels, {what}: more memory than in that flood, MiB", flood(options.program, lines)[1] - memory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for program in "program", "writer":
        parser.add_argument(program, type=os.path.abspath)
    parser.add_argument("--series", type=int, default=200, help="of each host, at least 4; 0 leaves the trends out")
    parser.add_argument("--growth", type=int, default=10, help="also measure this many times the series; 1 leaves that out")
    parser.add_argument("--journal-lines", type=int, default=320_000, help="0 leaves the search of logs out")
    parser.add_argument("--messages", type=int, default=300_000, help="in a flood; 0 leaves the floods out")
    parser.add_argument("--labels", type=int, default=1_000_000)
    parser.add_argument("--passes", type=int, default=5)
    options = parser.parse_args()
    random.seed(1)
    result = {"benchmark": "metrics", "cores": os.cpu_count()}
    print("| | median |\n| --- | ---: |")
    for part in [trends] * bool(options.series) + [floods] * bool(options.messages):
        with tempfile.TemporaryDirectory(dir=".") as folder:
            for what, value in part(options, Path(folder).resolve()):
                print(f"| {what} | {value:.{2 if value < 20 else 0}f} |", flush=True)
                result[what] = value
    print(f"\n{json.dumps(result)}")


if __name__ == "__main__":
    main()
