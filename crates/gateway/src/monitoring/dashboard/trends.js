// @ts-check
// Asks for series and thresholds, and turns them into the curves and limits of a plot.

import { queryOf } from './address.js';
import { compareNames, list, tagsText } from './format.js';
import { ALL } from './instance_names.js';
import { getJson, messageOf } from './node.js';

/**
 * @import {Limit} from './plot.js'
 * @typedef {(number | null)[]} Values one for each step; null is a hole
 * @typedef {{name: string, component: string, host: string, reporting_node: string, labels: Record<string, string>, unit: string,
 *   value: number | null, last_report: string | null, min?: Values, mean?: Values, max?: Values}} Series
 * @typedef {{series: Series[], now: string, from?: string, step_s?: number, missing: string[],
 *   withheld?: boolean, truncated?: boolean, joining?: boolean, unreached_zones?: string[]}} Answer
 * @typedef {{id: string, metric_name: string, component?: string, labels?: Record<string, string>, kind: 'min' | 'max',
 *   warning?: number, critical?: number, enabled: boolean, scope: 'node' | 'mesh'}} Threshold
 * @typedef {Answer & {thresholds: Threshold[], viewer: string, notes: string[]}} Trends `notes` say what is missing
 * @typedef {import('./plot.js').Curve & {series: Series, lowest: number, highest: number, limits: Limit[]}} Course
 */

export const CPU = 'bellwether.cpu_percent';
export const MEMORY = 'bellwether.memory_percent';
export const DISKS = 'bellwether.disk_percent';
export const LOG_ERRORS = 'bellwether.log_errors';

/** The series that each node keeps about its host, in the order in which they are shown. */
const TITLES = new Map([
  [CPU, 'CPU'],
  [MEMORY, 'Memory'],
  [LOG_ERRORS, 'Logged errors'],
  [DISKS, 'Disks'],
  ['bellwether.check_duration', 'Duration of checks'],
  ['bellwether.network_received', 'Network, received'],
  ['bellwether.network_sent', 'Network, sent'],
]);
/** The names of the series that count the messages of an instance. */
const THROUGHPUT = new RegExp(`^(${ALL.join('|')})_(published|delivered|received|forwarded)$`);
/** The style sheet has this many colours. Further curves are grey. */
const COLOURS = 6;
/** The most steps of a curve. The band around it still shows each peak. */
const MAX_POINTS = 340;

/** @param {string} name */
export const titleOf = (name) => TITLES.get(name) ?? name;

/**
 * Whether a node has published a series about its links or instances. `bellwether metrics` has the same rule.
 * @param {Series} series
 */
export function isOfBus({ name, component, labels }) {
  const isOfInstance = ALL.includes(component) && /^(queue_depth$|queue_depth\.|dropped_)/.test(name);
  return Object.keys(labels).length === 0 && (name.startsWith('round_trip:') || (component === '' && THROUGHPUT.test(name)) || isOfInstance);
}

/**
 * The names of some series, those about the host first.
 * @param {Series[]} series
 */
export function namesOf(series) {
  const names = new Set(series.map(({ name }) => name));
  const others = [...names].filter((name) => !TITLES.has(name)).sort(compareNames);
  return [...[...TITLES.keys()].filter((name) => names.has(name)), ...others];
}

/**
 * @param {import('./address.js').Query} query
 * @returns {Promise<Answer>}
 */
export const getSeries = (query) => getJson(`v1/series?${queryOf(query)}`);

/**
 * The courses of some series in a period, with the thresholds that this node knows.
 * @param {import('./address.js').Query} query
 * @param {string} [host] the only host that is asked for; other nodes that do not answer matter only if it has reported to them
 * @returns {Promise<Trends>}
 */
export async function getTrends(query, host) {
  /** @type {string[]} */
  const notes = [];
  const thresholds = Promise.all([getJson('v1/thresholds?status=true'), getJson('v1/members')]).catch((err) => {
    notes.push(`Cannot load thresholds: ${messageOf(err)}.`);
    return null;
  });
  const answer = await getSeries({ ...query, points: String(MAX_POINTS) });
  /** @type {[Threshold[], import('./snapshots.js').Member[]]} */
  const [known, members] = (await thresholds) ?? [[], []];
  const missing = answer.missing.filter((node) => !host || node === host || answer.series.some((series) => series.reporting_node === node));
  if (missing.length > 0) notes.push(`No answer from ${list(missing)}: only values that other hosts have copied are shown.`);
  if (answer.withheld) notes.push('Series that you may not see are left out.');
  if (answer.truncated) notes.push('There are too many series to show all.');
  if (answer.unreached_zones) notes.push(`Zones that this node does not reach were not asked: ${answer.unreached_zones.join(', ')}.`);
  if (answer.joining) notes.push('This node has not joined its mesh yet, and may not know all hosts.');
  return { ...answer, thresholds: known, viewer: members.find(({ state }) => state === 'self')?.node ?? '', notes };
}

/**
 * What tells a series from others of its name and host.
 * @param {Series} series
 */
export const labelOf = ({ name, component, labels }) => (TITLES.has(name) ? Object.values(labels).join(' ') : `${component} ${tagsText(labels)}`.trim());

/**
 * The curves and limits for a name. The highest curves come first, or the lowest if a threshold guards against low values.
 * @param {Trends} trends
 * @param {string} name
 */
export function plotOf(trends, name) {
  const [now, from, step] = [Date.parse(trends.now), Date.parse(trends.from ?? ''), (trends.step_s ?? 0) * 1000];
  const thresholds = trends.thresholds.filter((threshold) => threshold.enabled && threshold.metric_name === name);
  /** @type {Course[]} */
  const curves = trends.series.filter((series) => series.name === name).map((series) => {
    const { min = [], mean = [], max = [] } = series;
    return {
      series,
      name: `${series.host} ${labelOf(series)}`.trim(),
      colour: 'other',
      points: mean.map((value, index) => ({ at: Math.min(from + (index + 0.5) * step, now), value, low: min[index], high: max[index] })),
      lowest: Math.min(...min.filter((value) => value !== null)),
      highest: Math.max(...max.filter((value) => value !== null)),
      limits: thresholds.filter((threshold) => judges(threshold, series, trends.viewer)).flatMap(limitsOf),
    };
  });
  // Few curves stay in the order of their names, so that each keeps its colour.
  if (curves.length > COLOURS) curves.sort(thresholds.some(({ kind }) => kind === 'min') ? (a, b) => a.lowest - b.lowest : (a, b) => b.highest - a.highest);
  curves.slice(0, COLOURS).forEach((curve, index) => (curve.colour = String(index)));
  const limits = new Map(curves.flatMap((curve) => curve.limits).map((limit) => [limit.words, limit]));
  const units = [...new Set(curves.map(({ series }) => series.unit))];
  return { curves, limits: [...limits.values()], unit: units.length === 1 ? units[0] : '' };
}

/**
 * @param {Threshold} threshold
 * @param {Series} series
 * @param {string} viewer
 */
function judges({ scope, component, labels = {} }, series, viewer) {
  const hasLabels = Object.entries(labels).every(([name, value]) => series.labels[name] === value);
  return (scope === 'mesh' || series.reporting_node === viewer) && (component ?? series.component) === series.component && hasLabels;
}

/** @param {Threshold} threshold */
function limitsOf({ id, kind, warning, critical }) {
  return Object.entries({ warning, critical }).flatMap(([level, value]) => (
    value === undefined ? [] : [{ value, level, words: `${level} ${kind === 'min' ? 'below' : 'above'} ${value} (${id})` }]
  ));
}
