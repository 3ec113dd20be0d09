// @ts-check
// Formats numbers and times, in the local time zone.

const COUNT = new Intl.NumberFormat('en');
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const DAY = new Intl.DateTimeFormat('en', { month: 'short', day: 'numeric' });
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

/**
 * All digits: `1,204`.
 * @param {number} number
 */
export const count = (number) => COUNT.format(number);

/**
 * At most three significant digits: `0.4`, `12`, `1.2k`.
 * @param {number} number
 */
export function rate(number) {
  if (!Number.isFinite(number)) return '–';
  if (number >= 999_500) return `${(number / 1e6).toPrecision(3)}M`;
  if (number >= 9_995) return `${(number / 1e3).toPrecision(3)}k`;
  if (number >= 9.95) return COUNT.format(Math.round(number));
  return number < 0.05 ? '0' : number.toFixed(1);
}

/**
 * A value of a series: `0.0042 s`, `97.1 %`, `1,204 jobs`, `12.5M`.
 * @param {number | null} value
 * @param {string} unit
 */
export function amount(value, unit) {
  if (value === null || !Number.isFinite(value)) return '–';
  const size = Math.abs(value);
  // The B of a billion would be read as bytes.
  let digits = COMPACT.format(value).replace('B', 'G');
  if (size >= 1e15 || (size > 0 && size < 1e-4)) digits = value.toExponential(1);
  else if (size >= 100 && size < 1e5) digits = count(Math.round(value));
  return `${digits} ${unit === 'percent' ? '%' : unit}`.trim();
}

/** @param {number} number */
export function bytes(number) {
  if (!Number.isFinite(number)) return '–';
  let unit = 0;
  while (number >= 1000 && unit < UNITS.length - 1) {
    number /= 1024;
    unit += 1;
  }
  return `${unit === 0 || number >= 99.5 ? Math.round(number) : number.toPrecision(2)} ${UNITS[unit]}`;
}

/**
 * Formats microseconds: `0.21 ms`.
 * @param {number} microseconds
 */
export function roundTrip(microseconds) {
  const milliseconds = microseconds / 1000;
  if (milliseconds >= 99.5) return `${COUNT.format(Math.round(milliseconds))} ms`;
  return `${milliseconds >= 9.95 ? milliseconds.toFixed(0) : milliseconds.toFixed(milliseconds < 1 ? 2 : 1)} ms`;
}

/**
 * The two largest units: `3 d 4 h`, `12 min 5 s`, `4 s`.
 * @param {number} milliseconds
 */
export function duration(milliseconds) {
  const seconds = Math.max(0, Math.floor(milliseconds / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`;
  return `${Math.floor(seconds / 86_400)} d ${Math.floor((seconds % 86_400) / 3600)} h`;
}

/** @param {number} number */
const two = (number) => String(number).padStart(2, '0');

/**
 * `03:12:04`, with the date if it is not today.
 * @param {number | string | undefined} time
 */
export function clock(time) {
  const at = new Date(time ?? NaN);
  if (Number.isNaN(at.getTime())) return '–';
  const text = `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
  const isToday = at.toDateString() === new Date().toDateString();
  return isToday ? text : `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${text}`;
}

/**
 * `03:15`, or at midnight `Jan 2`.
 * @param {number} time
 */
export function axisTime(time) {
  const at = new Date(time);
  return at.getHours() + at.getMinutes() === 0 ? DAY.format(at) : `${two(at.getHours())}:${two(at.getMinutes())}`;
}

/**
 * `03:12:04.250`.
 * @param {number | string} time
 */
export function exactClock(time) {
  const at = new Date(time);
  return Number.isNaN(at.getTime()) ? '–' : `${clock(time)}.${String(at.getMilliseconds()).padStart(3, '0')}`;
}

/**
 * `a`, `a and b`, `a, b and 3 more`.
 * @param {string[]} names
 */
export function list(names, most = 4) {
  const shown = names.length > most ? [...names.slice(0, most - 1), `${names.length - most + 1} more`] : names;
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

/**
 * @param {number} number
 * @param {string} one
 */
export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

/**
 * Tags or labels as `dc=fra1 role=web`.
 * @param {Record<string, string>} tags
 */
export const tagsText = (tags = {}) => Object.entries(tags).map(([name, value]) => `${name}=${value}`).join(' ');

/** Sorts `web-2` before `web-10`. */
export const compareNames = new Intl.Collator('en', { numeric: true }).compare;
