"""A client outlasts a condition that passes: nats_passing.py URL disk FOLDER, or nats_passing.py URL token PROGRAM SECRET"""

import asyncio
import contextlib
import subprocess
import sys
from pathlib import Path

import nats

url, condition, *arguments = sys.argv[1:]
lifetimes = iter(["3s"])


def new_token() -> str:
    program, secret = arguments
    rights = ["--allow-publish", "events:t", "--allow-subscribe", "events:t"]
    command = [program, "token", "new", "--name", "shop", *rights, "--expires", next(lifetimes, "1h")]
    return subprocess.check_output(command, env={"SECRET_KEY_BASE": secret}, text=True).strip()


async def main() -> None:
    errors: asyncio.Queue[Exception] = asyncio.Queue()
    is_back = asyncio.Event()

    async def on_back() -> None:
        is_back.set()

    token = new_token if condition == "token" else None
    client = await nats.connect(url, token=token, error_cb=errors.put, reconnected_cb=on_back, reconnect_time_wait=0.1)
    events = await client.subscribe("events.t")

    async def check_served() -> None:
        await client.publish("events.t", b"served")
        assert (await events.next_msg(20)).data == b"served"

    if condition == "disk":
        with contextlib.suppress(OSError):
            Path(arguments[0], "filler").write_bytes(bytes(16 << 20))
        # The node learns of the full disk at the first flush, and knows of it before the second.
        for _ in range(2):
            is_back.clear()
            await client.publish("audit.t", bytes(900_000))
            await check_served()
            flush = asyncio.create_task(client.flush(60))
            while "insufficient storage" not in str(await errors.get()):
                pass
            await is_back.wait()
            assert not flush.done() or flush.exception(), "a PONG has followed a message that is not stored"
    await is_back.wait()
    await check_served()


asyncio.run(main())
