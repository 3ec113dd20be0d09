// @ts-check
// Who is signed in and what they may do, with the bar that remembers a token or signs out.

import { byId, inputById, setAttribute, setHidden, setText } from './dom.js';
import { clock } from './format.js';
import { getJson } from './node.js';
import { isFromLink, isRemembered, isSignedIn, remember, signOut } from './token.js';

/**
 * @typedef {'acknowledge' | 'silence' | 'administer' | 'administer_endpoints'} Right
 * @typedef {{name: string | null, expires_at?: string | null, closed_instances: {instance: string}[]} & Record<`may_${Right}`, boolean>} Me
 */

/** @type {Right[]} */
const RIGHTS = ['acknowledge', 'silence', 'administer', 'administer_endpoints'];

/** Two weeks. If less is left of a token, the bar opens once to say so. */
const EXPIRES_SOON_MS = 14 * 86_400_000;

/** @type {string[] | null} the instances in which the user may receive nothing; null until the node has told */
let closedInstances = null;

export const hasClosedInstances = () => Boolean(closedInstances?.length);

/**
 * Whether the user may receive messages of an instance. Of an instance that is not known, only a user who may receive all.
 * @param {string | undefined} instance
 */
export const mayReceive = (instance) => (instance === undefined ? closedInstances?.length === 0 : closedInstances?.includes(instance) === false);

export class Account {
  /** @type {string | null} the name in the token, if the node has verified it */
  name = null;
  /** @type {string | null} the end of the token, if that is near */
  #expiresAt = null;

  constructor() {
    const remembered = inputById('account-remember');
    remembered.addEventListener('change', () => {
      remember(remembered.checked);
      this.#show();
    });
    byId('account-open').addEventListener('click', () => showBar(byId('account').hidden));
    byId('account-close').addEventListener('click', () => showBar(false));
    byId('sign-out').addEventListener('click', signOut);
    showBar(isFromLink && isSignedIn() && !isRemembered());
    this.#show();
  }

  async load() {
    /** @type {Me | null} */
    const me = await getJson('v1/me').catch(() => null);
    // The next request will try again.
    if (me === null) return;
    this.name = me.name;
    closedInstances = me.closed_instances.map(({ instance }) => instance);
    const expiresAt = me.expires_at && Date.parse(me.expires_at) - Date.now() < EXPIRES_SOON_MS ? me.expires_at : null;
    if (expiresAt !== null && this.#expiresAt === null) showBar(true);
    this.#expiresAt = expiresAt;
    // The style sheet hides the buttons whose `data-needs` is missing here.
    setAttribute(document.documentElement, 'data-may', RIGHTS.filter((right) => me[`may_${right}`]).join(' '));
    this.#show();
  }

  #show() {
    setHidden(byId('account-open'), !isSignedIn());
    setText(byId('account-open'), this.name ?? 'Signed in');
    const end = this.#expiresAt === null ? '' : ` Your access expires at ${clock(this.#expiresAt)}; ask for a new link.`;
    setText(byId('account-words'), `You are signed in${this.name === null ? '' : ` as ${this.name}`}${isRemembered() ? '' : ', in this tab only'}.${end}`);
    inputById('account-remember').checked = isRemembered();
  }
}

/** @param {boolean} isOpen */
function showBar(isOpen) {
  setHidden(byId('account'), !isOpen);
  setAttribute(byId('account-open'), 'aria-expanded', String(isOpen));
}
