"""Nodes on one machine: what it costs to join and to idle, a flood of logs, and an overload.

Run by `scripts/bench crowd`, in a network namespace of its own, whose loopback device counts the bytes, with all headers.
Only one mesh runs at a time. Each step has a time limit, so a mesh that does not form is a result, too.
"""

import argparse
import http.client
import http.server
import json
import os
import random
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from listeners import print_header, print_row
from sites import processor_seconds

# Seconds: until a mesh must have formed, until the work of joining is done, and for which idle nodes are measured.
PATIENCE, SETTLE, IDLE = 120, 15, 10
# Seconds for which nodes are starved. Meanwhile each runs for one slice, and is then suspended for up to the longest wait.
STARVED, SLICE, LONGEST_WAIT = 60, 0.02, 5.0
FIGURES = {
    "join_s": "all see all after, s",
    "join_cpu_s": "processor time until then, s",
    "join_mb": "sent until then, MB",
    "idle_cpu_percent": "idle: % of a core for each node",
    "idle_kb_per_s": "idle: kB/s from each node",
    "resident_mib": "memory of each node, MiB",
    "alerts": "alerts that were raised",
}
ON_CALL = ("127.0.0.1", 8080)
LINE = json.dumps({"level": "info", "service": "web", "message": "GET /orders/4711 200 " + "x" * 90}).encode()
BATCH = 2000
# Seconds of each flood of logs.
FLOOD_S = 3

Figures = dict[str, float]


def progress(text: str) -> None:
    print(f"crowd: {text}", file=sys.stderr, flush=True)


def address(node: int) -> str:
    return f"127.0.{1 + node // 250}.{1 + node % 250}"


def sent_bytes() -> int:
    lines = Path("/proc/net/dev").read_text().splitlines()
    return next(int(line.split()[9]) for line in lines if line.split()[0] == "lo:")


def get(node: int, path: str) -> list[dict[str, Any]] | None:
    """The list that a node answers with, or None if it does not answer."""
    connection = http.client.HTTPConnection(address(node), 7480, timeout=10)
    try:
        connection.request("GET", path)
        answer = json.load(connection.getresponse())
        return answer if isinstance(answer, list) else None
    except (OSError, ValueError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def alerts(node: int, state: str) -> list[str] | None:
    """The keys of a node's alerts, without those about the processors and the memory of this machine."""
    listed = get(node, f"/v1/alerts?state={state}")
    return None if listed is None else [one["key"] for one in listed if not one["key"].startswith("resource_")]


class Crowd:
    def __init__(self, program: str, count: int, folder: Path, settings: str, has_nats: bool) -> None:
        (folder / "settings.toml").write_text(settings)
        environment = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}
        self.processes: list[subprocess.Popen[bytes]] = []
        for node in range(count):
            command = [program, "start", "--name", f"n{node:03}", "--data-dir", str(folder / str(node))]
            command += ["--listen", f"{address(node)}:7400", "--http", f"{address(node)}:7480"]
            command += ["--seed", f"{address(0)}:7400", "--config", str(folder / "settings.toml")]
            command += ["--nats", f"{address(node)}:4222"] if has_nats else []
            with open(folder / f"{node}.log", "wb") as log:
                self.processes.append(subprocess.Popen(command, env=environment, stdout=log, stderr=log))

    def cpu_s(self) -> float:
        return processor_seconds([process.pid for process in self.processes])

    def resident_mib(self) -> float:
        pages = sum(int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) for process in self.processes)
        return pages * os.sysconf("SC_PAGE_SIZE") / 2**20 / len(self.processes)

    def sees_all(self, node: int) -> bool:
        members = get(node, "/v1/members") or []
        linked = [one for one in members if one["state"] in ("alive", "self") and one["in"] and one["out"]]
        return len(linked) == len(self.processes)

    def wait_until(self, what: str, holds: Callable[[int], bool]) -> bool:
        """Waits until something has held for each node, one after the other. Returns whether that was in time."""
        began = shown = time.monotonic()
        for node in range(len(self.processes)):
            while not holds(node):
                now = time.monotonic()
                if now > began + PATIENCE:
                    return False
                if now > shown + 10:
                    shown = now
                    progress(f"{node} of {len(self.processes)} {what} after {now - began:.0f} s")
                time.sleep(0.3)
        return True

    def starve(self) -> None:
        """Gives each node only short slices of time, at random moments, as a host does that is far beyond its capacity."""
        chance, until = random.Random(1), time.monotonic() + STARVED
        turns = [(0.0, node, signal.SIGSTOP) for node in range(len(self.processes))]
        while (now := time.monotonic()) < until:
            turns.sort()
            at, node, step = turns.pop(0)
            time.sleep(max(at - now, 0))
            self.processes[node].send_signal(step)
            if step == signal.SIGSTOP:
                turns.append((time.monotonic() + chance.uniform(0, LONGEST_WAIT), node, signal.SIGCONT))
            else:
                turns.append((time.monotonic() + SLICE, node, signal.SIGSTOP))
        for process in self.processes:
            process.send_signal(signal.SIGCONT)


@contextmanager
def running(program: str, count: int, settings: str = "", has_nats: bool = False) -> Iterator[Crowd]:
    with tempfile.TemporaryDirectory() as folder:
        crowd = Crowd(program, count, Path(folder), settings, has_nats)
        try:
            yield crowd
        finally:
            for process in crowd.processes:
                process.kill()
            for process in crowd.processes:
                process.wait()


def join(program: str, count: int) -> Figures:
    """Without `join_s` if the mesh has not formed."""
    progress(f"{count} nodes start")
    began, before = time.monotonic(), sent_bytes()
    with running(program, count) as crowd:
        has_formed = crowd.wait_until("see all", crowd.sees_all)
        figures = {"join_s": time.monotonic() - began} if has_formed else {}
        figures |= {"join_cpu_s": crowd.cpu_s(), "join_mb": (sent_bytes() - before) / 1e6}
        if has_formed:
            progress(f"all see all after {figures['join_s']:.0f} s, and now idle")
            time.sleep(SETTLE)
            began, before, cpu_s = time.monotonic(), sent_bytes(), crowd.cpu_s()
            time.sleep(IDLE)
            node_seconds = count * (time.monotonic() - began)
            figures["idle_cpu_percent"] = 100 * (crowd.cpu_s() - cpu_s) / node_seconds
            figures["idle_kb_per_s"] = (sent_bytes() - before) / 1e3 / node_seconds
            figures |= {"resident_mib": crowd.resident_mib(), "alerts": len(alerts(0, "all") or [])}
    print(json.dumps({"nodes": count, **figures}), flush=True)
    return figures


def flood(program: str) -> float:
    """Lines a second that one of three nodes takes from a NATS client."""
    with running(program, 3, has_nats=True) as crowd:
        if not crowd.wait_until("see all", crowd.sees_all):
            raise SystemExit(f"the nodes of {program} form no mesh")
        with socket.create_connection((address(0), 4222)) as client:
            client.sendall(b'CONNECT {"verbose":false}\r\n')
            batch = b"PUB logging.syslog.web %d\r\n%s\r\n" % (len(LINE), LINE) * BATCH
            began, lines = time.monotonic(), 0
            while time.monotonic() < began + FLOOD_S:
                client.sendall(batch)
                lines += BATCH
            client.sendall(b"PING\r\n")
            answer = next(line for line in client.makefile("rb") if line.startswith((b"PONG", b"-ERR")))
            if answer.startswith(b"-ERR"):
                raise SystemExit(answer.decode())
            return lines / (time.monotonic() - began)


def overload(program: str, count: int) -> str:
    incidents: set[str] = set()

    class OnCall(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if call["event_action"] == "trigger" and "resource_" not in call["dedup_key"]:
                incidents.add(call["payload"]["summary"])
            self.send_response(202)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, format: str, *args: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(ON_CALL, OnCall) as server, tempfile.NamedTemporaryFile("w") as key:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        key.write("0" * 32)
        key.flush()
        url = f"http://{ON_CALL[0]}:{ON_CALL[1]}/"
        settings = f'[[endpoints]]\nname = "on-call"\nkind = "pagerduty"\nurl = "{url}"\nsecret_file = "{key.name}"\n'
        with running(program, count, settings) as crowd:
            crowd.wait_until("see all", crowd.sees_all)
            time.sleep(SETTLE)
            progress(f"{count} nodes are starved for {STARVED} s")
            crowd.starve()
            began = time.monotonic()
            is_calm = crowd.wait_until("are calm", lambda node: crowd.sees_all(node) and alerts(node, "open") == [])
            calm_s = time.monotonic() - began if is_calm else None
            time.sleep(SETTLE)
            raised = len(alerts(0, "all") or [])
        server.shutdown()
    print(json.dumps({"starved": count, "calm_s": calm_s, "alerts": raised, "pages": sorted(incidents)}), flush=True)
    calm = "not calm again" if calm_s is None else f"calm {calm_s:.0f} s later"
    return f"{count} nodes that were starved for {STARVED} s: {calm}; pages: {len(incidents)}."


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--nodes", type=int, nargs="*", default=[80, 120], help="sizes of the meshes that join and idle")
    parser.add_argument("--starved", type=int, default=30, help="size of the mesh that is starved; 0 for none")
    parser.add_argument("--floods", type=int, default=3, help="number of floods of logs")
    arguments = parser.parse_args()
    program = str(Path(arguments.program).resolve())
    meshes = [join(program, nodes) for nodes in arguments.nodes]
    floods = [flood(program) for _ in range(arguments.floods)]
    starved = overload(program, arguments.starved) if arguments.starved else ""
    if meshes:
        print_header("", *(f"{nodes} nodes" for nodes in arguments.nodes))
        for name, words in FIGURES.items():
            print_row(words, *(f"{figures[name]:.1f}" if name in figures else "–" for figures in meshes))
    if floods:
        print_header("", "three nodes")
        print_row("a flood of logs, lines/s", f"{statistics.median(floods):,.0f}")
    print(f"\n{starved}")


if __name__ == "__main__":
    main()
