// @ts-check
// Buttons that change something at the node. One press sends one request, and a failure says only what is known.

import { setAttribute } from './dom.js';
import { Refused, isUnanswered, messageOf } from './node.js';

/**
 * Calls `send` when the button is pressed, or its form is submitted. The button is busy until `send` has ended, or its form is reset.
 * @param {HTMLButtonElement} button
 * @param {() => Promise<void>} send
 */
export function onSend(button, send) {
  const form = button.type === 'submit' ? button.form : null;
  /** @type {Promise<void> | null} */
  let awaited = null;
  /** @param {Promise<void> | null} request */
  const waitFor = (request) => {
    awaited = request;
    setAttribute(button, 'aria-busy', request !== null && 'true');
  };
  const start = async () => {
    if (awaited !== null) return;
    const request = send();
    waitFor(request);
    await request.finally(() => awaited === request && waitFor(null));
  };
  button.addEventListener('click', (event) => {
    // The node may have answered before the second click of a double click.
    if (event.detail > 1) event.preventDefault();
    else if (form === null) start();
  });
  form?.addEventListener('submit', (event) => {
    event.preventDefault();
    start();
  });
  form?.addEventListener('reset', () => waitFor(null));
}

/**
 * The words for a request that has failed. Without an answer, the node may have carried it out all the same.
 * @param {string} done what a success is called, such as `silenced`
 * @param {unknown} err
 */
export function failureOf(done, err) {
  // A node that stops has answered, and a proxy that asks for a login has passed nothing on.
  const isRefused = err instanceof Refused && (err.reason !== null || err.needsLogin);
  return `${isUnanswered(err) && !isRefused ? `Perhaps ${done}, but the node has not answered` : `Not ${done}`}: ${messageOf(err)}`;
}
