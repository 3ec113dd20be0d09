// @ts-check
// Dialogs with a form that is sent to the node. Their elements have the ids NAME-dialog, -form, -error and -cancel.

import { byId, dialogById, elementById, setAttribute, setText } from './dom.js';
import { messageOf } from './node.js';

/** @param {string} name */
export function openForm(name) {
  elementById(`${name}-form`, HTMLFormElement).reset();
  setText(byId(`${name}-error`), '');
  dialogById(`${name}-dialog`).showModal();
}

/**
 * Closes the dialog once `send` has succeeded. Otherwise it stays open, and shows the error.
 * @param {string} name
 * @param {string} failed the words before an error
 * @param {() => Promise<void>} send
 */
export function onSubmit(name, failed, send) {
  const dialog = dialogById(`${name}-dialog`);
  byId(`${name}-cancel`).addEventListener('click', () => dialog.close());
  byId(`${name}-form`).addEventListener('submit', async (event) => {
    event.preventDefault();
    if (dialog.hasAttribute('aria-busy')) return;
    setAttribute(dialog, 'aria-busy', 'true');
    try {
      await send();
      dialog.close();
    } catch (err) {
      setText(byId(`${name}-error`), `${failed}: ${messageOf(err)}`);
    }
    setAttribute(dialog, 'aria-busy', null);
  });
}
