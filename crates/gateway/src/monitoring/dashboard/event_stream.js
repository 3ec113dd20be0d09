// @ts-check
// Server-sent events by `fetch`, which unlike `EventSource` can send a token in a header. Reconnects and resumes
// automatically. Reads only as fast as the page can handle; unread messages wait in the node, which reports those that
// it has to drop.

import { Refused, request } from './node.js';

/**
 * @typedef {'open' | 'lost' | 'refused'} State
 * @typedef {{onEvent: (name: string, data: any, text: string) => void,
 *   onState: (state: State, words: string, reason?: string | null) => void, silenceMs: number, lastEventId?: string | null}} Options
 */

const FIRST_WAIT_MS = 250;
const LONGEST_WAIT_MS = 4000;
/** Longest time to handle events before other work of the page gets its turn. */
const TURN_MS = 8;
/** No node sends longer lines. */
const MAX_CHARACTERS = 64 * 1024 * 1024;

export class EventStream {
  #path;
  #onEvent;
  #onState;
  #silenceMs;
  #abort = new AbortController();
  #lastEventId;

  /**
   * Calls `onEvent(name, data, text)` for each event, with its data both parsed and as text. Calls `onState(state,
   * words, reason)` with `open`, `lost` (it reconnects) or `refused` (it gives up). Without a byte for `silenceMs` the
   * connection counts as lost.
   * @param {string} path
   * @param {Options} options
   */
  constructor(path, { onEvent, onState, silenceMs, lastEventId = null }) {
    this.#path = path;
    this.#onEvent = onEvent;
    this.#onState = onState;
    this.#silenceMs = silenceMs;
    this.#lastEventId = lastEventId;
    // Starts after the constructor has returned, so that callbacks can use the new object.
    queueMicrotask(() => this.#run());
  }

  close() {
    this.#abort.abort();
  }

  get isClosed() {
    return this.#abort.signal.aborted;
  }

  /** Position of the stream. Another stream with the same path can resume there. */
  get lastEventId() {
    return this.#lastEventId;
  }

  async #run() {
    let wait = FIRST_WAIT_MS;
    while (!this.#abort.signal.aborted) {
      try {
        await this.#once(() => {
          wait = FIRST_WAIT_MS;
        });
      } catch (err) {
        if (this.#abort.signal.aborted) return;
        if (err instanceof Refused && err.reason === 'bad_token') this.#lastEventId = null;
        else if (err instanceof Refused && !err.mayHeal) {
          this.#onState('refused', err.message, err.reason);
          return;
        }
      }
      if (this.#abort.signal.aborted) return;
      this.#onState('lost', '');
      // A random factor keeps pages that lost the same node from reconnecting all at once.
      await sleep(wait * (0.75 + Math.random() / 2));
      wait = Math.min(wait * 2, LONGEST_WAIT_MS);
    }
  }

  /** @param {() => void} onOpen */
  async #once(onOpen) {
    const attempt = new AbortController();
    const stop = () => attempt.abort();
    this.#abort.signal.addEventListener('abort', stop);
    let watchdog = setTimeout(stop, this.#silenceMs);
    try {
      /** @type {Record<string, string>} */
      const headers = { accept: 'text/event-stream' };
      if (this.#lastEventId) headers['last-event-id'] = this.#lastEventId;
      const response = await request(this.#path, { headers, signal: attempt.signal });
      clearTimeout(watchdog);
      this.#onState('open', '');
      onOpen();
      if (response.body === null) return;
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      const lines = new Lines();
      let turn = performance.now();
      for (;;) {
        watchdog = setTimeout(stop, this.#silenceMs);
        const { value, done } = await reader.read();
        clearTimeout(watchdog);
        if (done) return;
        for (const event of lines.events(value)) {
          if (event.id !== null) this.#lastEventId = event.id;
          // A heartbeat has no data.
          if (event.data === null) continue;
          this.#onEvent(event.name, JSON.parse(event.data), event.data);
          if (performance.now() - turn > TURN_MS) {
            await sleep(0);
            turn = performance.now();
          }
          if (this.#abort.signal.aborted) return;
        }
      }
    } finally {
      clearTimeout(watchdog);
      this.#abort.signal.removeEventListener('abort', stop);
      attempt.abort();
    }
  }
}

/** Splits the text of a stream into lines and combines them into events. */
class Lines {
  #rest = '';
  /** @type {{name: string, data: string | null, id: string | null}} */
  #event = { name: 'message', data: null, id: null };

  /** @param {string} text */
  *events(text) {
    const lines = (this.#rest + text).split('\n');
    this.#rest = lines.pop() ?? '';
    if (this.#rest.length > MAX_CHARACTERS) throw new Error('a line is too long');
    for (const line of lines) {
      const event = this.#line(line.endsWith('\r') ? line.slice(0, -1) : line);
      if (event) yield event;
    }
  }

  /** @param {string} line */
  #line(line) {
    const event = this.#event;
    if (line === '') {
      this.#event = { name: 'message', data: null, id: null };
      return event;
    }
    const colon = line.indexOf(':');
    const field = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? '' : line.slice(line[colon + 1] === ' ' ? colon + 2 : colon + 1);
    if (field === 'event') event.name = value;
    else if (field === 'data') event.data = event.data === null ? value : `${event.data}\n${value}`;
    else if (field === 'id') event.id = value;
    return null;
  }
}

/** @param {number} milliseconds */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
