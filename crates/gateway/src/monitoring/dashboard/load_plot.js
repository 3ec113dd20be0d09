// @ts-check
// The plot of a host's CPU and memory, from its reports of health. Unlike trends, these reach to the last seconds of a
// dead host, and nodes of all releases send them.

import { byId, setText } from './dom.js';
import { clock } from './format.js';
import { Plot } from './plot.js';

/** @typedef {{at: number, cpu: number, memory: number}} Sample in percent */

/** A line is broken where reports are missing for this many of their usual intervals. */
const MISSED_INTERVALS = 2.5;
/** The share of the plot that may be empty at its end, so that the last hour of a host can be seen days later. */
const MAX_EMPTY = 0.2;

const plot = new Plot();
byId('story-load').before(plot.element);

/**
 * @param {Sample[]} samples oldest first
 * @param {import('./plot.js').Mark[]} marks
 * @param {import('./past.js').Past} past
 * @returns {number} the time at which the plot ends
 */
export function drawLoad(samples, marks, { period: { since, until }, isLoading }) {
  const last = samples.at(-1);
  const end = last ? Math.min(until, since + (last.at + 1 - since) / (1 - MAX_EMPTY)) : until;
  const pauses = samples.slice(1).map(({ at }, index) => at - samples[index].at).sort((a, b) => a - b);
  const longest = MISSED_INTERVALS * (pauses[(pauses.length - 1) >> 1] ?? 0);
  /** @type {(field: 'cpu' | 'memory', name: string) => import('./plot.js').Curve} */
  const curve = (field, name) => {
    const known = samples.map(({ at, [field]: value }) => ({ at, value })).filter(({ value }) => Number.isFinite(value));
    const points = known.flatMap((point, index) => (index > 0 && point.at - known[index - 1].at > longest ? [{ ...point, value: null }, point] : [point]));
    const highest = known.reduce((most, { value }) => Math.max(most, value), 0);
    setText(byId(`story-${field}`), known.length === 0 ? '–' : `up to ${Math.round(highest)} %`);
    return { name, colour: field, points };
  };
  plot.draw({ since, until: end, curves: [curve('cpu', 'CPU'), curve('memory', 'memory')], unit: 'percent', marks });
  setText(byId('story-reported'), last ? `last report at ${clock(last.at)}` : isLoading ? 'loading…' : 'no report in this period');
  return end;
}
