"""Three sites of seven servers: as zones, as one mesh, and as NATS clusters with gateways.

Run by `scripts/bench zones`, in a network namespace of its own. Each site is a further namespace behind a bridge, whose
ports count the bytes, with all headers. Every server has a NATS client that publishes, and subscribes to all messages.
At the end, the uplink of the first site is narrowed, and alerts cross it: alone, then beside a flood of logs.
"""

import argparse
import ctypes
import json
import multiprocessing
import os
import re
import select
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

SITES, SERVERS = range(3), range(7)
PAYLOAD = b"x" * 128
MESSAGE = b"PUB events.t %d\r\n%s\r\n" % (len(PAYLOAD), PAYLOAD)
# Messages per second of each client.
RATE = 10
ALERTS_PER_SECOND = 100
# The narrow uplink with the buffer of a router, and a flood of twice its rate.
UPLINK = "tbf rate 10mbit burst 4kb latency 50ms"
LOG = b"PUB logging.t 1000\r\n%s\r\n" % (b"x" * 1000)
LOGS_PER_SECOND = 2500
# A flood comes after a quiet time, not on a new connection.
QUIET_LOGS_PER_SECOND = 200
FIGURES = {
    "idle_bytes_per_second": "{:,.0f}",
    "bytes_per_message": "{:,.0f}",
    "idle_cores": "{:.3f}",
    "loaded_cores": "{:.3f}",
    "alert_p99_ms": "{:,.1f}",
    "beside_flood_ms": "{:,.1f}",
    "flood_mbit": "{:.1f}",
}
# A figure of zones, the system and figure that it is divided by, and the highest ratio.
GOALS = [
    ("idle_bytes_per_second", "mesh", "idle_bytes_per_second", 0.05),
    ("bytes_per_message", "mesh", "bytes_per_message", 0.16),
    ("bytes_per_message", "nats", "bytes_per_message", 1.3),
    ("loaded_cores", "nats", "loaded_cores", 1.0),
    ("beside_flood_ms", "zones", "alert_p99_ms", 5.0),
]


def run(line: str) -> None:
    subprocess.run(line.split(), check=True)


def start(stack: ExitStack, command: list[str]) -> int:
    """Starts a process that ends with the stack, and returns its id."""
    environment = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}
    process = stack.enter_context(subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL))
    stack.callback(process.kill)
    return process.pid


@contextmanager
def inside(site: int) -> Iterator[None]:
    """Sockets and processes that are created meanwhile belong to the namespace of this process."""
    with open("/proc/self/ns/net") as own, open(f"/proc/{site}/ns/net") as other:
        setns = ctypes.CDLL(None).setns
        if setns(other.fileno(), 0) != 0:
            raise OSError("cannot enter the namespace of a site")
        try:
            yield
        finally:
            setns(own.fileno(), 0)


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


def host(site: int) -> str:
    return f"10.0.0.{site + 1}"


def command(system: str, program: str, folder: Path, site: int, server: int) -> list[str]:
    name, clients, peers = f"s{site}n{server}", f"127.0.0.1:{4200 + server}", f"{host(site)}:{7400 + server}"
    if system == "nats":
        gateways = [{"name": f"s{other}", "url": f"nats://{host(other)}:7500"} for other in SITES]
        settings = {
            "server_name": name,
            "listen": clients,
            "cluster": {"name": f"s{site}", "listen": peers, "routes": [f"nats://{host(site)}:7400"]},
            "gateway": {"name": f"s{site}", "listen": f"{host(site)}:{7500 + server}", "gateways": gateways},
        }
        (folder / name).write_text(json.dumps(settings, indent=1))
        return ["nats-server", "--config", str(folder / name)]
    line = f"start --name {name} --listen {peers} --nats {clients} --http off --seed {host(0)}:7400"
    zone = ["--zone", f"s{site}"] if system == "zones" else []
    return [program, *line.split(), "--data-dir", str(folder / name), *zone]


def counters(processes: list[int]) -> tuple[int, float]:
    """Bytes that have left a site, and CPU seconds of the processes."""
    rows = [line.split(":") for line in Path("/proc/self/net/dev").read_text().splitlines()[2:]]
    sent = sum(int(numbers.split()[0]) for name, numbers in rows if name.strip().startswith("site"))
    clock, seconds = ctypes.c_int(), 0.0
    for process in processes:
        if ctypes.CDLL(None).clock_getcpuclockid(process, ctypes.byref(clock)) != 0:
            raise OSError("a server has ended")
        seconds += time.clock_gettime(clock.value)
    return sent, seconds


def connect(stack: ExitStack, site: int, server: int, subject: str | None) -> socket.socket:
    with inside(site):
        client = stack.enter_context(socket.create_connection(("127.0.0.1", 4200 + server)))
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(b'CONNECT {"verbose":false}\r\n' + (f"SUB {subject} 1\r\n".encode() if subject else b""))
    return client


def read(clients: list[socket.socket], until: float) -> int:
    """Reads until that time, and returns the number of bytes of payloads."""
    received = 0
    while (left := until - time.monotonic()) > 0:
        for client in select.select(clients, [], [], left)[0]:
            data = client.recv(1 << 20)
            received += data.count(b"x")
            if b"PING\r\n" in data:
                client.sendall(b"PONG\r\n")
    return received


def flood(publisher: socket.socket, subscriber: socket.socket) -> None:
    begin = time.monotonic()
    for step in range(1 << 30):
        publisher.sendall(LOG * (LOGS_PER_SECOND // 100))
        read([subscriber], begin + step / 100)


def alert_p99(publisher: socket.socket, subscriber: socket.socket, seconds: int) -> float:
    """In milliseconds. An alert that is 30 s overdue at the end counts with the time that it has had."""
    count, begin, unread = seconds * ALERTS_PER_SECOND, time.monotonic(), b""
    sent: list[float] = []
    arrived: dict[int, float] = {}
    tag = b"%d" % time.monotonic_ns()
    while len(arrived) < count and (now := time.monotonic()) < begin + seconds + 30:
        due = begin + len(sent) / ALERTS_PER_SECOND if len(sent) < count else now + 1
        if now >= due:
            text = b"%s-%d." % (tag, len(sent))
            sent.append(now)
            publisher.sendall(b"PUB alerts.t %d\r\n%s\r\n" % (len(text), text))
        elif select.select([subscriber], [], [], due - now)[0]:
            lines, _, unread = (unread + subscriber.recv(1 << 20)).rpartition(b"\n")
            arrived.update((int(number), time.monotonic()) for number in re.findall(tag + rb"-(\d+)\.", lines))
            if b"PING" in lines:
                subscriber.sendall(b"PONG\r\n")
    took = [arrived.get(number, time.monotonic()) - at for number, at in enumerate(sent)]
    return statistics.quantiles(took, n=100)[-1] * 1000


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
    print("| |", " | ".join(figure.replace("_", " ") for figure in FIGURES), "|\n|" + " --- |" * (len(FIGURES) + 1))
    for system, figures in medians.items():
        print(f"| {system} |", " | ".join(FIGURES[name].format(value) for name, value in figures.items()), "|")
    print()
    for figure, other, divisor, goal in GOALS:
        if "zones" in medians and other in medians:
            ratio = medians["zones"][figure] / medians[other][divisor]
            print(f"- {figure}: {ratio:.3f} of {other}'s {divisor}; goal {goal}: {'met' if ratio <= goal else 'missed'}")
    for system, figures in medians.items():
        print(json.dumps({"benchmark": "zones", "system": system, **figures}))


if __name__ == "__main__":
    main()
