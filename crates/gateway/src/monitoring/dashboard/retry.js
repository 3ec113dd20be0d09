// @ts-check
// Remembers that the node has not answered a request which a page makes only once, so that the page is loaded again.

import { isUnanswered } from './node.js';

let isDue = false;

/** Has the current page loaded again once the node answers. */
export function retryPage() {
  isDue = true;
}

/**
 * Calls {@link retryPage}, unless the node itself has refused the request: it would refuse it again.
 * @param {unknown} err
 */
export function retryPageAfter(err) {
  if (isUnanswered(err)) retryPage();
}

/** Whether a retry was asked for since the last call. */
export function takeRetry() {
  const wasDue = isDue;
  isDue = false;
  return wasDue;
}
