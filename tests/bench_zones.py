"""Bytes between three sites of seven servers: as zones, as one mesh, and as NATS clusters with gateways.

Run by `scripts/bench zones`, in a network namespace of its own. Each site is a further namespace behind a bridge, whose
ports count the bytes, with all headers. Every server has a NATS client that publishes, and subscribes to all messages.
"""

import argparse
import ctypes
import json
import os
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
FIGURES = ["idle_bytes_per_second", "bytes_per_message", "idle_cores", "loaded_cores"]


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
    ticks = sum(int(n) for process in processes for n in Path(f"/proc/{process}/stat").read_text().split()[13:15])
    return sent, ticks / os.sysconf("SC_CLK_TCK")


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


def measure(system: str, program: str, sites: list[int], seconds: int) -> list[float]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        processes: list[int] = []
        clients: list[socket.socket] = []
        for number, site in enumerate(sites):
            with inside(site):
                processes += [start(stack, command(system, program, folder, number, server)) for server in SERVERS]
        time.sleep(seconds)
        for site in sites:
            with inside(site):
                clients += [stack.enter_context(socket.create_connection(("127.0.0.1", 4200 + n))) for n in SERVERS]
        for client in clients:
            client.sendall(b'CONNECT {"verbose":false}\r\nSUB events.t 1\r\n')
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
        return [idle_rate, per_message, (idle[1] - before[1]) / seconds, (loaded[1] - idle[1]) / took]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--passes", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=10, help="length of each of the four phases of a pass")
    parser.add_argument("--only", default="zones,mesh,nats" if shutil.which("nats-server") else "zones,mesh")
    arguments = parser.parse_args()
    passes: dict[str, list[list[float]]] = {system: [] for system in arguments.only.split(",")}
    with ExitStack() as stack:
        sites = create_sites(stack)
        for _ in range(arguments.passes):
            for system, results in passes.items():
                results.append(measure(system, arguments.program, sites, arguments.seconds))
    medians = {system: [statistics.median(figure) for figure in zip(*results)] for system, results in passes.items()}
    print("| |", " | ".join(figure.replace("_", " ") for figure in FIGURES), "|\n|" + " --- |" * 5)
    for system, figures in medians.items():
        print(f"| {system} |", "{:,.0f} | {:,.0f} | {:.2f} | {:.2f} |".format(*figures))
    print()
    for other, index, goal in [("mesh", 0, 0.05), ("mesh", 1, 0.16), ("nats", 1, 1.3), ("nats", 3, 1.0)]:
        if "zones" in medians and other in medians:
            ratio = medians["zones"][index] / medians[other][index]
            print(f"- {FIGURES[index]}: {ratio:.3f} of {other}; goal {goal}: {'met' if ratio <= goal else 'missed'}")
    for system, figures in medians.items():
        print(json.dumps({"benchmark": "zones", "system": system, **dict(zip(FIGURES, figures))}))


if __name__ == "__main__":
    main()
