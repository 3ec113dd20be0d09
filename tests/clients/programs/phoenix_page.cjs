// Runs the three JavaScript examples of a page, which receive, renew a token, and publish: phoenix_page.cjs PAGE URL
"use strict";
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { installed, soon } = require("./shared.cjs");
const { Socket } = installed("phoenix");

const [page, url] = process.argv.slice(2);
// Browsers have them.
globalThis.WebSocket = installed("ws");
globalThis.location = new URL(url);
const [receiving, renewing, publishing] = [...readFileSync(page, "utf8").matchAll(/```js\n(.*?)```/gs)].map((block) => block[1]);
const post = (path, value) => fetch(url + path, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(value) });

// Runs code until it has printed a line that begins with `wanted`.
function runUntil(wanted, code, fetch) {
  const running = new Promise((resolve) => {
    const log = (...words) => {
      console.log(...words);
      if (words.join(" ").startsWith(wanted)) resolve();
    };
    const here = code.replace('import {Socket} from "phoenix"', "").replace("ws://127.0.0.1:7480", url.replace("http", "ws"));
    new Function("Socket", "console", "fetch", here)(Socket, { log }, fetch);
  });
  return soon(wanted, running);
}

// The first message of the topic is published after the first token has expired, and before the page has the next token.
let tokens = 0;
async function backend(path) {
  assert.equal(path, "/token");
  if (++tokens === 2) await post("/v1/publish/events/ann?event=node_health_updated", { node: "db-1", status: "meanwhile" });
  return post("/v1/tokens", { name: "ann", allow_subscribe: ["events:ann"], expires: tokens === 1 ? "4s" : "1h" });
}
const withRenewal = receiving.replace(/const socket = .*\nsocket\.connect\(\)\n/, () => renewing).replace("health:cluster_health", "events:ann");

Promise.all([runUntil("published as", receiving + publishing), runUntil("db-1 meanwhile", withRenewal, backend)]).then(() => process.exit(0));
