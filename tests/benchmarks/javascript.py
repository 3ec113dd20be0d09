"""What a program in Node.js gets with our client, beside nats.js at plain NATS servers, and at the same nodes.

Run by `scripts/bench javascript`, in a network namespace of its own.
"""

from client_packages import NODE_JS, compare, parse_options
from listeners import PLAIN

# The way, the tasks, and the bytes of a message.
ROWS = {
    "one task awaits each publish": ("publish", 1, 128),
    "64 publishes at once": ("publish", 64, 128),
    "64 publishes at once, 16 KiB": ("publish", 64, 16384),
    "one request after the other": ("request", 1, 128),
    "64 requests": ("request", 64, 128),
}

if __name__ == "__main__":
    options = parse_options("javascript", __doc__)
    compare(options, [*NODE_JS, options.load], ROWS, ("our client", "nats.js"), PLAIN)
