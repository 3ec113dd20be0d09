// stored.mjs SERVER WAY NAME PAYLOAD COUNT CAPACITY is bus/src/stored.rs in Node.js: with `fetch` at a node, since our client has no
// streams, and with nats.js elsewhere.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';

const [server, way, name, payload, countText, capacityText] = process.argv.slice(2);
const count = Number(countText);
const capacity = Number(capacityText);

/** @param {() => Promise<unknown>} call */
async function repeat(call) {
  for (let turn = 0; turn < count; turn++) await call();
}

/** @param {string} method @param {string} path @param {string} [body] */
async function call(method, path, body) {
  const response = await fetch(server + path, { method, body });
  const text = await response.text();
  assert(response.ok, text);
  return text;
}

/** The first `count` items of an endless response that have this field. @param {string} path @param {string} field */
async function* itemsOf(path, field) {
  const { body } = await fetch(server + path);
  let left = count;
  for await (const line of createInterface(Readable.fromWeb(/** @type {any} */ (body)))) {
    const item = JSON.parse(line);
    if (field in item) {
      yield item;
      if (--left === 0) return;
    }
  }
  throw new Error(`${path} has ended early`);
}

/** @returns {Record<string, () => Promise<unknown>>} */
function waysAtNode() {
  return {
    append: () => repeat(() => call('POST', `/v1/append/${name}/${name}:new?expect=any`, payload)),
    put: () => repeat(() => call('PUT', `/v1/kv/${name}/keys/key`, payload)),
    get: () => repeat(() => call('GET', `/v1/kv/${name}/keys/key`)),
    async read() {
      for await (const item of itemsOf(`/v1/streams/${name}/messages?format=ndjson`, 'number')) assert(item);
    },
    async jobs() {
      /** @type {object[]} */
      const answers = [];
      const answer = () => call('POST', `/v1/work/${name}/answer`, JSON.stringify(answers.splice(0)));
      for await (const { job } of itemsOf(`/v1/work/${name}?capacity=${capacity}`, 'job')) {
        if (answers.push({ op: 'done', job }) === capacity / 2) await answer();
      }
    },
    search: async () => assert((await call('GET', `/v1/subscribe?pattern=logging/*&until=now&text=${name}`)).includes(name)),
  };
}

/** `put` and `get` send what the library's store of keys sends. @returns {Promise<Record<string, () => Promise<unknown>>>} */
async function waysAtNats() {
  const installed = createRequire(new URL('../clients/installed/node/', import.meta.url));
  const client = await installed('@nats-io/transport-node').connect({ servers: server });
  const jetstream = installed('@nats-io/jetstream').jetstream(client);
  const manager = await jetstream.jetstreamManager();
  /** @param {any} consumer @param {(message: any) => void} onMessage */
  async function consume(consumer, onMessage) {
    let left = count;
    for await (const message of await consumer.consume({ max_messages: capacity })) {
      onMessage(message);
      if (--left === 0) break;
    }
    await client.flush();
  }
  return {
    append: () => repeat(() => jetstream.publish(`events.${name}.new`, payload)),
    put: () => repeat(() => jetstream.publish(`$KV.${name}.key`, payload)),
    get: () => repeat(async () => (await manager.direct.getMessage(`KV_${name}`, { last_by_subj: `$KV.${name}.key` })).string()),
    read: async () => consume(await jetstream.consumers.get(name), (message) => message.string()),
    jobs: async () => consume(await jetstream.consumers.get(name.split('-')[0], name), (job) => job.string() && job.ack()),
  };
}

const ways = server.startsWith('http://') ? waysAtNode() : await waysAtNats();
// Node.js loads `fetch` at its first use.
if (server.startsWith('http://')) await call('GET', '/v1/members');
const began = performance.now();
await ways[way]();
console.log(Math.round((count * 1000) / (performance.now() - began)));
process.exit();
