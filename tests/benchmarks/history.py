"""What history costs, beside a program without it: a flood of logs, and many nodes that join and idle.

Run by `scripts/bench history`, in a network namespace of its own. The data directories are in `TMPDIR`.
"""

import argparse
import json
import socket
import statistics
import subprocess
import time
from pathlib import Path

from crowd import FIGURES, join, running

NATS = ("127.0.1.1", 4222)
LINE = json.dumps({"level": "info", "service": "web", "message": "GET /orders/4711 200 " + "x" * 90}).encode()
BATCH = 2000
FLOOD_S = 8


def flood(program: str) -> float:
    """Lines a second that one of three nodes takes from a NATS client."""
    with running(program, 3, has_nats=True) as crowd:
        if not crowd.wait_until("see all", crowd.sees_all):
            raise SystemExit(f"the nodes of {program} form no mesh")
        with socket.create_connection(NATS) as client:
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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--earlier", required=True, help="the program of release 0.4.0")
    parser.add_argument("--floods", type=int, default=3, help="number of floods of each program")
    parser.add_argument("--nodes", type=int, default=80, help="size of the meshes that join and idle; 0 for none")
    arguments = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    programs = [str(Path(program).resolve()) for program in (arguments.program, arguments.earlier)]
    rows = []
    if arguments.floods:
        turns = [[flood(program) for program in programs] for _ in range(arguments.floods)]
        rates = [statistics.median(of_program) for of_program in zip(*turns, strict=True)]
        rows.append(("flood: lines a second", rates[0], rates[1], "≥ 0.8"))
    if arguments.nodes:
        new, old = (join(program, program, arguments.nodes) for program in programs)
        for name, (words, goal) in FIGURES.items():
            rows.append((words, new.get(name, 0), old.get(name, 0), "≤ 1.15" if goal else ""))
    print(f"\n| | this version | 0.4.0 | ratio | goal |\n{'| --- ' * 5}|")
    for words, ours, theirs, limit in rows:
        ratio = f"{ours / theirs:.2f}" if ours and theirs else "–"
        print(f"| {words} | {ours:.2f} | {theirs:.2f} | {ratio} | {limit} |")


if __name__ == "__main__":
    main()
