// @ts-check
// The form of a page that looks at the past. Its named fields and its period are the selection in the address.

import { linkTo, periodOf } from './address.js';
import { elementById, make, setHidden } from './dom.js';

const PERIODS = { '1h': 'last hour', '24h': 'last day', '168h': 'last week', '': 'from … until …' };

export const EMPTY_PERIOD = 'The period is empty: “From” must be before “Until”.';

export class SelectionForm {
  #period = make('select', { 'aria-label': 'Period' }, ...Object.entries(PERIODS).map(([value, words]) => make('option', { value }, words)));
  #since = make('input', { type: 'datetime-local', step: 1, 'aria-label': 'From', title: 'From' });
  #until = make('input', { type: 'datetime-local', step: 1, 'aria-label': 'Until', title: 'Until; empty: now' });
  #fields;
  /** @type {import('./address.js').Selection} */
  #filled = {};

  /** @param {string} page */
  constructor(page) {
    const form = elementById(`${page}-form`, HTMLFormElement);
    this.#fields = [...form.querySelectorAll('input'), ...form.querySelectorAll('select')];
    form.append(this.#period, this.#since, this.#until, make('button', { class: 'primary' }, 'Show'));
    form.addEventListener('change', ({ target }) => {
      if (target === this.#period && this.#period.value === '') this.#showTimes();
      else if (target instanceof HTMLSelectElement) form.requestSubmit();
    });
    form.addEventListener('submit', (event) => {
      event.preventDefault();
      const values = Object.fromEntries(this.#fields.map(({ name, value }) => [name, value.trim()]));
      // A hidden field belongs to the value of another field, as an alert does to its host. The user cannot clear it.
      for (const { name, dataset: { of } } of this.#fields) if (of && values[of] !== this.#filled[of]) delete values[name];
      const period = this.#period.value ? { since: this.#period.value } : { since: Date.parse(this.#since.value), until: Date.parse(this.#until.value) };
      const hash = linkTo(page, { ...values, ...period });
      // The same selection is loaded again.
      if (hash === location.hash) dispatchEvent(new Event('hashchange'));
      else location.hash = hash;
    });
  }

  /** @param {import('./address.js').Selection} selection */
  fill(selection) {
    this.#filled = selection;
    for (const field of this.#fields) field.value = selection[field.name] ?? '';
    const { since = '1h', until } = selection;
    const period = periodOf(selection);
    this.#period.value = !until && Object.hasOwn(PERIODS, since) ? since : '';
    this.#since.value = localTime(period.since);
    this.#until.value = until ? localTime(period.until) : '';
    this.#showTimes();
  }

  #showTimes() {
    for (const field of [this.#since, this.#until]) setHidden(field, this.#period.value !== '');
  }
}

/**
 * A time as the value of a field, in the local time zone.
 * @param {number} at
 */
const localTime = (at) => new Date(at - new Date(at).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
