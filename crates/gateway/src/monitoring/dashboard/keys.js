// @ts-check
// Keyboard shortcuts and their list.

import { byId, dialogById, make } from './dom.js';

const PAGES = ['overview', 'logs', 'metrics', 'messages', 'mesh'];

/** @param {import('./tail.js').Tail} tail */
export function listenToKeys(tail) {
  const help = dialogById('help');
  /** @type {Record<string, [string | null, () => void]>} */
  const actions = {
    '?': ['show this list', () => help.showModal()],
    '/': ['search on this page', focusSearch],
    ' ': ['pause the tail, or resume it', () => tail.togglePause()],
    Escape: ['close the message', () => tail.closeDetail()],
    t: ['switch the theme', () => byId('theme').click()],
  };
  for (const [index, id] of PAGES.entries()) actions[index + 1] = [null, () => location.assign(`#${id}`)];

  const listed = [
    ...Object.entries(actions).filter(([, [words]]) => words !== null).map(([key, [words]]) => [key === ' ' ? 'space' : key, words]),
    [`1 to ${PAGES.length}`, PAGES.join(', ')],
    ['↑ ↓ Home End', 'select another message in the tail'],
    ['Enter', 'open the selected message'],
  ];
  for (const [key, words] of listed) byId('keys').append(make('dt', {}, make('kbd', {}, key)), make('dd', {}, words));
  byId('help-open').addEventListener('click', () => help.showModal());

  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog[open]')) return;
    const { target } = event;
    if (!(target instanceof HTMLElement)) return;
    const isTyping = target.closest('input, select, textarea');
    // Space presses the focused button, and scrolls pages without the tail.
    if (event.key === ' ' && (byId('messages').hidden || target.closest('button, a, input, select, summary'))) return;
    if (isTyping && event.key !== 'Escape') return;
    if (isTyping) target.blur();
    const action = actions[event.key];
    if (!action) return;
    event.preventDefault();
    action[1]();
  });
}

function focusSearch() {
  const field = document.querySelector('.page:not([hidden]) [data-search]');
  if (!(field instanceof HTMLInputElement)) return;
  field.focus();
  field.select();
}
