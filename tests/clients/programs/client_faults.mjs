// Pages with the JavaScript client, while three nodes and one page keep publishing: client_faults.mjs SITE BACKEND_PORT NODE...
// The backlog of a node has 1,024 messages. The chat of Live pages runs first, as it is printed.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { startBrowser } from './shared.cjs';
import { backendPort, flood, nodes, order, post, site, startRouter, until } from './site.mjs';

const isLong = 'BELLWETHER_TESTS_SOAK' in process.env;
const read = (path) => readFileSync(new URL(`../../../crates/${path}`, import.meta.url), 'utf8');
const manual = read('manual/live-pages.md');
const files = { '/bellwether.js': read('client/js/bellwether.js'), '/chat.js': manual.match(/```js\n(.*?)```/s)[1] };

const withoutTokens = new Set();
const backend = createServer(async (request, response) => {
  const [, route, name, expires] = request.url.split('/');
  if (route !== 'token') return response.setHeader('content-type', route ? 'text/javascript' : 'text/html').end(files[request.url]);
  const wanted = name ? { name, expires, allow_publish: ['events:t'], allow_subscribe: ['events:t'] } : JSON.parse(manual.match(/--json '(.*?)'/s)[1]);
  const made = !withoutTokens.has(name) && (await Promise.any(nodes.map((node) => post(`${node}/v1/tokens`, wanted))).catch(() => null));
  response.writeHead(made ? 200 : 503).end(made ? JSON.stringify(made) : '');
}).listen(backendPort, '127.0.0.1');

const browser = await startBrowser();
async function openTab() {
  const tab = await browser.newPage();
  tab.on('pageerror', (error) => assert.fail(error));
  await tab.goto(site);
  return tab;
}
const [tab, freezing] = [await openTab(), await openTab()];

const printed = [];
tab.on('console', (line) => printed.push(line.text().trim()));
await tab.addScriptTag({ url: '/chat.js', type: 'module' });
await until(() => ['live', 'here: user:ann', 'ann hello'].forEach((line) => assert.ok(printed.includes(line), `${printed}`)));
await tab.reload();

/** Runs in a tab. Records in `window[name]` all that the client tells this user. */
async function join({ name, expires, address, pingMs }) {
  const { Bellwether } = await import('/bellwether.js');
  const seen = { messages: [], gaps: [], rooms: [], states: [], renewals: 0 };
  const getToken = async () => {
    if (client.state === 'live') seen.renewals++;
    return (await (await fetch(`/token/${name}/${expires}`)).json()).token;
  };
  const client = new Bellwether(address, { getToken, pingMs });
  client.on('state', ({ state, missing }) => seen.states.push(`${state} ${missing}`.trim())).connect();
  const room = client.subscribe('events/t', { presence: true, enter: true });
  room.on('message', ({ id, payload }) => seen.messages.push([id, payload])).on('gap', (gap) => seen.gaps.push(gap));
  room.on('presence', ({ present }) => seen.rooms.push(present.map(({ name }) => name.slice('user:'.length)).join()));
  window[name] = { seen, client, room };
  await new Promise((resolve) => room.on('subscribed', resolve));
}
const [forgetting, failing] = [await startRouter(), await startRouter()];
const users = {
  ann: { tab, expires: '6s' },
  bob: { tab, expires: '6s' },
  // Only a ping can tell him that his line is dead.
  carl: { tab, expires: '15m', address: forgetting.url, pingMs: isLong ? undefined : 2000 },
  // A node waits 50 s for her pong, unless her token expires earlier.
  dora: { tab, expires: isLong ? '15m' : '6s', address: failing.url },
  eve: { tab: freezing, expires: '6s' },
};
await Promise.all(Object.entries(users).map(([name, { tab, ...options }]) => tab.evaluate(join, { name, address: '/', ...options })));
/** As text, which Playwright passes on much faster. */
const seenBy = async (name, part) => JSON.parse(await users[name].tab.evaluate(([name, part]) => JSON.stringify(window[name].seen[part]), [name, part]));
const isRoom = (names) => until(async () => assert.equal((await seenBy('ann', 'rooms')).at(-1), names));

/** The ids of all messages that a node has acknowledged. */
const published = [];
let count = 0;
const publishAt = async (node) => published.push((await post(`${node}/v1/publish/events/t`, `backend ${++count}`)).id);
async function publishFromPage() {
  const outcome = await tab.evaluate((text) => window.ann.room.publish(text).catch(({ reason }) => ({ reason })), `page ${++count}`);
  if (outcome.id) published.push(outcome.id);
  else assert.equal(outcome.reason, 'unknown_outcome');
}

const parse = (id) => ({ node: id.split('/')[1], epoch: Number(id.split('/')[2]), seq: Number(id.split('/')[3]) });
function covers(gap, id) {
  const { node, epoch, seq } = parse(id);
  return gap.node === node && gap.epoch === epoch && gap.first <= seq && seq <= (gap.last ?? Infinity);
}

/** Publishes during a fault. Each user must then have each message once and in order, or in a gap that `isTrue` accepts. */
async function through(what, fault, isTrue = () => false) {
  const before = Object.fromEntries(await Promise.all(Object.keys(users).map(async (name) => [name, (await seenBy(name, 'gaps')).length])));
  const [began, publishers] = [Date.now(), [publishFromPage, ...nodes.map((node) => () => publishAt(node).catch(() => {}))]];
  let isOver = false;
  const publishing = publishers.map(async (publish) => {
    while (!isOver) await Promise.all([publish(), sleep(isLong ? 400 : 150)]);
  });
  await Promise.all([fault().finally(() => (isOver = true)), ...publishing]);
  await Promise.all(nodes.map(publishAt));

  let missed = 0;
  for (const name in users) {
    let messages, gaps, lacking;
    await until(async () => {
      [messages, gaps] = [await seenBy(name, 'messages'), await seenBy(name, 'gaps')];
      const ids = new Set(messages.map(([id]) => id));
      lacking = published.filter((id) => !ids.has(id));
      const silent = lacking.filter((id) => !gaps.some((gap) => covers(gap, id)));
      assert.deepEqual(silent, [], `${what}: ${name} lacks ${silent}, and has the gaps ${JSON.stringify(gaps)}`);
    });
    missed += lacking.length;
    assert.equal(new Set(messages.map(([, payload]) => payload)).size, messages.length, `${what}: ${name} has a message twice`);
    const lastOfNode = {};
    for (const message of messages.map(([id]) => parse(id))) {
      const last = lastOfNode[message.node] ?? { epoch: 0 };
      assert.ok(last.epoch < message.epoch || (last.epoch === message.epoch && last.seq < message.seq), `${what}: the order of ${name}`);
      lastOfNode[message.node] = message;
    }
    for (const gap of gaps.slice(before[name])) {
      const isDelivered = gap.exact && messages.some(([id]) => covers(gap, id));
      assert.ok(isTrue(gap) && !isDelivered, `${what}: ${name} has the false gap ${JSON.stringify(gap)}`);
    }
  }
  console.log(`log: ${what}: ${Date.now() - began} ms; so far ${published.length} messages, and ${missed} misses in gaps`);
}
/** A node that has ended has lost its messages. */
const isOfEndedEpoch = (gap) => published.map(parse).some(({ node, epoch }) => node === gap.node && epoch > gap.epoch);

await isRoom('ann,bob,carl,dora,eve');
const { length: rooms } = await seenBy('ann', 'rooms');
// When the second renewal begins, the first is complete.
await through('renewed tokens', () => until(async () => (await seenBy('ann', 'renewals')) > 1));
assert.deepEqual((await seenBy('ann', 'rooms')).slice(rooms), [], 'a renewal shows in the room');

const debug = await freezing.context().newCDPSession(freezing);
await debug.send('Debugger.enable');
await through(
  'a dead line, an expired token, a frozen tab and a vanished visitor',
  async () => {
    const [began, { length: states }] = [Date.now(), await seenBy('carl', 'states')];
    forgetting.forget();
    failing.fail();
    withoutTokens.add('bob');
    await debug.send('Debugger.pause');
    await until(async () => (await seenBy('carl', 'states')).slice(states).includes('connecting'));
    console.log(`log: the dead line is noticed after ${Date.now() - began} ms`);
    await isRoom('ann,carl');
    console.log(`log: the vanished visitor has left after ${Date.now() - began} ms`);
    delete users.dora;
    withoutTokens.clear();
    await isRoom('ann,bob,carl');
    // More than the backlog holds for the frozen tab.
    published.push(...(await flood(nodes[2], 't', 1200)));
    await debug.send('Debugger.resume');
  },
  (gap) => gap.node === 'c' && gap.cause === 'backlog_overrun',
);
assert.notDeepEqual(await seenBy('eve', 'gaps'), []);

/** Ends a node while Bob is away, so that he certainly misses a message. */
async function end(line, url) {
  await tab.evaluate(() => window.bob.client.disconnect());
  await publishAt(url);
  await order(line);
  await tab.evaluate(() => void window.bob.client.connect());
}

async function restartAll() {
  for (const [index, node] of ['a', 'b', 'c'].entries()) {
    await end(`stop ${node}`, nodes[index]);
    await order(`start ${node}`);
  }
}
await through('a rolling restart', restartAll, isOfEndedEpoch);

async function killAndStart() {
  await end('kill a', nodes[0]);
  await until(async () => assert.equal((await seenBy('ann', 'states')).at(-1), 'partial a'));
  await order('start a');
}
await through('a killed node', killAndStart, (gap) => gap.node === 'a' && isOfEndedEpoch(gap));
await isRoom('ann,bob,carl,eve');
for (const name in users) await until(async () => assert.equal((await seenBy(name, 'states')).at(-1), 'live'));

await browser.close();
backend.close();
backend.closeAllConnections();
