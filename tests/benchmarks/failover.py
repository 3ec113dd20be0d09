"""Three nodes beside three JetStream servers: how long writes wait when the home of their stream fails.

Run by `scripts/bench failover`, in a network namespace of its own. Both get the same requests of a NATS client, for streams
with three replicas. Only one system runs at a time.
"""

import argparse
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

SERVERS = ("n1", "n2", "n3")
VALUE = b"x" * 128
# Seconds after which a client sends a write again, and after which the benchmark gives up.
RETRY, PATIENCE = 0.1, 120
FIGURES = {
    "killed_s": "writes work again after the home is killed, s",
    "suspended_s": "after it is suspended, s",
    "many_keys_s": "after it is killed with many keys, s",
    "many_streams_s": "after it is killed with many streams, s",
    "rolling_failed": "failed writes while all servers restart in turn",
    "rolling_wait_s": "the longest wait meanwhile, s",
    "get_p99_us": "get of a key, p99, µs",
}

Reply = dict[str, Any]


def address(server: str) -> str:
    return f"127.0.1.{server[1:]}"


class Client:
    def __init__(self, server: str) -> None:
        self.socket = socket.create_connection((address(server), 4222))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.inbox, self.sent, self.input = f"_INBOX.{os.urandom(8).hex()}", 0, b""
        options = '{"verbose":false,"headers":true,"no_responders":true}'
        self.socket.sendall(f"CONNECT {options}\r\nSUB {self.inbox}.* 1\r\n".encode())

    def ask_all(self, requests: list[tuple[str, bytes]], within: float) -> list[Reply | None]:
        """Sends requests at once. Returns the reply to each, or None for an error and for one that is too late."""
        first, self.sent = self.sent, self.sent + len(requests)
        lines = (
            f"PUB {subject} {self.inbox}.{first + nth} {len(body)}\r\n".encode() + body + b"\r\n"
            for nth, (subject, body) in enumerate(requests)
        )
        self.socket.settimeout(PATIENCE)
        self.socket.sendall(b"".join(lines))
        replies: dict[int, Reply | None] = {}
        until = time.monotonic() + within
        with suppress(TimeoutError):
            while len(replies) < len(requests):
                self.socket.settimeout(max(until - time.monotonic(), 0.001))
                received = self.socket.recv(1 << 20)
                if not received:
                    raise ConnectionResetError
                replies.update((number, reply) for number, reply in self.parse(received) if number >= first)
        return [replies.get(number) for number in range(first, self.sent)]

    def parse(self, received: bytes) -> Iterator[tuple[int, Reply | None]]:
        text, at = self.input + received, 0
        while (end := text.find(b"\r\n", at)) >= 0:
            words = text[at:end].split()
            size = int(words[-1]) + 2 if words[0] in (b"MSG", b"HMSG") else 0
            if len(text) < end + 2 + size:
                break
            at = end + 2 + size
            if words[0] == b"PING":
                self.socket.sendall(b"PONG\r\n")
            elif size:
                # A reply with headers says that nobody answers.
                reply = json.loads(text[end + 2 : at]) if words[0] == b"MSG" else {"error": 503}
                yield int(words[1].rsplit(b".")[-1]), None if "error" in reply else reply
        self.input = text[at:]

    def insist(self, requests: list[tuple[str, bytes]], within: float) -> list[Reply]:
        """Repeats requests until each has succeeded."""
        until, done = time.monotonic() + PATIENCE, []
        while requests:
            if time.monotonic() > until:
                raise TimeoutError(f"no success for {requests[0][0]}")
            replies = self.ask_all(requests, within)
            done += [reply for reply in replies if reply]
            requests = [request for request, reply in zip(requests, replies) if not reply]
            time.sleep(0.02 if requests else 0)
        return done

    def create(self, stream: str, **more: int) -> None:
        config = {"name": stream, "subjects": [f"{stream}.*"], "num_replicas": 3, **more}
        self.insist([(f"$JS.API.STREAM.CREATE.{stream}", json.dumps(config).encode())], 10)

    def leader(self, stream: str) -> str:
        """Waits until all replicas have caught up."""
        for _ in range(PATIENCE * 5):
            cluster = self.insist([(f"$JS.API.STREAM.INFO.{stream}", b"")], 2)[0]["cluster"]
            if [replica["current"] for replica in cluster.get("replicas", [])] == [True, True] and "leader" in cluster:
                return cluster["leader"]
            time.sleep(0.2)
        raise TimeoutError(f"the replicas of {stream} do not catch up")


class Cluster:
    def __init__(self, program: str | None, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, server: str) -> None:
        host, data = address(server), str(self.folder / server)
        if self.program:
            command = [self.program, "start", "--name", server, "--data-dir", data, "--listen", f"{host}:7400"]
            command += ["--http", f"{host}:7480", "--nats", f"{host}:4222"]
            command += [f"--seed={address(other)}:7400" for other in SERVERS]
        else:
            routes = ",".join(f"nats://{address(other)}:6222" for other in SERVERS)
            command = ["nats-server", "-a", host, "-n", server, "-js", "-sd", data, "--cluster_name", "bench"]
            command += ["--cluster", f"nats://{host}:6222", "--routes", routes]
        environment = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}
        quiet = subprocess.DEVNULL
        self.processes[server] = subprocess.Popen(command, env=environment, stdout=quiet, stderr=quiet)

    def end(self, server: str, how: signal.Signals) -> None:
        self.processes[server].send_signal(how)
        self.processes[server].wait()

    def outage(self, streams: list[str], how: signal.Signals) -> float:
        """Seconds from the failure of the first stream's leader until a client of another server has written to all."""
        leader = Client(SERVERS[0]).leader(streams[0])
        client = Client(next(server for server in SERVERS if server != leader))
        writes = [(f"{stream}.probe", VALUE) for stream in streams]
        client.insist(writes, 10)
        began = time.monotonic()
        self.processes[leader].send_signal(how)
        time.sleep(RETRY)
        client.insist(writes, RETRY if len(streams) == 1 else 10 * RETRY)
        seconds = time.monotonic() - began
        self.end(leader, signal.SIGKILL)
        self.start(leader)
        time.sleep(3)
        return seconds

    def roll(self, stream: str) -> tuple[int, float]:
        """Restarts the servers in turn. Returns the failed writes at the others, and their longest wait."""
        waits: list[tuple[float, bool]] = []

        def write(server: str, stop: threading.Event) -> None:
            client = Client(server)
            while not stop.wait(0.01):
                began = time.monotonic()
                reply = client.ask_all([(f"{stream}.load", VALUE)], 5)[0]
                waits.append((time.monotonic() - began, reply is None))

        for server in SERVERS:
            stop, others = threading.Event(), [other for other in SERVERS if other != server]
            writers = [threading.Thread(target=write, args=(other, stop)) for other in others]
            for writer in writers:
                writer.start()
            self.end(server, signal.SIGTERM)
            self.start(server)
            time.sleep(2)
            Client(others[0]).leader(stream)
            stop.set()
            for writer in writers:
                writer.join()
        return sum(has_failed for _, has_failed in waits), max(wait for wait, _ in waits)


@contextmanager
def running(program: str | None) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=".") as folder:
        cluster = Cluster(program, Path(folder).resolve())
        try:
            for server in SERVERS:
                cluster.start(server)
            time.sleep(3)
            yield cluster
        finally:
            for server in cluster.processes:
                cluster.end(server, signal.SIGKILL)


def get_p99_us(stream: str) -> float:
    client = Client(Client(SERVERS[0]).leader(stream))
    request, waits = (f"$JS.API.STREAM.MSG.GET.{stream}", json.dumps({"last_by_subj": f"{stream}.probe"}).encode()), []
    for _ in range(5000):
        began = time.monotonic()
        client.insist([request], 5)
        waits.append(time.monotonic() - began)
    return statistics.quantiles(waits, n=100)[98] * 1e6


def measure(program: str | None, arguments: argparse.Namespace) -> dict[str, float]:
    figures = {}
    with running(program) as cluster:
        Client(SERVERS[0]).create("one", max_msgs_per_subject=1)
        for name, how in (("killed_s", signal.SIGKILL), ("suspended_s", signal.SIGSTOP)):
            figures[name] = statistics.median(cluster.outage(["one"], how) for _ in range(arguments.passes))
        figures["get_p99_us"] = get_p99_us("one")
        figures["rolling_failed"], figures["rolling_wait_s"] = cluster.roll("one")
        client = Client(Client(SERVERS[0]).leader("one"))
        for first in range(0, arguments.keys, 1000):
            client.insist([(f"one.{key}", VALUE) for key in range(first, first + 1000)], 10)
        figures["many_keys_s"] = cluster.outage(["one"], signal.SIGKILL)
    with running(program) as cluster:
        streams, client = [f"s{nth}" for nth in range(arguments.streams)], Client(SERVERS[0])
        for stream in streams:
            client.create(stream)
        figures["many_streams_s"] = cluster.outage(streams, signal.SIGKILL)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--passes", type=int, default=3)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--streams", type=int, default=1_000)
    arguments = parser.parse_args()
    ours = measure(str(Path(arguments.program).resolve()), arguments)
    print(json.dumps({"system": "bellwether", **ours}), flush=True)
    theirs = measure(None, arguments) if shutil.which("nats-server") else {}
    print(json.dumps({"system": "jetstream", **theirs}))
    print("\n| | Bellwether | JetStream |\n| --- | --- | --- |")
    for name, words in FIGURES.items():
        print(f"| {words} | {ours[name]:.2f} | {theirs.get(name, float('nan')):.2f} |")


if __name__ == "__main__":
    main()
