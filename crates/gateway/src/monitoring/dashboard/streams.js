// @ts-check
// Streams and buckets: where they are kept, what they have, and what is wrong with them.

import { Children, bodyOf, byId, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { sentence } from './findings.js';
import { bytes, count, list, plural } from './format.js';
import { Loader } from './loader.js';

/**
 * A stream as the node lists it. It has a `problem` in place of its figures if its home does not answer.
 * @typedef {{stream: string, home: string, instance: string, patterns: string[], copies?: number, holders?: string[],
 *   failover?: {on: boolean, words: string, term: number, voters: {node: string, state: string}[]},
 *   messages?: number, bytes?: number, last?: number, bucket?: string, problem?: string,
 *   problems?: {kind: string, level: string, words: string, remedy: string}[]}} Stream
 */

const LABELS = ['Name', 'Topics', 'Home', 'Copies', 'Messages', 'Size', 'Last number', 'Problem'];
const NUMBERS = ['Messages', 'Size', 'Last number'];

/** @type {Record<string, string>} */
const COPY_STATES = { current: 'is up to date', behind: 'is behind', away: 'is away' };

export class Streams {
  /** @type {Loader<Stream[]>} */
  #streams;
  #rows = new Children(bodyOf('streams-table'), createStream);

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#streams = new Loader('streams', 'v1/streams', invalidate);
  }

  get known() {
    return this.#streams.data ?? [];
  }

  load() {
    return this.#streams.load();
  }

  /** @returns {boolean} whether a stream has a problem */
  show() {
    this.#rows.show(this.known, ({ stream }) => stream);
    setHidden(byId('streams-table'), this.known.length === 0);
    const buckets = this.known.filter(({ bucket }) => bucket !== undefined).length;
    const words = this.known.length === 0 ? 'There are no streams or buckets.' : `${plural(this.known.length - buckets, 'stream')}, ${plural(buckets, 'bucket')}.`;
    setText(byId('streams-note'), this.#streams.note(words));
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
 * Where the copies are, and what happens if the home fails.
 * @param {Stream} stream
 */
function copiesOf({ home, holders = [], failover }) {
  if (!failover?.on) return holders.length === 0 ? `None: only ${home} has it.` : `On ${list(holders)}. No copy takes over by itself if ${home} fails.`;
  const voters = failover.voters.filter(({ node }) => node !== home);
  const states = new Map(voters.map(({ node, state }) => [node, state]));
  const copies = [...new Set([...states.keys(), ...holders])].map((node) => `${node} ${COPY_STATES[states.get(node) ?? ''] ?? 'has a copy'}`);
  const where = `${list(copies, copies.length)}.`;
  // Only the home knows how far the copies are.
  if (voters.some(({ state }) => state === 'unknown')) return where;
  const canElect = voters.filter(({ state }) => state === 'current').length > failover.voters.length / 2;
  return `${where} ${canElect ? 'A copy takes over' : 'Too few are up to date to take over'} if ${home} fails.`;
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
