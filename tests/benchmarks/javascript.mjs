// javascript.mjs FROM TO WAY TASKS BYTES SECONDS publishes at one server, and prints how many messages arrive at another in a second.
//
// A server is a node (`http://…`), or speaks NATS. The ways are `publish` and `request`, and each task awaits one after the other.
// With nats.js, no publish is answered.
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { Bellwether } from '../../crates/client/js/bellwether.js';

/** A publisher stays within these messages and bytes of its subscriber. NATS would otherwise drop messages. */
const AHEAD_MESSAGES = 20_000;
const AHEAD_BYTES = 4_000_000;
/** Time for the other server of NATS to learn of a subscription. */
const SUBSCRIBED_WITHIN_MS = 300;
/** Time for V8 to compile the busy functions. */
const WARM_UP_MS = 700;

/**
 * @typedef {object} Connection
 * @property {(payload: object) => unknown} publish
 * @property {(payload: object) => Promise<unknown>} request
 * @property {(onPayload: (payload: object) => void) => void} subscribe Answers the requests, too.
 */

/** @param {string} address @returns {Connection} */
function connectToNode(address) {
  const client = new Bellwether(address).connect();
  return {
    publish: (payload) => client.publish('events/orders:new', payload),
    request: async (payload) => (await client.request('events/orders:new', payload)).payload,
    subscribe: (onPayload) =>
      client.subscribe('events/orders:*').on('message', ({ payload, reply_to }) => {
        onPayload(payload);
        return reply_to && client.publish(reply_to, 'ok');
      }),
  };
}

/** @param {string} address @returns {Promise<Connection>} */
async function connectToNats(address) {
  const installed = createRequire(new URL('../clients/installed/node/', import.meta.url));
  const client = await installed('@nats-io/transport-node').connect({ servers: address });
  return {
    publish: (payload) => client.publish('events.orders.new', JSON.stringify(payload)),
    request: async (payload) => (await client.request('events.orders.new', JSON.stringify(payload), { timeout: 10_000 })).json(),
    subscribe: (onPayload) =>
      client.subscribe('events.orders.*', {
        callback(error, message) {
          if (error) throw error;
          onPayload(message.json());
          message.respond('"ok"');
        },
      }),
  };
}

/** @param {string} address */
const connect = (address) => (address.startsWith('http://') ? connectToNode(address) : connectToNats(address));

const [from, to, way, tasks, bytes, seconds] = process.argv.slice(2);
const payload = { order: 7, note: 'x'.repeat(Number(bytes)) };
const maxAhead = Math.min(AHEAD_MESSAGES, AHEAD_BYTES / Number(bytes));
let sent = 0;
let received = 0;
(await connect(to)).subscribe(() => received++);
const publisher = await connect(from);
await sleep(SUBSCRIBED_WITHIN_MS);
for (let task = 0; task < Number(tasks); task++) {
  (async () => {
    for (;;) {
      while (sent > received + maxAhead) await sleep(1);
      sent++;
      await publisher[way](payload);
    }
  })();
}
await sleep(WARM_UP_MS);
const began = performance.now();
const before = received;
await sleep(Number(seconds) * 1000);
console.log(Math.round(((received - before) * 1000) / (performance.now() - began)));
process.exit();
