// @ts-check
// Asks the mesh for the past of a host or for logs, and notes what is missing in the answers.

import { queryOf } from './address.js';
import { EventStream } from './event_stream.js';
import { clock, list } from './format.js';
import { CAUSES } from './gaps.js';
import { retryPage } from './retry.js';
import { alertReader, hasText, healthReader, lifeReader, logReader } from './timeline.js';

/**
 * @typedef {import('./timeline.js').Line} Line
 * @typedef {import('./timeline.js').Message} Message
 * @typedef {import('./timeline.js').Reader} Reader
 * @typedef {{name: string, patterns: string[], filters: import('./address.js').Query, last: number, read: Reader,
 *   until?: number}} Part
 */

/** The newest lines of each part that are shown, beside those of the last millisecond of the period. */
const MAX_LINES = 500;
/** The newest messages that are read for a part of which few become lines. A week has 20,160 reports of the load. */
const MAX_MESSAGES = 25_000;
/** Lines about a failure may be logged this long after its alert. */
const LATE_MS = 5000;
/** The node may search for long without a match. */
const SILENCE_MS = 60_000;
/** Stands for the nodes in a sentence on what is missing, so that many nodes share one sentence. */
const NAMES = '{names}';

/**
 * @param {import('./address.js').Query} filters
 * @returns {Part}
 */
export const logsPart = (filters) => ({ name: 'logs', patterns: ['logging/*'], filters: { ...filters, records: 'true', own_time: 'true' }, last: MAX_LINES, read: logReader() });

/**
 * Reads the alerts of all hosts, since other nodes announce the loss of a host, send its pages and take acknowledgements.
 * @type {(read: Reader) => Part}
 */
export const alertsPart = (read) => ({ name: 'alerts', patterns: ['alerts/*'], filters: {}, last: MAX_MESSAGES, read });

/**
 * @param {{host: string, text?: string, severity?: string}} selection
 * @param {import('./moment.js').Moment | null} moment
 * @param {Map<string, string>} titles the known alerts of the host, by id
 * @param {import('./load_plot.js').Sample[]} samples gets the reports of the load
 * @returns {Part[]}
 */
export function storyParts({ host, text = '', severity }, moment, titles, samples) {
  /** @type {Reader} */
  const sample = ({ event, payload, timestamp }) => {
    if (event === 'node_health_updated' && payload?.node === host) samples.push({ at: Date.parse(timestamp), cpu: payload.cpu_usage, memory: payload.memory_usage });
    return [];
  };
  /** @type {(read: Reader) => Reader} */
  const searched = (read) => (message) => read(message).filter((line) => hasText(line, text));
  const last = MAX_MESSAGES;
  return [
    moment ? { ...logsPart({ host }), until: moment.at + (moment.line ? 1 : LATE_MS) } : logsPart({ host, text, severity }),
    alertsPart(searched(alertReader(host, titles))),
    { name: 'stops', patterns: ['lifecycle/node_lifecycle', 'lifecycle/process_lifecycle'], filters: { origin: host }, last, read: searched(lifeReader(host)) },
    { name: 'load', patterns: ['health/cluster:health'], filters: { host }, last, read: sample },
    { name: 'health', patterns: ['health/*'], filters: { host }, last, read: searched(healthReader(host)) },
  ];
}

export class Past {
  /** @type {Line[]} newest first */
  lines = [];
  /** @type {number | null} the time before which some part is not shown, because it is too long */
  cutAt = null;
  isLoading = true;
  /** @type {Map<string, {parts: Set<string>, names: Set<string>}>} by the words for what is missing */
  #missing = new Map();
  /** @type {EventStream | null} */
  #stream = null;
  #isClosed = false;

  /** @param {import('./address.js').Period} period */
  constructor(period) {
    this.period = period;
  }

  /**
   * Loads one part after the other, since a browser has only six connections to a node.
   * @param {Part[]} parts
   * @param {() => void} onPart
   */
  async load(parts, onPart) {
    if (this.period.since >= this.period.until) return;
    for (const part of parts) {
      if (this.#isClosed) return;
      const lines = await this.#linesOf(part);
      if (this.#isClosed) return;
      this.lines = [...this.lines, ...lines].sort(newestFirst);
      this.isLoading = part !== parts.at(-1);
      onPart();
    }
  }

  close() {
    this.#isClosed = true;
    this.#stream?.close();
  }

  /** What is missing, each cause once. */
  missing() {
    return [...this.#missing].map(([words, { parts, names }]) => `${words.replace(NAMES, () => list([...names]))} (${list([...parts], parts.size)}).`);
  }

  /**
   * The newest lines of a part. They include all of the period's last millisecond, since no earlier period could divide these:
   * many programs state only the second of a line.
   * @param {Part} part
   */
  async #linesOf(part) {
    const { since } = this.period;
    const until = Math.min(part.until ?? Infinity, this.period.until);
    const lastMoment = until - 1;
    let messages = await this.#replay(part, { since, until });
    /** @type {Message[]} */
    let ofLastMoment = [];
    if (messages.length >= part.last && oldestOf(messages) >= lastMoment) {
      ofLastMoment = await this.#replay({ ...part, last: MAX_MESSAGES }, { since: lastMoment, until });
      if (ofLastMoment.length >= MAX_MESSAGES) this.#lacks(part, `Too much to show at ${clock(lastMoment)}: narrow the search`);
      messages = await this.#replay(part, { since, until: lastMoment });
    }
    if (messages.length >= part.last) this.#cut(part, oldestOf(messages));
    const lines = [...messages, ...ofLastMoment].flatMap((message) => part.read(message)).reverse().sort(newestFirst);
    const shown = MAX_LINES + lines.filter(({ at }) => at >= lastMoment).length;
    if (lines.length > shown) this.#cut(part, lines[shown - 1].at);
    return lines.slice(0, shown);
  }

  /**
   * @param {Part} part
   * @param {import('./address.js').Period} period
   * @returns {Promise<Message[]>} oldest first
   */
  async #replay(part, { since, until }) {
    if (this.#isClosed || since >= until) return [];
    const query = queryOf({ from: `time:${new Date(since).toISOString()}`, until, last: String(part.last), format: 'sse', pattern: part.patterns, ...part.filters });
    /** @type {Message[]} */
    const messages = [];
    return new Promise((resolve) => {
      const end = () => {
        this.#stream?.close();
        resolve(messages);
      };
      this.#stream = new EventStream(`v1/subscribe?${query}`, {
        silenceMs: SILENCE_MS,
        onState: (state, words) => {
          if (state === 'open') return;
          if (state === 'lost') retryPage();
          this.#lacks(part, `Not loaded: ${words || 'the node did not answer to the end'}`);
          end();
        },
        onEvent: (name, data) => {
          if (name === 'message') messages.push(data);
          const lack = lackOf(data);
          if (lack !== null) this.#lacks(part, ...lack);
          if (name === 'live') end();
        },
      });
    });
  }

  /**
   * @param {Part} part
   * @param {number} at
   */
  #cut(part, at) {
    this.cutAt = Math.max(this.cutAt ?? at, at);
    this.#lacks(part, `Too much to show before ${clock(at)}`);
  }

  /**
   * @param {Part} part
   * @param {string} words
   * @param {string[]} names the nodes or zones that the words are about
   */
  #lacks(part, words, names = []) {
    const lack = this.#missing.get(words) ?? { parts: new Set(), names: new Set() };
    lack.parts.add(part.name);
    for (const name of names) lack.names.add(name);
    this.#missing.set(words, lack);
  }
}

/** @type {(a: Line, b: Line) => number} */
const newestFirst = (a, b) => b.at - a.at;

/** @param {Message[]} messages */
const oldestOf = (messages) => messages.reduce((oldest, { record, timestamp }) => Math.min(oldest, Date.parse(record?.time ?? timestamp)), Infinity);

/**
 * What an event of a replay says is missing.
 * @param {{gap?: {node: string, cause: string}, epoch_ended?: {node: string, tail_unknown: boolean}, live?: {incomplete: string[]},
 *   subscribed?: {unreached_zones?: string[]}}} event
 * @returns {[string, string[]] | null}
 */
function lackOf({ gap, epoch_ended: ended, live, subscribed }) {
  if (subscribed?.unreached_zones?.length) return [`Zones that this node does not reach were not searched: ${NAMES}`, subscribed.unreached_zones];
  if (gap) return [`Messages of ${NAMES} are missing: ${CAUSES[gap.cause] ?? gap.cause}`, [gap.node]];
  if (ended?.tail_unknown) return [`The last messages of ${NAMES} before a crash or stop may be missing`, [ended.node]];
  return live?.incomplete.length ? [`No answer from ${NAMES}, which may have more`, live.incomplete] : null;
}
