// @ts-check
// The backend of the board. README.md says how to start it.
import { createHash, randomUUID, timingSafeEqual } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';

const TOPIC = 'board:main';
/** Beyond these numbers, the oldest note or login is forgotten. */
const MAX_NOTES = 100;
const MAX_LOGINS = 10_000;
const MAX_BODY_CHARS = 4096;
const ROUNDS = 20;

const { BOARD_USERS = '', BOARD_NODES = 'http://127.0.0.1:7480', BOARD_TOKEN, BOARD_EXPIRES = '15m', BOARD_PORT = 3000 } = process.env;
const accounts = BOARD_USERS.split(',');
if (!accounts.every((account) => /^[\w.@-]+:./.test(account))) throw new Error('set BOARD_USERS to NAME:PASSWORD,NAME:PASSWORD');

/** @type {{id: string, at: number, by: string, text: string}[]} */
const notes = [];
/** The name of the user for each cookie. @type {Map<string, string>} */
const logins = new Map();

/** @typedef {{status?: number, headers?: Record<string, string>, body?: string | Buffer}} Answer */

/** @param {import('node:http').IncomingMessage} request @returns {Promise<Answer>} */
async function answer(request) {
  const route = `${request.method} ${request.url}`;
  if (route === 'GET /') return file('index.html', 'text/html');
  if (route === 'GET /page.js') return file('page.js', 'text/javascript');
  if (route === 'GET /bellwether.js') return file('bellwether.js', 'text/javascript');
  if (route === 'POST /login') return logIn(await readForm(request));

  const name = logins.get(request.headers.cookie?.match(/(?:^|; )board=([\w-]+)/)?.[1] ?? '');
  if (!name) return { status: 401 };
  if (route === 'GET /notes') return json(notes);
  if (route === 'POST /notes') return addNote(name, await readForm(request));
  if (route === 'POST /token') {
    return json(await askNode('/v1/tokens', { name, allow_subscribe: [`events:${TOPIC}`], expires: BOARD_EXPIRES }));
  }
  return { status: 404 };
}

/** @param {URLSearchParams} form @returns {Answer} */
function logIn(form) {
  const digest = (/** @type {string} */ text) => createHash('sha256').update(text).digest();
  const given = digest(`${form.get('name')}:${form.get('password')}`);
  const account = accounts.find((account) => timingSafeEqual(digest(account), given));
  if (!account) return { status: 401, body: 'The name or the password is wrong.' };
  const cookie = randomUUID();
  logins.set(cookie, account.split(':')[0]);
  if (logins.size > MAX_LOGINS) logins.delete([...logins.keys()][0]);
  return { status: 303, headers: { location: '/', 'set-cookie': `board=${cookie}; HttpOnly; Secure; SameSite=Strict` } };
}

/** @param {string} by @param {URLSearchParams} form @returns {Promise<Answer>} */
async function addNote(by, form) {
  const note = { id: randomUUID(), at: Date.now(), by, text: (form.get('text') ?? '').slice(0, 200) };
  // Stored first, so that a page that loads the notes after a gap finds it.
  if (notes.push(note) > MAX_NOTES) notes.shift();
  await askNode(`/v1/publish/events/${TOPIC}`, note, { 'idempotency-key': note.id });
  return { status: 204 };
}

/**
 * Posts to the first node that answers, and waits for a restart if none does.
 * @param {string} path @param {object} body @param {Record<string, string>} headers @returns {Promise<any>}
 */
async function askNode(path, body, headers = {}) {
  headers['content-type'] = 'application/json';
  if (BOARD_TOKEN) headers.authorization = `Bearer ${BOARD_TOKEN}`;
  for (let round = 0; round < ROUNDS; round++) {
    for (const node of BOARD_NODES.split(',')) {
      const request = { method: 'POST', headers, body: JSON.stringify(body), signal: AbortSignal.timeout(10_000) };
      const response = await fetch(node + path, request).catch(() => null);
      if (response?.ok) return response.json();
      if (response && response.status < 500) throw new Error(`${node} refuses: ${await response.text()}`);
    }
    await sleep(500);
  }
  throw new Error(`no node answers at ${BOARD_NODES}`);
}

/** @param {import('node:http').IncomingMessage} request */
async function readForm(request) {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) {
    text += chunk;
    if (text.length > MAX_BODY_CHARS) throw new Error('a request is too long');
  }
  return new URLSearchParams(text);
}

/** @param {string} name @param {string} type */
async function file(name, type) {
  return { headers: { 'content-type': type }, body: await readFile(new URL(name, import.meta.url)) };
}

/** @param {unknown} value */
function json(value) {
  return { headers: { 'content-type': 'application/json', 'cache-control': 'no-store' }, body: JSON.stringify(value) };
}

createServer(async (request, response) => {
  const { status = 200, headers, body } = await answer(request).catch((error) => {
    console.error(error.message);
    return /** @type {Answer} */ ({ status: 503 });
  });
  response.writeHead(status, headers).end(body);
}).listen(Number(BOARD_PORT), '127.0.0.1');
