"""`bellwether logs` on five nodes, beside `grep -F` on a file with the same lines; and on one node, beside `journalctl`.

Run by `scripts/bench logs`, in a network namespace of its own. Both read from the page cache, and must find as many lines.
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import journal

NODES = range(1, 6)
# One line in RARITY has this text.
RARE, RARITY = "connection reset by peer", 10_000
# Lines per second that each node gets. History may leave out parts of a flood.
RATE = 10_000
USUAL = (
    "GET /api/orders/{} answered with status 200 in {} ms",
    "connection from 10.0.3.7 port {} closed after {} requests",
    "payment {} was confirmed by the provider, amount {} EUR",
    "worker [{}] has finished the export of {} rows",
)


def line(number: int, logged: float) -> str:
    text = random.choice(USUAL).format(number, random.randrange(1000))
    level, text = ("info", text) if number % RARITY else ("error", f"order {number} has failed: {RARE}")
    record = {"time": datetime.fromtimestamp(logged, UTC).isoformat(), "level": level, "program": "shop", "message": text}
    return json.dumps(record, separators=(",", ":")) + "\n"


def at(program: str, node: int, *arguments: str) -> list[str]:
    return [program, "--node", f"http://127.0.1.{node}:7480", *arguments]


def start(stack: ExitStack, program: str, folder: Path) -> None:
    environment = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}
    for node in NODES:
        command = [program, "start", f"--name=n{node}", f"--data-dir={folder}/n{node}", "--seed=127.0.1.1:7400"]
        command += [f"--listen=127.0.1.{node}:7400", f"--http=127.0.1.{node}:7480"]
        process = stack.enter_context(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL))
        stack.callback(process.kill)
    for _ in range(300):
        members = subprocess.run(at(program, 1, "members", "--format=json"), capture_output=True, check=False)
        if members.returncode == 0 and len(json.loads(members.stdout)) == len(NODES):
            return
        time.sleep(0.2)
    raise TimeoutError("the nodes do not join")


def publish(program: str, folder: Path, numbers: range, late: float) -> None:
    """Gives each node a part of the lines, and appends all to the file for grep."""
    publishers = []
    for node in NODES:
        part = numbers[(node - 1) * len(numbers) // len(NODES) : node * len(numbers) // len(NODES)]
        # Writing the file takes about a tenth of the time of publishing it.
        begin = time.time() + len(part) / RATE / 10 - late
        text = "".join(line(number, begin + index / RATE) for index, number in enumerate(part))
        (folder / f"{node}.log").write_text(text)
        with open(folder / "all.log", "a") as file:
            file.write(text)
        command = at(program, node, "pub", "logging", f"syslog:n{node}", f"--lines={folder}/{node}.log", f"--rate={RATE}")
        publishers.append(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    if any(publisher.wait() for publisher in publishers):
        raise RuntimeError("lines were not published")
    # Until the nodes have written and copied them.
    time.sleep(5)


def measure(commands: dict[str, list[str]], lines: int, passes: int) -> dict[str, float]:
    """The median milliseconds of commands that run in turns. Each has to print this many lines."""
    times: dict[str, list[float]] = {name: [] for name in commands}
    for _ in range(passes):
        for name, command in commands.items():
            began = time.perf_counter()
            done = subprocess.run(command, capture_output=True, check=True)
            times[name].append(1000 * (time.perf_counter() - began))
            if (found := len(done.stdout.splitlines())) != lines:
                raise RuntimeError(f"{name}: {found} lines in place of {lines}; {done.stderr.decode()}")
    return {name: statistics.median(each) for name, each in times.items()}


def on_five_nodes(options: argparse.Namespace) -> dict[str, float]:
    logs = at(options.program, 1, "logs")
    with tempfile.TemporaryDirectory(dir=".") as name, ExitStack() as stack:
        folder, tenth = Path(name).resolve(), options.lines // 10
        start(stack, options.program, folder)
        publish(options.program, folder, range(tenth), options.late)
        figures = measure({"the last 100 of a tenth of the lines, ms": [*logs, "-n100"]}, 100, options.passes)
        publish(options.program, folder, range(tenth, options.lines), options.late)
        figures |= measure({"the last 100 of all lines, ms": [*logs, "-n100"]}, 100, options.passes)
        searches = {
            "a rare text with `grep`, ms": ["grep", "-F", RARE, f"{folder}/all.log"],
            "a rare text, ms": [*logs, "--grep", RARE],
            "the errors of a service, ms": [*logs, "--service=shop", "--severity=error"],
        }
        figures |= measure(searches, len(range(0, options.lines, RARITY)), options.passes)
    figures["a rare text: ratio to `grep`"] = figures["a rare text with `grep`, ms"] / figures["a rare text, ms"]
    figures["10 times the lines: times the wait for the last 100"] = figures["the last 100 of all lines, ms"] / figures["the last 100 of a tenth of the lines, ms"]
    return figures


def on_a_journal(options: argparse.Namespace) -> dict[str, float]:
    with tempfile.TemporaryDirectory(dir=".") as name, ExitStack() as stack:
        host = journal.Host(stack, options.program, Path(name).resolve(), options.passes)
        figures = journal.measure(host, options.journal_lines, options.growth)
    with tempfile.TemporaryDirectory(dir=".") as name, ExitStack() as stack:
        return figures | journal.shipping(journal.Host(stack, options.program, Path(name).resolve(), options.passes), seconds=10)


def print_table(title: str, figures: dict[str, float]) -> None:
    print(f"| {title} | median |\n| --- | ---: |")
    for name, value in figures.items():
        print(f"| {name} | {value:.{2 if value < 10 else 1}f} |")
    print(flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--lines", type=int, default=1_000_000, help="on five nodes; 0 leaves that part out")
    parser.add_argument("--journal-lines", type=int, default=320_000, help="0 leaves the journal out")
    parser.add_argument("--growth", type=int, default=10, help="also search a journal that has grown this many times; 1 leaves that out")
    parser.add_argument("--late", type=float, default=0, metavar="SECONDS", help="the age of the lines on five nodes when they arrive")
    parser.add_argument("--passes", type=int, default=9)
    options = parser.parse_args()
    random.seed(1)
    result = {"benchmark": "logs", "lines": options.lines, "journal_lines": options.journal_lines, "growth": options.growth, "cores": os.cpu_count()}
    for lines, what, part in (options.lines, "lines", on_five_nodes), (options.journal_lines, "lines of a journal", on_a_journal):
        if lines:
            figures = part(options)
            print_table(f"{lines:,} {what}", figures)
            result |= figures
    print(json.dumps(result))


if __name__ == "__main__":
    main()
