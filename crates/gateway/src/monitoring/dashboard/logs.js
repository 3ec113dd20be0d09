// @ts-check
// The page of logs: a search of all hosts, living or dead.

import { periodOf, valuesOf } from './address.js';
import { showLines } from './lines.js';
import { getJson } from './node.js';
import { Past, logsPart } from './past.js';
import { SelectionForm } from './selection_form.js';

export class Logs {
  /** @type {Past | null} */
  #past = null;
  /** @type {import('./address.js').Selection} */
  #selection = {};
  #form = new SelectionForm('logs');

  /** @param {import('./address.js').Selection} selection */
  open(selection) {
    this.#selection = selection;
    this.#form.fill(selection);
    this.reload();
  }

  async reload() {
    const selection = this.#selection;
    const past = new Past(periodOf(selection));
    const draw = () => showLines('logs', past, selection);
    this.#past?.close();
    this.#past = past;
    draw();
    const { text, match, service, severity } = selection;
    const hosts = valuesOf(selection.host);
    const filters = { [match === 'regex' ? 'regex' : 'text']: text, [await filterFor(hosts)]: hosts, service: valuesOf(service), severity };
    await past.load([logsPart(filters)], draw);
  }

  close() {
    this.#past?.close();
  }
}

/**
 * The filter that selects hosts. The lines of a host that is no member may have come through any node.
 * @param {string[]} hosts
 */
async function filterFor(hosts) {
  /** @type {import('./lives.js').Life[]} */
  const lives = hosts.length === 0 ? [] : await getJson('v1/lives').catch(() => []);
  return hosts.every((host) => lives.some(({ node }) => node === host)) ? 'host' : 'origin';
}
