// The JavaScript client in Node.js, with one node whose backlog has 16 messages: client.mjs SITE BACKEND_PORT NODE
// The program ends by itself only if `disconnect` leaves no socket or timer behind.
import assert from 'node:assert/strict';
import { Bellwether } from '../../../crates/client/js/bellwether.js';
import { installed } from './shared.cjs';
import { flood, nodes, order, post, site, startRouter, until } from './site.mjs';

const [node] = nodes;
// As on a server that renders a page.
assert.equal(new Bellwether('/').connect().state, 'disconnected');

/** The sockets of the present story, each with the frames that it has received. */
let sockets = [];
/** Lets a story change or delay the frames of clients. */
let intercept;
globalThis.WebSocket = class extends installed('ws') {
  received = [];
  constructor(...options) {
    super(...options);
    sockets.push(this.on('message', (text) => this.received.push(...[JSON.parse(text)].flat())));
  }
  send(text) {
    if (intercept) intercept(text, (text) => super.send(text), this);
    else super.send(text);
  }
};

let clients = [];
/** Connects a user who may use `topics`, which may grow. `states` has the states that the client has reported. */
function connect(name, topics, { addresses = site, ...options } = {}) {
  const getToken = async () => {
    const allowed = topics.map((topic) => `events:${topic}`);
    return (await post(`${node}/v1/tokens`, { name, allow_publish: allowed, allow_subscribe: allowed })).token;
  };
  const client = Object.assign(new Bellwether(addresses, { getToken, ...options }), { states: [] });
  clients.push(client);
  return client.on('state', (status) => client.states.push(status)).connect();
}
const connectBackend = () => connect('', [], { addresses: node, getToken: undefined });

/** Subscribes, and waits for the outcome. `got` has the values of each event. */
async function follow(client, topic, options) {
  const got = { subscribed: [], message: [], gap: [], presence: [], error: [] };
  const subscription = client.subscribe(`events/${topic}`, options);
  for (const name in got) subscription.on(name, (value) => got[name].push(value));
  await until(() => got.subscribed.length + got.error.length > 0);
  return Object.assign(subscription, { got, payloads: () => got.message.map(({ payload }) => payload) });
}
const publish = (topic, payload) => post(`${node}/v1/publish/events/${topic}`, payload);
const fails = (call, reason) => assert.rejects(call, { name: 'BellwetherError', reason });

const stories = {
  async 'messages beyond the credit arrive, although a handler throws'() {
    const ann = connect('ann', ['many', 'last']);
    const [many, last] = [await follow(ann, 'many'), await follow(ann, 'last')];
    const [logged, log] = [[], console.error];
    console.error = (error) => logged.push(error.message);
    many.on('message', ({ payload }) => assert.notEqual(payload, 7, 'odd'));
    await flood(node, 'many', 600);
    await until(() => assert.deepEqual(many.payloads(), [...Array(600).keys()]));
    console.error = log;
    assert.deepEqual(logged, ['odd']);
    assert.throws(() => many.on('publication', () => {}), /use subscribed, message/);

    many.unsubscribe();
    await ann.publish('events/many', 'unseen');
    const { id } = await last.publish('<b>\u2028', { event: 'said' });
    await until(() => last.got.message.length > 0);
    const [{ headers, ...message }] = last.got.message;
    assert.deepEqual([message.id, message.event, message.payload, headers['bellwether-user']], [id, 'said', '<b>\u2028', 'ann']);
    assert.equal(many.got.message.length, 600);
    // Vue would wrap such an object in a Proxy.
    for (const object of [ann, many]) assert.notEqual(Object.prototype.toString.call(object), '[object Object]');
  },

  async 'the calls of one moment go in lists that the node takes, in order'() {
    const backend = connectBackend();
    const followed = await follow(backend, 'listed');
    const sent = [];
    intercept = (text, send) => sent.push(text) && send(text);
    // Each of these letters has three bytes. One payload is too long for any list.
    const payloads = Array.from({ length: 250 }, (_, number) => `${number} ${'€'.repeat(number === 100 ? 30_000 : 300)}`);
    await Promise.all(payloads.map((payload) => followed.publish(payload)));
    await until(() => assert.deepEqual(followed.payloads(), payloads));
    const [hello] = sockets[0].received;
    // The last release takes no lists.
    assert.ok(hello.takes_lists ? sent.length < 12 : !sent.some((text) => text.startsWith('[')), `${sent.length} messages`);
  },

  async 'a call that cannot succeed says why'() {
    const ann = connect('ann', ['own']);
    await fails(ann.publish('events/other', 1), 'denied');
    await fails(ann.publish('own', 1), 'bad_topic');
    await fails(ann.publish('events/own', 'x'.repeat(sockets[0].received[0].max_frame_bytes)), 'too_large');
    assert.equal(sockets.length, 1);
    ann.disconnect();
    await fails(ann.publish('events/own', 1, { timeoutMs: 1 }), 'not_sent');
    const waiting = Array.from({ length: 256 }, () => fails(ann.publish('events/own', 1), 'not_sent'));
    await fails(ann.publish('events/own', 1), 'busy');
    ann.disconnect();
    await Promise.all(waiting);
  },

  async "a reply comes through the user's own inbox"() {
    const { info } = await (await fetch(`${node}/openapi.json`)).json();
    const name = info.version.startsWith('0.7.') ? 'ann.b@c' : 'auth0|José, "$&" 50%+😀';
    const [backend, ann] = [connectBackend(), connect(name, ['prices:*', `_inbox:${name}:*`])];
    const asked = await follow(backend, 'prices:ask');
    asked.on('message', ({ payload, reply_to }) => payload && backend.publish(reply_to, 3 * payload));
    const replies = await Promise.all([1, 2].map((pieces) => ann.request('events/prices:ask', pieces)));
    assert.deepEqual(replies.map(({ payload }) => payload), [3, 6]);
    assert.deepEqual(asked.got.message[0].reply_to.split(':').slice(0, 2), ['events/_inbox', name]);
    const limit = Object.entries(asked.got.message[0].headers).find(([header]) => header.endsWith('bellwether-timeout-ms'));
    assert.deepEqual(limit, [`${info.version.startsWith('0.9.') ? 'user-' : ''}bellwether-timeout-ms`, '10000']);
    assert.equal((await backend.request('events/prices:ask', 4)).payload, 12);
    await fails(ann.request('events/prices:nobody', 1), 'no_responders');
    await fails(connect('bob', ['prices:*', '_inbox:ann.b@c:*']).request('events/prices:ask', 1), 'denied');

    const unanswered = fails(ann.request('events/prices:ask', 0), 'no_reply');
    await ann.publish('events/prices:later', 0);
    ann.disconnect();
    await unanswered;
  },

  async 'a new room gets a new token, unnoticed in the other rooms'() {
    const topics = ['lobby'];
    const ann = connect('ann', topics);
    const lobby = await follow(ann, 'lobby', { presence: true, enter: { color: 'red' } });
    await until(() => lobby.got.presence.at(-1)?.present.length === 1);
    const { length } = lobby.got.presence;
    // The cursor of the lobby falls out of the backlog, although the lobby has missed nothing.
    await flood(node, 'elsewhere', 100);
    topics.push('private');
    assert.equal((await follow(ann, 'private')).got.subscribed.length, 1);
    await until(() => sockets[1].received.some(({ op }) => op === 'gap'));
    await publish('lobby', 'during');
    await until(() => sockets[0].readyState === WebSocket.CLOSED);
    assert.equal((await follow(ann, 'secret')).got.error[0].reason, 'denied');
    await publish('lobby', 'after');
    await until(() => assert.deepEqual(lobby.payloads(), ['during', 'after']));
    assert.deepEqual([lobby.got.gap, lobby.got.subscribed.length], [[], 1]);
    assert.deepEqual(lobby.got.presence.slice(length - 1), [{ present: [{ name: 'user:ann', data: [{ color: 'red' }] }], missing: [] }]);
    assert.deepEqual(ann.states.map(({ state }) => state), ['connecting', 'live']);
  },

  async 'a message that both sockets of a renewal get comes once'() {
    const ann = connect('ann', ['both']);
    const both = await follow(ann, 'both');
    let resume;
    intercept = (text, send) => {
      for (const frame of [JSON.parse(text)].flat()) {
        const sendAlone = () => send(JSON.stringify(frame));
        if (frame.from?.startsWith('id:')) resume = sendAlone;
        else sendAlone();
      }
    };
    await follow(ann, 'secret');
    await publish('both', 'during');
    await until(() => both.got.message.length > 0);
    resume();
    await until(() => sockets[0].readyState === WebSocket.CLOSED);
    assert.ok(sockets[1].received.some(({ op }) => op === 'deliver'));
    assert.deepEqual(both.payloads(), ['during']);
  },

  async 'a publish whose answer is lost is repeated at the next address, and published once'() {
    const router = await startRouter();
    const [seen, ann] = [await follow(connectBackend(), 'once'), connect('ann', ['once'], { addresses: [router.url, site] })];
    await until(() => ann.state === 'live');
    router.dropAnswers();
    const first = ann.publish('events/once', 'first');
    await until(() => seen.got.message.length > 0);
    router.close();
    router.reset();
    await until(() => ann.states.length > 2);
    const second = ann.publish('events/once', 'second');
    assert.deepEqual(await first, { id: seen.got.message[0].id, duplicate: true });
    assert.equal((await second).duplicate, false);
    await until(() => assert.deepEqual(seen.payloads(), ['first', 'second']));
  },

  async "publishes that have piled up stay within the user's rate"() {
    const [seen, fay] = [await follow(connectBackend(), 'late'), connect('fay', ['late'])];
    fay.disconnect();
    const numbers = [...Array(30).keys()];
    const published = Promise.all(numbers.map((number) => fay.publish('events/late', number)));
    await new Promise((resolve) => setTimeout(resolve, 1100));
    fay.connect();
    await published;
    await until(() => assert.deepEqual(seen.payloads(), numbers));
  },

  async 'a slow line gets more time, but only until it has caught up'() {
    const slow = await follow(connect('ann', ['slow'], { pingMs: 500 }), 'slow');
    // Each socket receives nothing until its third ping, as if a large message were under way.
    const pings = new Map();
    intercept = (text, send, socket) => {
      if (text.includes('"subscribe"')) socket.pause();
      if (text.includes('"ping"') && pings.set(socket, (pings.get(socket) ?? 0) + 1).get(socket) === 3) socket.resume();
      send(text);
    };
    sockets.forEach((socket) => socket.pause());
    await publish('slow', 'large');
    await until(() => slow.got.message.length > 0 && sockets.at(-1).received.some(({ op }) => op === 'live'));

    const healthy = sockets.at(-1);
    let unanswered = 0;
    intercept = (text, send, socket) => (socket === healthy ? (unanswered += text.includes('"ping"')) : send(text));
    healthy.pause();
    await until(() => healthy.readyState !== WebSocket.OPEN);
    assert.ok(unanswered <= 1, `${unanswered} pings`);
    sockets.forEach((socket) => socket.resume());
  },

  async 'a return to the page keeps a healthy socket, and replaces a lost one'() {
    // Like Safari and Firefox, this page gets no `resume`. No regular ping comes in time to notice anything.
    const page = Object.assign(new EventTarget(), { hidden: false });
    Object.assign(globalThis, { document: page, addEventListener: page.addEventListener.bind(page) });
    const setHidden = (hidden) => Object.assign(page, { hidden }).dispatchEvent(new Event('visibilitychange'));
    const switchTabs = () => [true, false].forEach(setHidden);
    const router = await startRouter();
    const chat = await follow(connect('ann', ['chat'], { addresses: router.url, pingMs: 600_000 }), 'chat');

    switchTabs();
    await until(() => sockets[0].received.some(({ op }) => op === 'pong'));
    // The visitor leaves again, and the page is suspended before it has read the next pong.
    sockets[0].pause();
    switchTabs();
    setHidden(true);
    await publish('chat', 'suspended');
    // Longer than the client waits for a pong.
    await new Promise((resolve) => setTimeout(resolve, 3500));
    sockets[0].resume();
    setHidden(false);
    await until(() => chat.got.message.length > 0);
    assert.deepEqual(sockets.map(({ readyState }) => readyState), [WebSocket.OPEN]);

    setHidden(true);
    router.forget();
    await publish('chat', 'lost');
    setHidden(false);
    await until(() => assert.deepEqual([chat.payloads(), chat.got.gap], [['suspended', 'lost'], []]));
    router.reset();
    delete globalThis.document;
    delete globalThis.addEventListener;
  },

  async 'nothing of a user is sent with the token of the next user'() {
    let name = 'ann';
    async function getToken() {
      const topics = ['events:desk', 'events:ask', `events:_inbox:${name}:*`];
      return (await post(`${node}/v1/tokens`, { name, allow_publish: topics, allow_subscribe: topics })).token;
    }
    const [backend, page] = [connectBackend(), connect('', [], { getToken })];
    (await follow(backend, 'ask')).on('message', ({ headers, reply_to }) => backend.publish(reply_to, headers['bellwether-user']));
    const desk = await follow(page, 'desk', { presence: true, enter: { mail: 'ann@example.org' } });
    assert.equal((await page.request('events/ask', 1)).payload, 'ann');

    page.disconnect();
    const waiting = fails(desk.publish('by ann'), 'not_sent');
    await publish('desk', 'for ann');
    name = 'bob';
    assert.equal((await page.connect().request('events/ask', 1)).payload, 'bob');
    await waiting;
    await until(() => assert.deepEqual(desk.got.presence.at(-1).present, [{ name: 'user:bob', data: [{}] }]));
    assert.deepEqual([desk.payloads(), desk.got.gap], [[], [{ cause: 'cannot_resume', exact: false }]]);

    // The login changes without `disconnect`, while a message waits for its answer.
    intercept = () => {};
    const unanswered = fails(desk.publish('by bob'), 'unknown_outcome');
    await new Promise(setImmediate);
    [name, intercept] = ['carl', undefined];
    await follow(page, 'needs_a_new_token');
    await unanswered;
    await desk.publish('by carl');
  },

  async 'a cursor that the node refuses is a gap'() {
    const ann = connect('ann', ['t']);
    const followed = await follow(ann, 't');
    intercept = (text, send) => send(text.replace(/"from":"id:[^"]*"/, '"from":"id:none"'));
    ann.disconnect();
    ann.connect();
    await until(() => assert.deepEqual(followed.got.gap, [{ cause: 'cannot_resume', exact: false }]));
    await publish('t', 'later');
    await until(() => assert.deepEqual(followed.payloads(), ['later']));
  },

  async 'only a logout, or 401 for new tokens, is a refusal for good'() {
    const { token } = await post(`${node}/v1/tokens`, { name: 'bob' });
    const answers = [() => Promise.reject(new Error('the backend is down')), () => token];
    const bob = connect('bob', [], { getToken: () => (answers.shift() ?? (() => null))() });
    await until(() => bob.state === 'live');
    assert.match(bob.states[1].error.message, /the backend is down/);
    bob.disconnect();
    bob.connect();
    await until(() => assert.deepEqual([bob.state, bob.states.at(-1).error.reason], ['refused', 'no_token']));

    const eve = connect('eve', ['t']);
    await follow(eve, 't');
    await order('block user:eve');
    await until(() => eve.state === 'refused');
    assert.match(eve.states.at(-1).error.message, /blocked/);
    await fails(eve.publish('events/t', 1), 'not_sent');
  },

  async 'after a crash, the page is told of the unknown outcome and of the gap'() {
    const router = await startRouter();
    const [seen, ann] = [await follow(connectBackend(), 'crash'), connect('ann', ['crash'], { addresses: router.url })];
    const followed = await follow(ann, 'crash');
    router.dropAnswers();
    const lost = fails(followed.publish('lost'), 'unknown_outcome');
    await until(() => seen.got.message.length > 0);
    await order('kill a');
    await order('start a');
    router.reset();
    await lost;
    await until(() => assert.deepEqual(followed.got.gap.map(({ cause, node }) => [cause, node]), [['crashed', 'a']]));
    await followed.publish('later');
    await until(() => assert.deepEqual([followed.payloads(), seen.payloads()], [['later'], ['lost', 'later']]));
  },
};

for (const [name, story] of Object.entries(stories)) {
  console.log(`log: ${name}`);
  await story();
  for (const client of clients) client.disconnect();
  [clients, sockets, intercept] = [[], [], undefined];
}
