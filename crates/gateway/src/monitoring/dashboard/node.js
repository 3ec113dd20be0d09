// @ts-check
// Requests to the node that served the page, and to no other host. Adds a token once the node has asked for one.

import { askForToken, currentToken, isSignedIn } from './token.js';

/** Base address of the node, also behind a proxy that adds a path. */
const NODE = new URL('../', import.meta.url);

/** Asks for a token before the first request, if the node requires one: a refused request would count as a failed login. */
export const hasCredentials = (async () => {
  if (isSignedIn()) return;
  /** @type {RequestInit} */
  const options = { cache: 'no-store', credentials: 'same-origin', redirect: 'manual', signal: AbortSignal.timeout(5000) };
  const probe = await fetch(new URL('healthz', NODE), options).catch(() => null);
  if (probe?.ok && probe.headers.get('www-authenticate') === 'Bearer') await askForToken('', false);
})();

/** A request that was refused, with the node's message. `reason` is null if the answer is not from the node. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {string} words
   * @param {string | null} reason
   */
  constructor(status, words, reason) {
    super(words);
    this.status = status;
    this.reason = reason;
  }

  /** Whether the same request may succeed later: the node is busy, or away, and a proxy answers in its place. */
  get mayHeal() {
    return this.status >= 500 || this.status === 429 || this.reason === null;
  }

  /** Whether a proxy in front of the node asks for a login, perhaps by a redirect (status 0) or a page (200). */
  get needsLogin() {
    return this.reason === null && (this.status < 400 || [401, 403, 407].includes(this.status));
  }
}

/**
 * Returns the response to a request, or throws `Refused`. If the node requires authentication, the user is asked for a
 * token first; with `asksIfDenied` also if the current token lacks the permission.
 * @param {string} path
 * @param {RequestInit & {asksIfDenied?: boolean}} options
 */
export async function request(path, { asksIfDenied = false, ...options } = {}) {
  await hasCredentials;
  for (;;) {
    const sentToken = await currentToken();
    const headers = new Headers(options.headers);
    if (sentToken !== null) headers.set('authorization', `Bearer ${sentToken}`);
    // The browser adds what a proxy in front of the node may know its users by: cookies, certificates or passwords.
    const response = await fetch(new URL(path, NODE), { cache: 'no-store', credentials: 'same-origin', redirect: 'manual', ...options, headers });
    const isPage = response.headers.get('content-type')?.startsWith('text/html');
    if (response.ok && !isPage) return response;
    const refused = await refusal(response);
    if (refused.reason !== 'unauthenticated' && !(isDenied(refused) && asksIfDenied)) throw refused;
    // Another request may have obtained a token in the meantime.
    if (sentToken !== (await currentToken())) continue;
    const isGiven = await askForToken(refused.message, isDenied(refused));
    if (!isGiven) throw refused;
  }
}

/** @param {unknown} err */
export const messageOf = (err) => (err instanceof Error ? err.message : String(err));

/** @param {unknown} err */
export const isDenied = (err) => err instanceof Error && 'reason' in err && err.reason === 'denied';

/**
 * Whether a request has failed because the node is away: nothing has answered, or only a proxy, or the node is stopping.
 * @param {unknown} err
 */
export const isUnanswered = (err) => !(err instanceof Refused) || err.reason === null || err.reason === 'stopping';

/**
 * @param {string} path
 * @param {AbortSignal} [signal]
 */
export async function getJson(path, signal) {
  return (await request(path, { signal })).json();
}

/**
 * @param {string} path
 * @param {unknown} body
 */
export async function postJson(path, body) {
  const headers = { 'content-type': 'application/json' };
  return (await request(path, { method: 'POST', headers, body: JSON.stringify(body) })).json();
}

/** @param {Response} response */
async function refusal(response) {
  const text = await response.text();
  try {
    const { error, reason } = JSON.parse(text);
    return new Refused(response.status, String(error), reason ?? null);
  } catch {
    return new Refused(response.status, `${response.status} ${response.statusText}`, null);
  }
}
