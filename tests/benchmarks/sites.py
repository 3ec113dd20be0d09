"""Servers and NATS clients in sites, each of which is a network namespace. Shared by the benchmarks."""

import ctypes
import json
import os
import re
import select
import socket
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

SITES = range(3)
ALERTS_PER_SECOND = 100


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


def processor_seconds(processes: list[int]) -> float:
    """What the processes have used so far, including their threads that have ended."""
    clock, seconds = ctypes.c_int(), 0.0
    for process in processes:
        if ctypes.CDLL(None).clock_getcpuclockid(process, ctypes.byref(clock)) != 0:
            raise OSError("a server has ended")
        seconds += time.clock_gettime(clock.value)
    return seconds
