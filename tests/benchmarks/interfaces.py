"""Each feature through each interface, with small and large messages, beside the client of NATS for that language at equal NATS.

Run by `scripts/bench interfaces`, in a network namespace of its own.
"""

import argparse
import json
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path

import by_commands
import by_http
from client_packages import NODE_JS, rate, servers
from listeners import (
    EQUAL,
    NETWORKS,
    OURS,
    ask,
    connect,
    create_stream_with,
    print_header,
    print_row,
)
from work_order import Order

HERE = Path(__file__).parent
SMALL = 300
LARGE = 40_000
# How many small and large messages a turn has. The commands that start a process for each have `STARTS`.
COUNTS = {
    "publish": (3000, 1000),
    "subscribe": (50_000, 2000),
    "request": (1000, 500),
    "append": (1000, 300),
    "read": (20_000, 1000),
    "put": (1000, 300),
    "get": (2000, 1000),
    "jobs": (20_000, 1000),
    "search": (100_000,),
}
STARTS = 50
# The ways and tasks of the programs of `bus.py` and `javascript.py`.
IN_RUST = {"publish": ("publish", 1), "subscribe": ("send", 1), "request": ("request", 1)}
IN_JAVASCRIPT = {"publish": ("publish", 1), "subscribe": ("publish", 64), "request": ("request", 1)}
IN_ELIXIR = ("publish", "subscribe")
# NATS does not confirm a publish, and has no search.
WITHOUT_PEER = ("publish", "search")
RARE_TEXT = "deadlock"
# Seconds in which the nodes write, copy and pack the logs.
PACKED_WITHIN = 5


def text_of(size: int) -> str:
    """A line of varied text. JSON has to escape its quotation marks."""
    return "".join(f'order {number * 7919} of "shop {number % 97}" is shipped; ' for number in range(size // 20))[:size]


class Bench:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        # The host that leads a stream, by system and name.
        self.leaders: dict[tuple[str, str], str] = {}
        self.groups = count()

    def prepare(self) -> None:
        for system in (OURS, EQUAL):
            for size, messages in zip((SMALL, LARGE), COUNTS["read"]):
                self.create(system, f"new{size}")
                self.fill(self.create(system, f"past{size}"), f"events.past{size}.new", size, messages)
            bucket = {"name": "KV_settings", "subjects": ["$KV.settings.>"], "max_msgs_per_subject": 1, "allow_direct": True}
            self.leaders[system, "settings"] = f"{NETWORKS[system]}.{create_stream_with(NETWORKS[system], bucket)}"

    def publish_logs(self) -> None:
        lines = [(f"order {number * 7919} is shipped; " * 20)[:SMALL] for number in range(COUNTS["search"][0] - 1)]
        logs = "\n".join([f"{RARE_TEXT} in the database", *lines])
        by_commands.run(self.order(OURS, "search", SMALL), "pub", "logging", "syslog:n1", "--lines=-", lines=logs)
        time.sleep(PACKED_WITHIN)

    def create(self, system: str, name: str) -> str:
        leader = create_stream_with(NETWORKS[system], {"name": name, "subjects": [f"events.{name}.*"]})
        return self.leaders.setdefault((system, name), f"{NETWORKS[system]}.{leader}")

    @staticmethod
    def fill(host: str, subject: str, size: int, messages: int) -> None:
        message = f"PUB {subject} _INBOX.fill {size}\r\n{text_of(size)}\r\n".encode()
        with connect(host, "SUB _INBOX.fill 1\r\n") as connection, connection.makefile("rb") as lines:
            answers = (line for line in lines if line.startswith(b"{"))
            for _ in range(0, messages, 100):
                connection.sendall(message * 100)
                by_http.take(answers, 100)

    def order(self, system: str, way: str, size: int) -> Order:
        """For jobs, it also creates a work group that has all of them to do."""
        names = {"append": f"new{size}", "read": f"past{size}", "jobs": f"past{size}", "put": "settings", "get": "settings"}
        name = names.get(way, RARE_TEXT)
        host = self.leaders.get((system, name), f"{NETWORKS[system]}.1")
        if way == "get":
            ask(host, "$KV.settings.key", text_of(size), 10)
        if way == "jobs":
            stream = name
            name = f"{stream}-{next(self.groups)}"
            if system == OURS:
                by_http.Node(host).call("PUT", f"/v1/groups/{name}", json.dumps({"stream": stream, "begin": "earliest"}))
            else:
                consumer = {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"}}
                ask(host, f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{name}", json.dumps(consumer), 10)
        return Order(self.options.program, host, f"{NETWORKS[system]}.2", name, text_of(size), COUNTS[way][size == LARGE])

    def by_package(self, language: str, way: str, size: int, system: str) -> float:
        address = "http://{}:7480" if system == OURS else "{}:4222"
        if way in IN_RUST:
            programs = {
                "Rust": ([f"{self.options.programs}/bus-load"], [*IN_RUST[way], size, 1]),
                "JavaScript": ([*NODE_JS, str(HERE / "javascript.mjs")], [*IN_JAVASCRIPT[way], size]),
                "Elixir": (["elixir", str(HERE / "elixir.exs"), self.options.elixir], [way, size]),
            }
            load, row = programs[language]
            return rate(load, address.format(f"{NETWORKS[system]}.{{}}"), row, self.options.seconds)
        order = self.order(system, way, size)
        load = [f"{self.options.programs}/stored-load"] if language == "Rust" else [*NODE_JS, str(HERE / "stored.mjs")]
        arguments = [address.format(order.host), way, order.name, order.payload, str(order.count), str(order.capacity)]
        return float(subprocess.check_output([*load, *arguments], timeout=120))

    def by_function(self, ways: Mapping[str, Callable[[Order], None]], way: str, size: int) -> float:
        order = self.order(OURS, way, size)
        if ways is by_commands.WAYS and way in by_commands.STARTING:
            order = replace(order, count=STARTS)
        began = time.perf_counter()
        ways[way](order)
        return order.count / (time.perf_counter() - began)

    def cell(self, *systems: Callable[[], float]) -> str:
        """Our median rate and, if there is a peer, the ratio to its rate. The two take turns."""
        rates: list[list[float]] = [[] for _ in systems]
        for _ in range(self.options.passes):
            for system, measured in zip(systems, rates):
                # No system's sync pays for what another has left unwritten.
                os.sync()
                measured.append(system())
        ours, *peers = map(statistics.median, rates)
        return f"{ours:,.0f}" + "".join(f" = {ours / peer:.2f}×" for peer in peers)

    def cells(self, way: str, size: int) -> list[str]:
        systems = [OURS] if way in WITHOUT_PEER else [OURS, EQUAL]
        cells = [self.cell(*(partial(self.by_package, language, way, size, system) for system in systems)) for language in ("Rust", "JavaScript")]
        cells.append(self.cell(partial(self.by_package, "Elixir", way, size, OURS)) if way in IN_ELIXIR else "")
        return cells + [self.cell(partial(self.by_function, ways, way, size)) for ways in (by_http.WAYS, by_commands.WAYS)]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench interfaces", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("programs", help="the folder with bus-load and stored-load")
    parser.add_argument("elixir", help="the folder with the compiled modules of the Elixir package")
    parser.add_argument("--passes", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.5)
    parser.add_argument("--only", nargs="*", choices=COUNTS, default=list(COUNTS), metavar="WAY")
    options = parser.parse_args()
    with servers(options.program, EQUAL):
        bench = Bench(options)
        bench.prepare()
        print_header("per second", "bytes", "Rust", "JavaScript", "Elixir", "HTTP", "commands")
        for way in options.only:
            if way == "search":
                bench.publish_logs()
            for size, _ in zip((SMALL, LARGE), COUNTS[way]):
                print_row(way, f"{size:,}", *bench.cells(way, size))


if __name__ == "__main__":
    main()
