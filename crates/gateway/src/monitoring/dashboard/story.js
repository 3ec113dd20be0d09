// @ts-check
// The page of a host: its state and alerts, what led to a moment, plots of its series, and one timeline.

import { linkTo, periodAround, periodOf } from './address.js';
import { alertLook, createBadge } from './badge.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, setWords } from './dom.js';
import { clock, duration, list, plural } from './format.js';
import { HostPlots } from './host_plots.js';
import { createLine, showLines } from './lines.js';
import { drawLoad } from './load_plot.js';
import { causeOf, contextOf, linesUpTo, momentOf } from './moment.js';
import { getJson, isUnanswered, messageOf } from './node.js';
import { Past, alertsPart, storyParts } from './past.js';
import { recall } from './recall.js';
import { retryPageAfter } from './retry.js';
import { SelectionForm } from './selection_form.js';
import { alertReader } from './timeline.js';
import { LOG_ERRORS } from './trends.js';

/**
 * @import {Actions} from './actions.js'
 * @import {Alert, Alerts} from './alerts.js'
 * @typedef {import('./address.js').Selection & {host: string}} Selection
 */

/** Further alerts of the host are only in the timeline. */
const MAX_ALERTS = 5;
const LOADING = { title: 'Looking for the cause…', lines: [], note: '' };

export class Story {
  /** @type {Selection | null} */
  #selection = null;
  /** @type {Past | null} */
  #past = null;
  /** @type {{id: string, host: string, alert: Alert} | null} the alert of the last link that the node did not list */
  #recalled = null;
  /** @type {import('./moment.js').Extract} the cause of the alert at the moment of the address */
  #cause = LOADING;
  #form = new SelectionForm('story');
  #plots = new HostPlots();
  #hostNames = new Children(byId('story-hosts'), (/** @type {string} */ value) => ({ element: make('option', { value }), update() {} }));
  #alertRows;
  #otherAlertRows;
  #mesh;
  #alerts;

  /** @param {{mesh: import('./mesh.js').Mesh, alerts: Alerts, actions: Actions, silences: import('./silences.js').Silences}} parts */
  constructor({ mesh, alerts, actions, silences }) {
    this.#mesh = mesh;
    this.#alerts = alerts;
    this.#alertRows = new Children(byId('story-alerts'), () => createAlert(actions));
    this.#otherAlertRows = new Children(byId('story-other-alerts'), () => createAlert(actions));
    byId('story-silence').addEventListener('click', () => this.#selection && silences.ask({ hosts: [this.#selection.host] }));
  }

  /** @param {import('./address.js').Selection} given */
  open(given) {
    const { host = '' } = given;
    this.#selection = { ...given, host };
    setText(byId('story-title'), `Story of ${host}`);
    this.#form.fill(this.#selection);
    this.reload();
  }

  async reload() {
    if (this.#selection === null) return;
    // A copy, by which late answers to the previous requests are told apart.
    const selection = { ...this.#selection };
    const { host } = selection;
    const address = location.hash;
    const past = new Past(periodOf(selection));
    /** @type {import('./load_plot.js').Sample[]} */
    const samples = [];
    const draw = () => this.#draw(past, samples, selection);
    this.#past?.close();
    this.#selection = selection;
    this.#past = past;
    this.#cause = LOADING;
    this.#plots.clear();
    draw();
    showLinkNote('');
    await this.#alerts.load();
    await this.#recall(selection);
    if (selection.since) {
      const moment = this.#momentOf(selection);
      if (moment && !moment.line) {
        causeOf(host, moment).then((cause) => {
          if (this.#selection !== selection) return;
          this.#cause = cause;
          showMoment(moment, cause, selection);
        });
      }
      await past.load(storyParts(selection, moment, new Map(this.#alertsOf(host).map(({ alert_id: id, title }) => [id, title])), samples), draw);
    } else {
      const defaults = await this.#defaultsOf(selection);
      // The page is closed only a moment after the address has changed.
      if (this.#selection !== selection || location.hash !== address) return;
      if (defaults === null) setText(byId('story-note'), 'Not loaded: the node did not answer.');
      else location.replace(linkTo('story', { ...selection, ...defaults }));
    }
  }

  close() {
    this.#selection = null;
    this.#past?.close();
  }

  /** Shows the present state of the host. The past is drawn when it arrives. */
  show() {
    if (this.#selection === null) return;
    const { host, alert: chosen } = this.#selection;
    const life = this.#mesh.lives.get(host);
    const since = life?.since ? ` since ${clock(life.since)}, for ${duration(Date.now() - Date.parse(life.since))}` : '';
    setText(byId('story-state'), life ? `${life.state}${since}` : this.#mesh.lives.size > 0 ? 'not in the list of members' : '');
    setAttribute(byId('story-state'), 'class', life?.state === 'down' ? 'error' : 'muted');
    const isChosen = (/** @type {Alert} */ alert) => alert.alert_id === chosen;
    const alerts = this.#known().filter((alert) => (isAbout(alert, host) && alert.state !== 'cleared') || isChosen(alert));
    const shown = alerts.filter((alert, index) => index < MAX_ALERTS || isChosen(alert));
    // At a moment, other alerts must not push its cause off the first screen.
    const isOnTop = (/** @type {Alert} */ alert) => !this.#selection?.at || isChosen(alert);
    const rows = shown.map((alert) => ({ ...alert, host, isAboveCause: Boolean(this.#selection?.at) && isChosen(alert) }));
    setText(byId('story-told'), rows.filter(({ isAboveCause }) => isAboveCause).map(toldOf).join(''));
    this.#alertRows.show(rows.filter(isOnTop), (alert) => alert.alert_id);
    this.#otherAlertRows.show(rows.filter((alert) => !isOnTop(alert)), (alert) => alert.alert_id);
    setText(byId('story-more'), alerts.length > shown.length ? `and ${plural(alerts.length - shown.length, 'more alert')}` : '');
    this.#hostNames.show([...this.#mesh.lives.keys()], (name) => name);
  }

  /** The listed alerts, and the alert of the link. */
  #known() {
    const [{ known }, alert] = [this.#alerts, this.#recalled?.alert];
    return alert && !known.some(({ alert_id: id }) => id === alert.alert_id) ? [...known, alert] : known;
  }

  /**
   * Looks for the alert of an address if it is not listed, and says so if that fails.
   * @param {Selection} selection
   */
  async #recall(selection) {
    const { host, alert: id } = selection;
    if (this.#selection !== selection || (this.#recalled?.id === id && this.#recalled?.host === host)) return;
    this.#recalled = null;
    if (!id || this.#alerts.known.some((known) => known.alert_id === id || known.key === id)) return;
    showLinkNote('Looking for the alert of this link…');
    const found = await recall(id, host).catch(messageOf);
    if (this.#selection !== selection) return;
    showLinkNote(typeof found === 'string' ? `The alert of this link was not found: ${found}` : '');
    if (typeof found !== 'string') this.#recalled = { id, host, alert: found };
    this.show();
  }

  /** @param {Selection} selection */
  #momentOf(selection) {
    const alert = this.#known().find(({ alert_id: id }) => id === selection.alert);
    return momentOf(selection, alert, this.#mesh.lives.get(selection.host)?.state === 'down');
  }

  /** @param {string} host */
  #alertsOf(host) {
    return this.#alerts.known.filter((alert) => isAbout(alert, host));
  }

  /**
   * The moment and the period for an address without one: from an hour before the alert or the loss of the host, or a week if it is no member.
   * Null if the node does not answer.
   * @param {Selection} selection
   */
  async #defaultsOf(selection) {
    const { host, alert: id } = selection;
    const alert = this.#recalled?.alert ?? this.#alerts.known.find((known) => known.alert_id === id || known.key === id);
    if (alert) {
      const at = await raisedAt(alert, host);
      return { alert: alert.alert_id, at, ...periodAround(at) };
    }
    /** @type {import('./lives.js').Life[] | null} */
    const lives = await getJson('v1/lives').catch((err) => {
      retryPageAfter(err);
      return isUnanswered(err) ? null : [];
    });
    if (lives === null) return null;
    const life = lives.find(({ node }) => node === host);
    // An alert that the node no longer knows may be days old.
    if (!life || id) return { since: '168h' };
    if (!life.since || life.state === 'alive') return { since: '1h' };
    const at = Math.min(periodOf(selection).until, Date.parse(life.since));
    const loss = this.#alertsOf(host).find(({ key, state }) => key === `node_failure:${host}` && state !== 'cleared');
    return { alert: loss?.alert_id, at, since: periodAround(at).since };
  }

  /**
   * @param {Past} past
   * @param {import('./load_plot.js').Sample[]} samples
   * @param {Selection} selection
   */
  #draw(past, samples, selection) {
    const [{ host }, { since }] = [selection, past.period];
    const marks = past.lines.filter(({ kind, level }) => kind !== 'log' && ['error', 'critical'].includes(level));
    const until = drawLoad(samples, marks, past);
    showLines('story', past, selection);
    const moment = this.#momentOf(selection);
    showMoment(moment, moment?.line ? linesUpTo(past, moment) : this.#cause, selection);
    const ofAlerts = this.#alertsOf(host).map(({ context }) => context.metric_name);
    if (!past.isLoading) this.#plots.load({ host, since, until, marks, first: [moment?.series, ...ofAlerts], hasMoment: moment !== null });
  }
}

/** @param {string} words */
function showLinkNote(words) {
  setText(byId('story-link-note'), words);
  setHidden(byId('story-link-note'), words === '');
}

/**
 * When a host has got an alert. If several hosts have the alert, only their messages tell that.
 * @param {Alert} alert
 * @param {string} host
 */
async function raisedAt({ node: first, nodes, raised_at: raised, last_seen: seen }, host) {
  const own = nodes.find(({ node }) => node === host);
  if (!own || nodes.length === 1) return Date.parse(raised);
  const past = new Past({ since: Date.parse(raised) - 1000, until: Date.parse(seen) + 1 });
  await past.load([alertsPart(alertReader(host, new Map()))], () => {});
  return past.lines.find(({ words }) => words === own.title)?.at ?? Date.parse(host === first ? raised : seen);
}

/**
 * @param {import('./moment.js').Moment | null} moment
 * @param {import('./moment.js').Extract} extract
 * @param {Selection} selection
 */
function showMoment(moment, { title, lines, note }, selection) {
  for (const id of ['story-moment', 'story-later']) setHidden(byId(id), moment === null);
  // The cause of a full disk is in its plot, and that of logged errors is in their lines.
  setAttribute(byId('story-plots'), 'data-plot-leads', Boolean(moment?.series) && moment?.series !== LOG_ERRORS);
  if (moment === null) return;
  setText(byId('story-moment-title'), title);
  bodyOf('story-before').replaceChildren(...lines.map((line) => createLine('story', line, selection)));
  setText(byId('story-moment-note'), note);
  setAttribute(byId('story-later'), 'href', linkTo('story', { ...selection, at: null }));
}

/** @type {(alert: Alert, host: string) => boolean} */
const isAbout = ({ node, nodes }, host) => node === host || nodes.some((affected) => affected.node === host);

/**
 * Who was told of an alert at a host, in one short line. The timeline has each attempt.
 * @param {Alert & {host: string}} alert
 */
function toldOf({ host, notifications = [], context }) {
  const pages = notifications.filter(({ notice, nodes }) => ['trigger', 'update'].includes(notice) && nodes.includes(host));
  const sent = pages.filter(({ status }) => status === 'sent');
  const told = [...new Set(sent.map(({ recipient }) => recipient))];
  const untold = [...new Set(pages.map(({ recipient }) => recipient))].filter((recipient) => !told.includes(recipient));
  const parts = [told.length > 0 && `Told: ${list(told)}, at ${clock(sent[0].timestamp)}.`, untold.length > 0 && `Not told: ${list(untold)}.`];
  return parts.filter(Boolean).join(' ') || (context?.paged_as ? `Part of the alert ${context.paged_as}.` : 'No notification is on record.');
}

/**
 * An alert that the host has now.
 * @param {Actions} actions
 */
function createAlert(actions) {
  const buttons = actions.createButtons();
  const [badge, title, facts] = [createBadge(), make('strong'), make('span', { class: 'muted' })];
  const output = make('samp');
  return {
    element: make('li', {}, badge.element, title, output, facts, buttons.element),
    /** @param {Alert & {host: string, isAboveCause: boolean}} alert */
    update(alert) {
      const { host } = alert;
      const isOver = alert.state === 'cleared' || alert.nodes?.some(({ node, recovered }) => node === host && recovered);
      const taken = alert.acknowledged_by ? `acknowledged by ${alert.acknowledged_by}` : 'not acknowledged';
      const words = contextOf(alert, host).output;
      badge.update(...alertLook(alert.severity, isOver));
      setWords(output, typeof words === 'string' ? words : '');
      // Other hosts may share the alert, and must go on paging.
      buttons.update([alert], [host]);
      setWords(title, alert.nodes.find(({ node }) => node === host && host !== alert.node)?.title ?? alert.title);
      // The list has only the time of the host that has failed first.
      const raised = alert.nodes.length > 1 ? `one alert for ${plural(alert.nodes.length, 'host')}` : `raised at ${clock(alert.raised_at)}`;
      const state = `${raised}; ${isOver ? alert.ending ?? 'over' : taken}${Object.hasOwn(alert.silenced ?? {}, host) ? '; silenced' : ''}`;
      setText(facts, alert.isAboveCause ? state : `${state}. ${toldOf(alert)}`);
    },
  };
}
