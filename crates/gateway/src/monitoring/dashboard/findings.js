// @ts-check
// Turns the problems that the node has found (`v1/problems`) into the lines of the overview. Pure functions.

import { linkTo } from './address.js';
import { count, list, plural } from './format.js';

/**
 * @typedef {{kind: string, subject: string, key: string, severity: string, check: string, words: string, remedy: string,
 *   nodes: string[], since: string | null, alert_id: string | null, acknowledged_by: string | null, silenced: string | null,
 *   follows: string | null}} Problem
 * @typedef {Problem[]} Cause a problem, and then all that follows from it
 * @typedef {{id: string, level: string, words: string, note: string, since: number | null, link: string, nodes: string[],
 *   causes: Cause[]}} Finding
 */

/** More problems of one kind and level than this are one line. */
const MAX_SINGLE = 5;

/** @type {Record<string, string>} */
const LEVELS = { warning: 'warn', info: 'note' };

/**
 * The section of the page for each check that has no section of its name.
 * @type {Record<string, string>}
 */
const SECTIONS = {
  node: 'members', address: 'members', names: 'members', versions: 'members', mtu: 'links', zones: 'members',
  nats: 'members', storage: 'instances', disks: 'instances', messages: 'instances',
};

/** Checks whose problems are explained by the story of their host, and not by a panel. */
const OF_HOSTS = ['alerts', 'services', 'members', 'disks'];

/**
 * The level of the most severe finding, without notes.
 * @param {{level: string}[]} all
 */
export const worstOf = (all) => ['bad', 'warn'].find((level) => all.some((finding) => finding.level === level));

/** @param {Problem[]} problems */
export const levelOf = (problems) => worstOf(problems.map(({ severity }) => ({ level: LEVELS[severity] ?? 'bad' }))) ?? 'note';

/**
 * A line for each cause, in the order of the problems. What follows from a cause is a part of its line.
 * @param {Problem[]} all
 * @param {Map<string, number>} deadLetters by work group, the dead letters that the user of this browser has not dismissed
 * @returns {Finding[]}
 */
export function findings(all, deadLetters) {
  const problems = all.flatMap((problem) => {
    const left = problem.kind === 'dead_letters' ? deadLetters.get(problem.subject) : undefined;
    if (left === undefined) return [problem];
    return left === 0 ? [] : [{ ...problem, words: `${plural(left, 'message')} of the work group ${problem.subject} could not be finished` }];
  });
  const byKey = new Map(problems.map((problem) => [problem.key, problem]));
  /** @type {Map<Problem, Cause>} */
  const causes = new Map();
  for (const problem of problems) {
    const chain = new Set([problem]);
    // The loop also visits what it adds, but nothing twice.
    for (const known of chain) chain.add(byKey.get(known.follows ?? '') ?? known);
    const first = [...chain][chain.size - 1];
    if (!causes.has(first)) causes.set(first, [first]);
    if (problem !== first) causes.get(first)?.push(problem);
  }
  /** @type {Map<string, Cause[]>} */
  const alike = new Map();
  for (const cause of causes.values()) {
    const id = `${cause[0].kind} ${levelOf(cause)}`;
    if (!alike.has(id)) alike.set(id, []);
    alike.get(id)?.push(cause);
  }
  return [...alike].flatMap(([id, these]) => (these.length > MAX_SINGLE ? [line(id, these)] : these.map((one) => line(`${one[0].kind} ${one[0].key}`, [one]))));
}

/**
 * @param {string} id
 * @param {Cause[]} causes
 * @returns {Finding}
 */
function line(id, causes) {
  const problems = causes.map(([problem]) => problem);
  const [first, ...others] = problems;
  /** @param {'acknowledged_by' | 'silenced'} field */
  const all = (field) => problems.every((problem) => problem[field]) && list([...new Set(problems.map((problem) => problem[field] ?? ''))]);
  const [people, silenced] = [all('acknowledged_by'), all('silenced')];
  const times = problems.flatMap(({ since }) => (since === null ? [] : [Date.parse(since)]));
  const more = others.length > 0 ? ` Likewise ${count(others.length)} more: ${list(others.map(({ subject }) => subject))}.` : '';
  return {
    id,
    level: levelOf(causes[0]),
    words: `${sentence(first.words)}${more}`,
    note: `${silenced ? `The alert is ${silenced}. ` : ''}${people ? `Acknowledged by ${people}. ` : ''}To do: ${sentence(first.remedy)}`,
    since: times.length > 0 ? Math.min(...times) : null,
    link: others.length === 0 ? linkOf(first) : `#${sectionOf(first)}`,
    nodes: causes.flat().flatMap(({ nodes }) => nodes),
    causes,
  };
}

/** @param {Problem} problem */
export const sectionOf = ({ check }) => SECTIONS[check] ?? check;

/** @param {Problem} problem */
export function linkOf(problem) {
  const [host] = OF_HOSTS.includes(problem.check) ? problem.nodes : [];
  return host ? linkTo('story', { host, alert: problem.alert_id }) : `#${sectionOf(problem)}`;
}

/**
 * Adds a full stop. Only an article gets a capital letter, since other first words may be names.
 * @param {string} words
 */
export const sentence = (words) => words.replace(/^the /, 'The ').replace(/[^.?!]$/, '$&.');
