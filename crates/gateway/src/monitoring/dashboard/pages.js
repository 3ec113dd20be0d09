// @ts-check
// Shows the page that the address names. The address of a section, such as `#tail`, leads to the page that has it.

import { readAddress } from './address.js';
import { byId, setAttribute, setHidden } from './dom.js';
import { takeRetry } from './retry.js';

/**
 * @typedef {object} Page
 * @property {(selection: import('./address.js').Selection) => void} [open] called for each new address of the page
 * @property {() => void} [close] called when the address changes again
 * @property {() => void} [load] requests its data, every few seconds
 * @property {() => void} [reload] repeats the requests of `open`, after the node has not answered one of them
 * @property {() => void} [show] draws it
 */

export class Pages {
  #id = 'overview';
  /**
   * The section that is kept in view while those above it fill with data, until the user does something.
   * @type {HTMLElement | null}
   */
  #anchor = null;
  #pages;

  /** @param {Record<string, Page>} pages by the id of their element */
  constructor(pages) {
    this.#pages = pages;
    byId('skip').addEventListener('click', () => byId(this.#id).focus());
    new ResizeObserver(() => this.#anchor?.scrollIntoView()).observe(document.body);
    for (const name of ['wheel', 'pointerdown', 'keydown']) addEventListener(name, () => (this.#anchor = null), { passive: true });
  }

  get current() {
    return this.#pages[this.#id];
  }

  /** Requests the data of the current page. Call it only while the node answers. */
  load() {
    if (takeRetry()) this.current.reload?.();
    this.current.load?.();
  }

  follow() {
    const { target, selection } = readAddress();
    const element = document.getElementById(target === 'story' && !selection.host ? 'hosts' : target || 'overview');
    const page = byId(element?.closest('.page')?.id ?? 'overview');
    this.current.close?.();
    // The new page makes its own requests.
    takeRetry();
    this.#id = page.id;
    for (const id of Object.keys(this.#pages)) setHidden(byId(id), id !== page.id);
    for (const link of byId('pages').querySelectorAll('a')) setAttribute(link, 'aria-current', link.hash === `#${page.id}` && 'page');
    this.current.open?.(selection);
    this.#anchor = element === page ? null : element;
    if (!page.contains(document.activeElement)) page.focus({ preventScroll: true });
    if (this.#anchor) this.#anchor.scrollIntoView();
    else if (!document.activeElement?.closest('form')) scrollTo(0, 0);
  }
}
