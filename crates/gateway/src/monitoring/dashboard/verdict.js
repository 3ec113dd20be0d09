// @ts-check
// What is wrong: the problems at the top of the overview, and their number in the header and the title of every page.

import { hostsOf } from './actions.js';
import { connection, isConnected } from './connection.js';
import { Children, byId, forPeople, make, setAttribute, setHidden, setText, setWords } from './dom.js';
import { findings, linkOf, sentence, worstOf } from './findings.js';
import { clock, count, duration, plural } from './format.js';
import { Loader } from './loader.js';

/**
 * @import {Finding, Problem} from './findings.js'
 * @import {Alert} from './alerts.js'
 * @typedef {{finding: Finding, since: string, alerts: Alert[]}} Row
 */

/** A problem that is seen this soon after opening the page may be much older. */
const OPENING_MS = 5000;

/** @type {Record<string, string>} */
const SYMBOLS = { bad: '✕', warn: '▲', note: '●' };

export class Verdict {
  /**
   * The findings without the notes.
   * @type {Finding[]}
   */
  problems = [];
  /** @type {Loader<{problems: Problem[], members: {up: number, all: number}}>} */
  #judgement;
  #started = Date.now();
  /**
   * When each finding first appeared, by its id.
   * @type {Map<string, number>}
   */
  #firstSeen = new Map();
  #rows;

  /**
   * @param {import('./actions.js').Actions} actions
   * @param {() => void} invalidate
   */
  constructor(actions, invalidate) {
    this.#rows = new Children(byId('findings'), () => createFinding(actions));
    this.#judgement = new Loader('the problems of the mesh', 'v1/problems', invalidate);
  }

  load() {
    return this.#judgement.load();
  }

  /** How many members are up; null while that is not known. */
  get members() {
    const isCurrent = isConnected() && this.#judgement.error === null;
    return isCurrent ? this.#judgement.data?.members ?? null : null;
  }

  /** @param {{viewer: string | null, alerts: Alert[], deadLetters: Map<string, number>}} known */
  show({ viewer, alerts, deadLetters }) {
    const { members } = this;
    const judgement = this.#judgement.data;
    const all = [...this.#ofPage(viewer ?? 'the node'), ...findings(judgement?.problems ?? [], deadLetters)];
    this.problems = all.filter(({ level }) => level !== 'note');
    this.#firstSeen = new Map(all.map(({ id }) => [id, this.#firstSeen.get(id) ?? Date.now()]));
    const byAlertId = new Map(alerts.map((alert) => [alert.alert_id, alert]));
    const rows = all.map((finding) => ({ finding, since: this.#sinceWords(finding), alerts: finding.causes.flat().flatMap(({ alert_id: id }) => byAlertId.get(id ?? '') ?? []) }));
    this.#rows.show(rows, ({ finding }) => finding.id);
    const wrong = this.problems.reduce((sum, finding) => sum + (finding.causes.length || 1), 0);
    setText(byId('verdict-words'), wrong > 0 ? plural(wrong, 'problem') : judgement ? 'All is well' : 'Waiting for data…');
    setAttribute(byId('verdict'), 'data-level', worstOf(all) ?? (judgement ? 'good' : 'none'));
    setText(byId('hosts-up'), members ? `${count(members.up)} of ${count(members.all)}` : '–');
    setText(byId('tally-problems'), count(wrong));
    setHidden(byId('tally-problems'), wrong === 0);
    const title = `${wrong > 0 ? `(${wrong}) ` : ''}${viewer ? `${viewer} – ` : ''}Bellwether`;
    if (document.title !== title) document.title = title;
    showConnection(viewer ?? 'the node');
  }

  /**
   * What keeps this page from knowing the problems.
   * @param {string} viewer
   * @returns {Finding[]}
   */
  #ofPage(viewer) {
    const { state, since, words } = connection;
    const { error } = this.#judgement;
    const finding = { id: state, level: 'bad', since, note: '', link: '#overview', nodes: [], causes: [] };
    if (state === 'refused') return [{ ...finding, words: `${viewer} refused the request: ${words}` }];
    if (state === 'lost') return [{ ...finding, words: words || `This page has lost its connection to ${viewer} and is reconnecting. Its data is out of date.` }];
    return error === null ? [] : [{ ...finding, level: 'warn', since: null, words: `Cannot load the problems of the mesh: ${error}` }];
  }

  /** @param {Finding} finding */
  #sinceWords({ id, since }) {
    const from = since ?? this.#firstSeen.get(id) ?? Date.now();
    if (since === null && from - this.#started < OPENING_MS) return `since before ${clock(this.#started)}, when this page was opened`;
    return `since ${clock(from)}, for ${duration(Date.now() - from)}`;
  }
}

/** @param {string} viewer */
function showConnection(viewer) {
  const { state, since } = connection;
  setText(byId('connection'), { connecting: 'connecting…', open: `connected to ${viewer}`, lost: `lost ${viewer} at ${clock(since)}`, refused: 'refused' }[state]);
  setAttribute(byId('connection'), 'data-state', state);
  setAttribute(document.documentElement, 'data-stale', state !== 'open');
}

/** @param {import('./actions.js').Actions} actions */
function createFinding(actions) {
  const [shape, link, buttons] = [make('i', { 'aria-hidden': 'true' }), make('a'), actions.createButtons()];
  const [time, note] = [make('small', { class: 'muted since' }), make('small', { class: 'muted remedy' })];
  const [summary, parts] = [make('summary'), make('div')];
  const [details, partRows] = [make('details', { class: 'muted' }, summary, parts), new Children(parts, createPart)];
  const element = make('li', {}, shape, make('div', {}, link, ' ', time, ' ', note, details), buttons.element);
  return {
    element,
    /** @param {Row} row */
    update({ finding, since, alerts }) {
      setAttribute(element, 'data-level', finding.level);
      setText(shape, SYMBOLS[finding.level]);
      setWords(link, finding.words);
      setAttribute(link, 'href', finding.link);
      setText(time, since);
      setWords(note, finding.note);
      const following = finding.causes.flatMap((cause) => cause.slice(1));
      // The alert of a service has one key for all hosts. Silencing a dead host must not silence its services on living hosts.
      const hasServices = following.some(({ kind }) => kind === 'service_health_failure' || kind === 'service_degraded');
      buttons.update(alerts, hasServices ? [...new Set(alerts.flatMap(hostsOf))] : []);
      setHidden(details, following.length === 0);
      setWords(summary, `Part of this problem: ${following[0]?.words}${following.length > 1 ? ` (and ${count(following.length - 1)} more)` : ''}`);
      partRows.show(following, (problem) => `${problem.key} ${problem.words} ${problem.remedy} ${problem.alert_id}`);
    },
  };
}

/**
 * What follows from a cause. As in `doctor`, only a stream keeps its advice: it needs steps of its own if its home does not return.
 * @param {Problem} problem
 */
function createPart(problem) {
  const advice = problem.check === 'streams' ? forPeople(`To do: ${sentence(problem.remedy)}`) : [];
  return { element: make('p', {}, make('a', { href: linkOf(problem) }, ...forPeople(sentence(problem.words))), ...advice), update() {} };
}
