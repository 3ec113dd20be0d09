"""What one measurement of `interfaces.py` has to do."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Order:
    program: str
    host: str
    # That of the subscriber or responder.
    other_host: str
    # Of the stream, bucket or group. In a search, the text to find.
    name: str
    payload: str
    count: int
    # Jobs that a worker may have without an answer.
    capacity: int = 200
