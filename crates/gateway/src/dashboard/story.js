// @ts-check
// The story of a host: its state, a plot of its load, and one timeline. The address of the page holds the whole selection.

import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, duration, exactClock, list, plural } from './format.js';
import { drawLoad } from './load_plot.js';
import { SEVERITIES, createBadge } from './members.js';
import { getJson } from './node.js';
import { Past } from './past.js';
import { toldWords } from './timeline.js';

/**
 * @typedef {{recipient: string, notice: string, status: string, nodes: string[], timestamp: string}} Notification
 * @typedef {{alert_id: string, title: string, severity: string, state: string, node: string, raised_at: string,
 *   nodes?: {node: string, recovered: boolean}[], context?: {paged_as?: string}, acknowledged_by: string | null,
 *   notifications?: Notification[]}} Alert
 * @typedef {import('./lives.js').Life} Life
 */

const PREFIX = '#story?';
const HOUR_MS = 3_600_000;
/** The story of an alert goes on for this long after it, so that later logs do not push out those that led to it. */
const AFTER_ALERT_MS = 5 * 60_000;
/** Further alerts of the host are only in the timeline. */
const MAX_ALERTS = 5;

/** @type {Record<string, string[]>} */
const LEVELS = { ...SEVERITIES, good: ['●', 'ok'] };

/** @param {string} name */
const field = (name) => /** @type {HTMLInputElement} */ (byId(`story-${name}`));

/**
 * The address of a story. Times are numbers here; empty values are left out.
 * @param {Record<string, string | number | null>} selection
 */
function linkTo(selection) {
  const given = Object.entries(selection).filter(([, value]) => value);
  const query = new URLSearchParams(given.map(([name, value]) => [name, typeof value === 'number' ? new Date(value).toISOString() : String(value)]));
  return `${PREFIX}${query.toString().replaceAll('%3A', ':')}`;
}

/**
 * The address of the story of an alert at one of its hosts.
 * @param {Alert} alert
 * @param {string} host
 */
export function alertLink({ alert_id: alert, raised_at: raisedAt, node }, host) {
  const at = Date.parse(raisedAt);
  // Further hosts have got the alert at some later time.
  const isPast = host === node && at + AFTER_ALERT_MS < Date.now();
  return linkTo({ host, since: at - HOUR_MS, until: isPast ? at + AFTER_ALERT_MS : null, alert });
}

/**
 * A time as the value of a field, in the local time zone.
 * @param {number} at
 */
const localTime = (at) => new Date(at - new Date(at).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

/**
 * Where a story begins by default: an hour before the host was last seen, or a week ago if it is no member.
 * @param {string} host
 * @param {number} end
 */
async function beginningOf(host, end) {
  /** @type {Life[]} */
  const lives = await getJson('v1/lives').catch(() => []);
  const life = lives.find(({ node }) => node === host);
  if (!life) return end - 7 * 24 * HOUR_MS;
  return Math.min(end, life.since && life.state !== 'alive' ? Date.parse(life.since) : end) - HOUR_MS;
}

export class Story {
  /** @type {Past | null} */
  #past = null;
  #alert = '';
  #alertRows = new Children(byId('story-alerts'), createAlert);
  #hostNames = new Children(byId('story-hosts'), (/** @type {string} */ value) => ({ element: make('option', { value }), update() {} }));
  #mesh;
  #alerts;
  #onHost;

  /**
   * @param {{lives: Map<string, Life>}} mesh
   * @param {{known: Alert[], load: () => Promise<void>}} alerts
   * @param {(host: string | null) => void} onHost called when a story is opened or closed
   */
  constructor(mesh, alerts, onHost) {
    this.#mesh = mesh;
    this.#alerts = alerts;
    this.#onHost = onHost;
    addEventListener('hashchange', () => this.#follow());
    byId('story-close').addEventListener('click', () => this.#go(''));
    byId('story-form').addEventListener('submit', (event) => {
      event.preventDefault();
      const [host, since, until, text, severity] = ['host', 'since', 'until', 'text', 'severity'].map((name) => field(name).value.trim());
      const hours = Number(event.submitter?.dataset.hours);
      const period = hours ? { since: Date.now() - hours * HOUR_MS, until: null } : { since: Date.parse(since), until: Date.parse(until) };
      this.#go(linkTo({ host, ...period, text, severity, alert: this.#alert }));
    });
    this.#follow();
  }

  /** The host whose story is open, or null. */
  get host() {
    return this.#past?.question.host ?? null;
  }

  /**
   * Opens the story of a host, or closes it.
   * @param {string} host
   */
  toggle(host) {
    this.#go(host === this.host ? '' : linkTo({ host }));
  }

  /** Shows the present state of the host. The past is drawn when it arrives. */
  show() {
    const { host } = this;
    if (host === null) return;
    const life = this.#mesh.lives.get(host);
    const since = life?.since ? ` since ${clock(life.since)}, for ${duration(Date.now() - Date.parse(life.since))}` : '';
    setText(byId('story-state'), life ? `${life.state}${since}` : this.#mesh.lives.size > 0 ? 'not in the list of members' : '');
    setAttribute(byId('story-state'), 'class', life?.state === 'down' ? 'error' : 'muted');
    const isChosen = (/** @type {Alert} */ alert) => alert.alert_id === this.#alert;
    const alerts = this.#alertsOf(host).filter((alert) => alert.state !== 'cleared' || isChosen(alert));
    const shown = alerts.filter((alert, index) => index < MAX_ALERTS || isChosen(alert));
    this.#alertRows.show(shown.map((alert) => ({ ...alert, host })), (alert) => alert.alert_id);
    setText(byId('story-more'), alerts.length > shown.length ? `and ${plural(alerts.length - shown.length, 'more alert')}` : '');
    this.#hostNames.show([...this.#mesh.lives.keys()], (name) => name);
  }

  /** @param {string} host */
  #alertsOf(host) {
    return this.#alerts.known.filter(({ node, nodes = [] }) => node === host || nodes.some((affected) => affected.node === host));
  }

  /** @param {string} hash */
  #go(hash) {
    if (hash === location.hash) this.#follow();
    else location.hash = hash;
  }

  /** Opens the story in the address. A link to another section leaves an open story as it is. */
  async #follow() {
    if (location.hash !== '' && !location.hash.startsWith(PREFIX)) return;
    const given = new URLSearchParams(location.hash.slice(PREFIX.length));
    const [host, since, until, text, severity, alert] = ['host', 'since', 'until', 'text', 'severity', 'alert'].map((name) => given.get(name) ?? '');
    const end = Date.parse(until) || Date.now();
    if (host !== '' && !Date.parse(since)) {
      const { hash } = location;
      const begin = await beginningOf(host, end);
      if (location.hash === hash) location.replace(linkTo({ host, since: begin, until, text, severity, alert }));
      return;
    }
    const past = host === '' ? null : new Past({ host, since: Date.parse(since), until: end, text, severity });
    this.#past?.close();
    [this.#past, this.#alert] = [past, alert];
    setHidden(byId('story'), past === null);
    this.#onHost(this.host);
    if (past === null) return;
    const values = { host, text, severity, since: localTime(past.question.since), until: Date.parse(until) ? localTime(end) : '' };
    for (const [name, value] of Object.entries(values)) field(name).value = value;
    setText(byId('story-title'), `Story of ${host}`);
    setAttribute(byId('story-link'), 'href', linkTo({ ...past.question, alert }));
    this.#draw(past);
    byId('story').scrollIntoView();
    if (!byId('story').contains(document.activeElement)) byId('story').focus({ preventScroll: true });
    if (past.question.since >= end) {
      setText(byId('story-note'), 'The period is empty: “From” must be before “Until”.');
      return;
    }
    await this.#alerts.load();
    await past.load(new Map(this.#alertsOf(host).map(({ alert_id: id, title }) => [id, title])), () => this.#draw(past));
  }

  /** @param {Past} past */
  #draw(past) {
    const { lines, cutAt, question } = past;
    drawLoad(past.samples, lines.filter(({ kind, level }) => kind !== 'log' && ['error', 'critical'].includes(level)), question.since, question.until);
    const rows = lines.map((line) => createLine(line, line.alert === this.#alert));
    bodyOf('story-table').replaceChildren(...rows);
    setText(byId('story-note'), past.isLoading ? 'Loading…' : `${plural(lines.length, 'line')} up to ${clock(question.until)}, newest first.`);
    setText(byId('story-missing'), past.missing().join(' '));
    setHidden(byId('story-earlier'), cutAt === null);
    // The cut may lie among the messages of one millisecond, so that millisecond is read again, but only once.
    setAttribute(byId('story-earlier'), 'href', cutAt && linkTo({ ...question, until: Math.min(cutAt + 1, question.until - 1), alert: this.#alert }));
  }
}

/** @param {string} level */
const lookOf = (level) => /** @type {[string, string]} */ (Object.hasOwn(LEVELS, level) ? LEVELS[level] : ['', level]);

/**
 * @param {import('./timeline.js').Line} line
 * @param {boolean} isChosen
 */
function createLine({ at, kind, level, source, words }, isChosen) {
  const { element, cells } = tableRow(['Time', 'Kind', 'Level', 'Source', 'Text']);
  const badge = createBadge();
  badge.update(level === 'good' ? 'healthy' : level, lookOf(level));
  [exactClock(at), kind, badge.element, source, words].forEach((content, index) => cells[index].append(content));
  setAttribute(element, 'data-kind', kind);
  setAttribute(element, 'aria-selected', isChosen ? 'true' : null);
  return element;
}

/** An alert that the host has now, with who was told. */
function createAlert() {
  const [badge, title, facts] = [createBadge(), make('strong'), make('span', { class: 'muted' })];
  return {
    element: make('li', {}, badge.element, title, facts),
    /** @param {Alert & {host: string}} alert */
    update({ host, notifications = [], context, ...alert }) {
      const pages = notifications.filter(({ notice, nodes }) => ['trigger', 'update'].includes(notice) && nodes.includes(host));
      const latest = [...new Map(pages.map((page) => [page.recipient, page])).values()];
      const untold = context?.paged_as ? `part of the alert ${context.paged_as}` : 'no page is on record';
      const told = list(latest.map((page) => `${toldWords(page)} at ${clock(page.timestamp)}`)) || untold;
      const isOver = alert.state === 'cleared' || alert.nodes?.some(({ node, recovered }) => node === host && recovered);
      const taken = alert.acknowledged_by ? `acknowledged by ${alert.acknowledged_by}` : 'not acknowledged';
      badge.update(alert.severity, lookOf(alert.severity));
      setText(title, alert.title);
      setText(facts, `raised at ${clock(alert.raised_at)}; ${told}; ${isOver ? 'over' : taken}`);
    },
  };
}
