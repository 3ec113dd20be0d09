// @ts-check
// Sections that are folded while there is nothing to see in them. Their title is a button that opens and folds them, and
// a link to a section opens it.

import { byId, make, setAttribute } from './dom.js';

/** @typedef {{section: Element, button: Element, busyAt: number, isIdle: boolean, choice: boolean | null}} Fold */

/** A section stays open for this long after there was something to see, so that it does not open and fold all the time. */
const IDLE_MS = 60_000;

export class Folds {
  /**
   * By the id of the section. `choice` is what the user has chosen since the section became busy or idle, or null.
   * @type {Map<string, Fold>}
   */
  #folds = new Map();

  constructor() {
    for (const section of document.querySelectorAll('section[data-folded]')) {
      const title = byId(`${section.id}-title`);
      const button = make('button', { type: 'button', class: 'fold', 'aria-expanded': 'false' }, title.textContent);
      title.replaceChildren(button);
      const fold = { section, button, busyAt: -Infinity, isIdle: true, choice: null };
      this.#folds.set(section.id, fold);
      button.addEventListener('click', () => choose(fold, section.hasAttribute('data-folded')));
    }
    document.addEventListener('click', ({ target }) => {
      // The address does not change if it names the section already.
      if (target instanceof HTMLAnchorElement) this.open(target.hash.slice(1));
    });
  }

  /**
   * Opens a section, if it can be folded.
   * @param {string} id
   */
  open(id) {
    const fold = this.#folds.get(id);
    if (fold) choose(fold, true);
  }

  /**
   * Opens a section in which there is something to see, and folds it once there is not.
   * @param {string} id
   * @param {boolean} isBusy
   */
  show(id, isBusy) {
    const fold = this.#folds.get(id);
    if (!fold) return;
    const now = performance.now();
    if (isBusy) fold.busyAt = now;
    const isIdle = now - fold.busyAt > IDLE_MS;
    if (fold.isIdle !== isIdle) Object.assign(fold, { isIdle, choice: null });
    apply(fold);
  }
}

/**
 * @param {Fold} fold
 * @param {boolean} isOpen
 */
function choose(fold, isOpen) {
  fold.choice = isOpen;
  apply(fold);
}

/** @param {Fold} fold */
function apply({ section, button, isIdle, choice }) {
  const active = document.activeElement;
  const isInUse = section.contains(active) && active !== button;
  const isOpen = choice ?? (!isIdle || isInUse);
  setAttribute(section, 'data-folded', !isOpen);
  setAttribute(button, 'aria-expanded', isOpen ? 'true' : 'false');
}
