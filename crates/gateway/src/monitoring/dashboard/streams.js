// @ts-check
// Streams and buckets: where they are kept, what they have, and what is wrong with them.

import { Children, bodyOf, byId, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { sentence } from './findings.js';
import { bytes, count, list, plural } from './format.js';
import { getJson, messageOf } from './node.js';

/**
 * A stream as the node lists it. It has a `problem` in place of its figures if its home does not answer.
 * @typedef {{stream: string, home: string, instance: string, patterns: string[], copies?: number, holders?: string[],
 *   failover?: {on: boolean, words: string, term: number, voters: {node: string, state: string}[]},
 *   messages?: number, bytes?: number, last?: number, bucket?: string, problem?: string,
 *   problems?: {kind: string, level: string, words: string, remedy: string}[]}} Stream
 */

const LABELS = ['Name', 'Topics', 'Home', 'Copies', 'Messages', 'Size', 'Last number', 'Problem'];
const NUMBERS = ['Messages', 'Size', 'Last number'];

export class Streams {
  /** @type {Stream[]} */
  known = [];
  /** @type {string | null} */
  #error = null;
  /** The node waits some seconds for a home that is away. */
  #isLoading = false;
  #rows = new Children(bodyOf('streams-table'), createStream);
  #invalidate;

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#invalidate = invalidate;
  }

  async load() {
    if (this.#isLoading) return;
    this.#isLoading = true;
    try {
      this.known = await getJson('v1/streams');
      this.#error = null;
    } catch (err) {
      this.#error = messageOf(err);
    }
    this.#isLoading = false;
    this.#invalidate();
  }

  /** @returns {boolean} whether a stream has a problem */
  show() {
    this.#rows.show(this.known, ({ stream }) => stream);
    setHidden(byId('streams-table'), this.known.length === 0);
    const buckets = this.known.filter(({ bucket }) => bucket !== undefined).length;
    const words = this.known.length === 0 ? 'There are no streams or buckets.' : `${plural(this.known.length - buckets, 'stream')}, ${plural(buckets, 'bucket')}.`;
    setText(byId('streams-note'), this.#error === null ? words : `Cannot load streams: ${this.#error}`);
    return this.known.some((stream) => problemOf(stream) !== null);
  }
}

/**
 * @param {Stream} stream
 * @returns {string | null}
 */
function problemOf({ problem, problems }) {
  return problems?.map(({ words, remedy }) => `${sentence(words)} To do: ${remedy}.`).join(' ') ?? problem ?? null;
}

/**
 * @param {Stream} stream
 * @returns {string}
 */
function copiesOf({ holders, failover }) {
  if (!failover?.on) return `${holders ? `on ${list(holders)}` : 'none'}; no failover`;
  return `failover, term ${failover.term}: ${list(failover.voters.map(({ node, state }) => `${node} ${state}`))}`;
}

function createStream() {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [name, topics, home, copies, messages, size, last, problem] = cells;
  return {
    element,
    /** @param {Stream} stream */
    update(stream) {
      setAttribute(element, 'data-stream', stream.stream);
      setText(name, stream.bucket ?? stream.stream);
      setText(topics, stream.bucket === undefined ? `${stream.instance}: ${list(stream.patterns)}` : 'key-value bucket');
      setText(home, stream.home);
      setText(copies, copiesOf(stream));
      setAttribute(copies, 'title', `Failover is ${stream.failover?.words ?? 'off'}`);
      setText(messages, stream.messages === undefined ? '–' : count(stream.messages));
      setText(size, bytes(stream.bytes ?? NaN));
      setText(last, stream.last === undefined ? '–' : count(stream.last));
      setText(problem, problemOf(stream) ?? '–');
    },
  };
}
