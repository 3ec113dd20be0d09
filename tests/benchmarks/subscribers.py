"""What many subscribers cost a node, beside nats-server and Nchan, a module of nginx.

Each client follows a topic of its own and a common topic. With two servers, the clients are at the second server, the publisher
is at the first, and the costs are those of both. Run by `scripts/bench subscribers`, in a network namespace of its own.
"""

import argparse
import json
import os
import resource
import selectors
import socket
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from listeners import print_header, print_row, running
from sites import processor_seconds

OURS, NATS, NCHAN = "Bellwether", "nats-server", "Nchan"
PEERS = {"NATS": [NATS], "WebSocket": [NATS, NCHAN], "SSE": [NCHAN]}
NCHAN_MODULE = Path("/usr/lib/nginx/modules/ngx_nchan_module.so")
NATS_PORT, HTTP_PORT = 4222, 7480
# Clients that connect before any of them waits for its answer.
AT_ONCE = 50
# No protocol has these bytes outside a payload, so clients count messages without parsing them.
MARK = b"@@@"
PAYLOAD = json.dumps({"text": "x" * 100 + MARK.decode()})
LARGE = json.dumps({"rows": [{"id": row, "name": f"item {row}", "price": row / 4, "tags": ["a", "b"]} for row in range(490)], "end": MARK.decode()})
TEXT, BINARY, PING, PONG = 0x81, 0x82, 0x89, 0x8A


@dataclass(frozen=True)
class Servers:
    system: str
    # The publisher is at the first address, and the subscribers are at the last.
    hosts: list[str]
    processes: list[int]

    def microseconds(self) -> float:
        return processor_seconds(self.processes) * 1e6

    def resident_kib(self) -> float:
        pages = sum(int(Path(f"/proc/{process}/statm").read_text().split()[1]) for process in self.processes)
        return pages * resource.getpagesize() / 1024


def settings(system: str, host: str, folder: str, most: int) -> str:
    if system == OURS:
        return f"[limits]\nconnections = {most}\nsubscriptions = {2 * most}\n"
    if system == NATS:
        return json.dumps({"websocket": {"listen": f"{host}:{HTTP_PORT}", "no_tls": True}}, indent=1)
    folders = " ".join(f"{name}_temp_path {folder};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    # The heartbeats are those of a node.
    return f"""
        load_module {NCHAN_MODULE}; daemon off; master_process off; pid {folder}/pid;
        events {{ worker_connections {most}; }}
        http {{
            access_log off; keepalive_requests 1000000; client_body_buffer_size 1m; {folders}
            server {{
                listen {host}:{HTTP_PORT} backlog=4096;
                location ~ ^/v1/publish/events/(.+) {{ nchan_publisher; nchan_channel_id $1; }}
                location ~ ^/follow/(.+) {{
                    nchan_subscriber; nchan_channel_id $1 common; nchan_subscriber_first_message newest;
                    nchan_eventsource_ping_interval 15; nchan_eventsource_ping_comment idle; nchan_websocket_ping_interval 20;
                }}
            }}
        }}"""


@contextmanager
def started(program: str, system: str, count: int, most: int) -> Iterator[Servers]:
    """Runs `count` servers that allow `most` clients each. A single node has no mesh."""
    hosts = [f"127.0.0.{number + 1}" for number in range(count)]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        processes = []
        for number, host in enumerate(hosts):
            file = Path(folder, f"settings-{number}")
            file.write_text(settings(system, host, folder, most))
            alone, together = {
                OURS: (
                    f"start --name n{number} --config {file} --data-dir {file}.data --http {host}:{HTTP_PORT} --nats {host}:{NATS_PORT}",
                    f"--listen {host}:7400 --seed {hosts[0]}:7400",
                ),
                NATS: (f"--addr {host} --config {file}", f"--cluster_name c --cluster nats://{host}:6222 --routes nats://{hosts[0]}:6222"),
                # As root, nginx would try to take over a folder of the system, which Nchan always names.
                NCHAN: (f"--user /usr/sbin/nginx -e {folder}/errors -c {file}", ""),
            }[system]
            command = [{OURS: program, NATS: NATS, NCHAN: "unshare"}[system], *alone.split(), *together.split() * (count > 1)]
            secret = {"SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"} if count > 1 else {}
            processes.append(stack.enter_context(running(command, **secret)))
        for host in hosts:
            wait_until_listening(system, host)
        # The servers find each other, and the work of their start is not counted.
        time.sleep(3)
        yield Servers(system, hosts, processes)


def wait_until_listening(system: str, host: str) -> None:
    for _ in range(150):
        with suppress(ConnectionRefusedError), socket.create_connection((host, HTTP_PORT)):
            return
        time.sleep(0.1)
    raise SystemExit(f"{system} does not listen at {host}:{HTTP_PORT}")


def frame(kind: int, text: str) -> bytes:
    """A short frame of a WebSocket. Its mask of zeros leaves the text as it is."""
    return bytes([kind, 0x80 + len(text), 0, 0, 0, 0]) + text.encode()


def wait_for(client: socket.socket, word: bytes) -> None:
    received = b""
    while word not in received:
        if not (more := client.recv(1 << 16)):
            raise SystemExit(f"a server has closed a connection after {received[-200:]!r}")
        received += more


def dialogue(system: str, protocol: str, user: int) -> list[tuple[bytes, bytes]]:
    """What a client sends until it is subscribed, each with a word of the answer."""

    def get(path: str, headers: str) -> bytes:
        return f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{headers}\r\n".encode()

    upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    headers = upgrade if protocol == "WebSocket" else "Accept: text/event-stream\r\n"
    operations = f'CONNECT {{"verbose":false}}\r\nSUB events.user{user} 1\r\nSUB events.common 2\r\nPING\r\n'
    patterns = [f"events/user{user}", "events/common"]
    if protocol == "NATS":
        return [(operations.encode(), b"PONG")]
    if system == NATS:
        return [(get("/", headers), b"INFO"), (frame(BINARY, operations), b"PONG")]
    if system == NCHAN:
        return [(get(f"/follow/user{user}", headers), b"\r\n\r\n")]
    if protocol == "SSE":
        return [(get("/v1/subscribe?pattern=" + "&pattern=".join(patterns), headers), b"subscribed")]
    subscribe = json.dumps({"op": "subscribe", "id": "s", "patterns": patterns})
    return [(get("/v1/socket", headers), b"hello"), (frame(TEXT, subscribe), b"subscribed")]


def connect(stack: ExitStack, servers: Servers, protocol: str, users: range) -> list[socket.socket]:
    address = (servers.hosts[-1], NATS_PORT if protocol == "NATS" else HTTP_PORT)
    clients = [stack.enter_context(socket.create_connection(address, 60)) for _ in users]
    for step in zip(*(dialogue(servers.system, protocol, user) for user in users)):
        for client, (request, _) in zip(clients, step):
            client.sendall(request)
        for client, (_, word) in zip(clients, step):
            wait_for(client, word)
    return clients


def read(clients: selectors.BaseSelector, protocol: str, seconds: float, messages: int = 1) -> int:
    """Answers pings until the time is over or the messages have arrived, and returns their number."""
    arrived, end = 0, time.monotonic() + seconds
    while arrived < messages and (left := end - time.monotonic()) > 0:
        for key, _ in clients.select(left):
            if not (data := os.read(key.fd, 1 << 16)):
                raise SystemExit("a server has closed the connection of a subscriber")
            arrived += data.count(MARK)
            if b"PING\r\n" in data:
                os.write(key.fd, b"PONG\r\n" if protocol == "NATS" else frame(BINARY, "PONG\r\n"))
            elif protocol == "WebSocket" and data[0] == PING:
                os.write(key.fd, frame(PONG, ""))
    return arrived


def post(payload: str) -> str:
    head = "POST /v1/publish/events/common HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json"
    return f"{head}\r\nContent-Length: {len(payload)}\r\n\r\n{payload}"


def cost_of_posts(servers: Servers, protocol: str, payload: str, publishers: int, subscribers: int, rounds: int) -> float:
    """The µs for each delivery of messages that are published by HTTP. Each publisher waits for its answer."""
    with ExitStack() as stack:
        readers = connect(stack, servers, protocol, range(subscribers))
        writers = [stack.enter_context(socket.create_connection((servers.hosts[0], HTTP_PORT), 60)) for _ in range(publishers)]
        began, request = servers.microseconds(), post(payload).encode()
        for _ in range(rounds):
            for writer in writers:
                writer.sendall(request)
            for writer in writers:
                wait_for(writer, b"HTTP/1.1 2")
            for reader in readers:
                received, end = b"", time.monotonic() + 30
                while received.count(MARK) < publishers:
                    if time.monotonic() > end:
                        raise SystemExit(f"{servers.system} has not delivered all messages")
                    received += reader.recv(1 << 20)
        return (servers.microseconds() - began) / (rounds * publishers * subscribers)


def costs_of_crowd(servers: Servers, protocol: str, options: argparse.Namespace) -> list[float]:
    """For each client: a delivery and its connecting in µs, and its memory in KiB. Then the percent of a core for all while idle."""
    count, users = options.clients, range(options.clients)
    if servers.system == NATS:
        port, greeting, message = NATS_PORT, 'CONNECT {"verbose":false}\r\n', f"PUB events.common {len(PAYLOAD)}\r\n{PAYLOAD}\r\n"
    else:
        port, greeting, message = HTTP_PORT, "", post(PAYLOAD)
    with ExitStack() as stack, selectors.DefaultSelector() as clients:
        memory, began = servers.resident_kib(), servers.microseconds()
        for first in users[::AT_ONCE]:
            for client in connect(stack, servers, protocol, users[first : first + AT_ONCE]):
                clients.register(client, selectors.EVENT_READ)
        connecting = servers.microseconds() - began
        # nats-server pings new clients once.
        read(clients, protocol, 4)
        began = servers.microseconds()
        read(clients, protocol, options.idle)
        idle = servers.microseconds() - began
        publisher = stack.enter_context(socket.create_connection((servers.hosts[0], port)))
        publisher.sendall(greeting.encode())
        began = servers.microseconds()
        for _ in range(options.messages):
            publisher.sendall(message.encode())
            if (arrived := read(clients, protocol, 30, count)) != count:
                raise SystemExit(f"{servers.system} has delivered a message to {arrived} of {count} clients")
        delivering = (servers.microseconds() - began) / options.messages
        return [delivering / count, connecting / count, (servers.resident_kib() - memory) / count, idle / options.idle / 1e4]


def costs_of_topics(servers: Servers, count: int) -> list[float]:
    """What one of many subscriptions of one client takes, in µs and in KiB."""
    with socket.create_connection((servers.hosts[-1], NATS_PORT), 60) as client:
        client.sendall(b'CONNECT {"verbose":false}\r\n')
        memory, began, items = servers.resident_kib(), servers.microseconds(), range(count)
        for first in items[::1000]:
            client.sendall(b"".join(b"SUB events.item.%d %d\r\n" % (item, item) for item in items[first : first + 1000]) + b"PING\r\n")
            wait_for(client, b"PONG")
        return [(servers.microseconds() - began) / count, (servers.resident_kib() - memory) / count]


def print_costs(name: str, costs: dict[str, list[float]], compared: int) -> None:
    """Prints a row for each system. Our first `compared` costs also have their ratio to the best peer: above 1 we lead."""
    peers = [figures for system, figures in costs.items() if system != OURS]
    for system, figures in costs.items():
        cells = [f"{figure:,.1f}" for figure in figures]
        for column in range(compared if system == OURS and peers else 0):
            cells[column] += f" = {min(peer[column] for peer in peers) / figures[column]:.2f}×"
        print_row(name, system, *cells)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench subscribers", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--clients", type=int, default=10_000)
    parser.add_argument("--topics", type=int, default=100_000, help="subscriptions of the one client of the second table")
    parser.add_argument("--messages", type=int, default=10, help="messages on the common topic")
    parser.add_argument("--idle", type=float, default=30, metavar="SECONDS")
    options = parser.parse_args()
    if not NCHAN_MODULE.exists():
        raise SystemExit("Nchan is not installed; on Debian and Ubuntu: sudo apt-get install nginx libnginx-mod-nchan")
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    print_header("clients", "system", "a delivery, µs", "connect and subscribe, µs", "memory, KiB", "all idle, % of a core")
    for count, where in ((1, ""), (2, ", two servers")):
        for protocol, peers in PEERS.items():
            costs = {}
            # Several servers of Nchan need Redis.
            for system in [OURS, *(peer for peer in peers if count == 1 or peer != NCHAN)]:
                with started(options.program, system, count, options.clients + 1000) as servers:
                    costs[system] = costs_of_crowd(servers, protocol, options)
            print_costs(protocol + where, costs, 3)
    print_header(f"one of {options.topics:,} topics", "system", "subscribe, µs", "memory, KiB")
    for count, where in ((1, "one server"), (2, "two servers")):
        costs = {}
        for system in (OURS, NATS):
            with started(options.program, system, count, options.topics) as servers:
                costs[system] = costs_of_topics(servers, options.topics)
        print_costs(where, costs, 2)
    print_header("published by HTTP", "system", "a delivery, µs")
    for name, protocol, scene in (
        ("16 publishers, one subscriber", "SSE", (PAYLOAD, 16, 1, 1500)),
        ("32 KiB of JSON for 100 WebSockets", "WebSocket", (LARGE, 1, 100, 100)),
        ("32 KiB of JSON for 100 by SSE", "SSE", (LARGE, 1, 100, 100)),
    ):
        costs = {}
        for system in (OURS, NCHAN):
            with started(options.program, system, 1, 1000) as servers:
                costs[system] = [cost_of_posts(servers, protocol, *scene)]
        print_costs(name, costs, 1)


if __name__ == "__main__":
    main()
