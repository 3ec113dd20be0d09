"""What the benchmarks of client packages share: one program publishes at one server and subscribes at another, with our package or that of NATS.

The systems take turns, and a figure is the median of all passes.
"""

import argparse
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager

from listeners import (
    NETWORKS,
    OURS,
    SERVERS,
    print_header,
    print_row,
    running,
    server_command,
    write_equal_terms,
)

# Time for the servers to find each other.
START_SECONDS = 4
NODE_JS = ["node", "--experimental-websocket", "--no-warnings"]


def parse_options(name: str, description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=f"scripts/bench {name}", description=description)
    parser.add_argument("program")
    parser.add_argument("load")
    parser.add_argument("--passes", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    return parser.parse_args()


def rate(load: Sequence[str], address: str, row: Sequence[object], seconds: float) -> float:
    command = [*load, address.format(1), address.format(2), *map(str, row), str(seconds)]
    return float(subprocess.check_output(command, text=True, timeout=seconds + 60))


@contextmanager
def servers(program: str, nats: str) -> Iterator[None]:
    """Runs three nodes, and three servers of NATS on these terms."""
    secret = subprocess.check_output([program, "secret", "new"], text=True).strip()
    with tempfile.TemporaryDirectory(prefix="bench-", dir=".") as folder, ExitStack() as stack:
        write_equal_terms(folder)
        for system in (OURS, nats):
            for number in SERVERS:
                stack.enter_context(running(server_command(system, number, program, folder), SECRET_KEY_BASE=secret))
        time.sleep(START_SECONDS)
        yield


def compare(
    options: argparse.Namespace,
    load: Sequence[str],
    rows: Mapping[str, Sequence[object]],
    packages: tuple[str, str],
    nats: str,
) -> None:
    """Prints a table. `packages` has the names of ours and theirs, and `nats` says on which terms their servers run."""
    ours, theirs = packages
    at_nats = f"{theirs}, NATS"
    addresses = {
        ours: f"http://{NETWORKS[OURS]}.{{}}:7480",
        at_nats: f"{NETWORKS[nats]}.{{}}:4222",
        f"{theirs}, nodes": f"{NETWORKS[OURS]}.{{}}:4222",
    }
    with servers(options.program, nats):
        print_header("per second", *addresses, f"{ours} ÷ NATS")
        for name, row in rows.items():
            rates: dict[str, list[float]] = {system: [] for system in addresses}
            for system in list(addresses) * options.passes:
                rates[system].append(rate(load, addresses[system], row, options.seconds))
            medians = {system: statistics.median(each) for system, each in rates.items()}
            print_row(name, *(f"{median:,.0f}" for median in medians.values()), f"{medians[ours] / medians[at_nats]:.2f}")
