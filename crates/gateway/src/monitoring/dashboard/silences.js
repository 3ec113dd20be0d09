// @ts-check
// Silences: their list, the buttons that end them, and the form that makes one.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, elementById, inputById, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { onSubmit, openForm } from './form_dialog.js';
import { clock, plural } from './format.js';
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
  #hasAsked = false;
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
    byId('silence-new').addEventListener('click', () => this.ask({}));
    byId('notice-close').addEventListener('click', () => setHidden(byId('notice'), true));
    onSubmit('silence', 'Not silenced', async () => this.#changed('Silenced', await postJson('v1/silences', wanted())));
  }

  /**
   * Opens the form for a new silence.
   * @param {{hosts?: string[], keys?: string[]}} select
   */
  ask({ hosts = [], keys = [] }) {
    openForm('silence');
    inputById('silence-hosts').value = hosts.join(', ');
    keysField().value = keys.join('\n');
  }

  async load() {
    try {
      this.#known = await getJson('v1/silences');
      this.#error = null;
    } catch (err) {
      this.#error = messageOf(err);
    }
    this.#hasAsked = true;
    this.#invalidate();
  }

  /** Returns whether any are listed. */
  show() {
    if (!this.#hasAsked) return false;
    const { length } = this.#known;
    this.#rows.show(this.#known, ({ id }) => id);
    setHidden(byId('silences-table'), length === 0);
    const words = length === 0 ? 'No silences.' : `${plural(length, 'silence')}. Silenced alerts call nobody, and do not escalate.`;
    setText(byId('silences-note'), this.#error === null ? words : `Cannot load silences: ${this.#error}`);
    return length > 0;
  }

  /** @param {string} id */
  async #end(id) {
    try {
      const response = await request(`v1/silences/${encodeURIComponent(id)}`, { method: 'DELETE' });
      this.#changed('Ended', await response.json());
    } catch (err) {
      answer(`Not ended: ${messageOf(err)}`, true);
    }
  }

  /**
   * @param {string} done
   * @param {{select: Selector, warnings: string[]}} silence
   */
  #changed(done, { select, warnings }) {
    answer([`${done}: ${selection(select)}.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(' '), warnings.length > 0);
    this.load();
    this.#onChange();
  }
}

/** Has a key in each line, since a key may have commas. */
const keysField = () => elementById('silence-keys', HTMLTextAreaElement);

/** The request for the silence in the form. */
function wanted() {
  /** @param {string} name */
  const text = (name) => inputById(`silence-${name}`).value.trim();
  /** @param {string} name */
  const values = (name) => (text(name) === '' ? [] : text(name).split(',').map((value) => value.trim()));
  return {
    select: { services: values('services'), hosts: values('hosts'), tags: values('tags'), keys: keysField().value.split('\n').map((key) => key.trim()).filter(Boolean) },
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
  setHidden(byId('notice'), false);
  setText(byId('notice-words'), words);
  setAttribute(byId('notice-words'), 'class', isProblem && 'error');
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
  const button = make('button', { type: 'button', 'data-needs': 'silence', title: 'What still fails pages then' }, 'End');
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
