// @ts-check
// The plots in the story of a host: one for each name of its series.

import { linkTo } from './address.js';
import { byId, make, setHidden, setText } from './dom.js';
import { amount, count } from './format.js';
import { messageOf } from './node.js';
import { Plot } from './plot.js';
import { retryPageAfter } from './retry.js';
import { CPU, LOG_ERRORS, MEMORY, getTrends, isOfBus, labelOf, namesOf, plotOf, titleOf } from './trends.js';

/**
 * @import {Trends} from './trends.js'
 * @typedef {import('./address.js').Period & {host: string, marks: import('./plot.js').Mark[], first: unknown[], hasMoment: boolean}} Wanted
 *   `first` has the names of the series that alerts of the host are about, that of the chosen alert first
 */

/** With the plot of the load, these fill one row. Beside the lines before a moment, there is room for one more. */
const FIRST_PLOTS = 2;
/** The plots that each click adds. */
const MORE_PLOTS = 24;
/** The curves of one plot, and those that its legend names. */
const MAX_CURVES = 50;
const MAX_NAMED = 3;

export class HostPlots {
  /** @type {Wanted | null} */
  #wanted = null;
  /** @type {Trends | null} */
  #trends = null;
  #shown = FIRST_PLOTS;
  /** Counts requests, so that a late answer to an earlier request is dropped. */
  #requests = 0;

  constructor() {
    byId('story-plots-more').addEventListener('click', () => {
      this.#shown += MORE_PLOTS;
      this.#draw();
    });
  }

  /** @param {Wanted} wanted */
  async load(wanted) {
    const { host, since, until } = wanted;
    if (this.#wanted?.host !== host) this.#shown = FIRST_PLOTS;
    this.#wanted = wanted;
    this.clear();
    const request = this.#requests;
    try {
      const trends = await getTrends({ hosts: host, since, until }, host);
      if (request === this.#requests) this.#trends = trends;
      this.#draw();
    } catch (err) {
      retryPageAfter(err);
      if (request === this.#requests) setText(byId('story-plots-note'), `Cannot load the series: ${messageOf(err)}`);
    }
  }

  clear() {
    this.#requests += 1;
    this.#trends = null;
    byId('story-series').replaceChildren();
    setText(byId('story-plots-note'), '');
    setHidden(byId('story-plots-more'), true);
  }

  #draw() {
    const [wanted, trends] = [this.#wanted, this.#trends];
    if (wanted === null || trends === null) return;
    // A value that stays at zero may be the problem, but no lack of errors is.
    /** @param {{name: string}} series */
    const isOfAlert = ({ name }) => name !== LOG_ERRORS && wanted.first.includes(name);
    // The plot of the load has CPU and memory already.
    /** @param {string} name */
    const rank = (name) => (wanted.first.includes(name) ? wanted.first.indexOf(name) - wanted.first.length : Number(name === CPU || name === MEMORY));
    const telling = trends.series.filter((series) => !isAlwaysZero(series) || isOfAlert(series));
    const names = namesOf(telling.filter((series) => !isOfBus(series) || wanted.first.includes(series.name))).sort((a, b) => rank(a) - rank(b));
    const shown = this.#shown + Number(wanted.hasMoment);
    byId('story-series').replaceChildren(...names.slice(0, shown).map((name) => createFigure({ ...trends, series: telling }, name, wanted)));
    setHidden(byId('story-plots-more'), names.length <= shown);
    setText(byId('story-plots-more'), `More plots (${count(names.length - shown)})`);
    setText(byId('story-plots-note'), trends.notes.join(' '));
  }
}

/** @type {(series: Trends['series'][number]) => boolean} */
const isAlwaysZero = ({ min = [], max = [] }) => [...min, ...max].every((value) => !value);

/**
 * @param {Trends} trends
 * @param {string} name
 * @param {Wanted} wanted
 */
function createFigure(trends, name, { since, until, marks, first }) {
  const { curves, limits, unit } = plotOf(trends, name);
  const plot = new Plot();
  plot.draw({ since, until, marks, curves: curves.slice(0, MAX_CURVES), limits, unit });
  const title = make('a', { href: linkTo('metrics', { name, since, until }), title: 'Compare with other hosts' }, titleOf(name));
  const legend = [...curves].sort((a, b) => b.highest - a.highest).slice(0, MAX_NAMED).map(({ series, colour, highest }) => (
    make('span', {}, make('i', { class: 'swatch', 'data-series': colour }), `${labelOf(series)} `, make('b', {}, `up to ${amount(highest, series.unit)}`))
  ));
  const more = curves.length > MAX_NAMED ? `and ${count(curves.length - MAX_NAMED)} more` : null;
  return make('figure', { 'data-name': name, 'data-first': name === first[0] }, make('h3', {}, title), plot.element, make('figcaption', { class: 'legend' }, ...legend, more));
}
