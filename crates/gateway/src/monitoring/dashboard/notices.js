// @ts-check
// The bar at the bottom of the page. It has a line for each request that waits for the node, and then for its outcome.

import { byId, make, setAttribute, setHidden, setText } from './dom.js';

/** @typedef {{words: string, isProblem: boolean}} Outcome */

byId('notice-close').addEventListener('click', () => {
  byId('notice-lines').replaceChildren();
  setHidden(byId('notice'), true);
});

/** Removes the outcomes of earlier requests. Call it when the user turns to something new, and so has had time to read them. */
export function removeOutcomes() {
  const lines = byId('notice-lines');
  for (const ended of lines.querySelectorAll('p:not([data-waiting])')) ended.remove();
  setHidden(byId('notice'), lines.childElementCount === 0);
}

/** The line of a new request. It appears once it has words. */
export function createNotice() {
  const line = make('p');
  /** @type {(outcome: Outcome, isWaiting: boolean) => void} */
  const show = ({ words, isProblem }, isWaiting) => {
    setText(line, words);
    setAttribute(line, 'class', isProblem && 'error');
    setAttribute(line, 'data-waiting', isWaiting);
    if (!line.isConnected) byId('notice-lines').append(line);
    setHidden(byId('notice'), false);
  };
  return {
    /** @param {string} what */
    showWaiting: (what) => show({ words: `Waiting for the node, which may still ${what}.`, isProblem: false }, true),
    /** @param {Outcome} outcome */
    showOutcome: (outcome) => show(outcome, false),
  };
}
