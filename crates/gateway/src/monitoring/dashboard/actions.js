// @ts-check
// The buttons that acknowledge and silence alerts, wherever alerts are shown, and the dialog that acknowledges.

import { byId, inputById, make, readStorage, setHidden, setText, writeStorage } from './dom.js';
import { onSubmit, openForm } from './form_dialog.js';
import { list } from './format.js';
import { postJson } from './node.js';

/** @import {Alert} from './alerts.js' */

const BY = 'bellwether.acknowledges_as';

export class Actions {
  /**
   * The alerts that the dialog is about.
   * @type {Alert[]}
   */
  #chosen = [];
  #account;
  #silences;
  #onChange;

  /**
   * @param {import('./account.js').Account} account
   * @param {import('./silences.js').Silences} silences
   * @param {() => void} onChange
   */
  constructor(account, silences, onChange) {
    this.#account = account;
    this.#silences = silences;
    this.#onChange = onChange;
    onSubmit('acknowledge', 'acknowledged', () => this.#readForm());
  }

  /** Buttons for one alert, or for several that share a line. Each is hidden while it would change nothing. */
  createButtons() {
    const acknowledge = make('button', { type: 'button', 'data-needs': 'acknowledge' }, 'Acknowledge…');
    const silence = make('button', { type: 'button', 'data-needs': 'silence' }, 'Silence…');
    return {
      element: make('span', { class: 'buttons' }, acknowledge, silence),
      /**
       * @param {Alert[]} alerts
       * @param {string[]} hosts the only hosts on which a silence applies; empty for all, also those that get an alert later
       */
      update: (alerts, hosts = []) => {
        const open = alerts.filter(({ state }) => state === 'open');
        const loud = alerts.filter((alert) => isLoud(alert, hosts));
        setHidden(acknowledge, open.length === 0);
        setHidden(silence, loud.length === 0);
        acknowledge.onclick = () => this.#ask(open);
        silence.onclick = () => this.#silences.ask({ hosts, keys: loud.map(({ key }) => key) });
      },
    };
  }

  /** @param {Alert[]} alerts */
  #ask(alerts) {
    this.#chosen = alerts;
    setText(byId('acknowledge-what'), list(alerts.map(({ title }) => title)));
    // The node takes the name from the token.
    inputById('acknowledge-by').disabled = this.#account.name !== null;
    openForm('acknowledge');
    inputById('acknowledge-by').value = this.#account.name ?? readStorage('localStorage', BY) ?? '';
  }

  /** @returns {import('./form_dialog.js').Submission} */
  #readForm() {
    const alerts = this.#chosen;
    const titles = list(alerts.map(({ title }) => title));
    const by = this.#account.name === null ? inputById('acknowledge-by').value.trim() : undefined;
    const note = inputById('acknowledge-note').value.trim() || null;
    const send = async () => {
      for (const { alert_id: id } of alerts) await postJson(`v1/alerts/${encodeURIComponent(id)}/acknowledge`, { by, note });
      if (by !== undefined) writeStorage('localStorage', BY, by);
      this.#onChange();
      return { words: `Acknowledged: ${titles}`, isProblem: false };
    };
    return { what: `acknowledge “${titles}”`, send };
  }
}

/**
 * The hosts that have an alert now.
 * @param {Alert} alert
 */
export const hostsOf = ({ state, nodes }) => (state === 'cleared' ? [] : nodes.filter(({ recovered }) => !recovered).map(({ node }) => node));

/**
 * Whether a silence for some hosts, or without hosts for all, would change anything about an alert.
 * @param {Alert} alert
 * @param {string[]} hosts
 */
function isLoud(alert, hosts) {
  if (alert.state === 'cleared') return false;
  if (hosts.length === 0 && alert.silenced === undefined) return true;
  const selected = hostsOf(alert).filter((host) => hosts.length === 0 || hosts.includes(host));
  return selected.some((host) => !Object.hasOwn(alert.silenced ?? {}, host));
}
