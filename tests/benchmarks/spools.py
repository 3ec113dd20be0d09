"""What a publish on `events` costs a node that has work groups or streams: on their topic, and on another topic.

Run by `scripts/bench spools`, in a network namespace of its own. Each row is a single node. The nodes take turns, and each
turn is compared with that of a node without consumers in the same pass. Only the node's processor time counts, so the client
may be slow.
"""

import argparse
import json
import random
import socket
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from listeners import connect, print_header, print_row, running
from sites import processor_seconds

PAYLOAD = b"x" * 128
# A node is at rest once it uses less than this share of a core for one step.
RESTING, REST_STEP_SECONDS = 0.1, 0.02


@dataclass(frozen=True)
class Row:
    # `groups` or `streams`, as in the routes of the HTTP API.
    kind: str = "groups"
    consumers: int = 0
    # Whether the consumers take the published topic. Otherwise each has a topic of its own.
    is_on_topic: bool = False
    # Messages in a turn. Nobody works on the groups, so all turns together have to fit into their spools.
    requests: int = 1_000
    flooded: int = 300_000


@dataclass(frozen=True)
class Node:
    host: str
    process: int
    data: Path


BASE = "no consumer"
ROWS = {
    BASE: Row(),
    "no consumer, a second node": Row(),
    "1 work group elsewhere": Row("groups", 1),
    "100 work groups elsewhere": Row("groups", 100),
    "1,000 work groups elsewhere": Row("groups", 1_000),
    "1,000 streams elsewhere": Row("streams", 1_000),
    "1 work group on the topic": Row("groups", 1, is_on_topic=True, flooded=50_000),
    "1 stream on the topic": Row("streams", 1, is_on_topic=True, flooded=50_000),
    "100 work groups on the topic": Row("groups", 100, is_on_topic=True, requests=100, flooded=3_000),
}


def request(connection: socket.socket, operation: str, content_type: str, body: bytes) -> None:
    """Sends an HTTP request, and reads its answer, which ends with a JSON object."""
    head = f"{operation} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {content_type}\r\ncontent-length: {len(body)}\r\n\r\n"
    connection.sendall(head.encode() + body)
    answer = b""
    while not answer.rstrip().endswith(b"}"):
        if not (part := connection.recv(1 << 16)):
            raise SystemExit(f"{operation}: the node has closed the connection")
        answer += part
    if not answer.startswith(b"HTTP/1.1 2"):
        raise SystemExit(f"{operation}: {answer.decode()}")


def await_start(node: Node) -> None:
    for _ in range(600):
        with suppress(OSError), connect(node.host, ""):
            return
        time.sleep(0.1)
    raise SystemExit(f"the node at {node.host} does not start")


def create_consumers(node: Node, row: Row) -> None:
    with socket.create_connection((node.host, 7480), 60) as connection:
        for number in range(row.consumers):
            settings = {"instance": "events", "patterns": ["orders:*" if row.is_on_topic else f"shop{number}:*"]}
            request(connection, f"PUT /v1/{row.kind}/c{number}", "application/json", json.dumps(settings).encode())


def publish_by_http(node: Node, row: Row) -> int:
    with socket.create_connection((node.host, 7480), 60) as connection:
        for _ in range(row.requests):
            request(connection, "POST /v1/publish/events/orders:new", "text/plain", PAYLOAD)
    return row.requests


def flood_by_nats(node: Node, row: Row) -> int:
    """Returns once the node has written all messages: its `PONG` waits for that."""
    thousand = b"PUB events.orders.new %d\r\n%s\r\n" % (len(PAYLOAD), PAYLOAD) * 1_000
    with connect(node.host, "") as connection, connection.makefile("rb") as lines:
        connection.sendall(thousand * (row.flooded // 1_000) + b"PING\r\n")
        for line in lines:
            if line.startswith(b"PONG"):
                return row.flooded
            if line.startswith(b"-ERR"):
                raise SystemExit(f"{node.host} answers {line.decode()}")
    raise SystemExit(f"{node.host} has closed the connection")


WAYS = {"HTTP": publish_by_http, "NATS": flood_by_nats}


def seconds_at_rest(node: Node) -> float:
    """The processor time of a node, once it has finished the work that follows its answers, such as a stream's capture."""
    before = processor_seconds([node.process])
    while True:
        time.sleep(REST_STEP_SECONDS)
        now = processor_seconds([node.process])
        if now - before < RESTING * REST_STEP_SECONDS:
            return now
        before = now


def microseconds_for_each(node: Node, row: Row, way: str) -> float:
    before = processor_seconds([node.process])
    count = WAYS[way](node, row)
    return (seconds_at_rest(node) - before) * 1e6 / count


def warm_up(node: Node, row: Row) -> None:
    """Fills the backlog, creates the first files, and checks that work groups get the messages that the row says."""
    published = sum(publish(node, row) for publish in WAYS.values())
    if row.kind == "groups":
        spooled = sum(file.stat().st_size for file in node.data.rglob("*.spool"))
        if not (spooled >= published * len(PAYLOAD) * row.consumers if row.is_on_topic else spooled == 0):
            raise SystemExit(f"{row} has {spooled:,} bytes in its spools after {published:,} messages")
    seconds_at_rest(node)


def measure(program: str, passes: int, costs: dict[tuple[str, str], list[float]]) -> None:
    """Starts a node for each row, and adds the cost in each pass to `costs`, by row and way."""
    secret = subprocess.check_output([program, "secret", "new"], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="bench-", dir=".") as folder, ExitStack() as stack:
        nodes = {}
        for number, name in enumerate(ROWS, 1):
            host = f"127.0.1.{number}"
            listeners = ["--listen", f"{host}:7400", "--http", f"{host}:7480", "--nats", f"{host}:4222"]
            data = Path(folder, str(number))
            command = [program, "start", "--name", f"n{number}", "--data-dir", str(data), *listeners]
            nodes[name] = Node(host, stack.enter_context(running(command, SECRET_KEY_BASE=secret)), data)
        for name, node in nodes.items():
            await_start(node)
            create_consumers(node, ROWS[name])
        for name, node in nodes.items():
            warm_up(node, ROWS[name])
        for way in list(WAYS) * passes:
            # In another order each time, so that no node always follows the one that writes most.
            for name in random.sample(list(ROWS), len(ROWS)):
                costs.setdefault((name, way), []).append(microseconds_for_each(nodes[name], ROWS[name], way))


def cells(costs: list[float], base: list[float]) -> list[str]:
    low, median, high = statistics.quantiles([cost / of_base for cost, of_base in zip(costs, base)], n=4)
    return [f"{statistics.median(costs):,.2f}", "" if costs is base else f"{median:.2f} ({low:.2f}–{high:.2f})"]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench spools", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--starts", type=int, default=4, help="how often all nodes are replaced; equal processes differ in speed")
    parser.add_argument("--passes", type=int, default=8, choices=range(2, 31), metavar="2..30", help="passes after each start")
    options = parser.parse_args()
    costs: dict[tuple[str, str], list[float]] = {}
    for _ in range(options.starts):
        measure(options.program, options.passes, costs)
    print_header("the node has", *(title for way in WAYS for title in (f"{way}: CPU for each, µs", f"times that with {BASE}")))
    for name in ROWS:
        print_row(name, *(cell for way in WAYS for cell in cells(costs[name, way], costs[BASE, way])))


if __name__ == "__main__":
    main()
