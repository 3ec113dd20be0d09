// @ts-check
// Details of one message: its fields, signature, original payload and related messages.

import { mayReceive } from './account.js';
import { chain, searchRelated } from './chain.js';
import { byId, make, setHidden, setText } from './dom.js';
import { count, exactClock, plural } from './format.js';
import { ALL } from './instance_names.js';
import { messageOf } from './node.js';

/**
 * @import {Candidate} from './chain.js'
 * @typedef {{id: string, instance: string, topic: string, event: string, timestamp: string, originating_node: string,
 *   reporting_node: string, signed: boolean, correlation_id: string | null, causation_id: string | null, content_type: string,
 *   schema_version: number, reply_to?: string, headers?: Record<string, string | string[]>, record?: {text: string}}} Fields
 * @typedef {Fields & {payload?: unknown, payload_base64?: string}} Envelope a message as the node sends it
 * @typedef {Fields & {payloadText: string, isBase64: boolean}} Message
 */

/** Longer payloads are cut. Programs can get the whole payload from the node. */
const MAX_SHOWN = 64 * 1024;
/** Any more related messages are only counted. */
const MAX_LISTED = 200;
/** The text before the payload. It cannot occur earlier, because header values are quoted. */
const BEFORE_PAYLOAD = /"signed":(?:true|false),"payload":/;

/**
 * Keeps the fields of a message and the original text of its payload, with all digits of its numbers.
 * @param {Envelope} data
 * @param {string} text
 * @returns {Message}
 */
export function readMessage(data, text) {
  const { payload, payload_base64: base64, ...message } = data;
  const place = BEFORE_PAYLOAD.exec(text);
  const payloadText = base64 ?? (typeof payload === 'string' && !isJson(data) ? payload : place ? text.slice(place.index + place[0].length, -1) : '');
  return { ...message, payloadText, isBase64: base64 !== undefined };
}

export class MessageDetail {
  #panel = byId('detail');
  #kept;
  #onChoose;
  #onClose;
  /** @type {Message | null} */
  #message = null;
  /** @type {Candidate[]} */
  #searchResults = [];

  /**
   * `kept()` returns the messages that the page has.
   * @param {{kept: () => Message[], onChoose: (message: Message) => void, onClose: () => void}} tail
   */
  constructor({ kept, onChoose, onClose }) {
    this.#kept = kept;
    this.#onChoose = onChoose;
    this.#onClose = onClose;
  }

  get isOpen() {
    return this.#message !== null;
  }

  /** @param {Message} message */
  open(message) {
    if (this.#message !== message && !this.#searchResults.some((one) => one.id === message.id)) this.#searchResults = [];
    this.#message = message;
    this.#render(message, '');
  }

  close() {
    if (!this.isOpen) return;
    this.#message = null;
    this.#searchResults = [];
    setHidden(this.#panel, true);
    this.#panel.replaceChildren();
    this.#onClose();
  }

  /**
   * @param {Message} message
   * @param {string} words
   */
  #render(message, words) {
    const close = make('button', { type: 'button', title: 'Close (Esc)' }, 'Close');
    close.addEventListener('click', () => this.close());
    const tags = make('dl', { class: 'tags' });
    for (const [name, value, attributes] of tagsOf(message)) tags.append(make('dt', {}, name), make('dd', attributes, value));
    const hasFocus = this.#panel.contains(document.activeElement);
    this.#panel.replaceChildren(
      make('header', {}, make('h3', {}, message.event || 'message'), close),
      tags,
      make('h4', {}, message.isBase64 ? 'Payload in base64' : 'Payload'),
      make('pre', { tabindex: 0, 'aria-label': 'Payload' }, payloadOf(message)),
      ...this.#chain(message, words),
    );
    setHidden(this.#panel, false);
    // The focused element was replaced.
    if (hasFocus) this.#panel.focus({ preventScroll: true });
  }

  /**
   * @param {Message} message
   * @param {string} words
   */
  #chain(message, words) {
    const title = make('h4', {}, 'Related messages');
    const all = chain(message, this.#all());
    if (!message.correlation_id && !message.causation_id && all.length < 2) {
      return [title, make('p', { class: 'muted' }, 'It has no correlation id and no cause, and no message on this page refers to it.')];
    }
    const rows = around(all, all.findIndex((one) => one.message.id === message.id)).map(({ message: one, depth }) => {
      const button = make('button', { type: 'button', class: 'choose', 'aria-current': one.id === message.id ? 'true' : null, 'data-depth': Math.min(depth, 4) },
        make('time', {}, exactClock(one.timestamp)), make('span', {}, `${one.instance}/${one.topic}`), make('span', { class: 'muted' }, `${one.event} from ${one.originating_node}`));
      button.addEventListener('click', () => this.#onChoose(one));
      return make('li', {}, button);
    });
    const more = make('button', { type: 'button' }, 'Search the messages retained by the nodes');
    const unlisted = all.length > rows.length ? ` ${count(all.length - rows.length)} more are not listed.` : '';
    const note = make('p', { class: 'muted', role: 'status' }, `${words || `${plural(all.length, 'message')} among those received by this page.`}${unlisted}`);
    more.addEventListener('click', () => this.#search(message, more, note));
    return [title, make('ol', { class: 'chain' }, ...rows), note, more];
  }

  /**
   * @param {Message} message
   * @param {HTMLButtonElement} button
   * @param {HTMLElement} note
   */
  async #search(message, button, note) {
    // Disabling a button removes the focus from it.
    if (button === document.activeElement) this.#panel.focus({ preventScroll: true });
    button.disabled = true;
    setText(note, 'Searching…');
    try {
      const { found, seen, leftOut } = await searchRelated(message, this.#all(), ALL.filter(mayReceive), readMessage);
      if (this.#message !== message) return;
      this.#searchResults = found;
      const size = chain(message, this.#all()).length;
      const without = leftOut > 0 ? ` ${plural(leftOut, 'more is', 'more are')} related, but did not fit into the page’s memory.` : '';
      this.#render(message, `${plural(size, 'message')} found among the latest ${count(seen)} retained by the nodes.${without}`);
    } catch (err) {
      button.disabled = false;
      setText(note, `The search failed: ${messageOf(err)}`);
    }
  }

  #all() {
    // Of two messages with the same id the last one counts: that of the tail.
    return [...this.#searchResults, ...this.#kept()];
  }
}

/**
 * Cuts a list to the maximum length, around the given index.
 * @template Item
 * @param {Item[]} all
 * @param {number} place
 */
function around(all, place) {
  const first = Math.max(0, Math.min(place - MAX_LISTED / 2, all.length - MAX_LISTED));
  return all.slice(first, first + MAX_LISTED);
}

/**
 * @param {Message} message
 * @returns {Generator<[string, string, import('./dom.js').Attributes]>}
 */
function* tagsOf(message) {
  yield ['Topic', `${message.instance}/${message.topic}`, { class: 'code' }];
  yield ['Event', message.event, { class: 'code' }];
  yield ['Time', exactClock(message.timestamp), { title: message.timestamp }];
  yield ['Origin', message.originating_node === message.reporting_node ? message.originating_node : `${message.originating_node}, reported by ${message.reporting_node}`, {}];
  yield ['Signature', message.signed ? '✓ signed with the mesh’s secret, and verified' : '○ not signed', { 'data-signed': String(message.signed) }];
  yield ['Id', message.id, { class: 'code' }];
  yield ['Correlation', message.correlation_id ?? 'none', { class: 'code' }];
  yield ['Cause', message.causation_id ?? 'none', { class: 'code' }];
  yield ['Content', `${message.content_type}, schema ${message.schema_version}`, {}];
  if (message.reply_to) yield ['Reply to', message.reply_to, { class: 'code' }];
  for (const [name, value] of Object.entries(message.headers ?? {})) yield [`Header ${name}`, [value].flat().join(', '), { class: 'code' }];
}

/** @param {Fields} message */
function isJson({ content_type: type }) {
  return /^application\/(?:.*\+)?json\b/.test(type);
}

/** @param {Message} message */
function payloadOf(message) {
  const text = message.payloadText;
  if (text === '') return '(empty)';
  const shown = isJson(message) && !message.isBase64 ? indent(text.slice(0, MAX_SHOWN)) : text.slice(0, MAX_SHOWN);
  return text.length > MAX_SHOWN ? `${shown}\n… ${count(text.length - MAX_SHOWN)} more characters` : shown;
}

/**
 * Indents JSON without parsing it, because parsing would change large numbers.
 * @param {string} json
 */
function indent(json) {
  let out = '';
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.min(depth, 32))}`;
  for (const [token] of json.matchAll(/"(?:[^"\\]|\\.)*"?|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === '{' || token === '[') {
      depth += 1;
      out += token + line();
    } else if (token === '}' || token === ']') {
      depth -= 1;
      out += line() + token;
    } else if (token === ',') out += token + line();
    else if (token === ':') out += ': ';
    else out += token;
  }
  return out;
}
