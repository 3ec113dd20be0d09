// @ts-check
// Silences: their list, the buttons that end them, and the form that makes one.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, elementById, inputById, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { onSubmit, openForm } from './form_dialog.js';
import { clock, plural } from './format.js';
import { Loader } from './loader.js';
import { postJson, request } from './node.js';
import { createNotice, removeOutcomes } from './notices.js';
import { failureOf, onSend } from './sending.js';

/**
 * @typedef {Record<string, string[]>} Selector
 * @typedef {{id: string, state: string, select: Selector, starts_at: string, ends_at: string, created_by: string, reason: string,
 *   maintenance?: boolean}} Silence
 */

/** @type {Record<string, [string, string]>} */
const STATES = { active: ['‖', 'active'], pending: ['○', 'pending'] };

export class Silences {
  /** @type {Loader<Silence[]>} */
  #silences;
  #rows = new Children(bodyOf('silences-table'), () => createSilence((id) => this.#end(id)));
  #onChange;

  /**
   * @param {() => void} invalidate
   * @param {() => void} onChange called after this page has made or ended a silence
   */
  constructor(invalidate, onChange) {
    this.#silences = new Loader('silences', 'v1/silences', invalidate);
    this.#onChange = onChange;
    byId('silence-new').addEventListener('click', () => this.ask({}));
    onSubmit('silence', 'silenced', () => {
      const silence = wanted();
      return { what: `silence ${selection(silence.select)}`, send: async () => this.#changed('Silenced', await postJson('v1/silences', silence)) };
    });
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

  load() {
    return this.#silences.load();
  }

  /** Returns whether any are listed. */
  show() {
    const known = this.#silences.data ?? [];
    const { length } = known;
    this.#rows.show(known, ({ id }) => id);
    setHidden(byId('silences-table'), length === 0);
    const words = length === 0 ? 'No silences.' : `${plural(length, 'silence')}. Silenced alerts call nobody, and do not escalate.`;
    setText(byId('silences-note'), this.#silences.note(words));
    return length > 0;
  }

  /** @param {string} id */
  async #end(id) {
    removeOutcomes();
    const notice = createNotice();
    notice.showWaiting(`end the silence ${id}`);
    try {
      const response = await request(`v1/silences/${encodeURIComponent(id)}`, { method: 'DELETE' });
      notice.showOutcome(this.#changed('Ended', await response.json()));
    } catch (err) {
      notice.showOutcome({ words: failureOf('ended', err), isProblem: true });
    }
  }

  /**
   * @param {string} done
   * @param {{select: Selector, warnings: string[]}} silence
   */
  #changed(done, { select, warnings }) {
    this.load();
    this.#onChange();
    const words = [`${done}: ${selection(select)}.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(' ');
    return { words, isProblem: warnings.length > 0 };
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
 * Such as `service db, tag role=web`.
 * @param {Selector} select
 */
const selection = (select) => Object.entries(select).flatMap(([field, values]) => values.map((value) => `${field.slice(0, -1)} ${value}`)).join(', ');

/** @param {(id: string) => Promise<void>} end */
function createSilence(end) {
  const { element, cells } = tableRow(['State', 'Silence', 'Selects', 'From', 'Until', 'By', 'Reason', 'Actions']);
  const badge = createBadge();
  const button = make('button', { type: 'button', 'data-needs': 'silence', title: 'Alerts that are still open then notify' }, 'End');
  cells[0].append(badge.element);
  cells[7].append(button);
  onSend(button, () => end(element.dataset.silence ?? ''));
  return {
    element,
    /** @param {Silence} silence */
    update(silence) {
      setAttribute(element, 'data-silence', silence.id);
      badge.update('paused', STATES[silence.state] ?? ['?', silence.state]);
      const selects = selection(silence.select) + (silence.maintenance ? ' (maintenance: out of the balancers)' : '');
      const texts = [silence.id, selects, clock(silence.starts_at), clock(silence.ends_at), silence.created_by, silence.reason];
      texts.forEach((text, index) => setText(cells[index + 1], text));
    },
  };
}
