// @ts-check
// Finds the alert of a link that the node does not list under that id. Alerts leave the list an hour after their end, and an alert
// that returns may be counted as a repetition of an earlier alert.

import { periodOf } from './address.js';
import { Refused, getJson } from './node.js';
import { Past, alertsPart } from './past.js';
import { retryPageAfter } from './retry.js';

/**
 * @import {Alert} from './alerts.js'
 * @import {Message} from './timeline.js'
 */

/**
 * Returns the alert as the node lists it if it is not over, and else as the history of the last week has it.
 * @param {string} id
 * @param {string} host
 * @returns {Promise<Alert>} fails with words for people if it is not found
 */
export async function recall(id, host) {
  /** @type {Alert | null} */
  const listed = await getJson(`v1/alerts/${encodeURIComponent(id)}`).catch((err) => {
    if (err instanceof Refused && err.status === 404) return null;
    retryPageAfter(err);
    throw err;
  });
  if (listed && listed.state !== 'cleared') return listed;
  /** @type {Message[][]} */
  const [raised, pages] = [[], []];
  const past = new Past(periodOf({ since: '168h' }));
  await past.load([alertsPart((message) => {
    const { event, payload } = message;
    const hasId = (payload?.alert_id ?? message.id) === id;
    if (event === 'notification_status') {
      if (hasId && Array.isArray(payload?.nodes)) pages.push(message);
    } else if (typeof (payload?.title ?? payload?.message) === 'string' && (hasId || (raised.length > 0 && isAlike(raised[0], message)))) {
      raised.push(message);
    }
    return [];
  })], () => {});
  // Several hosts share the alert of a service, whose id is that of the first host's message.
  const message = raised.find(({ payload, originating_node: origin }) => (payload.node ?? origin) === host) ?? raised[0];
  if (message) return alertOf(id, host, message, pages, listed ? 'over' : 'over or expired');
  if (listed) return listed;
  throw new Error(`it is not listed, and not in the history of the last week. ${past.missing().join(' ')}`);
}

/** @type {(one: Message, other: Message) => boolean} */
const isAlike = (one, other) => one.payload.alert_type === other.payload.alert_type && contextIn(one).service === contextIn(other).service;

/** @param {Message} message */
const contextIn = ({ payload }) => ({ ...payload.context, ...payload.metadata });

/**
 * @param {string} id
 * @param {string} host
 * @param {Message} message
 * @param {Message[]} pages
 * @param {string} ending
 * @returns {Alert}
 */
function alertOf(id, host, message, pages, ending) {
  const { payload, timestamp } = message;
  const title = payload.title ?? payload.message;
  return {
    alert_id: id, key: `${payload.alert_type}:`, title, severity: String(payload.severity ?? 'error'), context: contextIn(message),
    state: 'cleared', ending, level: 'level1', source: '', count: 1, raised_at: timestamp, last_seen: timestamp,
    node: host, nodes: [{ node: host, title, recovered: true }], acknowledged_by: null, ack_note: null, resolution: null,
    notifications: pages.map((page) => ({ ...page.payload, timestamp: page.timestamp })),
  };
}
