// @ts-check
// The messages that the workers of a group could not finish: lists those of one group, and hands them out again.
// The nodes know which letters were sent again, so all browsers show the same.

import { Dismissals } from './dismissals.js';
import { Children, byId, elementById, make, setAttribute, setHidden, setText } from './dom.js';
import { clock, count, plural } from './format.js';
import { isDenied, isUnanswered, messageOf, postJson, request } from './node.js';
import { failureOf, onSend } from './sending.js';

/**
 * @typedef {import('./message.js').Envelope & {headers?: Record<string, string>, sent_again: boolean | null}} Letter
 *   `sent_again` is null if the node of the letter has not told
 * @typedef {{letter: Letter, error: string}} Row
 * @typedef {object} Listing what is known of the letters of one group while its list is open
 * @property {string} group
 * @property {Letter[]} letters newest first
 * @property {string} words says how complete they are
 * @property {Record<string, [number, number]>} counts by node, its epoch and its number of dead letters before they were requested
 * @property {Set<string>} sent the ids of the letters that were sent from this list
 * @property {Map<string, string>} errors why letters were not sent, by id
 */

/** Number of the latest letters in the list that wait, and of those that were sent again. */
const MAX_LISTED = 100;
/** The most that a node returns. */
const MAX_ASKED = 1000;
const PAYLOAD_CHARACTERS = 500;

export class DeadLetters {
  #mesh;
  #invalidate;
  #dismissals;
  /** @type {Listing | null} */
  #listing = null;
  /** The last sending. The next waits for it, so that it sees which letters that has sent. */
  #sending = Promise.resolve();
  /** @type {Element | null} */
  #opener = null;
  /** @type {Children<Row>} */
  #rows = new Children(byId('letters-list'), ({ letter }) => createLetter(letter, this.#needs(), () => this.#send([letter], false)));

  /** @param {{mesh: import('./mesh.js').Mesh, invalidate: () => void}} page */
  constructor({ mesh, invalidate }) {
    this.#mesh = mesh;
    this.#invalidate = invalidate;
    this.#dismissals = new Dismissals(invalidate);
    onSend(elementById('letters-again', HTMLButtonElement), () => this.#send(this.#listed(), true));
    byId('letters-dismiss').addEventListener('click', () => this.#dismiss());
    byId('letters-close').addEventListener('click', () => this.#close());
  }

  /** The number of open letters that are not dismissed, for each group in which some are dismissed. */
  waiting() {
    return this.#dismissals.leftOver(this.#mesh.scope(null));
  }

  /**
   * Lists the dead letters of a group.
   * @param {string} group
   */
  async list(group) {
    /** @type {Listing} */
    const listing = { group, letters: [], words: '', counts: {}, sent: new Set(), errors: new Map() };
    this.#listing = listing;
    this.#opener = document.activeElement;
    setText(byId('letters-title'), `Dead letters of ${group}`);
    setAttribute(byId('letters-again'), 'data-needs', this.#needs());
    setHidden(byId('letters'), false);
    this.#show(listing, 'Loading…');
    byId('letters-title').focus();
    try {
      await this.#load(listing);
      this.#show(listing, listing.words);
    } catch (err) {
      this.#show(listing, `Cannot load the dead letters: ${messageOf(err)}`);
    }
  }

  /** The rights that sending needs. The group of a webhook is a part of that endpoint. */
  #needs() {
    return this.#listing?.group.startsWith('webhook-') ? 'administer administer_endpoints' : 'administer';
  }

  /**
   * @param {Listing} listing
   * @param {number} last
   * @returns {Promise<void>}
   */
  async #load(listing, last = MAX_LISTED) {
    const { group, sent } = listing;
    const counts = Object.fromEntries(this.#mesh.scope(null).map(({ name, snapshot }) => [name, [snapshot.epoch, snapshot.groups?.[group]?.dead ?? 0]]));
    const response = await request(`v1/groups/${encodeURIComponent(group)}/dead?last=${last}`);
    /** @type {Letter[]} */
    const letters = JSON.parse(await response.text(), withAllDigits).reverse();
    for (const letter of letters) if (sent.has(letter.id)) letter.sent_again = true;
    const { ids } = this.#dismissals.of(group);
    const hasDismissed = letters.some(({ id }) => ids.includes(id));
    const isFull = letters.length === last;
    // Letters that need nothing more must not hide older letters that wait.
    const hidesOlder = isFull && (hasDismissed || letters.some((letter) => letter.sent_again));
    if (hidesOlder && last < MAX_ASKED) return this.#load(listing, MAX_ASKED);
    const found = isFull ? `The latest ${count(last)}` : `The nodes keep ${plural(letters.length, 'letter')}`;
    const cut = letters.length > MAX_LISTED ? `; up to ${MAX_LISTED} that wait are listed` : '';
    const dismissed = hasDismissed ? '; those that you have dismissed in this browser are not listed' : '';
    const missing = response.headers.has('bellwether-incomplete') ? ' Some are missing: a node has not answered in time, or they are too large.' : '';
    Object.assign(listing, { letters, counts, words: `${found}${cut}${dismissed}.${missing}` });
  }

  /** The letters in the list, those that wait first. */
  #listed() {
    if (this.#listing === null) return [];
    const { ids } = this.#dismissals.of(this.#listing.group);
    const letters = this.#listing.letters.filter(({ id }) => !ids.includes(id));
    return [false, true].flatMap((isSent) => letters.filter((letter) => Boolean(letter.sent_again) === isSent).slice(0, MAX_LISTED));
  }

  /**
   * @param {Listing} listing is not shown if the user has left it meanwhile
   * @param {string} words
   */
  #show(listing, words) {
    if (this.#listing !== listing) return;
    const panel = byId('letters');
    const focused = document.activeElement;
    const hadFocus = panel.contains(focused);
    const letters = this.#listed();
    this.#rows.show(letters.map((letter) => ({ letter, error: listing.errors.get(letter.id) ?? '' })), ({ letter }) => letter.id);
    setHidden(byId('letters-again'), !letters.some((letter) => letter.sent_again === false));
    // The button with the focus may be gone.
    const isFocusLost = hadFocus && focused instanceof HTMLElement && (focused.hidden || !focused.isConnected);
    const next = [...byId('letters-list').querySelectorAll('button')].find((button) => !button.hidden);
    if (isFocusLost) (next ?? byId('letters-title')).focus();
    setText(byId('letters-note'), words);
    this.#invalidate();
  }

  #close() {
    this.#listing = null;
    setHidden(byId('letters'), true);
    if (this.#opener instanceof HTMLElement) this.#opener.focus();
  }

  /**
   * @param {Letter[]} letters
   * @param {boolean} skipsDoubtful whether to leave out the letters of which it is not known whether they were sent again
   */
  #send(letters, skipsDoubtful) {
    const listing = this.#listing;
    if (listing !== null) this.#sending = this.#sending.then(() => this.#sendNow(listing, new Set(letters.map(({ id }) => id)), skipsDoubtful));
    return this.#sending;
  }

  /**
   * Hands letters out again, one after the other.
   * @param {Listing} listing
   * @param {Set<string>} ids
   * @param {boolean} skipsDoubtful
   */
  async #sendNow(listing, ids, skipsDoubtful) {
    this.#show(listing, 'Waiting for the node…');
    try {
      // Somebody else may have sent some since they were listed.
      await this.#load(listing, Math.min(MAX_ASKED, listing.letters.length + MAX_LISTED));
    } catch (err) {
      this.#show(listing, `Not sent: cannot tell whether somebody has sent them already: ${messageOf(err)}`);
      return;
    }
    const wanted = listing.letters.filter(({ id, sent_again: isSent }) => ids.has(id) && (isSent === false || (isSent === null && !skipsDoubtful)));
    let sent = 0;
    for (const letter of wanted) {
      try {
        await postJson(`v1/groups/${encodeURIComponent(listing.group)}/again`, { id: letter.id });
        letter.sent_again = true;
        listing.sent.add(letter.id);
        listing.errors.delete(letter.id);
        sent += 1;
      } catch (err) {
        listing.errors.set(letter.id, failureOf('sent', err));
        // The others would fail as well.
        if (isDenied(err) || isUnanswered(err)) break;
      }
      this.#show(listing, `Sending: ${count(sent)} of ${count(wanted.length)}…`);
    }
    this.#show(listing, `${plural(sent, 'message')} handed out again. ${listing.words}`);
  }

  /** Dismisses all letters of the group that there were when the list was requested. */
  #dismiss() {
    const listing = this.#listing;
    if (listing === null) return;
    const { ids: known } = this.#dismissals.of(listing.group);
    const ids = listing.letters.map(({ id }) => id).filter((id) => !known.includes(id)).reverse();
    this.#dismissals.add(listing.group, { ids, counts: listing.counts });
    this.#show(listing, 'Dismissed: this browser does not report them again.');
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
 * @param {string} needs the rights that sending needs
 * @param {() => Promise<void>} send
 */
function createLetter({ id, instance, topic, timestamp, headers = {}, payload, payload_base64: base64 }, needs, send) {
  const text = base64 ?? (typeof payload === 'string' ? payload : JSON.stringify(payload));
  const again = make('button', { type: 'button', 'data-needs': needs }, 'Send again');
  const mark = make('span', { class: 'state' });
  onSend(again, send);
  const error = make('p', { class: 'error', role: 'alert', hidden: true });
  const element = make('li', { 'data-letter': id },
    make('div', { class: 'line' }, make('strong', {}, `${instance}/${headers['dead-letter-topic'] ?? topic}`), mark, again),
    make('p', {}, headers['dead-letter-reason'] ?? ''),
    make('code', {}, text.length > PAYLOAD_CHARACTERS ? `${text.slice(0, PAYLOAD_CHARACTERS)}…` : text),
    make('p', { class: 'muted' }, `${clock(timestamp)}, after ${plural(Number(headers['dead-letter-deliveries'] ?? 1), 'delivery', 'deliveries')}, ${id}`), error);
  return {
    element,
    /** @param {Row} row */
    update({ letter: { sent_again: isSent }, error: words }) {
      setText(mark, isSent === null ? '? Perhaps sent again: its node has not told' : '✓ Sent again');
      setHidden(mark, isSent === false);
      setHidden(again, isSent === true);
      setText(error, words);
      setHidden(error, words === '');
    },
  };
}
