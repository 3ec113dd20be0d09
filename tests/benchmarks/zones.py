"""Three sites of seven servers: as zones, as one mesh, and as NATS clusters with gateways.

Run by `scripts/bench zones`, in a network namespace of its own. Each site is a further namespace behind a bridge, whose
ports count the bytes, with all headers. Every server has a NATS client that publishes, and subscribes to all messages.
At the end, the uplink of the first site is narrowed, and alerts cross it: alone, then beside a flood of logs.
"""

import argparse
import json
import multiprocessing
import os
import shutil
import socket
import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from sites import (
    SITES,
    alert_p99,
    command,
    connect,
    host,
    inside,
    processor_seconds,
    read,
    run,
    start,
)

SERVERS = range(7)
PAYLOAD = b"x" * 128
MESSAGE = b"PUB events.t %d\r\n%s\r\n" % (len(PAYLOAD), PAYLOAD)
# Messages per second of each client.
RATE = 10
# The narrow uplink with the buffer of a router, and a flood of twice its rate.
UPLINK = "tbf rate 10mbit burst 4kb latency 50ms"
LOG = b"PUB logging.t 1000\r\n%s\r\n" % (b"x" * 1000)
LOGS_PER_SECOND = 2500
# A flood comes after a quiet time, not on a new connection.
QUIET_LOGS_PER_SECOND = 200
# Each figure with its words and its format.
FIGURES = {
    "idle_bytes_per_second": ("idle: bytes a second", "{:,.0f}"),
    "bytes_per_message": ("bytes for each message", "{:,.0f}"),
    "idle_cores": ("idle: cores used", "{:.3f}"),
    "loaded_cores": ("under load: cores used", "{:.3f}"),
    "alert_p99_ms": ("delay of an alert, p99, ms", "{:,.1f}"),
    "beside_flood_ms": ("the same beside a flood, ms", "{:,.1f}"),
    "flood_mbit": ("the flood, Mbit/s", "{:.1f}"),
}
# A figure of zones, and the system and figure that it is divided by.
RATIOS = [
    ("idle_bytes_per_second", "mesh", "idle_bytes_per_second"),
    ("bytes_per_message", "mesh", "bytes_per_message"),
    ("bytes_per_message", "nats", "bytes_per_message"),
    ("loaded_cores", "nats", "loaded_cores"),
    ("beside_flood_ms", "zones", "alert_p99_ms"),
]


def create_sites(stack: ExitStack) -> list[int]:
    run("ip link add name between up type bridge")
    sites = [start(stack, ["unshare", "--net", "sleep", "infinity"]) for _ in SITES]
    for number, site in enumerate(sites):
        while os.readlink(f"/proc/{site}/ns/net") == os.readlink("/proc/self/ns/net"):
            time.sleep(0.01)
        run(f"ip link add name site{number} up master between type veth peer name uplink netns {site}")
        with inside(site):
            run(f"ip address add {host(number)}/24 dev uplink")
            run("ip link set uplink up")
            run("ip link set lo up")
    return sites


def counters(processes: list[int]) -> tuple[int, float]:
    """Bytes that have left a site, and CPU seconds of the processes."""
    rows = [line.split(":") for line in Path("/proc/self/net/dev").read_text().splitlines()[2:]]
    sent = sum(int(numbers.split()[0]) for name, numbers in rows if name.strip().startswith("site"))
    return sent, processor_seconds(processes)


def flood(publisher: socket.socket, subscriber: socket.socket) -> None:
    begin = time.monotonic()
    for step in range(1 << 30):
        publisher.sendall(LOG * (LOGS_PER_SECOND // 100))
        read([subscriber], begin + step / 100)


def measure_alerts(stack: ExitStack, sites: list[int], seconds: int) -> list[float]:
    """The 99th percentile of alerts alone, and beside the flood from its start; and the Mbit/s on the uplink then."""
    alerts = connect(stack, sites[0], 1, None), connect(stack, sites[1], 2, "alerts.t")
    logs = connect(stack, sites[0], 3, None), connect(stack, sites[1], 4, "logging.t")
    with inside(sites[0]):
        run(f"tc qdisc add dev uplink root {UPLINK}")
    try:
        for _ in range(2 * QUIET_LOGS_PER_SECOND):
            logs[0].sendall(LOG)
            read([logs[1]], time.monotonic() + 1 / QUIET_LOGS_PER_SECOND)
        alone = alert_p99(*alerts, seconds)
        flooding = multiprocessing.get_context("fork").Process(target=flood, args=logs)
        flooding.start()
        stack.callback(flooding.kill)
        before, begin = counters([])[0], time.monotonic()
        beside = alert_p99(*alerts, seconds)
        return [alone, beside, (counters([])[0] - before) * 8e-6 / (time.monotonic() - begin)]
    finally:
        with inside(sites[0]):
            run("tc qdisc delete dev uplink root")


def measure(system: str, program: str, sites: list[int], seconds: int) -> list[float]:
    """Returns the FIGURES."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        processes: list[int] = []
        for number, site in enumerate(sites):
            with inside(site):
                processes += [start(stack, command(system, program, folder, number, server)) for server in SERVERS]
        time.sleep(seconds)
        clients = [connect(stack, site, server, "events.t") for site in sites for server in SERVERS]
        read(clients, time.monotonic() + seconds)
        before = counters(processes)
        read(clients, time.monotonic() + seconds)
        idle, begin, received = counters(processes), time.monotonic(), 0
        messages = seconds * RATE * len(clients)
        for number in range(messages):
            clients[number % len(clients)].sendall(MESSAGE)
            received += read(clients, begin + seconds * (number + 1) / messages)
        expected = messages * len(clients) * len(PAYLOAD)
        while received < expected and time.monotonic() < begin + seconds + 60:
            received += read(clients, time.monotonic() + 0.05)
        loaded, took = counters(processes), time.monotonic() - begin
        if received != expected:
            raise SystemExit(f"{system}: {received} of {expected} bytes were delivered")
        idle_rate = (idle[0] - before[0]) / seconds
        per_message = (loaded[0] - idle[0] - idle_rate * took) / messages
        cores = [(idle[1] - before[1]) / seconds, (loaded[1] - idle[1]) / took]
        return [idle_rate, per_message, *cores, *measure_alerts(stack, sites, seconds)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--passes", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=10, help="length of each of the six phases of a pass")
    parser.add_argument("--only", default="zones,mesh,nats" if shutil.which("nats-server") else "zones,mesh")
    arguments = parser.parse_args()
    passes: dict[str, list[list[float]]] = {system: [] for system in arguments.only.split(",")}
    with ExitStack() as stack:
        sites = create_sites(stack)
        for _ in range(arguments.passes):
            for system, results in passes.items():
                results.append(measure(system, arguments.program, sites, arguments.seconds))
    medians = {system: dict(zip(FIGURES, map(statistics.median, zip(*results)))) for system, results in passes.items()}
    print("| |", " | ".join(words for words, _ in FIGURES.values()), "|\n|" + " --- |" * (len(FIGURES) + 1))
    for system, figures in medians.items():
        print(f"| {system} |", " | ".join(FIGURES[name][1].format(value) for name, value in figures.items()), "|")
    print()
    for figure, other, divisor in RATIOS:
        if "zones" in medians and other in medians:
            ratio = medians["zones"][figure] / medians[other][divisor]
            print(f"- {figure}: {ratio:.3f} of {other}'s {divisor}")
    for system, figures in medians.items():
        print(json.dumps({"benchmark": "zones", "system": system, **figures}))


if __name__ == "__main__":
    main()
