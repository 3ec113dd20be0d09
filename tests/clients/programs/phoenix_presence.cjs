// The class `Presence` of phoenix.js, at two nodes, and in the example of a page: phoenix_presence.cjs PAGE URL URL
"use strict";
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { installed, phoenixSocket, soon } = require("./shared.cjs");
const { LongPoll, Presence, Socket } = installed("phoenix");
// Browsers have it.
globalThis.WebSocket = installed("ws");

const [page, a, b] = process.argv.slice(2);

// Waits until `read` returns the expected value.
async function until(read, expected) {
  const text = JSON.stringify(expected);
  await soon(
    text,
    (async () => {
      while (JSON.stringify(read()) !== text) await sleep(20);
    })(),
  );
}

function join(url, params, options) {
  const socket = phoenixSocket(url, options);
  socket.connect();
  const channel = socket.channel("events:board:1", params);
  const presence = new Presence(channel);
  channel.join();
  const colors = () => presence.list((_, { metas }) => metas.map((meta) => meta.color).sort());
  return { socket, channel, presence, colors };
}

async function main() {
  const example = readFileSync(page, "utf8")
    .split("```")
    .find((part) => part.startsWith("js\n"))
    .replace(/^js\nimport .*/, "")
    .replace("ws://127.0.0.1:7480", a.replace("http", "ws"));
  let printed;
  new Function("Presence", "Socket", "console", example)(Presence, Socket, { log: (...all) => (printed = all) });
  await until(() => printed, [["anonymous: red"]]);

  const watchers = [join(b, { presence: true }), join(a, { presence: true }, { transport: LongPoll })];
  const expect = (colors) => Promise.all(watchers.map((watcher) => until(watcher.colors, [colors])));
  await expect(["red"]);
  const tab = join(b, { enter: { color: "blue" } });
  await expect(["blue", "red"]);

  const [watcher] = watchers;
  const forged = new Promise((resolve) => watcher.channel.on("message", resolve));
  tab.channel.push("presence_diff", { joins: { eve: { metas: [{ phx_ref: "1" }] } }, leaves: {} });
  await soon("the forged message", forged);
  assert.deepEqual(watcher.colors(), [["blue", "red"]]);

  // What changes while a client is away is in the state that it gets after it has joined again.
  await new Promise((resolve) => watcher.socket.disconnect(resolve));
  tab.socket.disconnect();
  await until(watchers[1].colors, [["red"]]);
  watcher.socket.connect();
  await expect(["red"]);
}

main().then(
  () => process.exit(0),
  (err) => {
    console.error(err);
    process.exit(1);
  },
);
