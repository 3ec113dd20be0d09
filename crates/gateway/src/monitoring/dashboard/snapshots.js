// @ts-check
// Snapshots of all nodes, requested every second. A stream would take one of the six connections that a browser opens to a
// node, for all of its windows together.

import { Refused, hasCredentials, request } from './node.js';

/**
 * @typedef {{node: string, state: string, epoch: number, version?: string, zone?: string, in: boolean, out: boolean}} Member
 * @typedef {{lane: string, sent_bytes: number, received_bytes: number, lost_packets: number, congestion_window_bytes: number,
 *   mtu_bytes: number}} Lane
 * @typedef {{peer: string, round_trip_us: number, lanes: Lane[]}} Link
 * @typedef {{patterns: string[], queue_messages: number}} WorstSubscriber
 * @typedef {{instance: string, published: number, delivered: number, forwarded: number, received: number,
 *   dropped: Record<string, number>, subscriptions: number}} Traffic
 * @typedef {Traffic & {backlog_messages: number, backlog_bytes: number, backlog_limit_messages: number,
 *   stored_bytes?: number | null, stored_since?: string | null, storage_problem?: unknown, fullest_queue_percent: number,
 *   deepest_queue_messages: number, queue_limit_messages: number, worst: WorstSubscriber | null}} InstanceRow
 * @typedef {Record<'pending' | 'unacknowledged' | 'acknowledged' | 'redelivered' | 'dead' | 'workers', number>} GroupCounts
 * @typedef {{zone: string, state: string, never_reached?: boolean, away_ms: number, nodes: number, nodes_up: number,
 *   relay: string, remote_relay: string, round_trip_us: number, problem: string}} Zone
 * @typedef {{node: string, epoch: number, at: string, uptime_ms: number, version: string, signed: boolean, open_alerts: number,
 *   zone?: string, other_zones?: Zone[], members: Member[], links: Link[], carried?: Record<string, string[]>,
 *   instances: InstanceRow[], process: {cpu_ms: number, resident_bytes: number | null} | null,
 *   groups?: Record<string, GroupCounts & {oldest: string | null, retention_used: number | null, dead_open?: number}>}} Snapshot
 */

const INTERVAL_MS = 1000;
const LONGEST_WAIT_MS = 4000;
/** A node answers within 2.5 s. */
const TIMEOUT_MS = 10_000;

/**
 * Calls `onSnapshot` for each snapshot. A node's latest one may come again. Calls `onState(state, words)` with `open`,
 * `lost` (it tries again; if a person has to help, the words say how) or `refused` (it gives up). Without permission to
 * read the mesh, the page would show almost nothing, so the user is asked for another token.
 * @param {{onState: (state: import('./event_stream.js').State, words: string) => void, onSnapshot: (snapshot: Snapshot) => void}} listeners
 */
export async function watchSnapshots({ onState, onSnapshot }) {
  let wait = INTERVAL_MS;
  // The time that the user takes does not count against the first request.
  await hasCredentials;
  for (;;) {
    try {
      const response = await request('v1/mesh?max_age=2', { asksIfDenied: true, signal: AbortSignal.timeout(TIMEOUT_MS) });
      const { snapshots } = await response.json();
      onState('open', '');
      snapshots.forEach(onSnapshot);
      wait = INTERVAL_MS;
    } catch (err) {
      if (err instanceof Refused && !err.mayHeal) {
        onState('refused', err.message);
        return;
      }
      const needsLogin = err instanceof Refused && err.needsLogin;
      onState('lost', needsLogin ? 'The proxy in front of this node asks for a login: reload this page.' : '');
      wait = Math.min(wait * 2, LONGEST_WAIT_MS);
    }
    // A random factor keeps pages that lost the same node from coming back all at once.
    await new Promise((resolve) => setTimeout(resolve, wait * (0.75 + Math.random() / 4)));
  }
}
