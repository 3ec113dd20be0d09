// @ts-check
// Webhooks and on-call services: their state, their waiting messages, and buttons to test and pause them.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, count, duration, plural } from './format.js';
import { getJson, messageOf, postJson } from './node.js';

/**
 * @typedef {{name: string, state: string, waiting: number} & Partial<Record<'kind' | 'address' | 'sender' | 'until' | 'oldest'
 *   | 'last_success' | 'failing_since' | 'reason', string | null>>} Endpoint
 */

/** @type {Record<string, [string, string]>} */
const STATES = {
  active: ['●', 'active'],
  degraded: ['▲', 'failing'],
  paused: ['‖', 'paused'],
  disabled: ['✕', 'disabled'],
  unserved: ['✕', 'no node sends'],
};
/**
 * States with the colours of members.
 * @type {Record<string, string>}
 */
const COLOURS = { active: 'up', disabled: 'down', unserved: 'down' };

export class Endpoints {
  /**
   * All endpoints, as the node lists them.
   * @type {Endpoint[]}
   */
  known = [];
  /** @type {string | null} */
  #error = null;
  /** @type {Children<Endpoint>} */
  #rows = new Children(bodyOf('endpoints-table'), (endpoint) => createEndpoint(endpoint, () => this.load()));
  #invalidate;

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#invalidate = invalidate;
  }

  async load() {
    try {
      this.known = await getJson('v1/endpoints');
      this.#error = null;
    } catch (err) {
      this.#error = messageOf(err);
    }
    this.#invalidate();
  }

  /** Returns whether anything waits, fails or is switched off. */
  show() {
    this.#rows.show(this.known, ({ name }) => name);
    setHidden(byId('endpoints-table'), this.known.length === 0);
    const words = this.known.length === 0 ? 'No webhook or on-call service is defined.' : `${plural(this.known.length, 'webhook or on-call service', 'webhooks and on-call services')}.`;
    setText(byId('endpoints-note'), this.#error === null ? words : `Cannot load endpoints: ${this.#error}`);
    return this.known.some((endpoint) => endpoint.waiting > 0 || endpoint.failing_since || endpoint.state !== 'active');
  }
}

/**
 * @param {Endpoint} endpoint
 * @param {() => void} reload
 */
function createEndpoint(endpoint, reload) {
  const { element, cells } = tableRow(['State', 'Endpoint', 'Address', 'Sent by', 'Waiting', 'Last success', 'Problem', 'Actions'], ['Waiting']);
  const [state, name, address, sender, waiting, success, problem, actions] = cells;
  const badge = createBadge();
  state.append(badge.element);
  const test = make('button', { type: 'button', title: 'Send a test' }, 'Test');
  const toggle = make('button', { type: 'button' });
  const answer = make('small', { role: 'status' });
  actions.append(test, ' ', toggle, ' ', answer);
  const isOff = () => endpoint.state === 'paused' || endpoint.state === 'disabled';
  /** @param {string} action */
  const act = async (action) => {
    setText(answer, '…');
    try {
      const result = await postJson(`v1/endpoints/${encodeURIComponent(endpoint.name)}/${action}`, {});
      setText(answer, action === 'test' ? `${result.ok ? 'accepted' : 'not accepted'}: ${result.answer}` : '');
    } catch (err) {
      setText(answer, messageOf(err));
    }
    reload();
  };
  test.addEventListener('click', () => act('test'));
  toggle.addEventListener('click', () => act(isOff() ? 'enable' : 'pause'));
  return {
    element,
    /** @param {Endpoint} row */
    update(row) {
      endpoint = row;
      const shown = row.state === 'active' && row.failing_since ? 'degraded' : row.state;
      setAttribute(element, 'data-endpoint', row.name);
      badge.update(COLOURS[shown] ?? shown, STATES[shown] ?? ['?', shown], row.until ? ` until ${clock(row.until)}` : '');
      setText(name, row.kind ? `${row.name} (${row.kind})` : row.name);
      setText(address, row.address ?? '–');
      setText(sender, row.sender ?? '–');
      const age = row.oldest ? `, for ${duration(Date.now() - Date.parse(row.oldest))}` : '';
      setText(waiting, `${count(row.waiting)}${age}`);
      setText(success, row.last_success ? clock(row.last_success) : '–');
      const since = row.failing_since ? `, since ${clock(row.failing_since)}` : '';
      setText(problem, row.reason ? `${row.reason}${since}` : '–');
      setText(toggle, isOff() ? 'Enable' : 'Pause');
    },
  };
}
