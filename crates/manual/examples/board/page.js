// @ts-check
// The page of the board. It follows one topic, and shows the notes and who is there.

const PATTERN = 'events/board:main';
const MAX_NOTES = 100;
const LONGEST_PAUSE_MS = 10_000;

/** @typedef {{id: string, at: number, by: string, text: string}} Note */

/** @type {Note[]} */
let notes = [];
/** @type {Set<string>} */
let people = new Set();
/** The position in the topic, from which a new stream goes on at any node. */
let cursor = '';
/** @type {EventSource | undefined} */
let source;
/** The timer of the next connection: to renew the token, or after a failure. */
let next = 0;
let failures = 0;

/** Gets a new token, and only then replaces the stream, so that nobody sees this user leave. */
async function connect() {
  const response = await fetch('/token', { method: 'POST' }).catch(() => null);
  element('login').hidden = response?.status !== 401;
  element('board').hidden = response?.status === 401;
  if (response?.status === 401) return source?.close();
  const made = response?.ok && (await response.json().catch(() => null));
  if (!made) return connectIn(pause(failures++));
  source?.close();
  source = subscribe(made.token);
  connectIn(made.validForMs * (0.6 + 0.2 * Math.random()));
}

/** @param {number} ms */
function connectIn(ms) {
  clearTimeout(next);
  next = setTimeout(connect, ms);
}

/** A random pause that grows with the failures, so that the pages of a lost node do not all come back at once. @param {number} failures */
function pause(failures) {
  return Math.random() * Math.min(LONGEST_PAUSE_MS, 1000 * 2 ** failures);
}

/** @param {string} token */
function subscribe(token) {
  const query = new URLSearchParams({ pattern: PATTERN, presence: '', enter: '', token, lastEventId: cursor });
  const stream = new EventSource(`/v1/subscribe?${query}`);
  const isNew = !cursor;
  /** @type {Record<string, (item: any) => unknown>} */
  const handlers = {
    subscribed({ subscribed }) {
      failures = 0;
      element('status').textContent = 'Live';
      // The messages of a node that is away come only when it is back.
      if (isNew || subscribed.unreached || subscribed.not_yet.length) loadNotes();
    },
    message: ({ payload }) => addNotes([payload]),
    gap: () => loadNotes(),
    epoch_ended: () => loadNotes(),
    live: ({ live }) => live.incomplete.length && loadNotes(),
    presence: ({ presence }) => showPeople(new Set(), presence.present, []),
    presence_change: ({ presence_change: change }) => showPeople(people, change.joined, change.left),
  };
  for (const [kind, handle] of Object.entries(handlers)) {
    stream.addEventListener(kind, (event) => {
      cursor = event.lastEventId || cursor;
      handle(JSON.parse(event.data));
    });
  }
  // By itself, the browser would come back with the old token and without jitter, and give up after an error status.
  stream.onerror = () => {
    stream.close();
    element('status').textContent = 'Connecting…';
    connectIn(pause(failures++));
  };
  return stream;
}

let isLoadDue = false;

/** Loads all notes from the backend. Many pages see the same gap, so each waits a moment. */
function loadNotes(failures = 0) {
  if (isLoadDue) return;
  isLoadDue = true;
  const load = async () => {
    isLoadDue = false;
    addNotes(await (await fetch('/notes')).json());
  };
  setTimeout(() => load().catch(() => loadNotes(failures + 1)), notes.length || failures ? pause(failures) : 0);
}

/** A note may come both as a message and in the list, in any order. @param {Note[]} further */
function addNotes(further) {
  const byId = new Map([...notes, ...further].map((note) => [note.id, note]));
  notes = [...byId.values()].sort((a, b) => a.at - b.at).slice(-MAX_NOTES);
  showList('notes', notes.map((note) => `${note.by}: ${note.text}`));
}

/** @param {Set<string>} before @param {{name: string}[]} joined @param {string[]} left */
function showPeople(before, joined, left) {
  people = new Set([...before, ...joined.map((person) => person.name)].filter((name) => !left.includes(name)));
  const users = [...people].filter((name) => name.startsWith('user:'));
  showList('people', users.map((name) => name.slice('user:'.length)).sort());
}

/** @param {string} id @param {string[]} texts */
function showList(id, texts) {
  element(id).replaceChildren(...texts.map((textContent) => Object.assign(document.createElement('li'), { textContent })));
}

/** @param {string} id */
function element(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

const form = /** @type {HTMLFormElement} */ (element('new'));
form.addEventListener('submit', async (event) => {
  event.preventDefault();
  const body = new URLSearchParams({ text: String(new FormData(form).get('text')) });
  const response = await fetch('/notes', { method: 'POST', body }).catch(() => null);
  if (response?.ok) form.reset();
  else element('status').textContent = 'The note may not have reached the others';
});
connect();
