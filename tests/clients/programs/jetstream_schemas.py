"""Checks the responses of a node to JetStream requests with the schemas of the reference server.

Arguments: the URL of the node.
"""

import asyncio
import json
import pathlib
import sys

import jsonschema_rs
import nats

SCHEMAS = json.loads((pathlib.Path(__file__).parent / "jetstream" / "schemas.json").read_text())


def check(name, response):
    errors = [error.message for error in jsonschema_rs.validator_for(SCHEMAS[name]).iter_errors(response)]
    assert not errors, f"{name}: {errors}\n{json.dumps(response, indent=1)}"


async def main():
    client = await nats.connect(sys.argv[1])

    async def ask(request, payload=None, fails=False):
        data = json.dumps(payload).encode() if payload is not None else b""
        message = await client.request(f"$JS.API.{request}", data, timeout=10)
        response = json.loads(message.data)
        check(response["type"].removeprefix("io.nats.jetstream.api.v1."), response)
        assert ("error" in response) == fails, response
        return response

    async def publish(subject, payload, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        response = json.loads((await client.request(subject, payload, timeout=10, headers=headers)).data)
        check("pub_ack_response", response)
        return response

    await ask("INFO")
    stream = {"name": "ORDERS", "subjects": ["orders.*"], "description": "all orders", "metadata": {"team": "a"}}
    await ask("STREAM.CREATE.ORDERS", stream)
    await ask("STREAM.INFO.ORDERS")
    await ask("STREAM.UPDATE.ORDERS", {**stream, "subjects": ["orders.*", "returns.*"]})
    number = (await publish("orders.new", b"1"))["seq"]
    await publish("returns.new", b"2")
    for is_duplicate in [None, True]:
        assert (await publish("orders.x", b"3", Nats_Msg_Id="one")).get("duplicate") == is_duplicate
    assert "seq" in await publish("orders.new", b"4", Nats_Expected_Last_Subject_Sequence=str(number))
    refused = await publish("orders.new", b"5", Nats_Expected_Last_Subject_Sequence=str(number))
    assert refused["error"]["err_code"] == 10071, refused
    await ask("STREAM.INFO.ORDERS")
    await ask("STREAM.INFO.ALERTS", fails=True)
    pager = {"durable_name": "pager", "ack_policy": "explicit"}
    await ask("CONSUMER.CREATE.ALERTS.pager", {"stream_name": "ALERTS", "config": pager})
    await ask("STREAM.INFO.ALERTS")
    await ask("STREAM.NAMES", {"subject": "orders.new"})
    await ask("STREAM.LIST")
    await ask("STREAM.MSG.GET.ORDERS", {"seq": number})
    await ask("STREAM.MSG.GET.ORDERS", {"seq": 99}, fails=True)
    consumers = {
        "billing": {"durable_name": "billing", "ack_policy": "explicit", "filter_subject": "orders.*"},
        "pushed": {"durable_name": "pushed", "ack_policy": "explicit", "deliver_subject": "to", "deliver_group": "g"},
        "reader": {"name": "reader", "ack_policy": "none", "deliver_policy": "by_start_sequence", "opt_start_seq": 1},
        "timed": {"name": "timed", "deliver_policy": "by_start_time", "opt_start_time": "2026-01-01T00:00:00Z"},
    }
    for name, config in consumers.items():
        await ask(f"CONSUMER.CREATE.ORDERS.{name}", {"stream_name": "ORDERS", "config": config})
        await ask(f"CONSUMER.INFO.ORDERS.{name}")
    await ask("CONSUMER.RESET.ORDERS.billing")
    await ask("CONSUMER.RESET.ORDERS.nobody", fails=True)
    await ask("CONSUMER.NAMES.ORDERS")
    await ask("CONSUMER.LIST.ORDERS")
    await ask("CONSUMER.DELETE.ORDERS.reader")
    await ask("CONSUMER.DELETE.ORDERS.reader", fails=True)
    await ask("CONSUMER.INFO.ORDERS.reader", fails=True)
    await ask("CONSUMER.CREATE.ORDERS.bad", {"config": {"name": "bad", "replay_policy": "original"}}, fails=True)
    await ask("STREAM.CREATE.BAD", {"name": "BAD", "mirror": {"name": "ORDERS"}}, fails=True)
    await ask("STREAM.MSG.DELETE.ORDERS", {"seq": number})
    await ask("STREAM.MSG.DELETE.ORDERS", {"seq": number}, fails=True)
    await ask("STREAM.PURGE.ORDERS")
    await ask("STREAM.PURGE.ALERTS", fails=True)
    await ask("STREAM.DELETE.ORDERS")
    await ask("STREAM.INFO.ORDERS", fails=True)
    await client.close()


asyncio.run(main())
