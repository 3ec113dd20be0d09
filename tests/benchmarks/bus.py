"""What a Rust program gets with a `Bus`, beside async-nats at NATS servers with TLS between them, and at the same nodes.

Run by `scripts/bench bus`, in a network namespace of its own. The program publishes at one server and subscribes at another. The
systems take turns, and a figure is the median of all passes.
"""

import argparse
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack

from listeners import (
    EQUAL,
    NETWORKS,
    OURS,
    SERVERS,
    print_header,
    print_row,
    running,
    server_command,
    write_equal_terms,
)

# The way, the tasks, the bytes of a message, and the topics in turn.
ROWS = {
    "a `Sender`": ("send", 1, 128, 1),
    "a `Sender`, 16 topics in turn": ("send", 1, 128, 16),
    "a `Sender`, 1 KiB": ("send", 1, 1024, 1),
    "a `Sender`, 16 KiB": ("send", 1, 16384, 1),
    "one task awaits each publish": ("publish", 1, 128, 1),
    "64 tasks await each publish": ("publish", 64, 128, 1),
    "one request after the other": ("request", 1, 128, 1),
    "64 requests, answered by a `Sender`": ("request-send", 64, 128, 1),
    "64 requests, each reply awaited": ("request", 64, 128, 1),
}
BUS = "`Bus`"
NATS = "async-nats, NATS"
ADDRESSES = {
    BUS: f"http://{NETWORKS[OURS]}.{{}}:7480",
    NATS: f"{NETWORKS[EQUAL]}.{{}}:4222",
    "async-nats, nodes": f"{NETWORKS[OURS]}.{{}}:4222",
}
# Time for the servers to find each other.
START_SECONDS = 4


def rate(load: str, address: str, row: tuple[str, int, int, int], seconds: float) -> float:
    command = [load, address.format(1), address.format(2), *map(str, row), str(seconds)]
    return float(subprocess.check_output(command, text=True, timeout=seconds + 60))


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench bus", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("load")
    parser.add_argument("--passes", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    options = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    secret = subprocess.check_output([options.program, "secret", "new"], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="bench-", dir=".") as folder, ExitStack() as stack:
        write_equal_terms(folder)
        for system in (OURS, EQUAL):
            for number in SERVERS:
                stack.enter_context(running(server_command(system, number, options.program, folder), SECRET_KEY_BASE=secret))
        time.sleep(START_SECONDS)
        print_header("per second", *ADDRESSES, f"{BUS} ÷ NATS")
        for name, row in ROWS.items():
            rates: dict[str, list[float]] = {system: [] for system in ADDRESSES}
            for system in list(ADDRESSES) * options.passes:
                rates[system].append(rate(options.load, ADDRESSES[system], row, options.seconds))
            medians = {system: statistics.median(each) for system, each in rates.items()}
            print_row(name, *(f"{median:,.0f}" for median in medians.values()), f"{medians[BUS] / medians[NATS]:.2f}")


if __name__ == "__main__":
    main()
