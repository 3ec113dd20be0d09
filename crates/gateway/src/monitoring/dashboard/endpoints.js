// @ts-check
// Webhooks and on-call services: their state, their waiting messages, and buttons to test and pause them.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, count, duration, plural } from './format.js';
import { Loader } from './loader.js';
import { postJson } from './node.js';
import { failureOf, onSend } from './sending.js';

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

/** What the success of each action is called. */
const DONE = { test: 'tested', pause: 'paused', enable: 'enabled' };

export class Endpoints {
  /** @type {Loader<Endpoint[]>} */
  #endpoints;
  /** @type {Children<Endpoint>} */
  #rows = new Children(bodyOf('endpoints-table'), (endpoint) => createEndpoint(endpoint, () => this.load()));

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#endpoints = new Loader('endpoints', 'v1/endpoints', invalidate);
  }

  get known() {
    return this.#endpoints.data ?? [];
  }

  load() {
    return this.#endpoints.load();
  }

  /** Returns whether anything waits, fails or is switched off. */
  show() {
    this.#rows.show(this.known, ({ name }) => name);
    setHidden(byId('endpoints-table'), this.known.length === 0);
    const words = this.known.length === 0 ? 'No webhook or on-call service is defined.' : `${plural(this.known.length, 'webhook or on-call service', 'webhooks and on-call services')}.`;
    setText(byId('endpoints-note'), this.#endpoints.note(words));
    return this.known.some((endpoint) => endpoint.waiting > 0 || endpoint.failing_since || endpoint.state !== 'active');
  }
}

/**
 * Such as `not accepted, status 503: try later`.
 * @param {{ok: boolean, status: number | null, answer: string}} test
 */
const testWords = ({ ok, status, answer }) => `${ok ? 'accepted' : 'not accepted'}${status === null ? '' : `, status ${status}`}${answer ? `: ${answer}` : ''}`;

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
  setAttribute(actions, 'data-needs', 'administer_endpoints');
  actions.append(test, ' ', toggle, ' ', answer);
  const isOff = () => endpoint.state === 'paused' || endpoint.state === 'disabled';
  /** @param {keyof DONE} action */
  const act = async (action) => {
    setText(answer, 'Waiting…');
    try {
      const result = await postJson(`v1/endpoints/${encodeURIComponent(endpoint.name)}/${action}`, {});
      setText(answer, action === 'test' ? testWords(result) : '');
    } catch (err) {
      setText(answer, failureOf(DONE[action], err));
    }
    reload();
  };
  onSend(test, () => act('test'));
  onSend(toggle, () => act(isOff() ? 'enable' : 'pause'));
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
