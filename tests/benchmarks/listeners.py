"""What programs get from three running nodes, beside three NATS servers, in turns.

NATS runs twice: plain, and on equal terms, with TLS between its servers and a sync before each answer.
Run by `scripts/bench listeners`, in a network namespace of its own. All get the same client, `tests/benchmarks/load`.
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
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from sites import processor_seconds

OURS, PLAIN, EQUAL = "Bellwether", "plain NATS", "equal NATS"
NETWORKS = {OURS: "127.0.1", PLAIN: "127.0.2", EQUAL: "127.0.3"}
SERVERS = (1, 2, 3)
# Publishes over HTTP at one node, to a subscriber at another.
ACROSS = [f"{kind}-to-{form}" for kind in ("single", "batch") for form in ("ndjson", "sse", "websocket")]
WEB_MODES = ("http", "websocket", *ACROSS)
Figures = dict[str, float]
# The figures of each pass, by system.
Passes = dict[str, list[Figures]]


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


@dataclass
class Cluster:
    network: str
    processes: list[int]
    # The server that leads a stream, by subject. Its clients connect there: NATS chooses any server, and is slower when appends
    # have to travel.
    leaders: dict[str, int] = field(default_factory=dict)


ROWS = {
    "128B": Row("stream", "orders.new", other=2),
    "128B-same-node": Row("stream", "orders.new", other=1),
    "1KiB": Row("stream", "orders.new", size=1024, other=2),
    "16KiB": Row("stream", "orders.new", size=16384, other=2),
    "100-subscribers": Row("stream", "orders.new", clients=100, other=2),
    "request-1": Row("request", "time.now", other=2),
    "request-same-node": Row("request", "time.now", other=1),
    "request-beside-flood": Row("request", "time.now", other=2, is_flooded=True),
    "request-64": Row("request", "time.now", clients=64, other=2),
    "stored-1": Row("request", "r1.a"),
    "stored-256": Row("request", "r1.a", clients=256),
    "stored-pipelined": Row("pipeline", "r1.a"),
    "replicas-1": Row("request", "r3.a"),
    "replicas-256": Row("request", "r3.a", clients=256),
    "replicas-pipelined": Row("pipeline", "r3.a"),
    "http": Row("http", "orders:new"),
    "http-beside-flood": Row("http", "orders:new", is_flooded=True),
    "websocket": Row("websocket", "orders:new"),
    "websocket-beside-flood": Row("websocket", "orders:new", is_flooded=True),
    **{mode: Row(mode, "orders:new", other=2) for mode in ACROSS},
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


def write_equal_terms(folder: str) -> None:
    """Writes `equal.conf`, and the one certificate with which the servers authenticate each other."""
    certificate, key = f"{folder}/certificate.pem", f"{folder}/key.pem"
    names = ",".join(f"IP:{NETWORKS[EQUAL]}.{number}" for number in SERVERS)
    command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=bench", "-addext", f"subjectAltName={names}"]
    subprocess.run([*command, "-out", certificate, "-keyout", key], check=True, capture_output=True)
    tls = {"cert_file": certificate, "ca_file": certificate, "key_file": key}
    Path(folder, "equal.conf").write_text(json.dumps({"jetstream": {"sync_interval": "always"}, "cluster": {"tls": tls}}, indent=2))


def server_command(system: str, number: int, program: str, folder: str) -> list[str]:
    network = NETWORKS[system]
    host, name, data = f"{network}.{number}", f"n{number}", f"{folder}/{network}.{number}"
    if system == OURS:
        listeners = ["--listen", f"{host}:7400", "--http", f"{host}:7480", "--nats", f"{host}:4222"]
        return [program, "start", "--name", name, "--data-dir", data, "--seed", f"{network}.1:7400", *listeners]
    routes = ",".join(f"nats://{network}.{other}:6222" for other in SERVERS)
    cluster = ["--cluster_name", "c", "--cluster", f"nats://{host}:6222", "--routes", routes]
    terms = ["--config", f"{folder}/equal.conf"] if system == EQUAL else []
    return ["nats-server", *terms, "--addr", host, "--name", name, "--jetstream", "--store_dir", data, *cluster]


def connect(host: str, operations: str, seconds: float = 60) -> socket.socket:
    """Sends the first operations of a client, which waits up to `seconds` for each read."""
    connection = socket.create_connection((host, 4222), seconds)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(f'CONNECT {{"verbose":false}}\r\n{operations}'.encode())
    return connection


def ask(host: str, subject: str, payload: str, seconds: float) -> bytes:
    """The reply, which is a line of JSON."""
    request = f"SUB _INBOX.ask 1\r\nPUB {subject} _INBOX.ask {len(payload)}\r\n{payload}\r\n"
    with connect(host, request, seconds) as connection, connection.makefile("rb") as lines:
        for line in lines:
            if line.startswith(b"{"):
                return line
    raise ConnectionError(f"{host} has closed the connection")


def create_stream_with(network: str, config: Mapping[str, object]) -> int:
    """Tries until the servers have found each other, and returns the number of the stream's leader."""
    for _ in range(60):
        with suppress(OSError):
            reply = ask(f"{network}.1", f"$JS.API.STREAM.CREATE.{config['name']}", json.dumps({"num_replicas": 1, **config}), 1)
            if leader := re.search(rb'"leader":"n(\d)"', reply):
                return int(leader[1])
        time.sleep(0.5)
    raise SystemExit(f"{network}.1 does not create the stream {config}")


def create_stream(cluster: Cluster, replicas: int) -> None:
    config = {"name": f"R{replicas}", "subjects": [f"r{replicas}.*"], "num_replicas": replicas}
    cluster.leaders[f"r{replicas}.a"] = create_stream_with(cluster.network, config)


def sleeps(processes: list[int]) -> dict[Path, int]:
    """How often each thread has gone to sleep. Not as a sum, which would fall when an idle thread ends."""
    counts = {}
    for thread in (thread for process in processes for thread in Path(f"/proc/{process}/task").iterdir()):
        with suppress(FileNotFoundError, ProcessLookupError):
            counts[thread] = int((thread / "status").read_text().partition("\nvoluntary_ctxt_switches:")[2].split()[0])
    return counts


def measure(load: str, cluster: Cluster, row: Row, seconds: float) -> Figures:
    port = 7480 if row.mode in WEB_MODES else 4222
    hosts = [f"{cluster.network}.{number}" for number in (cluster.leaders.get(row.subject, 1), row.other) if number]
    command = [load, row.mode, str(seconds), str(row.size), str(row.clients), row.subject, *(f"{host}:{port}" for host in hosts)]
    # No system's sync pays for what another has left unwritten.
    os.sync()
    with ExitStack() as stack:
        if row.is_flooded:
            stack.enter_context(running([load, "flood", "600", "256", "1", "logging.logs.shop", f"{cluster.network}.1:4222"]))
        client = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        assert client.stdout
        # Connecting is not counted.
        client.stdout.readline()
        cpu_before, sleeps_before = processor_seconds(cluster.processes), sleeps(cluster.processes)
        if not (result := client.stdout.readline()):
            raise SystemExit(f"`{' '.join(command)}` has failed")
        figures: Figures = json.loads(result)
        cpu = processor_seconds(cluster.processes) - cpu_before
        slept = sum(count - sleeps_before.get(thread, 0) for thread, count in sleeps(cluster.processes).items())
    if row.subject in cluster.leaders:
        # This append is answered after the appends that the clients have left behind, which would slow down the next turn.
        ask(hosts[0], row.subject, "last", 120)
    count = max(figures["count"], 1)
    return figures | {"cpu_us": cpu * 1e6 / count, "sleeps": slept / count, "cores": cpu / figures["seconds"]}


def percent_of_core(cluster: Cluster, rate: int, seconds: float) -> float:
    """What the servers use together while `rate` messages a second go from the first to a subscriber at the second."""
    with connect(f"{cluster.network}.1", "") as publisher, connect(f"{cluster.network}.2", "SUB orders.new 1\r\n") as subscriber:
        # For the subscription to reach the first server.
        time.sleep(0.3)
        began, before = time.monotonic(), processor_seconds(cluster.processes)
        for sent in range(int(rate * seconds)):
            time.sleep(max(began + sent / rate - time.monotonic(), 0))
            publisher.sendall(b"PUB orders.new 128\r\n" + b"x" * 128 + b"\r\n")
            subscriber.recv(1 << 16)
        time.sleep(max(began + seconds - time.monotonic(), 0))
        return 100 * (processor_seconds(cluster.processes) - before) / (time.monotonic() - began)


def medians(passes: Passes, key: str, form: str) -> str:
    return " / ".join(format(statistics.median(figures[key] for figures in of_system), form) for of_system in passes.values())


def rate_cells(passes: Passes) -> list[str]:
    cells = [medians(passes, "rate", ",.0f")]
    for system in (PLAIN, EQUAL):
        ratios = sorted(ours["rate"] / max(theirs["rate"], 1) for ours, theirs in zip(passes[OURS], passes.get(system, [])))
        cells.append(f"{statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})" if ratios else "")
    return cells


def cost_cells(row: Row, passes: Passes) -> list[str]:
    forms = {"cpu_us": ",.1f", "sleeps": ".3f" if row.mode == "stream" else ".2f", "cores": ".1f"}
    # Beside a flood, the costs would be the flood's.
    costs = ["" if row.is_flooded else medians(passes, key, form) for key, form in forms.items()]
    return costs + ["" if row.mode in ("stream", *ACROSS) else medians(passes, key, ",.0f") for key in ("p50_us", "p99_us")]


def print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def print_header(*cells: str) -> None:
    print()
    print_row(*cells)
    print_row(*["---"] * len(cells))


def compare(load: str, clusters: dict[str, Cluster], names: list[str], passes: int, seconds: float) -> None:
    print_header("row", f"per second: {' / '.join(clusters)}", f"÷ {PLAIN}", f"÷ {EQUAL}")
    results: dict[str, Passes] = {}
    for name in names:
        row, results[name] = ROWS[name], {}
        for system in ([OURS] if row.mode in WEB_MODES else list(clusters)) * passes:
            results[name].setdefault(system, []).append(measure(load, clusters[system], row, seconds))
        print_row(f"`{name}`", *rate_cells(results[name]))
    print_header("row", "CPU for each, µs", "sleeps for each", "cores used", "median wait, µs", "p99, µs")
    for name in names:
        print_row(f"`{name}`", *cost_cells(ROWS[name], results[name]))


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench listeners", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("load")
    parser.add_argument("--passes", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--only", nargs="*", choices=ROWS, default=list(ROWS), metavar="ROW")
    parser.add_argument("--light", type=float, metavar="SECONDS", help="also measure the CPU when idle, and at 1,000 messages/s")
    options = parser.parse_args()
    secret = subprocess.check_output([options.program, "secret", "new"], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="bench-", dir=".") as folder, ExitStack() as stack:
        write_equal_terms(folder)
        clusters: dict[str, Cluster] = {}
        for system, network in NETWORKS.items():
            commands = [server_command(system, number, options.program, folder) for number in SERVERS]
            clusters[system] = Cluster(network, [stack.enter_context(running(command, SECRET_KEY_BASE=secret)) for command in commands])
        for cluster in clusters.values():
            for replicas in (3, 1):
                create_stream(cluster, replicas)
        if options.only:
            compare(options.load, clusters, options.only, options.passes, options.seconds)
        if options.light:
            print_header("% of a core, for three servers", *clusters)
            # Idle comes last, when the work that the floods have left is done.
            for name, rate in (("1,000 messages/s", 1000), ("idle", 0)):
                print_row(name, *(f"{percent_of_core(cluster, rate, options.light):.1f}" for cluster in clusters.values()))


if __name__ == "__main__":
    main()
