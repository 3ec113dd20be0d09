// @ts-check
// The moment at which a story opens, and the few lines before it. The node chooses those that show the cause of an alert.

import { queryOf } from './address.js';
import { clock } from './format.js';
import { getJson, messageOf } from './node.js';
import { retryPageAfter } from './retry.js';
import { DISKS, LOG_ERRORS } from './trends.js';

/**
 * @import {Line} from './timeline.js'
 * @typedef {{at: number, line?: string, key?: string, context: Record<string, any>, series?: string}} Moment `line` is the id of the
 *   log line that was clicked, `key` and `context` are those of the alert, and `series` is that of the first plot
 * @typedef {{title: string, lines: Line[], note: string}} Extract what is shown beside the first plot
 */

/** These fit on the first screen of a phone, or beside one plot. */
const MAX_LINES = 4;
const MAX_CHARACTERS = 300;

/**
 * The moment of an address. A search has none, since it asks for the whole period.
 * @param {import('./address.js').Selection} selection
 * @param {import('./alerts.js').Alert | undefined} alert
 * @param {boolean} isDown whether the host is down
 * @returns {Moment | null}
 */
export function momentOf({ host, at = '', line, text, severity }, alert, isDown) {
  if (!Date.parse(at) || text || severity) return null;
  const context = contextOf(alert, host);
  const series = context.metric_name ?? (context.mount ? DISKS : (context.unit ?? context.service) && LOG_ERRORS);
  const key = alert?.key ?? (isDown ? `node_failure:${host}` : undefined);
  return { at: Date.parse(at), line, key, context, series: typeof series === 'string' ? series : undefined };
}

/**
 * The context that an alert has at a host. A program may put any value there.
 * @param {import('./alerts.js').Alert | undefined} alert
 * @param {string | undefined} host
 * @returns {Record<string, any>}
 */
export const contextOf = (alert, host) => ({ ...alert?.context, ...alert?.nodes.find(({ node }) => node === host)?.context });

/**
 * Asks the node for the cause of the alert of a moment.
 * @param {string} host
 * @param {Moment} moment
 * @returns {Promise<Extract>}
 */
export async function causeOf(host, { at, key, context }) {
  const none = { title: 'No cause was found', lines: [], note: `The timeline below has all that ${host} has logged.` };
  if (!key) return none;
  try {
    const found = await getJson(`v1/cause?${queryOf({ key, host, at: new Date(at).toISOString(), context: JSON.stringify(context) })}`);
    /** @type {Line[]} */
    const lines = found.lines.map((/** @type {{time: string, level: string | null, program: string | null, text: string}} */ line) => (
      { id: '', at: Date.parse(line.time), kind: 'log', host, node: host, level: line.level ?? '', source: line.program ?? '', words: line.text }
    ));
    const note = found.missing.length > 0 ? `No answer from ${host}, which may have more.` : '';
    if (lines.length === 0) return { ...none, note: note || none.note };
    return { title: found.shows_cause ? 'Likeliest cause' : `The last lines of ${host}, which need not show a cause`, lines, note };
  } catch (err) {
    retryPageAfter(err);
    return { title: 'The logs were not searched', lines: [], note: messageOf(err) };
  }
}

/**
 * The log line that was clicked, and the lines before it.
 * @param {import('./past.js').Past} past
 * @param {Moment} moment
 * @returns {Extract}
 */
export function linesUpTo(past, { at, line: clicked }) {
  const logs = past.lines.filter((line) => line.kind === 'log' && line.at <= at);
  const lines = logs.slice(Math.max(0, logs.findIndex(({ id }) => id === clicked))).slice(0, MAX_LINES);
  const shortened = lines.map((line) => (line.words.length > MAX_CHARACTERS ? { ...line, words: `${line.words.slice(0, MAX_CHARACTERS)}…` } : line));
  return { title: `Logged up to ${clock(at)}`, lines: shortened, note: past.isLoading && lines.length === 0 ? 'Loading…' : '' };
}
