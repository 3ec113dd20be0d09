"""What programs get from three running nodes, beside three NATS servers, in turns.

Run by `scripts/bench listeners`, in a network namespace of its own. Both get the same client, `tests/benchmarks/load`.
"""

import argparse
import json
import os
import re
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

NETWORKS = {"Bellwether": "127.0.1", "NATS": "127.0.2"}
Figures = dict[str, float]


@dataclass(frozen=True)
class Row:
    mode: str
    subject: str
    clients: int = 1
    size: int = 128
    # The server of the subscribers, or of the service. The publisher is at the first, or at its stream's leader.
    other: int | None = None
    # Whether another client floods the first server with logs.
    is_flooded: bool = False


# The server that leads a stream, by system and subject. Its clients connect there: NATS chooses any server, and is slower when
# appends have to travel.
LEADERS: dict[tuple[str, str], int] = {}

ROWS = {
    "128B": Row("stream", "orders.new", other=2),
    "128B-same-node": Row("stream", "orders.new", other=1),
    "1KiB": Row("stream", "orders.new", size=1024, other=2),
    "16KiB": Row("stream", "orders.new", size=16384, other=2),
    "100-subscribers": Row("stream", "orders.new", clients=100, other=2),
    "request-1": Row("request", "time.now", other=2),
    "request-beside-flood": Row("request", "time.now", other=2, is_flooded=True),
    "request-64": Row("request", "time.now", clients=64, other=2),
    "stored-256": Row("request", "r1.a", clients=256),
    "stored-pipelined": Row("pipeline", "r1.a"),
    "replicas-1": Row("request", "r3.a"),
    "replicas-256": Row("request", "r3.a", clients=256),
    "replicas-pipelined": Row("pipeline", "r3.a"),
    "http": Row("http", "orders:new"),
    "http-beside-flood": Row("http", "orders:new", is_flooded=True),
    "websocket": Row("websocket", "orders:new"),
    "websocket-beside-flood": Row("websocket", "orders:new", is_flooded=True),
}


@contextmanager
def running(command: list[str], **variables: str) -> Iterator[int]:
    """Yields the id of the process, and kills it afterwards."""
    quiet = subprocess.DEVNULL
    kept = {name: value for name, value in os.environ.items() if name in ("PATH", "SHA256_KERNEL")}
    with subprocess.Popen(command, env=kept | variables, stdout=quiet, stderr=quiet) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def server_command(system: str, number: int, program: str, folder: str) -> list[str]:
    network = NETWORKS[system]
    host, name, data = f"{network}.{number}", f"n{number}", f"{folder}/{system}{number}"
    if system == "NATS":
        routes = ",".join(f"nats://{network}.{other}:6222" for other in (1, 2, 3))
        cluster = ["--cluster_name", "c", "--cluster", f"nats://{host}:6222", "--routes", routes]
        return ["nats-server", "--addr", host, "--name", name, "--jetstream", "--store_dir", data, *cluster]
    listeners = ["--listen", f"{host}:7400", "--http", f"{host}:7480", "--nats", f"{host}:4222"]
    return [program, "start", "--name", name, "--data-dir", data, "--seed", f"{network}.1:7400", *listeners]


def create_stream(system: str, replicas: int) -> None:
    """Tries until the servers have found each other, and notes the stream's leader."""
    config = json.dumps({"name": f"R{replicas}", "subjects": [f"r{replicas}.*"], "num_replicas": replicas})
    request = f"CONNECT {{}}\r\nSUB in 1\r\nPUB $JS.API.STREAM.CREATE.R{replicas} in {len(config)}\r\n{config}\r\n"
    for _ in range(60):
        time.sleep(0.5)
        with socket.create_connection((f"{NETWORKS[system]}.1", 4222)) as connection:
            connection.sendall(request.encode())
            time.sleep(0.3)
            if leader := re.search(rb'"leader":"n(\d)"', connection.recv(1 << 16)):
                LEADERS[system, f"r{replicas}.a"] = int(leader[1])
                return
    raise SystemExit(f"{system} does not create a stream with {replicas} replicas")


def processor_seconds(servers: list[int]) -> float:
    fields = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in servers)
    return sum(int(field[11]) + int(field[12]) for field in fields) / os.sysconf("SC_CLK_TCK")


def measure(load: str, system: str, servers: list[int], row: Row, seconds: float) -> Figures:
    network = NETWORKS[system]
    port = 7480 if row.mode in ("http", "websocket") else 4222
    first = LEADERS.get((system, row.subject), 1)
    addresses = [f"{network}.{number}:{port}" for number in (first, row.other) if number]
    with ExitStack() as stack:
        if row.is_flooded:
            stack.enter_context(running([load, "flood", "600", "256", "1", "logging.logs.shop", f"{network}.1:4222"]))
        before = processor_seconds(servers)
        command = [load, row.mode, str(seconds), str(row.size), str(row.clients), row.subject, *addresses]
        figures: Figures = json.loads(subprocess.check_output(command))
        return figures | {"cpu_us": (processor_seconds(servers) - before) * 1e6 / max(figures["count"], 1)}


def report(name: str, row: Row, passes: dict[str, list[Figures]]) -> str:
    def medians(key: str, form: str) -> str:
        return " / ".join(format(statistics.median(one[key] for one in all_), form) for all_ in passes.values())

    ratios = sorted(ours["rate"] / max(theirs["rate"], 1) for ours, theirs in zip(passes["Bellwether"], passes.get("NATS", [])))
    ratio = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})" if ratios else ""
    cpu = "" if row.is_flooded else medians("cpu_us", ".1f")
    waits = " | ".join("" if row.mode == "stream" else medians(key, ",.0f") for key in ("p50_us", "p99_us"))
    return f"| `{name}` | {medians('rate', ',.0f')} | {ratio} | {cpu} | {waits} |"


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench listeners", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("load")
    parser.add_argument("--passes", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--only", nargs="+", choices=ROWS, default=list(ROWS), metavar="ROW")
    options = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    secret = subprocess.check_output([options.program, "secret", "new"], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="bench-", dir=".") as folder, ExitStack() as stack:
        servers: dict[str, list[int]] = {}
        for system in NETWORKS:
            commands = [server_command(system, number, options.program, folder) for number in (1, 2, 3)]
            servers[system] = [stack.enter_context(running(command, SECRET_KEY_BASE=secret)) for command in commands]
            for replicas in (3, 1):
                create_stream(system, replicas)
        print("| row | per second, Bellwether / NATS | ratio | CPU for each, µs | median wait, µs | p99, µs |")
        print("| --- | --- | --- | --- | --- | --- |")
        for name in options.only:
            row = ROWS[name]
            systems = ["Bellwether"] if row.mode in ("http", "websocket") else list(NETWORKS)
            passes: dict[str, list[Figures]] = {system: [] for system in systems}
            for system in systems * options.passes:
                passes[system].append(measure(options.load, system, servers[system], row, options.seconds))
            print(report(name, row, passes), flush=True)


if __name__ == "__main__":
    main()
