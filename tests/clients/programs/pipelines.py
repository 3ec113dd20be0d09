"""Reads messages as Redpanda Connect does, which no package registry has.

Usage: pipelines.py NATS-URL FILE COUNT

The components and fields of the file must be documented ones. The input is read with the requests that Redpanda Connect
4.93 sends for it. The output fails once, and the message must come again.
"""

import asyncio
import json
import pathlib
import sys

import nats
import yaml

# The fields that the pages of the program list, as far as the examples need them.
CONNECT = {
    "nats_jetstream": {"urls", "stream", "durable", "bind", "subject", "ack_wait"},
    "broker": {"pattern", "outputs"},
    "file": {"path", "codec"},
    "http_client": {"url", "verb", "headers"},
    "redpanda": {"seed_brokers", "topic", "key"},
    "amqp_0_9": {"urls", "exchange", "key"},
    "mqtt": {"urls", "client_id", "topic", "qos"},
}


def check_connect(component):
    (name, fields), = component.items()
    unknown = fields.keys() - CONNECT[name]
    assert not unknown, f"{name}: {unknown}"
    for output in fields.get("outputs", []):
        check_connect(output)


def read_connect(path):
    """Returns the stream and the consumer of a configuration of Redpanda Connect."""
    config = yaml.safe_load(path.read_text())
    assert config.keys() == {"input", "output"}
    check_connect(config["input"])
    check_connect(config["output"])
    for part in (path.parents[2] / "crates/manual/operations/pipelines.md").read_text().split("```yaml\n")[1:]:
        check_connect(yaml.safe_load(part.split("```")[0])["output"])
    source = config["input"]["nats_jetstream"]
    assert source["bind"], "otherwise it would create a consumer"
    return source["stream"], source["durable"]


async def main(url, file, count):
    path = pathlib.Path(file)
    stream, consumer = read_connect(path)
    client = await nats.connect(url)
    jetstream = client.jetstream()
    info = await jetstream.consumer_info(stream, consumer)
    assert info.config.deliver_subject is None, "it must be a pull consumer"
    messages = await jetstream.pull_subscribe_bind(consumer, stream)
    written, has_failed = [], False
    while len(written) < count:
        for message in await messages.fetch(1, timeout=20):
            assert message.headers["Bellwether-Message-Id"], message.headers
            if has_failed:
                written.append(json.loads(message.data)["order"])
                await message.ack()
            else:
                has_failed = True
                await message.nak()
    assert sorted(written) == list(range(count)), written
    await client.close()


asyncio.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
