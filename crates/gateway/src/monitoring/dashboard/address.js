// @ts-check
// The address of a page, such as `#logs?text=timeout&since=24h`: it holds all that the user has selected.

/**
 * @typedef {Record<string, string | undefined>} Selection
 * @typedef {Record<string, string | string[] | number | null | undefined>} Query
 * @typedef {{since: number, until: number}} Period
 */

const HOUR_MS = 3_600_000;
/** The story of an event goes on for this long after it, with the pages and what people have done. */
const AFTER_EVENT_MS = 5 * 60_000;

/** @returns {{target: string, selection: Selection}} `target` is the id of a page or of a section */
export function readAddress() {
  const [target, ...query] = location.hash.slice(1).split('?');
  return { target, selection: Object.fromEntries(new URLSearchParams(query.join('?'))) };
}

/**
 * @param {string} page
 * @param {Query} selection
 */
export function linkTo(page, selection) {
  const query = queryOf(selection);
  return query === '' ? `#${page}` : `#${page}?${query}`;
}

/**
 * The query of an address or a request. Numbers are times, and empty values are left out.
 * @param {Query} values
 */
export function queryOf(values) {
  const query = new URLSearchParams();
  for (const [name, given] of Object.entries(values)) {
    for (const value of [given].flat()) if (value) query.append(name, typeof value === 'number' ? new Date(value).toISOString() : value);
  }
  return query.toString().replaceAll('%3A', ':').replaceAll('+', '%20');
}

/**
 * The selected period. `since` is a time, or hours before its end, such as `24h`; by default one hour.
 * @param {Selection} selection
 * @returns {Period}
 */
export function periodOf({ since = '', until = '' }) {
  const end = Date.parse(until) || Date.now();
  const [, hours] = /^(\d{1,4})h$/.exec(since) ?? [];
  return { since: hours ? end - Number(hours) * HOUR_MS : Date.parse(since) || end - HOUR_MS, until: end };
}

/**
 * The period in which to look for the cause of an event.
 * @param {number} at
 */
export const periodAround = (at) => ({ since: at - HOUR_MS, until: at + AFTER_EVENT_MS < Date.now() ? at + AFTER_EVENT_MS : null });

/** The values of a field in which commas separate them. */
export const valuesOf = (text = '') => text.split(',').map((value) => value.trim()).filter(Boolean);
