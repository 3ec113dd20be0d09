// @ts-check
// Dialogs with a form that is sent to the node. Their elements have the ids NAME-dialog, -form, -status, -error, -cancel and -send.

import { byId, dialogById, elementById, setText } from './dom.js';
import { createNotice, removeOutcomes } from './notices.js';
import { failureOf, onSend } from './sending.js';

/**
 * @typedef {{what: string, send: () => Promise<import('./notices.js').Outcome>}} Submission `what` is such as `silence host a`
 */

/** @param {string} name */
export function openForm(name) {
  removeOutcomes();
  elementById(`${name}-form`, HTMLFormElement).reset();
  setText(byId(`${name}-error`), '');
  showWaiting(name, false);
  dialogById(`${name}-dialog`).showModal();
}

/**
 * Closes the dialog once its request has succeeded. Otherwise it stays open, and shows the error. A request cannot be taken back,
 * so if the user closes the dialog earlier, a notice follows the request to its end.
 * @param {string} name
 * @param {string} done what a success is called, such as `silenced`
 * @param {() => Submission} read reads the form
 */
export function onSubmit(name, done, read) {
  const dialog = dialogById(`${name}-dialog`);
  byId(`${name}-cancel`).addEventListener('click', () => dialog.close());
  onSend(elementById(`${name}-send`, HTMLButtonElement), async () => {
    const { what, send } = read();
    const notice = createNotice();
    // Once it was closed, the dialog may be open for another request.
    let isLeft = false;
    const onClose = () => {
      isLeft = true;
      notice.showWaiting(what);
    };
    dialog.addEventListener('close', onClose, { once: true });
    setText(byId(`${name}-error`), '');
    showWaiting(name, true);
    try {
      notice.showOutcome(await send().finally(() => dialog.removeEventListener('close', onClose)));
      if (!isLeft) dialog.close();
    } catch (err) {
      const words = failureOf(done, err);
      if (isLeft || !dialog.open) notice.showOutcome({ words: `${words} (the request to ${what})`, isProblem: true });
      else setText(byId(`${name}-error`), words);
    }
    if (!isLeft) showWaiting(name, false);
  });
}

/**
 * @param {string} name
 * @param {boolean} isWaiting
 */
function showWaiting(name, isWaiting) {
  setText(byId(`${name}-status`), isWaiting ? 'Waiting for the node… Closing this does not take the request back.' : '');
  setText(byId(`${name}-cancel`), isWaiting ? 'Close' : 'Cancel');
}
