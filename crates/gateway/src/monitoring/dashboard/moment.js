// @ts-check
// The moment at which a story opens, and the few lines before it that most likely name the cause. Pure functions.

import { DISKS, LOG_ERRORS } from './trends.js';

/**
 * @import {Line} from './timeline.js'
 * @typedef {{at: number, line?: string, service?: string, series?: string, isLoss: boolean, isMetric: boolean}} Moment `line` is the
 *   id of the log line that was clicked, `service` the name under which the failing program logs, and `series` that of the first plot
 */

/** These fit on the first screen of a phone, or beside one plot. */
const MAX_LINES = 6;
const MAX_OF_ONE_SORT = 3;
/** A longer text, such as a traceback, is shortened. The timeline has all of it. */
const MAX_ROWS = 3;
const MAX_ROW_CHARACTERS = 300;

/**
 * The moment of an address. A search has none, since it asks for the whole period.
 * @param {import('./address.js').Selection} selection
 * @param {import('./alerts.js').Alert | undefined} alert
 * @returns {Moment | null}
 */
export function momentOf({ host, at = '', line, text, severity }, alert) {
  if (!Date.parse(at) || text || severity) return null;
  const context = contextOf(alert, host);
  // The check of a unit may have another name than the unit.
  const [, checkedUnit] = /; see `journalctl -u '?(.*?)'?`$/.exec(context.output ?? '') ?? [];
  const service = context.unit ?? checkedUnit ?? context.service ?? (context.of || undefined);
  const series = context.metric_name ?? (context.mount ? DISKS : service && LOG_ERRORS);
  return { at: Date.parse(at), line, service, series, isLoss: !line && (!alert || alert.key.startsWith('node_')), isMetric: 'metric_name' in context };
}

/**
 * The texts in the context that an alert has at a host. A program may put any value there.
 * @param {import('./alerts.js').Alert | undefined} alert
 * @param {string | undefined} host
 * @returns {Record<string, string | undefined>}
 */
export function contextOf(alert, host) {
  const fields = Object.entries({ ...alert?.context, ...alert?.nodes.find(({ node }) => node === host)?.context });
  return Object.fromEntries(fields.flatMap(([name, value]) => (typeof value === 'string' ? [[name, value]] : [])));
}

/**
 * The lines that lead to a moment, the most telling first. Of lines that differ only in their numbers, the newest counts.
 * @param {Line[]} lines newest first
 * @param {Moment} moment
 */
export function linesBefore(lines, { at, line: clicked, service, isLoss, isMetric }) {
  const logs = lines.filter((line) => line.kind === 'log' && (!clicked || line.at <= at));
  const severe = [['error', 'critical'], ['warning']].map((levels) => logs.filter(({ level }) => levels.includes(level)));
  // systemd only says that a program has failed, and says it after the program has said why.
  const isOwn = (/** @type {Line} */ line) => isLoss || ((line.isOfService || line.source === service) && line.source !== 'systemd');
  const own = severe.flat().filter(isOwn);
  // The last words of a program or a host may have no level.
  const lastWords = logs.filter((line) => !isMetric && isOwn(line) && line.at > (own[0]?.at ?? 0)).slice(0, MAX_OF_ONE_SORT);
  const sorts = [logs.filter(({ id }) => id === clicked), own.slice(0, 1), lastWords, own, ...severe];
  /** @type {Map<string, Line>} */
  const chosen = new Map();
  for (const sort of sorts) {
    const most = Math.min(MAX_LINES, chosen.size + MAX_OF_ONE_SORT);
    for (const line of sort) {
      const pattern = `${line.source} ${line.words.replace(/\d+/g, '0')}`;
      if (chosen.size < most && !chosen.has(pattern)) chosen.set(pattern, { ...line, words: shortened(line.words) });
    }
  }
  return [...chosen.values()];
}

/**
 * Keeps the first row of a traceback, its last row, and before that a row that is not indented, such as Java's `Caused by`.
 * @param {string} words
 */
function shortened(words) {
  const [first, ...rest] = words.trimEnd().split('\n');
  const rows = rest.length < MAX_ROWS ? [first, ...rest] : [`${first} …`, ...rest.filter((row, index) => /^\S/.test(row) || index === rest.length - 1).slice(1 - MAX_ROWS)];
  return rows.map((row) => (row.length > MAX_ROW_CHARACTERS ? `${row.slice(0, MAX_ROW_CHARACTERS)}…` : row)).join('\n');
}
