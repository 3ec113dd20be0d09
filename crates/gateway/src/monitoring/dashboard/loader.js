// @ts-check
// The data of a panel that is requested every few seconds, and the note that says whether it is known.

import { LOADING, whileConnected } from './connection.js';
import { getJson, messageOf } from './node.js';

/** The node waits some seconds for other nodes that do not answer. */
const TIMEOUT_MS = 20_000;

/** @template Data */
export class Loader {
  /** @type {Data | null} the last answer, which stays if a later request fails */
  data = null;
  /** @type {string | null} why the last request has failed */
  error = null;
  /** @type {Promise<void>} the last request, which may still wait for the previous one */
  #last = Promise.resolve();
  #isQueued = false;
  #what;
  #read;
  #onLoad;

  /**
   * @param {string} what names the data in an error
   * @param {string | ((get: (path: string) => Promise<any>) => Promise<Data>)} source a path, or a function that gets several
   * @param {() => void} onLoad
   */
  constructor(what, source, onLoad) {
    this.#what = what;
    this.#read = typeof source === 'string' ? (/** @type {(path: string) => Promise<any>} */ get) => get(source) : source;
    this.#onLoad = onLoad;
  }

  /** Requests the data once the running request has ended, whose answer may be older than a change that the user has made. */
  load() {
    if (!this.#isQueued) this.#last = this.#last.then(() => this.#request());
    this.#isQueued = true;
    return this.#last;
  }

  async #request() {
    this.#isQueued = false;
    try {
      this.data = await this.#read((path) => getJson(path, AbortSignal.timeout(TIMEOUT_MS)));
      this.error = null;
    } catch (err) {
      this.error = messageOf(err);
    }
    this.#onLoad();
  }

  /**
   * The words of the panel about its data, or why they are not known.
   * @param {string} words
   */
  note(words) {
    if (this.error !== null) return whileConnected(`Cannot load ${this.#what}: ${this.error}`);
    return whileConnected(this.data === null ? LOADING : words);
  }
}
