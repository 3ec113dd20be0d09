"""What a Rust program gets with a `Bus`, beside async-nats at NATS servers with TLS between them, and at the same nodes.

Run by `scripts/bench bus`, in a network namespace of its own.
"""

from client_packages import compare, parse_options
from listeners import EQUAL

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

if __name__ == "__main__":
    options = parse_options("bus", __doc__)
    compare(options, [options.load], ROWS, ("`Bus`", "async-nats"), EQUAL)
