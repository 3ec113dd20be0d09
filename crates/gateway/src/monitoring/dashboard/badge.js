// @ts-check
// Shows a state by symbol, label and colour.

import { make, setAttribute, setText } from './dom.js';

/** @type {Record<string, [string, string]>} */
const LEVELS = { critical: ['■', 'critical'], error: ['◆', 'error'], warning: ['▲', 'warning'], info: ['●', 'info'], good: ['●', 'ok'] };

/**
 * The symbol and the label of a severity. Programs may send any text as one.
 * @param {string} level
 * @returns {[string, string]}
 */
export const lookOf = (level) => (Object.hasOwn(LEVELS, level) ? LEVELS[level] : ['', level]);

/**
 * The state and the look for the badge of an alert. An alert that has ended loses its colour.
 * @type {(severity: string, isOver: boolean) => [string, [string, string]]}
 */
export const alertLook = (severity, isOver) => (isOver ? ['over', ['✓', `was ${severity}`]] : [severity, lookOf(severity)]);

export function createBadge() {
  const shape = make('i', { 'aria-hidden': 'true' });
  const word = make('span');
  const rest = make('small');
  const element = make('span', { class: 'badge' }, shape, word, rest);
  return {
    element,
    /**
     * @param {string} state
     * @param {[string, string]} look
     */
    update(state, [glyph, text], since = '') {
      setAttribute(element, 'data-state', state);
      setText(shape, glyph);
      setText(word, text);
      setText(rest, since);
    },
  };
}
