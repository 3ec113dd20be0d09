// @ts-check
// The list of alerts, with who was told of each.

import { linkTo } from './address.js';
import { alertLook, createBadge } from './badge.js';
import { isConnected } from './connection.js';
import { Children, byId, inputById, make, setAttribute, setHidden, setText, setWords } from './dom.js';
import { clock, count, duration, list, plural } from './format.js';
import { Loader } from './loader.js';

/**
 * @import {Actions} from './actions.js'
 * @typedef {{recipient: string, notice: string, status: string, nodes: string[], timestamp: string,
 *   error_reason: string | null}} Notification
 * @typedef {{alert_id: string, key: string, title: string, severity: string, state: string, level: string, source: string,
 *   node: string, reporter?: string, raised_at: string, last_seen: string, count: number, context: Record<string, unknown>,
 *   nodes: {node: string, title: string, recovered: boolean, context?: Record<string, unknown>}[],
 *   acknowledged_by: string | null, ack_note: string | null,
 *   resolution: string | null, silenced?: Record<string, string>, notifications?: Notification[], ending?: string}} Alert
 *   only an alert that was found in the history has an `ending`
 */

/** Any more are only counted. */
const MAX_LISTED = 100;

export class Alerts {
  /** @type {Loader<Alert[]>} */
  #alerts;
  #rows;

  /**
   * @param {Actions} actions
   * @param {() => void} invalidate
   */
  constructor(actions, invalidate) {
    this.#rows = new Children(byId('alerts-list'), () => createAlert(actions));
    this.#alerts = new Loader('alerts', 'v1/alerts?state=all', invalidate);
    inputById('alerts-all').addEventListener('change', invalidate);
  }

  /** All alerts that the node remembers, open ones first. */
  get known() {
    return this.#alerts.data ?? [];
  }

  load() {
    return this.#alerts.load();
  }

  show() {
    const all = inputById('alerts-all').checked;
    const wanted = this.known.filter((alert) => all || alert.state !== 'cleared');
    this.#rows.show(wanted.slice(0, MAX_LISTED), (alert) => alert.alert_id);
    const open = this.known.filter((alert) => alert.state === 'open').length;
    const isKnown = isConnected() && this.#alerts.data !== null && this.#alerts.error === null;
    setText(byId('alerts-open'), isKnown ? count(open) : '–');
    const unlisted = wanted.length > MAX_LISTED ? ` ${count(wanted.length - MAX_LISTED)} more are not listed.` : '';
    const words = wanted.length === 0 ? 'No alerts.' : `${plural(open, 'alert is', 'alerts are')} open.${unlisted}`;
    setText(byId('alerts-note'), this.#alerts.note(words));
  }
}

/** @param {Notification} notification */
function describeNotification({ recipient, notice, status, timestamp, error_reason: reason }) {
  return `${recipient}: ${notice} ${status} at ${clock(timestamp)}${reason ? ` (${reason})` : ''}`;
}

/** A link to the story of one of several affected hosts. */
function createHost() {
  const element = make('a');
  return {
    element,
    /** @param {{node: string, recovered: boolean, alert: Alert}} host */
    update({ node, recovered, alert }) {
      setText(element, recovered ? `${node} (recovered)` : node);
      setAttribute(element, 'href', linkTo('story', { host: node, alert: alert.alert_id }));
    },
  };
}

/** @param {Actions} actions */
function createAlert(actions) {
  const badge = createBadge();
  const title = make('a', { title: 'Show the story of its host' });
  const affected = make('p', { class: 'affected' });
  const hosts = new Children(affected, createHost);
  const state = make('span', { class: 'state' });
  const facts = make('p', { class: 'muted' });
  const taken = make('p', { class: 'taken' });
  const silenced = make('p', { class: 'silenced' });
  const told = make('p', { class: 'muted' });
  const buttons = actions.createButtons();
  const element = make('li', {}, make('div', { class: 'line' }, badge.element, make('strong', {}, title), state, buttons.element), facts, affected, silenced, told, taken);
  return {
    element,
    /** @param {Alert} alert */
    update(alert) {
      setAttribute(element, 'data-alert', alert.state);
      setAttribute(element, 'data-key', alert.key);
      badge.update(...alertLook(alert.severity, alert.state === 'cleared'));
      setWords(title, alert.title);
      setAttribute(title, 'href', linkTo('story', { host: alert.node, alert: alert.alert_id }));
      setText(state, alert.state === 'open' ? `open for ${duration(Date.now() - Date.parse(alert.raised_at))}` : alert.state);
      const context = Object.entries(alert.context ?? {}).map(([name, value]) => `; ${name}: ${typeof value === 'string' ? value : JSON.stringify(value)}`);
      const nodes = alert.nodes?.length > 1 ? alert.nodes : [];
      hosts.show(nodes.map((host) => ({ ...host, alert })), ({ node }) => node);
      setHidden(affected, nodes.length === 0);
      const often = alert.count > 1 ? `, ${count(alert.count)} times, last at ${clock(alert.last_seen)}` : '';
      setText(facts, `${alert.key}, raised at ${clock(alert.raised_at)} by ${alert.source} on ${alert.reporter ?? alert.node}${often}${alert.level === 'level1' ? '' : `, escalated to level ${alert.level.replace('level', '')}`}${context.join('')}`);
      const silences = alert.silenced ?? {};
      setText(silenced, alert.silenced ? `‖ Silenced on ${list(Object.keys(silences))} by ${list([...new Set(Object.values(silences))])}` : '');
      setHidden(silenced, !alert.silenced);
      setText(told, (alert.notifications ?? []).map(describeNotification).join('; '));
      setHidden(told, !alert.notifications);
      const did = [alert.ack_note, alert.resolution].filter(Boolean).join('; ');
      setText(taken, alert.acknowledged_by ? `Acknowledged by ${alert.acknowledged_by}${did ? `: ${did}` : ''}` : '');
      setHidden(taken, !alert.acknowledged_by);
      buttons.update([alert]);
    },
  };
}
