// @ts-check
// The page of metrics: the names of all series, and for one name a plot with a line for each host.

import { linkTo, periodOf, valuesOf } from './address.js';
import { Children, bodyOf, byId, inputById, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { amount, count, duration, plural } from './format.js';
import { messageOf } from './node.js';
import { Plot } from './plot.js';
import { retryPageAfter } from './retry.js';
import { EMPTY_PERIOD, SelectionForm } from './selection_form.js';
import { CPU, getSeries, getTrends, isOfBus, labelOf, namesOf, plotOf, titleOf } from './trends.js';

/** @typedef {import('./address.js').Selection & {name: string}} Selection */

/** A period that ends now is loaded again after this time. */
const REFRESH_MS = 30_000;
/** Limits for what is drawn. The page says what it leaves out. */
const MAX_CURVES = 300;
const MAX_NAMES = 500;
const NUMBERS = ['Last', 'Age', 'Lowest', 'Highest'];

export class Metrics {
  /** @type {Selection | null} */
  #selection = null;
  #dueAt = Infinity;
  /** @type {import('./trends.js').Series[]} */
  #series = [];
  #namesNote = '';
  #form = new SelectionForm('metrics');
  #plot = new Plot();
  #links = new Children(byId('metrics-names'), createName);

  constructor() {
    byId('metrics-plot').append(this.#plot.element);
    byId('metrics-filter').addEventListener('input', () => this.#showNames());
    byId('metrics-all').addEventListener('change', () => this.reload());
  }

  /** @param {import('./address.js').Selection} given */
  open(given) {
    const selection = { ...given, name: given.name || CPU };
    this.#selection = selection;
    this.#form.fill(selection);
    setText(byId('metrics-title'), titleOf(selection.name));
    this.reload();
  }

  reload() {
    this.#dueAt = 0;
    showNote('Loading…');
    this.#showNames();
    this.load();
    this.#loadNames();
  }

  close() {
    this.#selection = null;
  }

  async load() {
    const selection = this.#selection;
    if (selection === null || Date.now() < this.#dueAt) return;
    this.#dueAt = Infinity;
    const period = periodOf(selection);
    if (period.since >= period.until) return showNote(EMPTY_PERIOD);
    const [hosts, tags, labels] = [selection.hosts, selection.tags, selection.labels].map((text) => valuesOf(text).join());
    try {
      // A comma separates names in the query.
      const trends = await getTrends({ names: selection.name.replace(/[,\\]/g, '\\$&'), hosts, tags, labels, ...period });
      if (this.#selection === selection) this.#draw(trends, selection, period);
    } catch (err) {
      retryPageAfter(err);
      if (this.#selection === selection) showNote(`Cannot load the series: ${messageOf(err)}`);
    }
    if (this.#selection === selection && !selection.until) this.#dueAt = Date.now() + REFRESH_MS;
  }

  /**
   * @param {import('./trends.js').Trends} trends
   * @param {Selection} selection
   * @param {import('./address.js').Period} period
   */
  #draw(trends, selection, period) {
    // A name that only the bus has is a request for its series.
    const series = trends.series.every(isOfBus) ? trends.series : listed(trends.series);
    const { curves: all, limits, unit } = plotOf({ ...trends, series }, selection.name);
    const curves = all.slice(0, MAX_CURVES);
    const hosts = new Set(all.map(({ series }) => series.host));
    const words = `${count(all.length)} series on ${plural(hosts.size, 'host')}${unit ? `, in ${unit}` : ''}. A line is the mean of ${plural((trends.step_s ?? 0) / 60, 'minute')}; its band spans all values.`;
    const cut = all.length > curves.length ? [`Only ${MAX_CURVES} are shown: select hosts or labels.`] : [];
    showNote(all.length === 0 ? 'No series matches in this period.' : words, [...trends.notes, ...cut]);
    setHidden(byId('metrics-found'), all.length === 0);
    this.#plot.draw({ ...period, curves, limits, unit });
    bodyOf('metrics-table').replaceChildren(...curves.map((curve) => createRow(curve, selection, Date.parse(trends.now))));
  }

  async #loadNames() {
    try {
      const { series, truncated } = await getSeries({});
      [this.#series, this.#namesNote] = [series, truncated ? 'There are more names than the node can list.' : ''];
    } catch (err) {
      retryPageAfter(err);
      this.#namesNote = `Cannot load the names: ${messageOf(err)}`;
    }
    this.#showNames();
  }

  #showNames() {
    const filter = inputById('metrics-filter').value.trim().toLowerCase();
    const names = namesOf(listed(this.#series)).filter((name) => `${name} ${titleOf(name)}`.toLowerCase().includes(filter));
    this.#links.show(names.slice(0, MAX_NAMES).map((name) => ({ name, selection: this.#selection })), ({ name }) => name);
    setText(byId('metrics-names-note'), names.length > MAX_NAMES ? `and ${count(names.length - MAX_NAMES)} more` : this.#namesNote);
  }
}

/** @param {import('./trends.js').Series[]} series */
const listed = (series) => series.filter((one) => inputById('metrics-all').checked || !isOfBus(one));

/**
 * Shows words in place of the plot.
 * @param {string} words
 * @param {string[]} missing
 */
function showNote(words, missing = []) {
  setText(byId('metrics-note'), words);
  setText(byId('metrics-missing'), missing.join(' '));
  setHidden(byId('metrics-found'), true);
}

function createName() {
  const element = make('a');
  return {
    element,
    /** @param {{name: string, selection: Selection | null}} row */
    update({ name, selection }) {
      setText(element, titleOf(name));
      // The labels of one name mean nothing for another.
      setAttribute(element, 'href', linkTo('metrics', { ...selection, name, labels: null }));
      setAttribute(element, 'aria-current', name === selection?.name && 'true');
    },
  };
}

/**
 * @param {import('./trends.js').Course} course
 * @param {Selection} selection
 * @param {number} now
 */
function createRow({ series, colour, lowest, highest, limits }, { since, until }, now) {
  const { element, cells } = tableRow(['Host', 'Labels', ...NUMBERS, 'Thresholds'], NUMBERS);
  const { host, unit, value, last_report: reported } = series;
  cells[0].append(make('i', { class: 'swatch', 'data-series': colour }), make('a', { href: linkTo('story', { host, since, until }) }, host));
  const age = reported === null ? '–' : duration(now - Date.parse(reported));
  const texts = [labelOf(series), amount(value, unit), age, amount(lowest, unit), amount(highest, unit), limits.map(({ words }) => words).join(', ')];
  texts.forEach((text, index) => setText(cells[index + 1], text));
  return element;
}
