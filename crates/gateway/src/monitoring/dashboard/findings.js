// @ts-check
// Turns the problems that the node has found (`v1/problems`) into the lines of the overview. Pure functions.

import { linkTo } from './address.js';
import { count, list, plural } from './format.js';

/**
 * @typedef {{kind: string, subject: string, key: string, severity: string, check: string, words: string, remedy: string,
 *   nodes: string[], since: string | null, alert_id: string | null, acknowledged_by: string | null, silenced: string | null,
 *   follows: string | null}} Problem
 * @typedef {{id: string, level: string, words: string, note: string, since: number | null, section: string, link: string, nodes: string[],
 *   follows: boolean, problems: Problem[]}} Finding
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
 * @param {Finding[]} all
 */
export const worstOf = (all) => ['bad', 'warn'].find((level) => all.some((finding) => finding.level === level));

/** @param {Problem} problem */
const levelOf = ({ severity }) => LEVELS[severity] ?? 'bad';

/**
 * The lines, in the order of the problems, but each consequence below its cause.
 * @param {Problem[]} problems
 * @param {Map<string, number>} deadLetters by work group, the dead letters that the user of this browser has not settled
 * @returns {Finding[]}
 */
export function findings(problems, deadLetters) {
  /** @type {Map<string, Problem[]>} */
  const alike = new Map();
  for (const problem of problems) {
    const left = problem.kind === 'dead_letters' ? deadLetters.get(problem.subject) : undefined;
    if (left === 0) continue;
    const words = left === undefined ? problem.words : `${plural(left, 'message')} of the work group ${problem.subject} could not be finished`;
    const id = `${problem.kind} ${levelOf(problem)} ${problem.follows === null}`;
    if (!alike.has(id)) alike.set(id, []);
    alike.get(id)?.push({ ...problem, words });
  }
  const lines = [...alike].flatMap(([id, these]) => (these.length > MAX_SINGLE ? [line(id, these)] : these.map((one) => line(`${one.kind} ${one.key}`, [one]))));
  const places = new Map(lines.flatMap((of, at) => (of.follows ? [] : of.problems.map(({ key }) => [key, at]))));
  const placed = lines.map((of, at) => ({ of, at: places.get(of.problems[0].follows ?? '') ?? at }));
  return placed.sort((one, other) => one.at - other.at).map(({ of }) => of);
}

/**
 * @param {string} id
 * @param {Problem[]} problems
 * @returns {Finding}
 */
function line(id, problems) {
  const [first, ...others] = problems;
  /** @param {'acknowledged_by' | 'follows' | 'silenced'} field */
  const all = (field) => problems.every((problem) => problem[field]) && list([...new Set(problems.map((problem) => problem[field] ?? ''))]);
  const [people, causes, silenced] = [all('acknowledged_by'), all('follows'), all('silenced')];
  const times = problems.flatMap(({ since }) => (since === null ? [] : [Date.parse(since)]));
  const more = others.length > 0 ? ` Likewise ${count(others.length)} more: ${list(others.map(({ subject }) => subject))}.` : '';
  const section = SECTIONS[first.check] ?? first.check;
  const [host] = others.length === 0 && OF_HOSTS.includes(first.check) ? first.nodes : [];
  return {
    id,
    level: levelOf(first),
    words: `${sentence(first.words)}${more}`,
    note: `${silenced ? `The alert is ${silenced}. ` : ''}${people ? `Acknowledged by ${people}. ` : ''}${causes ? `Follows from ${causes}. ` : ''}To do: ${sentence(first.remedy)}`,
    since: times.length > 0 ? Math.min(...times) : null,
    section,
    link: host ? linkTo('story', { host, alert: first.alert_id }) : `#${section}`,
    nodes: problems.flatMap(({ nodes }) => nodes),
    follows: first.follows !== null,
    problems,
  };
}

/**
 * Adds a full stop. Only an article gets a capital letter, since other first words may be names.
 * @param {string} words
 */
export const sentence = (words) => words.replace(/^the /, 'The ').replace(/[^.?!]$/, '$&.');
