// @ts-check
// The plot of a host's CPU and memory, with a mark for each error among its alerts and changes.

import { byId, elementById, make, makeSvg, setAttribute, setText } from './dom.js';
import { clock } from './format.js';

/** @typedef {{at: number, cpu: number, memory: number}} Sample in percent */

/** The width of the `viewBox`; its height is 100. */
const WIDTH = 1000;
/** A line is broken where reports are missing for this many of their usual intervals. */
const MISSED_INTERVALS = 2.5;
/** The share of the plot that may be empty at its end, so that the last hour of a host can be seen days later. */
const MAX_EMPTY = 0.2;

/**
 * @param {Sample[]} samples oldest first
 * @param {import('./timeline.js').Line[]} marked
 * @param {number} since
 * @param {number} until
 */
export function drawLoad(samples, marked, since, until) {
  const last = samples.at(-1);
  const end = last ? Math.min(until, since + (last.at + 1 - since) / (1 - MAX_EMPTY)) : until;
  /** @param {number} at */
  const x = (at) => (((at - since) / (end - since)) * WIDTH).toFixed(1);
  const pauses = samples.slice(1).map(({ at }, index) => at - samples[index].at).sort((a, b) => a - b);
  const longest = MISSED_INTERVALS * (pauses[(pauses.length - 1) >> 1] ?? 0);
  /** @param {'cpu' | 'memory'} name */
  const path = (name) => {
    const known = samples.filter((sample) => Number.isFinite(sample[name]));
    const steps = known.map(({ at, [name]: value }, index) => {
      const point = `${x(at)} ${(100 - value).toFixed(1)}`;
      // `h0` draws a single report as a dot.
      return index > 0 && at - known[index - 1].at <= longest ? `L${point}` : `M${point}h0`;
    });
    const highest = known.reduce((most, sample) => Math.max(most, sample[name]), 0);
    setText(byId(`story-${name}`), known.length === 0 ? '–' : `up to ${Math.round(highest)} %`);
    return makeSvg('path', { 'data-series': name, d: steps.join('') });
  };
  const marks = marked.filter(({ at }) => at <= end).map(({ at, words }) => (
    makeSvg('path', { 'data-series': 'mark', d: `M${x(at)} 0V100` }, makeSvg('title', {}, `${clock(at)} ${words}`))
  ));
  elementById('story-plot', SVGElement).replaceChildren(makeSvg('path', { d: `M0 0H${WIDTH}M0 50H${WIDTH}M0 100H${WIDTH}` }), ...marks, path('memory'), path('cpu'));
  byId('story-axis').replaceChildren(...[since, (since + end) / 2, end].map((at) => make('span', {}, clock(at))));
  const words = last ? `last report at ${clock(last.at)}` : 'no report in this period';
  setText(byId('story-reported'), words);
  setAttribute(elementById('story-plot', SVGElement), 'aria-label', `CPU and memory from 0 to 100 %, ${words}`);
}
