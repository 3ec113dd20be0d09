// @ts-check
// Silences: their list, the buttons that end them, and the form that makes one.

import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, plural } from './format.js';
import { createBadge } from './members.js';
import { getJson, messageOf, postJson, request } from './node.js';

/**
 * @typedef {Record<string, string[]>} Selector
 * @typedef {{id: string, state: string, select: Selector, starts_at: string, ends_at: string, created_by: string, reason: string}} Silence
 */

/** @type {Record<string, [string, string]>} */
const STATES = { active: ['‖', 'active'], pending: ['○', 'pending'] };

export class Silences {
  /** @type {Silence[]} */
  #known = [];
  /** @type {string | null} */
  #error = null;
  #rows = new Children(bodyOf('silences-table'), () => createSilence((id) => this.#end(id)));
  #invalidate;
  #onChange;

  /**
   * @param {() => void} invalidate
   * @param {() => void} onChange called after this page has made or ended a silence
   */
  constructor(invalidate, onChange) {
    this.#invalidate = invalidate;
    this.#onChange = onChange;
    byId('silence-form').addEventListener('submit', (event) => {
      event.preventDefault();
      this.#change('Silenced', () => postJson('v1/silences', wanted()));
    });
  }

  async load() {
    try {
      this.#known = await getJson('v1/silences');
      this.#error = null;
    } catch (err) {
      this.#error = messageOf(err);
    }
    this.#invalidate();
  }

  /** Returns whether any are listed. */
  show() {
    const { length } = this.#known;
    this.#rows.show(this.#known, ({ id }) => id);
    setHidden(byId('silences-table'), length === 0);
    const words = length === 0 ? 'No silences.' : `${plural(length, 'silence')}. Silenced alerts call nobody, and do not escalate.`;
    setText(byId('silences-note'), this.#error === null ? words : `Cannot load silences: ${this.#error}`);
    return length > 0;
  }

  /** @param {string} id */
  #end(id) {
    const options = { method: 'DELETE', asksIfDenied: true };
    this.#change('Ended', async () => (await request(`v1/silences/${encodeURIComponent(id)}`, options)).json());
  }

  /**
   * @param {string} done
   * @param {() => Promise<{select: Selector, warnings: string[]}>} send
   */
  async #change(done, send) {
    try {
      const { select, warnings } = await send();
      answer([`${done}: ${selection(select)}.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(' '), warnings.length > 0);
    } catch (err) {
      answer(`Not ${done.toLowerCase()}: ${messageOf(err)}`, true);
    }
    this.load();
    this.#onChange();
  }
}

/** The request for the silence in the form. A key may have commas. */
function wanted() {
  /** @param {string} name */
  const text = (name) => /** @type {HTMLInputElement} */ (byId(`silence-${name}`)).value.trim();
  /** @param {string} name */
  const values = (name) => (text(name) === '' ? [] : text(name).split(',').map((value) => value.trim()));
  return {
    select: { services: values('services'), hosts: values('hosts'), tags: values('tags'), keys: [text('key')].filter(Boolean) },
    for: text('for'),
    reason: text('reason'),
    starts_at: text('from') === '' ? null : new Date(text('from')).toISOString(),
  };
}

/**
 * @param {string} words
 * @param {boolean} isProblem
 */
function answer(words, isProblem) {
  setText(byId('silence-answer'), words);
  setAttribute(byId('silence-answer'), 'class', isProblem ? 'error' : 'muted');
}

/**
 * Such as `service db, tag role=web`.
 * @param {Selector} select
 */
const selection = (select) => Object.entries(select).flatMap(([field, values]) => values.map((value) => `${field.slice(0, -1)} ${value}`)).join(', ');

/** @param {(id: string) => void} end */
function createSilence(end) {
  const { element, cells } = tableRow(['State', 'Silence', 'Selects', 'From', 'Until', 'By', 'Reason', 'Actions']);
  const badge = createBadge();
  const button = make('button', { type: 'button', title: 'What still fails pages then' }, 'End');
  cells[0].append(badge.element);
  cells[7].append(button);
  button.addEventListener('click', () => end(element.dataset.silence ?? ''));
  return {
    element,
    /** @param {Silence} silence */
    update(silence) {
      setAttribute(element, 'data-silence', silence.id);
      badge.update('paused', STATES[silence.state] ?? ['?', silence.state]);
      const texts = [silence.id, selection(silence.select), clock(silence.starts_at), clock(silence.ends_at), silence.created_by, silence.reason];
      texts.forEach((text, index) => setText(cells[index + 1], text));
    },
  };
}
