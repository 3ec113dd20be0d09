"""Each feature by the commands, for `interfaces.py`. Where a command takes one message, it is started for each."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from work_order import Order

# The ways that start a process for each message.
STARTING = ("publish", "request", "append", "put", "get", "jobs")


# Neither function has a time limit: with one, Python waits for a process by sleeping, which would take longer than the command.
def run(order: Order, *arguments: str, times: int = 1, lines: str = "") -> None:
    for _ in range(times):
        command = [order.program, "--node", f"http://{order.host}:7480", *arguments]
        subprocess.run(command, input=lines.encode(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)


@contextmanager
def at_other_host(order: Order, *arguments: str) -> Iterator[None]:
    """Runs a command from when it has subscribed until it has had all messages."""
    command = [order.program, "--node", f"http://{order.other_host}:7480", *arguments, f"--count={order.count}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        try:
            assert process.stderr
            process.stderr.readline()
            yield
            if process.wait():
                raise RuntimeError(f"`{arguments[0]}` has failed: {process.stderr.read()!r}")
        finally:
            process.kill()


def publish(order: Order) -> None:
    run(order, "pub", "events", "orders:new", order.payload, times=order.count)


def subscribe(order: Order) -> None:
    with at_other_host(order, "sub", "events", "orders:*"):
        run(order, "pub", "events", "orders:new", "--lines=-", "--wait", lines=f"{order.payload}\n" * order.count)


def request(order: Order) -> None:
    with at_other_host(order, "reply", "events", "prices:*", "ok"):
        run(order, "request", "events", "prices:eur", order.payload, times=order.count)


def append(order: Order) -> None:
    run(order, "streams", "append", order.name, f"{order.name}:new", "--expect=any", order.payload, times=order.count)


def read(order: Order) -> None:
    run(order, "streams", "read", order.name, f"--count={order.count}")


def put(order: Order) -> None:
    run(order, "kv", "set", order.name, "key", order.payload, times=order.count)


def get(order: Order) -> None:
    run(order, "kv", "get", order.name, "key", times=order.count)


def jobs(order: Order) -> None:
    run(order, "work", order.name, "--command=cat", f"--count={order.count}")


def search(order: Order) -> None:
    run(order, "logs", f"--grep={order.name}")


WAYS = {way.__name__: way for way in (publish, subscribe, request, append, read, put, get, jobs, search)}
