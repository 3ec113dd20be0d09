// @ts-check
// The page of the board. It follows one topic, and shows the notes and who is there.
import { Bellwether } from './bellwether.js';

const MAX_NOTES = 100;
const LONGEST_PAUSE_MS = 10_000;

/** @typedef {{id: string, at: number, by: string, text: string}} Note */

/** @type {Note[]} */
let notes = [];

async function getToken() {
  const response = await fetch('/token', { method: 'POST' });
  return response.status === 401 ? null : (await response.json()).token;
}
const client = new Bellwether('/', { getToken }).on('state', showState).connect();
client
  .subscribe('events/board:main', { presence: true, enter: true })
  .on('subscribed', () => loadNotes())
  .on('gap', () => loadNotes())
  .on('message', ({ payload }) => addNotes([payload]))
  .on('presence', showPeople);

/** @param {import('./bellwether.js').Status} status */
function showState({ state, error }) {
  const isLoggedOut = error?.reason === 'no_token';
  element('login').hidden = !isLoggedOut;
  element('board').hidden = isLoggedOut;
  const texts = { connecting: 'Connecting…', live: 'Live', partial: 'Live, without some hosts', disconnected: '' };
  element('status').textContent = state === 'refused' ? `Refused: ${error?.message}` : texts[state];
  // The last messages of a lost host come only when it is back.
  if (state === 'partial') loadNotes();
}

let isLoadDue = false;

/** Loads all notes from the backend. Many pages see the same gap, so each waits for a random time, which grows with the failures. */
function loadNotes(failures = 0) {
  if (isLoadDue) return;
  isLoadDue = true;
  const load = async () => {
    isLoadDue = false;
    addNotes(await (await fetch('/notes')).json());
  };
  const pause = Math.random() * Math.min(LONGEST_PAUSE_MS, 1000 * 2 ** failures);
  setTimeout(() => load().catch(() => loadNotes(failures + 1)), notes.length || failures ? pause : 0);
}

/** A note may come both as a message and in the list, in any order. @param {Note[]} further */
function addNotes(further) {
  const byId = new Map([...notes, ...further].map((note) => [note.id, note]));
  notes = [...byId.values()].sort((a, b) => a.at - b.at).slice(-MAX_NOTES);
  showList('notes', notes.map((note) => `${note.by}: ${note.text}`));
}

/** @param {import('./bellwether.js').Presence} room */
function showPeople({ present }) {
  const users = present.filter(({ name }) => name.startsWith('user:'));
  showList('people', users.map(({ name }) => name.slice('user:'.length)));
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
