// @ts-check
// The subscriptions of this node with their buffers, those of its peers, and the health of the subscriptions of stores
// with their breakers.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { bytes, clock, count, plural } from './format.js';
import { Loader } from './loader.js';

/**
 * @typedef {{node: string, instance: string, patterns: string[], queue_messages: number | null, queue_bytes: number | null,
 *   own?: boolean}} Subscriber
 * @typedef {{subscription_name: string, current_status: string, emission?: string, last_event: string, last_seen: string,
 *   error_count: number, last_error: string | null}} Health
 * @typedef {{service: string, state: string, guards?: {store: string, subscription: string},
 *   statistics: {trips: number, refused: number}}} Breaker
 */

/** Any more are only counted. */
const MAX_LISTED = 200;
/** Maximum number of stores whose subscriptions are loaded. */
const MAX_STORES = 50;

/** @type {Record<string, [string, string]>} */
const STATES = {
  healthy: ['●', 'healthy'],
  registering: ['○', 'registering'],
  degraded: ['▲', 'degraded'],
  failed: ['✕', 'failed'],
  unknown: ['?', 'unknown'],
};
/** @type {Record<string, [string, string]>} */
const BREAKERS = { closed: ['●', 'closed'], half_open: ['▲', 'half open'], open: ['✕', 'open'] };

export class Subscriptions {
  /** @type {Loader<{subscribers: Subscriber[], ofStores: {store: string, record: Health}[], breakers: Breaker[]}>} */
  #listing;
  #ofTail;
  #rows = new Children(bodyOf('subscribers-table'), createSubscriber);
  #healthRows = new Children(bodyOf('health-table'), createHealth);

  /**
   * `ofTail()` returns the subscriptions of the tail of this page, `[[instance, pattern]]`.
   * @param {() => void} invalidate
   * @param {() => [string, string][]} ofTail
   */
  constructor(invalidate, ofTail) {
    this.#listing = new Loader('subscriptions', (get) => this.#read(get), invalidate);
    this.#ofTail = ofTail;
  }

  load() {
    return this.#listing.load();
  }

  /** @param {(path: string) => Promise<any>} get */
  async #read(get) {
    const [all, stores, breakers] = await Promise.all(['v1/subscribers', 'v1/subscription_health', 'v1/circuit_breakers'].map(get));
    const ofStores = [];
    for (const { store } of stores.slice(0, MAX_STORES)) {
      const { subscriptions } = await get(`v1/subscription_health/${encodeURIComponent(store)}`);
      for (const record of subscriptions) ofStores.push({ store, record });
    }
    const subscribers = withoutPage(all, this.#ofTail()).sort((a, b) => (b.queue_messages ?? -1) - (a.queue_messages ?? -1));
    return { subscribers, ofStores, breakers };
  }

  /** @param {string | null} viewer */
  show(viewer) {
    const { subscribers = [], ofStores = [], breakers = [] } = this.#listing.data ?? {};
    const rows = subscribers.slice(0, MAX_LISTED);
    // Several subscriptions of a node may have identical rows, so they are numbered.
    const seen = new Map();
    const keys = new Map(rows.map((row) => {
      const text = `${row.node} ${row.instance} ${row.patterns.join(' ')}`;
      const number = (seen.get(text) ?? 0) + 1;
      seen.set(text, number);
      return [row, `${number} ${text}`];
    }));
    this.#rows.show(rows, (row) => keys.get(row));
    const guarded = ofStores.map(({ store, record }) => {
      /** @param {Breaker} breaker */
      const guards = ({ guards }) => guards?.store === store && guards?.subscription === record.subscription_name;
      return { key: `${store} ${record.subscription_name}`, name: `${record.subscription_name} of ${store}`, record, breaker: breakers.find(guards) ?? null };
    });
    const free = breakers.filter((breaker) => !guarded.some((row) => row.breaker === breaker));
    const alone = free.map((breaker) => ({ key: `breaker ${breaker.service}`, name: breaker.service, record: null, breaker }));
    const health = [...guarded, ...alone].slice(0, MAX_LISTED);
    this.#healthRows.show(health, ({ key }) => key);
    setHidden(byId('health-table'), health.length === 0);
    const unlisted = subscribers.length > MAX_LISTED ? ` ${count(subscribers.length - MAX_LISTED)} more are not listed.` : '';
    const here = subscribers.filter(isHere).length;
    const words = `${plural(here, 'subscription')} on ${viewer ?? 'this node'}, without its own and those of this page, and those of its peers.${unlisted}`;
    setText(byId('subscriptions-note'), this.#listing.note(words));
  }
}

/**
 * Whether a subscription is on this node. Peers announce only their patterns.
 * @param {Subscriber} row
 */
const isHere = (row) => row.queue_messages !== null;

/**
 * Leaves out the subscriptions of the node itself, through which this page gets the state of the nodes, and those of
 * the tail. Of several like that of the tail, the one that is least behind is left out, so that no slow program is
 * missing.
 * @param {Subscriber[]} subscribers
 * @param {[string, string][]} ofTail
 */
function withoutPage(subscribers, ofTail) {
  /** @param {Subscriber} row */
  const isOfMesh = (row) => row.patterns.every((pattern) => pattern.startsWith('$bw:'));
  const left = new Set(subscribers.filter((row) => !(isHere(row) ? row.own : isOfMesh(row))));
  for (const [instance, pattern] of ofTail) {
    // The node may have added other names of the topics.
    const alike = [...left].filter((row) => isHere(row) && row.instance === instance && row.patterns.includes(pattern));
    alike.sort((a, b) => a.patterns.length - b.patterns.length || (a.queue_messages ?? 0) - (b.queue_messages ?? 0));
    left.delete(alike[0]);
  }
  return [...left];
}

function createSubscriber() {
  const { element, cells } = tableRow(['Node', 'Instance', 'Patterns', 'Lag, messages', 'Lag, bytes'], ['Lag, messages', 'Lag, bytes']);
  const [node, instance, patterns, messages, size] = cells;
  return {
    element,
    /** @param {Subscriber} row */
    update(row) {
      setText(node, row.node);
      setText(instance, row.instance);
      setText(patterns, row.patterns.join('  '));
      setText(messages, row.queue_messages === null ? 'see that node' : count(row.queue_messages));
      setText(size, row.queue_bytes === null ? '' : bytes(row.queue_bytes));
      setAttribute(element, 'data-quiet', row.queue_messages === null);
    },
  };
}

function createHealth() {
  const { element, cells } = tableRow(['State', 'Subscription', 'Deliveries', 'Breaker', 'Last event', 'Errors', 'Last error'], ['Errors']);
  const [state, name, emission, guard, lastEvent, errors, error] = cells;
  const [badge, breakerBadge] = [createBadge(), createBadge()];
  const trips = make('small');
  state.append(badge.element);
  guard.append(breakerBadge.element, trips);
  return {
    element,
    /** @param {{key: string, name: string, record: Health | null, breaker: Breaker | null}} row */
    update({ name: text, record, breaker }) {
      setText(name, text);
      setHidden(badge.element, record === null);
      if (record) badge.update(record.current_status, STATES[record.current_status] ?? ['?', record.current_status]);
      setText(emission, record?.emission ?? '–');
      setHidden(breakerBadge.element, breaker === null);
      if (breaker) breakerBadge.update(breaker.state, BREAKERS[breaker.state] ?? ['?', breaker.state]);
      setText(trips, breaker ? ` opened ${plural(breaker.statistics.trips, 'time')}, ${count(breaker.statistics.refused)} refused` : 'none on this node');
      setText(lastEvent, record ? `${record.last_event} at ${clock(record.last_seen)}` : '–');
      setText(errors, record ? count(record.error_count) : '–');
      setText(error, record?.last_error ?? '–');
    },
  };
}
