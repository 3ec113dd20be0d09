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
    onSubmit('acknowledge', 'Not acknowledged', () => this.#acknowledge());
  }

  /** Buttons for one alert, or for several that share a line. Each is hidden while it would change nothing. */
  createButtons() {
    const acknowledge = make('button', { type: 'button', 'data-needs': 'acknowledge' }, 'Acknowledge…');
    const silence = make('button', { type: 'button', 'data-needs': 'silence' }, 'Silence…');
    return {
      element: make('span', { class: 'buttons' }, acknowledge, silence),
      /**
       * @param {Alert[]} alerts
       * @param {boolean} isOnlyOnTheirHosts whether a silence must leave out hosts that get one of these alerts later
       */
      update: (alerts, isOnlyOnTheirHosts = false) => {
        const open = alerts.filter(({ state }) => state === 'open');
        const loud = alerts.filter((alert) => alert.state !== 'cleared' && !isSilenced(alert));
        setHidden(acknowledge, open.length === 0);
        setHidden(silence, loud.length === 0);
        acknowledge.onclick = () => this.#ask(open);
        const hosts = isOnlyOnTheirHosts ? [...new Set(loud.flatMap(({ nodes }) => nodes.filter(({ recovered }) => !recovered).map(({ node }) => node)))] : [];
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

  async #acknowledge() {
    const by = this.#account.name === null ? inputById('acknowledge-by').value.trim() : undefined;
    const note = inputById('acknowledge-note').value.trim() || null;
    for (const { alert_id: id } of this.#chosen) await postJson(`v1/alerts/${encodeURIComponent(id)}/acknowledge`, { by, note });
    if (by !== undefined) writeStorage('localStorage', BY, by);
    this.#onChange();
  }
}

/**
 * Whether an alert is silenced on all hosts that have it.
 * @param {Alert} alert
 */
const isSilenced = ({ silenced, nodes }) => silenced !== undefined && nodes.every(({ node, recovered }) => recovered || Object.hasOwn(silenced, node));
