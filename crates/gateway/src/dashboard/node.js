// Requests to the node that served the page, and to no other host. Adds a token once the node has asked for one.

import { byId, readStorage, setHidden, setText, writeStorage } from './dom.js';

const KEY = 'bellwether.token';
/** Base address of the node, also behind a proxy that adds a path. */
const NODE = new URL('../', import.meta.url);

/** Valid characters of a token; a header allows no others. */
const isToken = (text) => /^[!-~]+$/.test(text);

let token = readStorage('sessionStorage', KEY);
if (token !== null && !isToken(token)) token = null;
let asking = null;

/** Asks for a token before the first request, if the node requires one: a refused request would count as a failed login. */
export const hasCredentials = (async () => {
  if (token !== null) return;
  const options = { cache: 'no-store', credentials: 'same-origin', redirect: 'manual', signal: AbortSignal.timeout(5000) };
  const probe = await fetch(new URL('healthz', NODE), options).catch(() => null);
  if (probe?.ok && probe.headers.get('www-authenticate') === 'Bearer') await askForToken('', false);
})();

/** A request that was refused, with the node's message. `reason` is null if the answer is not from the node. */
export class Refused extends Error {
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
    const sentToken = token;
    const headers = new Headers(options.headers);
    if (sentToken !== null) headers.set('authorization', `Bearer ${sentToken}`);
    // The browser adds what a proxy in front of the node may know its users by: cookies, certificates or passwords.
    const response = await fetch(new URL(path, NODE), { cache: 'no-store', credentials: 'same-origin', redirect: 'manual', ...options, headers });
    const isPage = response.headers.get('content-type')?.startsWith('text/html');
    if (response.ok && !isPage) return response;
    const refused = await refusal(response);
    const isDenied = refused.reason === 'denied';
    if (refused.reason !== 'unauthenticated' && !(isDenied && asksIfDenied)) throw refused;
    // Another request may have obtained a token in the meantime.
    if (sentToken !== token) continue;
    const isGiven = await askForToken(refused.message, isDenied);
    if (isDenied && !isGiven) throw refused;
  }
}

/** @param {unknown} err */
export const messageOf = (err) => (err instanceof Error ? err.message : String(err));

/** @param {unknown} err */
export const isDenied = (err) => err instanceof Error && 'reason' in err && err.reason === 'denied';

export async function getJson(path) {
  return (await request(path)).json();
}

export async function postJson(path, body) {
  const headers = { 'content-type': 'application/json' };
  return (await request(path, { method: 'POST', headers, body: JSON.stringify(body) })).json();
}

async function refusal(response) {
  const text = await response.text();
  try {
    const { error, reason } = JSON.parse(text);
    return new Refused(response.status, String(error), reason ?? null);
  } catch {
    return new Refused(response.status, `${response.status} ${response.statusText}`, null);
  }
}

/** Shows one dialog for all waiting requests. Resolves to true once there is a token. Only a denied user may decline. */
function askForToken(words, isDenied) {
  asking ??= new Promise((resolve) => {
    const [dialog, input, without] = [byId('token-dialog'), byId('token'), byId('token-without')];
    const listening = new AbortController();
    const listen = (element, event, handle) => element.addEventListener(event, handle, { signal: listening.signal });
    const end = (isGiven) => {
      listening.abort();
      input.value = '';
      asking = null;
      resolve(isGiven);
    };
    setText(byId('token-title'), isDenied ? 'This node requires a token with more permissions' : 'This node requires an access token');
    setText(byId('token-words'), words);
    setHidden(without, !isDenied);
    listen(without, 'click', () => dialog.close());
    listen(dialog, 'cancel', (event) => {
      if (!isDenied) event.preventDefault();
    });
    listen(dialog, 'close', () => {
      if (dialog.open) return;
      if (isDenied) end(false);
      // Some browsers close the dialog even if `cancel` is prevented.
      else dialog.showModal();
    });
    listen(byId('token-form'), 'submit', (event) => {
      const given = input.value.trim();
      if (!isToken(given)) {
        event.preventDefault();
        setText(byId('token-words'), 'This is not a valid token: it contains a space or another invalid character. Check what you copied.');
        return;
      }
      token = given;
      writeStorage('sessionStorage', KEY, token);
      end(true);
      document.dispatchEvent(new Event('tokenchange'));
    });
    dialog.showModal();
  });
  return asking;
}
