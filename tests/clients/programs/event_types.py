"""Checks the AsyncAPI document of a node with the official schema, and publishes an event type by NATS and JetStream.

Arguments: the URLs of the node for HTTP and NATS, and the folder `node_modules`.
"""

import asyncio
import json
import pathlib
import sys
import urllib.request
from typing import Any

import jsonschema_rs
import nats
import nats.js.errors

PAID = {"Bellwether-Event": "order_paid"}
# As Pydantic writes schemas: `discriminator` means something else in AsyncAPI.
FIRST = {
    "type": "object",
    "required": ["total"],
    "properties": {
        "total": {"type": "number"},
        "place": {"prefixItems": [{"type": "number"}], "items": False},
        "by": {"oneOf": [{"$ref": "#/$defs/Card"}], "discriminator": {"propertyName": "kind"}},
    },
    "$defs": {"Card": {"properties": {"kind": {"const": "card"}}}},
}


def http(method: str, path: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(sys.argv[1] + path, data, method=method)) as answer:
        return json.load(answer)


def references(value: Any) -> list[str]:
    if isinstance(value, list):
        return [found for item in value for found in references(item)]
    if isinstance(value, dict):
        return ([value["$ref"]] if "$ref" in value else []) + references(list(value.values()))
    return []


def check_document() -> None:
    official = pathlib.Path(sys.argv[3]) / "@asyncapi/specs/schemas/3.0.0-without-$id.json"
    validator = jsonschema_rs.validator_for(json.loads(official.read_text()))
    document = http("GET", "/v1/asyncapi.json")
    errors = [f"{error.instance_path}: {error.message[:300]}" for error in validator.iter_errors(document)]
    assert not errors, errors
    for reference in references(document):
        target = document
        for step in reference.removeprefix("#/").split("/"):
            target = target[step]
    channels = {channel["address"]: channel for channel in document["channels"].values()}
    assert list(channels["events/orders:{level2}"]["messages"]) == ["events.order_paid.v1", "events.order_paid.v2"]
    assert "health.NodeHealth" in channels["health/cluster:health"]["messages"]
    message = document["components"]["messages"]["events.order_paid.v1"]
    payloads = jsonschema_rs.Draft7Validator(message["payload"])
    assert payloads.is_valid({"total": 1, "place": [1]}) and not payloads.is_valid({"total": 1, "by": {"kind": 1}})
    message["payload"]["type"] = "no type"
    assert not validator.is_valid(document), "the official schema checks payloads"


async def check_publishing() -> None:
    errors: asyncio.Queue[Exception] = asyncio.Queue()
    client = await nats.connect(sys.argv[2], error_cb=errors.put)
    received = await client.subscribe("orders.>")

    async def expect_error(words: str) -> None:
        error = str(await asyncio.wait_for(errors.get(), 30))
        assert words in error, error

    await client.publish("orders.1", b'{"total":1}', headers=PAID)
    await expect_error("version 2 of `order_paid`: `/cents`: missing")
    await client.publish("orders.1", b"{}", headers=PAID | {"Bellwether-Schema-Version": "x"})
    await expect_error("from 1 to 65535")
    await client.publish("orders.1", b'{"total":1}', headers=PAID | {"Bellwether-Schema-Version": "1"})
    await client.publish("orders.1", b'{"cents":1}', headers=PAID)
    for version in [None, "2"]:
        assert (await received.next_msg(30)).headers.get("Bellwether-Schema-Version") == version

    # Messages without headers are published in runs.
    for payload in [b"1", b"2", b"null", b"3"]:
        await client.publish("orders.counted", payload)
    await expect_error("must be integer, not null")
    assert [(await received.next_msg(30)).data for _ in range(3)] == [b"1", b"2", b"3"]

    # Large messages are checked on another thread, and keep their place among small ones.
    large = json.dumps({"cents": "x" * 100_000}).encode()
    for payload in [large, large.replace(b"cents", b"total"), b'{"cents":2}']:
        await client.publish("orders.1", payload, headers=PAID)
    await expect_error("`/cents`: missing")
    assert [(await received.next_msg(30)).data for _ in range(2)] == [large, b'{"cents":2}']

    jetstream = client.jetstream(timeout=30)
    await jetstream.add_stream(name="ORDERS", subjects=["orders.>"])
    keyed = PAID | {"Nats-Msg-Id": "1"}
    for headers in [PAID, keyed]:
        try:
            await jetstream.publish("orders.2", b"{}", headers=headers)
            raise AssertionError("the stream has accepted it")
        except nats.js.errors.BadRequestError as error:
            assert "`/cents`: missing" in error.description, error
    stored = await jetstream.publish("orders.2", b'{"cents":1}', headers=keyed)
    assert stored.seq == 1 and not stored.duplicate, stored
    assert (await jetstream.publish("orders.2", large, headers=PAID)).seq == 2
    await client.close()


for schema in [FIRST, {"required": ["cents"]}]:
    http("PUT", "/v1/catalogue/events/order_paid", {"schema": schema, "topics": ["orders:*", "$nats:orders:*", "odd:{a}/~"]})
http("PUT", "/v1/catalogue/events/message", {"schema": {"type": "integer"}, "topics": ["$nats:orders:counted"]})
check_document()
asyncio.run(check_publishing())
