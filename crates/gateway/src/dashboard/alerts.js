// The list of alerts, and their acknowledgement.

import { Children, byId, inputById, make, readStorage, setAttribute, setHidden, setText, writeStorage } from './dom.js';
import { clock, count, duration, list, plural } from './format.js';
import { SEVERITIES, createBadge } from './members.js';
import { getJson, messageOf, postJson } from './node.js';
import { alertLink } from './story.js';

/** Any more are only counted. */
const MAX_LISTED = 100;
const BY = 'bellwether.acknowledges_as';

export class Alerts {
  /** All alerts that the node remembers, open ones first. */
  known = [];
  #error = null;
  #rows = new Children(byId('alerts-list'), () => createAlert(() => this.load()));
  #invalidate;

  constructor(invalidate) {
    this.#invalidate = invalidate;
    inputById('alerts-all').addEventListener('change', invalidate);
  }

  async load() {
    try {
      this.known = await getJson('v1/alerts?state=all');
      this.#error = null;
    } catch (err) {
      this.#error = messageOf(err);
    }
    this.#invalidate();
  }

  /** Returns whether any are listed. */
  show() {
    const all = inputById('alerts-all').checked;
    const wanted = this.known.filter((alert) => all || alert.state !== 'cleared');
    this.#rows.show(wanted.slice(0, MAX_LISTED), (alert) => alert.alert_id);
    const open = this.known.filter((alert) => alert.state === 'open').length;
    const tally = byId('tally-alerts');
    setText(tally, count(open));
    setHidden(tally, open === 0);
    const unlisted = wanted.length > MAX_LISTED ? ` ${count(wanted.length - MAX_LISTED)} more are not listed.` : '';
    const words = wanted.length === 0 ? 'No alerts.' : `${plural(open, 'alert is', 'alerts are')} open.${unlisted}`;
    setText(byId('alerts-note'), this.#error === null ? words : `Cannot load alerts: ${this.#error}`);
    return wanted.length > 0;
  }
}

function describeNotification({ recipient, notice, status, timestamp, error_reason: reason }) {
  return `${recipient}: ${notice} ${status} at ${clock(timestamp)}${reason ? ` (${reason})` : ''}`;
}

/** A link to the story of one of several affected hosts. */
function createHost() {
  const element = make('a');
  return {
    element,
    update({ node, recovered, alert }) {
      setText(element, recovered ? `${node} (recovered)` : node);
      setAttribute(element, 'href', alertLink(alert, node));
    },
  };
}

function createAlert(reload) {
  const badge = createBadge();
  const title = make('a', { title: 'Show the story of its host' });
  const affected = make('p', { class: 'affected' });
  const hosts = new Children(affected, createHost);
  const state = make('span', { class: 'state' });
  const facts = make('p', { class: 'muted' });
  const taken = make('p', { class: 'taken' });
  const silenced = make('p', { class: 'silenced' });
  const told = make('p', { class: 'muted' });
  const error = make('p', { class: 'error', role: 'alert', hidden: true });
  const by = make('input', { required: true, maxlength: 128, autocomplete: 'username', value: readStorage('localStorage', BY) ?? '' });
  const note = make('input', { maxlength: 500, autocomplete: 'off', placeholder: 'what you are going to do' });
  const form = make('form', { class: 'tools', hidden: true }, make('label', {}, 'As ', by), make('label', { class: 'wide' }, 'Note ', note),
    make('button', { class: 'primary' }, 'Acknowledge'), make('button', { type: 'button', class: 'cancel' }, 'Cancel'));
  const open = make('button', { type: 'button' }, 'Acknowledge…');
  const element = make('li', {}, make('div', { class: 'line' }, badge.element, make('strong', {}, title), state, open), facts, affected, silenced, told, taken, form, error);
  let id = null;
  const toggle = (isOpen) => {
    setHidden(form, !isOpen);
    setHidden(open, isOpen);
    (isOpen ? by : open).focus();
  };
  open.addEventListener('click', () => toggle(true));
  form.querySelector('.cancel').addEventListener('click', () => toggle(false));
  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    setHidden(error, true);
    try {
      await postJson(`v1/alerts/${encodeURIComponent(id)}/acknowledge`, { by: by.value.trim(), note: note.value.trim() || null });
      writeStorage('localStorage', BY, by.value.trim());
      setHidden(form, true);
      reload();
    } catch (err) {
      setText(error, `Not acknowledged: ${messageOf(err)}`);
      setHidden(error, false);
    }
  });
  return {
    element,
    update(alert) {
      id = alert.alert_id;
      setAttribute(element, 'data-alert', alert.state);
      setAttribute(element, 'data-key', alert.key);
      badge.update(alert.severity, SEVERITIES[alert.severity] ?? ['?', alert.severity]);
      setText(title, alert.title);
      setAttribute(title, 'href', alertLink(alert, alert.node));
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
      const isOpen = alert.state === 'open';
      if (!isOpen) setHidden(form, true);
      setHidden(open, !isOpen || !form.hidden);
    },
  };
}
