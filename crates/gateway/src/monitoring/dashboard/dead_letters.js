// @ts-check
// The messages that the workers of a group could not finish: lists those of one group, and hands them out again.
//
// Nodes count dead letters from their start on, and do not record which were handed out again. So the browser remembers
// which letters its user has settled, that is, sent again or dismissed, and the page reports only the others.

import { Children, byId, make, readStorage, setHidden, setText, writeStorage } from './dom.js';
import { clock, plural } from './format.js';
import { isDenied, messageOf, postJson, request } from './node.js';

/**
 * @typedef {import('./message.js').Envelope & {headers?: Record<string, string>}} Letter
 * @typedef {{ids: string[], counts: Record<string, [number, number]>}} Settled
 * @typedef {{letter: Letter, error: string}} Row
 */

/** Number of letters in the list, the latest. */
const MAX_LISTED = 100;
/** The most that a node returns. */
const MAX_ASKED = 1000;
/** Number of settled letters of a group whose ids are remembered. */
const MAX_REMEMBERED = 1000;
const PAYLOAD_CHARACTERS = 500;
/** Followed by the name of the group. */
const KEY = 'bellwether.dead_letters.';

export class DeadLetters {
  #mesh;
  #invalidate;
  /**
   * What the user has settled, by group: the `ids` of letters, and the `counts` by node, `[epoch, number]`. Letters of
   * earlier epochs are not counted, as in the metrics of the node.
   * @type {Map<string, Settled>}
   */
  #settled = new Map();
  /** The group whose letters are listed; empty while the list is closed. */
  #group = '';
  /** @type {Letter[]} */
  #letters = [];
  /**
   * Dead letters of each node when the list was requested: `[node, epoch, number]`.
   * @type {[string, number, number][]}
   */
  #counted = [];
  /**
   * Why letters were not sent, by id.
   * @type {Map<string, string>}
   */
  #errors = new Map();
  /** @type {Set<string>} */
  #sending = new Set();
  /** @type {Element | null} */
  #opener = null;
  /** @type {Children<Row>} */
  #rows = new Children(byId('letters-list'), ({ letter }) => createLetter(letter, () => this.#send([letter])));

  /** @param {{mesh: import('./mesh.js').Mesh, invalidate: () => void}} page */
  constructor({ mesh, invalidate }) {
    this.#mesh = mesh;
    this.#invalidate = invalidate;
    byId('letters-again').addEventListener('click', () => this.#send(this.#open()));
    byId('letters-dismiss').addEventListener('click', () => this.#dismiss());
    byId('letters-close').addEventListener('click', () => this.#close());
    // Another window of this browser has settled some.
    addEventListener('storage', () => {
      this.#settled.clear();
      invalidate();
    });
  }

  /** The number of dead letters that are not settled, for each group that has had any since its nodes started. */
  waiting() {
    /** @type {Map<string, number>} */
    const waiting = new Map();
    for (const { name, snapshot } of this.#mesh.scope(null)) {
      for (const [group, { dead }] of Object.entries(snapshot.groups ?? {})) {
        const left = dead - this.#settledOf(group, name, snapshot.epoch);
        if (dead > 0) waiting.set(group, (waiting.get(group) ?? 0) + Math.max(left, 0));
      }
    }
    return waiting;
  }

  /**
   * Lists the dead letters of a group.
   * @param {string} group
   */
  async list(group) {
    this.#group = group;
    this.#opener = document.activeElement;
    this.#letters = [];
    this.#errors.clear();
    this.#counted = this.#mesh.scope(null).map(({ name, snapshot }) => [name, snapshot.epoch, snapshot.groups?.[group]?.dead ?? 0]);
    setText(byId('letters-title'), `Dead letters of ${group}`);
    setHidden(byId('letters'), false);
    this.#show('Loading…');
    byId('letters-title').focus();
    try {
      // Those that are settled are in the answer as well.
      const last = Math.min(MAX_ASKED, MAX_LISTED + this.#read(group).ids.length);
      const response = await request(`v1/groups/${encodeURIComponent(group)}/dead?last=${last}`);
      const letters = JSON.parse(await response.text(), withAllDigits);
      if (this.#group !== group) return;
      this.#letters = letters.reverse();
      const found = letters.length === last ? `The latest ${last}` : `The nodes keep ${plural(letters.length, 'letter')}`;
      const settled = this.#open().length < letters.length ? '; those that you have sent again or dismissed in this browser are not listed' : '';
      const missing = response.headers.has('bellwether-incomplete') ? ' Some are missing: a node has not answered in time, or they are too large.' : '';
      this.#show(`${found}${settled}.${missing}`);
    } catch (err) {
      if (this.#group === group) this.#show(`Cannot load the dead letters: ${messageOf(err)}`);
    }
  }

  /** The listed letters that are not settled. */
  #open() {
    const { ids } = this.#read(this.#group);
    return this.#letters.filter(({ id }) => !ids.includes(id));
  }

  /** @param {string | null} words */
  #show(words = null) {
    if (this.#group === '') return;
    const list = byId('letters-list');
    const hadFocus = list.contains(document.activeElement);
    this.#rows.show(this.#open().map((letter) => ({ letter, error: this.#errors.get(letter.id) ?? '' })), ({ letter }) => letter.id);
    // The row with the focus may be gone.
    if (hadFocus && !list.contains(document.activeElement)) (list.querySelector('button') ?? byId('letters-title')).focus();
    if (words !== null) setText(byId('letters-note'), words);
    this.#invalidate();
  }

  #close() {
    this.#group = '';
    setHidden(byId('letters'), true);
    if (this.#opener instanceof HTMLElement) this.#opener.focus();
  }

  /**
   * Hands letters out again, one after the other.
   * @param {Letter[]} letters
   */
  async #send(letters) {
    const group = this.#group;
    let sent = 0;
    for (const { id } of letters) {
      if (this.#sending.has(id)) continue;
      this.#sending.add(id);
      try {
        await postJson(`v1/groups/${encodeURIComponent(group)}/again`, { id });
        this.#settle(group, id);
        sent += 1;
      } catch (err) {
        this.#errors.set(id, `Not sent: ${messageOf(err)}`);
        // The others would be refused as well.
        if (isDenied(err)) return;
      } finally {
        this.#sending.delete(id);
        this.#show();
      }
    }
    if (sent > 0 && this.#group === group) this.#show(`${plural(sent, 'message')} handed out again.`);
  }

  /**
   * @param {string} group
   * @param {string} id
   */
  #settle(group, id) {
    const settled = this.#read(group);
    const [, node, epoch] = id.split('/');
    const current = this.#mesh.nodes.get(node)?.snapshot?.epoch;
    if (current !== undefined && String(current) === epoch) settled.counts[node] = [current, this.#settledOf(group, node, current) + 1];
    settled.ids.push(id);
    this.#write(group, settled);
  }

  /** Settles all letters of the group that there were when the list was requested. */
  #dismiss() {
    const settled = this.#read(this.#group);
    for (const [node, epoch, number] of this.#counted) settled.counts[node] = [epoch, Math.max(number, this.#settledOf(this.#group, node, epoch))];
    settled.ids.push(...this.#open().map(({ id }) => id));
    this.#write(this.#group, settled);
    this.#show('Dismissed: this browser does not report them again.');
  }

  /**
   * @param {string} group
   * @param {string} node
   * @param {number} epoch
   */
  #settledOf(group, node, epoch) {
    const [of, number] = this.#read(group).counts[node] ?? [];
    return of === epoch ? number : 0;
  }

  /** @param {string} group */
  #read(group) {
    let settled = this.#settled.get(group);
    if (!settled) {
      settled = { ids: [], counts: {} };
      try {
        Object.assign(settled, JSON.parse(readStorage('localStorage', KEY + group) ?? '{}'));
      } catch {
        // Damaged: all letters are reported again.
      }
      this.#settled.set(group, settled);
    }
    return settled;
  }

  /**
   * @param {string} group
   * @param {Settled} settled
   */
  #write(group, settled) {
    settled.ids = settled.ids.slice(-MAX_REMEMBERED);
    writeStorage('localStorage', KEY + group, JSON.stringify(settled));
  }
}

/**
 * Keeps numbers as they are written. Older browsers round long ones.
 * @param {string} key
 * @param {unknown} value
 * @param {{source: string}} [context]
 */
function withAllDigits(key, value, context) {
  const { rawJSON } = /** @type {{rawJSON?: (text: string) => unknown}} */ (JSON);
  return typeof value === 'number' && rawJSON && context ? rawJSON(context.source) : value;
}

/**
 * @param {Letter} letter
 * @param {() => void} onSend
 */
function createLetter({ id, instance, topic, timestamp, headers = {}, payload, payload_base64: base64 }, onSend) {
  const text = base64 ?? (typeof payload === 'string' ? payload : JSON.stringify(payload));
  const again = make('button', { type: 'button' }, 'Send again');
  again.addEventListener('click', onSend);
  const error = make('p', { class: 'error', role: 'alert', hidden: true });
  const element = make('li', { 'data-letter': id },
    make('div', { class: 'line' }, make('strong', {}, `${instance}/${headers['dead-letter-topic'] ?? topic}`), again),
    make('p', {}, headers['dead-letter-reason'] ?? ''),
    make('code', {}, text.length > PAYLOAD_CHARACTERS ? `${text.slice(0, PAYLOAD_CHARACTERS)}…` : text),
    make('p', { class: 'muted' }, `${clock(timestamp)}, after ${plural(Number(headers['dead-letter-deliveries'] ?? 1), 'delivery', 'deliveries')}, ${id}`), error);
  return {
    element,
    /** @param {Row} row */
    update({ error: words }) {
      setText(error, words);
      setHidden(error, words === '');
    },
  };
}
