// @ts-check
// Asks the mesh for the past of a host, and notes what is missing in the answers.

import { EventStream } from './event_stream.js';
import { clock, list } from './format.js';
import { CAUSES } from './gaps.js';
import { alertReader, hasText, healthReader, lifeReader, readLog } from './timeline.js';

/**
 * @typedef {import('./timeline.js').Line} Line
 * @typedef {import('./timeline.js').Reader} Reader
 * @typedef {{host: string, since: number, until: number, text: string, severity: string}} Question
 * @typedef {{name: string, patterns: string[], filters: Record<string, string>, last: number, read: Reader}} Part
 */

/** The newest lines of each part that are shown. */
const MAX_LINES = 500;
/** The newest messages that are read for a part of which few become lines. A week has 20,160 reports of the load. */
const MAX_MESSAGES = 25_000;
/** The node may search for long without a match. */
const SILENCE_MS = 60_000;

export class Past {
  /** @type {Line[]} newest first */
  lines = [];
  /** @type {import('./load_plot.js').Sample[]} */
  samples = [];
  /** @type {number | null} the time before which some part is not shown, because it is too long */
  cutAt = null;
  isLoading = true;
  /** @type {Map<string, Set<string>>} the names of the parts, by what they lack */
  #missing = new Map();
  /** @type {EventStream | null} */
  #stream = null;
  #isClosed = false;

  /** @param {Question} question */
  constructor(question) {
    this.question = question;
  }

  /**
   * Loads one part after the other, since a browser has only six connections to a node.
   * @param {Map<string, string>} titles the known alerts of the host, by id
   * @param {() => void} onPart
   */
  async load(titles, onPart) {
    const { host, text, severity } = this.question;
    /** @type {Reader} */
    const sample = ({ event, payload, timestamp }) => {
      if (event === 'node_health_updated' && payload?.node === host) this.samples.push({ at: Date.parse(timestamp), cpu: payload.cpu_usage, memory: payload.memory_usage });
      return [];
    };
    const last = MAX_MESSAGES;
    /** @type {Part[]} */
    const parts = [
      { name: 'logs', patterns: ['logging/*'], filters: { host, text, severity, records: 'true', own_time: 'true' }, last: MAX_LINES, read: readLog },
      // Other nodes announce the loss of a host, send its pages and take acknowledgements.
      { name: 'alerts', patterns: ['alerts/*'], filters: {}, last, read: alertReader(host, titles) },
      { name: 'stops', patterns: ['lifecycle/node_lifecycle', 'lifecycle/process_lifecycle'], filters: { origin: host }, last, read: lifeReader(host) },
      { name: 'load', patterns: ['health/cluster:health'], filters: { host }, last, read: sample },
      { name: 'health', patterns: ['health/*'], filters: { host }, last, read: healthReader(host) },
    ];
    for (const part of parts) {
      if (this.#isClosed) return;
      const lines = (await this.#replay(part)).filter((line) => 'text' in part.filters || hasText(line, text)).reverse();
      if (lines.length > MAX_LINES) this.#cut(part, lines[MAX_LINES - 1].at);
      this.lines = [...this.lines, ...lines.slice(0, MAX_LINES)].sort((a, b) => b.at - a.at);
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
    return [...this.#missing].map(([words, parts]) => `${words} (${list([...parts], parts.size)}).`);
  }

  /**
   * @param {Part} part
   * @returns {Promise<Line[]>} oldest first
   */
  #replay(part) {
    const [since, until] = [this.question.since, this.question.until].map((at) => new Date(at).toISOString());
    const query = new URLSearchParams({ from: `time:${since}`, until, last: String(part.last), format: 'sse' });
    for (const pattern of part.patterns) query.append('pattern', pattern);
    for (const [name, value] of Object.entries(part.filters)) if (value !== '') query.append(name, value);
    /** @type {Line[]} */
    const lines = [];
    let [seen, oldest] = [0, Infinity];
    return new Promise((resolve) => {
      const end = () => {
        this.#stream?.close();
        if (seen >= part.last) this.#cut(part, oldest);
        resolve(lines);
      };
      this.#stream = new EventStream(`v1/subscribe?${query.toString().replaceAll('+', '%20')}`, {
        silenceMs: SILENCE_MS,
        onState: (state, words) => {
          if (state === 'open') return;
          this.#lacks(part, `Not loaded: ${words || 'the node did not answer to the end'}`);
          end();
        },
        onEvent: (name, data) => {
          if (name === 'message') {
            [seen, oldest] = [seen + 1, Math.min(oldest, Date.parse(data.record?.time ?? data.timestamp))];
            lines.push(...part.read(data));
          }
          const lack = lackOf(data);
          if (lack !== null) this.#lacks(part, lack);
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
   */
  #lacks({ name }, words) {
    this.#missing.set(words, (this.#missing.get(words) ?? new Set()).add(name));
  }
}

/**
 * What an event of a replay says is missing.
 * @param {{gap?: {node: string, cause: string}, epoch_ended?: {node: string, tail_unknown: boolean}, live?: {incomplete: string[]}}} event
 */
function lackOf({ gap, epoch_ended: ended, live }) {
  if (gap) return `Messages of ${gap.node} are missing: ${CAUSES[gap.cause] ?? gap.cause}`;
  if (ended?.tail_unknown) return `The last messages of ${ended.node} before a crash or stop may be missing`;
  return live?.incomplete.length ? `No answer from ${list(live.incomplete)}, which may have more` : null;
}
