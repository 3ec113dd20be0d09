// @ts-check
// The token of the user: takes it from a link or a dialog, keeps it for this tab or this browser, and forgets it.

import { byId, dialogById, inputById, readStorage, setAttribute, setHidden, setText, writeStorage } from './dom.js';

const KEY = 'bellwether.token';
const LINK = '#token=';

/** Tells the other tabs of this browser that the user has signed out. */
const tabs = new BroadcastChannel(KEY);

/**
 * Valid characters of a token; a header allows no others.
 * @param {string | null} text
 */
const isToken = (text) => text !== null && /^[!-~]+$/.test(text);

/** Whether this tab was opened by a link that signs in. */
export const isFromLink = location.hash.startsWith(LINK);

let token = [readStorage('sessionStorage', KEY), readStorage('localStorage', KEY)].find(isToken) ?? null;
/** @type {Promise<boolean> | null} */
let asking = null;

if (isFromLink) {
  const given = location.hash.slice(LINK.length);
  history.replaceState(null, '', '#overview');
  if (isToken(given)) keep(given);
}
// A link that is opened in a running page changes only the hash. The reload also drops the data of the previous user.
addEventListener('hashchange', () => location.hash.startsWith(LINK) && location.reload());
tabs.addEventListener('message', leave);

/** Waits while the user is asked for a token, since each refused request counts as a failed login. */
export async function currentToken() {
  await asking;
  return token;
}

export const isAsking = () => asking !== null;
export const isSignedIn = () => token !== null;
export const isRemembered = () => token !== null && readStorage('localStorage', KEY) === token;

/**
 * Keeps the token for all tabs of this browser, also after it is closed; or only for this tab.
 * @param {boolean} isWanted
 */
export function remember(isWanted) {
  writeStorage('sessionStorage', KEY, token);
  if (isWanted || isRemembered()) writeStorage('localStorage', KEY, isWanted ? token : null);
}

export function signOut() {
  writeStorage('localStorage', KEY, null);
  tabs.postMessage('signed out');
  leave();
}

function leave() {
  keep(null);
  location.reload();
}

/** @param {string | null} given */
function keep(given) {
  token = given;
  writeStorage('sessionStorage', KEY, token);
}

/**
 * Shows one dialog for all waiting requests. Resolves to true once there is a token. A user who only lacks a permission may
 * decline; for any other, the page is hidden and the refused token is forgotten.
 * @param {string} words
 * @param {boolean} mayDecline
 */
export function askForToken(words, mayDecline) {
  asking ??= new Promise((resolve) => {
    const [dialog, input, without] = [dialogById('token-dialog'), inputById('token'), byId('token-without')];
    const listening = new AbortController();
    /** @type {(element: Element, name: string, handle: (event: Event) => void) => void} */
    const listen = (element, name, handle) => element.addEventListener(name, handle, { signal: listening.signal });
    /** @param {boolean} isGiven */
    const end = (isGiven) => {
      listening.abort();
      input.value = '';
      asking = null;
      setAttribute(document.documentElement, 'data-locked', false);
      resolve(isGiven);
    };
    const wasSignedIn = isSignedIn();
    if (!mayDecline) {
      remember(false);
      keep(null);
    }
    setAttribute(document.documentElement, 'data-locked', !mayDecline);
    setText(byId('token-title'), mayDecline ? 'This node requires a token with more permissions' : 'Sign in');
    setText(byId('token-words'), words);
    setHidden(without, !mayDecline);
    listen(without, 'click', () => dialog.close());
    listen(dialog, 'cancel', (event) => {
      if (!mayDecline) event.preventDefault();
    });
    listen(dialog, 'close', () => {
      if (dialog.open) return;
      if (mayDecline) end(false);
      // Some browsers close the dialog even if `cancel` is prevented.
      else dialog.showModal();
    });
    listen(byId('token-form'), 'submit', (event) => {
      const given = input.value.trim().split(LINK).at(-1) ?? '';
      if (!isToken(given)) {
        event.preventDefault();
        setText(byId('token-words'), 'This is not a valid token: it contains a space or another invalid character. Check what you copied.');
        return;
      }
      keep(given);
      remember(inputById('token-remember').checked);
      // The page may have data that the new token does not permit.
      if (wasSignedIn && !mayDecline) return location.reload();
      end(true);
      document.dispatchEvent(new Event('tokenchange'));
    });
    dialog.showModal();
  });
  return asking;
}
