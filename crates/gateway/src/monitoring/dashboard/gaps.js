// @ts-check
// Messages missing from the tail, newest first.

import { Children, byId, make, setHidden, setText } from './dom.js';
import { clock, count, plural } from './format.js';

/**
 * @typedef {{number: number, at: number | null, glyph: string, words: string, facts: string}} Entry
 * @typedef {{node: string, instance: string, epoch: number}} Feed
 */

/** Maximum number of entries; the oldest are dropped. */
const MAX_KEPT = 100;

/** @type {Record<string, string>} */
export const CAUSES = {
  slow_subscriber: 'this page read too slowly',
  disconnected: 'the stream was disconnected and resumes where it stopped',
  link_overrun: 'the link to their source was too slow',
  backlog_overrun: 'they had already left their source’s backlog',
  restarted: 'they were lost when their source restarted',
  unverified: 'their signatures are invalid',
  unreachable: 'their source could not be asked for them',
  storage: 'the files of the node are damaged',
  purged: 'they were purged from their stream',
};

export class Gaps {
  /** @type {Entry[]} */
  #kept = [];
  #number = 0;
  #missing = 0;
  #rows = new Children(byId('gaps-list'), createGap);

  /** @param {Feed & {exact: boolean, count: number, cause: string, first: number, last: number}} gap */
  addGap(gap) {
    const number = `${gap.exact ? '' : 'up to '}${plural(gap.count, 'message')}`;
    const cause = CAUSES[gap.cause] ?? gap.cause;
    this.#missing += gap.count;
    this.#add('▲', `${number} of ${gap.instance} from ${gap.node} will not arrive: ${cause}.`, `${gap.cause}, sequence ${gap.first} to ${gap.last} of epoch ${gap.epoch}`);
  }

  /** @param {Feed & {tail_unknown: boolean, last_seq: number}} ended */
  addEpochEnded(ended) {
    const tail = ended.tail_unknown ? 'and later ones may be missing' : 'and none are missing after it';
    this.#add('○', `The epoch of ${ended.node} has ended in ${ended.instance}. Its last message here was number ${ended.last_seq}, ${tail}.`, `epoch ${ended.epoch}`);
  }

  /**
   * @param {string} glyph
   * @param {string} words
   * @param {string} facts
   */
  #add(glyph, words, facts) {
    this.#number += 1;
    this.#kept.unshift({ number: this.#number, at: Date.now(), glyph, words, facts });
    this.#kept.length = Math.min(this.#kept.length, MAX_KEPT);
  }

  /** Returns whether there are any. */
  show() {
    const none = { number: 0, at: null, glyph: '●', words: 'None so far.', facts: '' };
    this.#rows.show(this.#kept.length > 0 ? this.#kept : [none], (gap) => gap.number);
    const tally = byId('tally-gaps');
    setText(tally, count(this.#missing));
    setHidden(tally, this.#missing === 0);
    return this.#kept.length > 0;
  }
}

/** @param {Entry} gap */
function createGap(gap) {
  const time = make('time', {}, gap.at === null ? '' : clock(gap.at));
  const element = make('li', {}, make('i', { 'aria-hidden': 'true' }, gap.glyph), time, make('span', {}, gap.words), make('small', { class: 'muted' }, gap.facts));
  return { element, update() {} };
}
