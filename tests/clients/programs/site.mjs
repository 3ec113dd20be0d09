// What the programs share that run against nodes behind nginx: PROGRAM SITE BACKEND_PORT NODE...
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

export const [site, backendPort, ...nodes] = process.argv.slice(2);

/** Has the test `stop`, `kill` or `start` a node, or `block` a name. @param {string} line */
export async function order(line) {
  const answers = createInterface({ input: process.stdin });
  console.log(line);
  await once(answers, 'line');
  answers.close();
}

/** Waits until a check no longer throws or returns false. Fails with its last error after 70 s. @param {() => unknown} check */
export async function until(check) {
  for (const deadline = Date.now() + 70_000; ; await sleep(100)) {
    try {
      return assert.notEqual(await check(), false, `never true: ${check}`);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Posts JSON to a node, and returns its answer. @param {string} url @param {unknown} value */
export async function post(url, value) {
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(value) });
  assert.ok(response.ok, `${url}: ${response.status}`);
  return response.json();
}

/** Publishes `count` different numbers on a topic of `events`. Returns the ids. @param {string} node @param {string} topic @param {number} count */
export async function flood(node, topic, count) {
  const body = Array.from({ length: count }, (_, payload) => `${JSON.stringify({ instance: 'events', topic, payload })}\n`).join('');
  const response = await fetch(`${node}/v1/publish?wait=true`, { method: 'POST', headers: { 'content-type': 'application/x-ndjson' }, body });
  const ids = (await response.text()).trim().split('\n').flatMap((line) => JSON.parse(line).id ?? []);
  assert.equal(ids.length, count);
  return ids;
}

/** Starts a router between a client and the site. It does not keep the program running. */
export async function startRouter() {
  const connections = new Set();
  let isDown = false;
  const server = net.createServer((client) => {
    const { hostname, port } = new URL(site);
    const connection = { client, node: net.connect(port, hostname), passes: isDown ? [] : ['client', 'node'] };
    connections.add(connection);
    for (const [from, to] of [['client', 'node'], ['node', 'client']]) {
      const pass = (action) => (bytes) => connection.passes.includes(from) && connection[to][action](bytes || undefined);
      connection[from].on('data', pass('write')).on('close', () => pass('end')()).on('error', () => {}).unref();
    }
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const restrict = (passes) => connections.forEach((connection) => (connection.passes = passes));
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    /** The open connections pass only what the client sends. */
    dropAnswers: () => restrict(['client']),
    /** The open connections pass nothing, not even their end. */
    forget: () => restrict([]),
    /** No connection passes anything, from now on. */
    fail() {
      isDown = true;
      restrict([]);
    },
    /** Closes the open connections. */
    reset: () => connections.forEach(({ client, node }) => client.destroy() && node.destroy()),
    /** Refuses further connections. */
    close: () => server.close(),
  };
}
