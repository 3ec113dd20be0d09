// @ts-check
// Finds related messages: those with the same correlation id, and causes and effects of each other.

import { EventStream } from './event_stream.js';

/**
 * @import {Message, readMessage} from './message.js'
 * @typedef {Pick<Message, 'id' | 'causation_id' | 'correlation_id'> & {text?: string | null}} Candidate
 */

/** Number of latest messages to search, per instance and node. */
const SEARCH_LAST = 1000;
const SEARCH_MESSAGES = 50_000;
const SEARCH_TIMEOUT_MS = 10_000;
/** Limit for the text of messages kept during a search, in characters. */
const SEARCH_CHARACTERS = 16 * 1024 * 1024;

/**
 * Finds the messages related to `message`, including itself, by id. The order of `messages` does not matter.
 * @param {Candidate} message
 * @param {Candidate[]} messages
 */
function related(message, messages) {
  const known = new Map(messages.map((one) => [one.id, one]));
  known.set(message.id, message);
  /** @type {Map<string, Candidate[]>} */
  const effects = new Map();
  const waiting = [message];
  for (const one of known.values()) {
    if (message.correlation_id && one.correlation_id === message.correlation_id) waiting.push(one);
    if (!one.causation_id) continue;
    if (effects.has(one.causation_id)) effects.get(one.causation_id)?.push(one);
    else effects.set(one.causation_id, [one]);
  }
  /** @type {Map<string, Candidate>} */
  const found = new Map();
  for (let one = waiting.pop(); one; one = waiting.pop()) {
    if (found.has(one.id)) continue;
    found.set(one.id, one);
    const cause = known.get(one.causation_id ?? '');
    if (cause) waiting.push(cause);
    for (const effect of effects.get(one.id) ?? []) waiting.push(effect);
  }
  return found;
}

/**
 * The messages related to `message`, including itself, oldest first, each with its depth below its first cause.
 * Messages of which only the ids could be kept are left out.
 * @param {Message} message
 * @param {Candidate[]} messages
 */
export function chain(message, messages) {
  const found = related(message, messages);
  /** @type {(one: Candidate, most: number) => number} */
  const depth = (one, most) => {
    const cause = one.causation_id ? found.get(one.causation_id) : undefined;
    return cause && cause !== one && most > 0 ? 1 + depth(cause, most - 1) : 0;
  };
  /** @type {(a: Message, b: Message) => number} */
  const byTime = (a, b) => a.timestamp.localeCompare(b.timestamp) || a.id.localeCompare(b.id, 'en', { numeric: true });
  return [...found.values()].filter(isKept).sort(byTime).map((one) => ({ message: one, depth: depth(one, 8) }));
}

/**
 * @param {Candidate} one
 * @returns {one is Message}
 */
const isKept = (one) => 'timestamp' in one;

/** The messages seen in a search. All keep the ids that relate them to others; as many as fit also keep their text. */
class Candidates {
  #message;
  /** @type {Map<string, Candidate>} */
  #all = new Map();
  #characters = 0;

  /**
   * `known` are messages that the page already has.
   * @param {Message} message
   * @param {Candidate[]} known
   */
  constructor(message, known) {
    this.#message = message;
    for (const one of [...known.filter(isKept), message]) this.#all.set(one.id, one);
  }

  /**
   * @param {Candidate} message
   * @param {string} text
   */
  add({ id, causation_id, correlation_id }, text) {
    if (this.#all.has(id)) return;
    this.#all.set(id, { id, causation_id, correlation_id, text });
    this.#characters += text.length;
    if (this.#characters > SEARCH_CHARACTERS) this.#dropTexts();
  }

  /**
   * The related messages. Only known at the end, since an effect may arrive before its cause.
   * @param {typeof readMessage} read
   */
  found(read) {
    return [...related(this.#message, [...this.#all.values()]).values()].map((one) => (one.text ? read(JSON.parse(one.text), one.text) : one));
  }

  /** Drops half of the texts: first those that seem unrelated so far, and the oldest first. */
  #dropTexts() {
    const all = [...this.#all.values()];
    const own = related(this.#message, all);
    const texts = all.filter((one) => one.text);
    for (const one of [...texts.filter(({ id }) => !own.has(id)), ...texts.filter(({ id }) => own.has(id))]) {
      if (this.#characters <= SEARCH_CHARACTERS / 2) return;
      this.#characters -= one.text?.length ?? 0;
      one.text = null;
    }
  }
}

/**
 * Searches the messages that the nodes still retain, once. Resolves to the related messages (including those in
 * `known`), the number of messages seen, and the number of related ones whose text could not be kept.
 * @param {Message} message
 * @param {Candidate[]} known
 * @param {string[]} instances
 * @param {typeof readMessage} read
 * @returns {Promise<{found: Candidate[], seen: number, leftOut: number}>}
 */
export function searchRelated(message, known, instances, read) {
  return new Promise((resolve, reject) => {
    const candidates = new Candidates(message, known);
    let seen = 0;
    let waiting = instances.length;
    const patterns = instances.map((instance) => `pattern=${instance}/*`).join('&');
    const end = () => {
      clearTimeout(timer);
      stream.close();
      const found = candidates.found(read);
      resolve({ found, seen, leftOut: found.filter((one) => !isKept(one)).length });
    };
    const timer = setTimeout(end, SEARCH_TIMEOUT_MS);
    const stream = new EventStream(`v1/subscribe?${patterns}&from=last:${SEARCH_LAST}&format=sse`, {
      silenceMs: SEARCH_TIMEOUT_MS,
      onState(state, words, reason) {
        if (state === 'open') return;
        clearTimeout(timer);
        stream.close();
        reject(Object.assign(new Error(words || 'the connection was lost'), { reason }));
      },
      onEvent(name, data, text) {
        if (name === 'live') {
          waiting -= 1;
          if (waiting === 0) end();
        } else if (name === 'message') {
          seen += 1;
          candidates.add(data, text);
          if (seen === SEARCH_MESSAGES) end();
        }
      },
    });
  });
}
