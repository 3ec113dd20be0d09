"""Each feature by plain HTTP, with Python's `http.client`, for `interfaces.py`."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from itertools import islice
from typing import Any

from work_order import Order

# Bytes of the messages in one request.
BATCH_BYTES = 256 * 1024


class Node:
    def __init__(self, host: str) -> None:
        self.connection = HTTPConnection(host, 7480, timeout=60)

    def call(self, method: str, path: str, body: str = "") -> bytes:
        self.connection.request(method, path, body.encode(), {"content-type": "text/plain"})
        response = self.connection.getresponse()
        answer = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {answer!r}")
        return answer

    def follow(self, path: str, field: str) -> Iterator[dict[str, Any]]:
        """Begins an endless response at once, and returns its items that have this field."""
        self.connection.request("GET", path)
        return (item for item in map(json.loads, self.connection.getresponse()) if field in item)


def take(items: Iterator[object], count: int) -> None:
    if sum(1 for _ in islice(items, count)) != count:
        raise RuntimeError("the response has ended early")


def publish(order: Order) -> None:
    node = Node(order.host)
    for _ in range(order.count):
        node.call("POST", "/v1/publish/events/orders:new", order.payload)


def subscribe(order: Order) -> None:
    messages = Node(order.other_host).follow("/v1/subscribe?pattern=events/orders:*", "topic")
    node = Node(order.host)
    lines = BATCH_BYTES // len(order.payload)

    def publish_all() -> None:
        for _ in range(0, order.count, lines):
            node.call("POST", "/v1/publish/events/orders:new?split=lines&wait=true", f"{order.payload}\n" * lines)

    with ThreadPoolExecutor() as threads:
        publishing = threads.submit(publish_all)
        take(messages, order.count)
        publishing.result()


def request(order: Order) -> None:
    requests = Node(order.other_host).follow("/v1/subscribe?pattern=events/prices:*", "topic")
    replies = Node(order.host).follow("/v1/subscribe?pattern=events/inbox:*", "topic")
    asker = Node(order.host)
    responder = Node(order.other_host)
    for number in range(order.count):
        asker.call("POST", f"/v1/publish/events/prices:eur?reply_to=events/inbox:{number}", order.payload)
        responder.call("POST", f"/v1/publish/{next(requests)['reply_to']}", "ok")
        next(replies)


def append(order: Order) -> None:
    node = Node(order.host)
    for _ in range(order.count):
        node.call("POST", f"/v1/append/{order.name}/{order.name}:new?expect=any", order.payload)


def read(order: Order) -> None:
    take(Node(order.host).follow(f"/v1/streams/{order.name}/messages?format=ndjson", "number"), order.count)


def put(order: Order) -> None:
    node = Node(order.host)
    for _ in range(order.count):
        node.call("PUT", f"/v1/kv/{order.name}/keys/key", order.payload)


def get(order: Order) -> None:
    node = Node(order.host)
    for _ in range(order.count):
        node.call("GET", f"/v1/kv/{order.name}/keys/key")


def jobs(order: Order) -> None:
    received = Node(order.host).follow(f"/v1/work/{order.name}?capacity={order.capacity}", "job")
    node = Node(order.host)
    for _ in range(0, order.count, order.capacity // 2):
        answers = [{"op": "done", "job": item["job"]} for item in islice(received, order.capacity // 2)]
        node.call("POST", f"/v1/work/{order.name}/answer", json.dumps(answers))


def search(order: Order) -> None:
    found = Node(order.host).call("GET", f"/v1/subscribe?pattern=logging/*&until=now&text={order.name}")
    if order.name.encode() not in found:
        raise RuntimeError("nothing was found")


WAYS = {way.__name__: way for way in (publish, subscribe, request, append, read, put, get, jobs, search)}
