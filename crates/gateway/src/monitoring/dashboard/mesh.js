// @ts-check
// Model of the mesh: the latest snapshot of each node, and the rates computed from two of them.

import { compareNames } from './format.js';
import { absentOf } from './lives.js';
import { Series, sums } from './series.js';

/**
 * @import {Life} from './lives.js'
 * @import {GroupCounts, InstanceRow, Lane, Link, Member, Snapshot, Traffic, WorstSubscriber} from './snapshots.js'
 * @typedef {Record<string, number>} Rates messages per second, by the names in `RATES` and `CHARTED`
 * @typedef {{sent: number, received: number}} LaneRates
 * @typedef {(after: number, earlier: number) => number} PerSecond
 * @typedef {NodeView & {snapshot: Snapshot}} ReportingNode
 * @typedef {{state: string, lanes: number, roundTrip: number | null}} LinkState
 * @typedef {GroupCounts & {name: string, oldestMs: number | null, retentionUsed: number | null}} GroupTotal
 * @typedef {Traffic & {rates: Rates | null, deepest: {fill: number, messages: number, limit: number, node: string} | null,
 *   backlogMessages: number, backlogBytes: number, backlogLimit: number, storedBytes: number | null, storedSince: number | null,
 *   worst: WorstSubscriber & {node: string} | null, activeAt: number, hasStorageProblem: boolean}} InstanceTotal
 */

/** A node without a snapshot for this long is silent. Snapshots come once a second. */
const SILENT_MS = 4000;
/** The data of a node that has left is kept for this long, in case it returns. */
const FORMER_NODE_TTL_MS = 15 * 60_000;

export const RATES = /** @type {const} */ (['published', 'delivered', 'received', 'forwarded']);
export const CHARTED = /** @type {const} */ (['published', 'delivered', 'dropped']);
const GROUP_COUNTS = /** @type {const} */ (['pending', 'unacknowledged', 'acknowledged', 'redelivered', 'dead', 'workers']);
/**
 * All messages of an instance that a node has counted.
 * @param {Traffic} row
 */
const countedIn = (row) => RATES.reduce((sum, name) => sum + row[name], 0);
/** Key for the totals of all instances. */
const ALL = '*';

/** @param {Traffic} row */
export const totalDropped = (row) => Object.values(row.dropped).reduce((sum, number) => sum + number, 0);

/**
 * @param {NodeView} node
 * @returns {node is ReportingNode}
 */
const hasSnapshot = (node) => node.snapshot !== null;

/** One node and its data. */
export class NodeView {
  /** @type {Snapshot | null} */
  snapshot = null;
  lastSnapshotAt = -Infinity;
  /**
   * Rates per second by instance; `null` until there are two snapshots of the same epoch.
   * @type {Map<string, Rates | null>}
   */
  rates = new Map();
  /**
   * When the node last counted a message, by instance; of those before the page was opened, when it first saw them.
   * @type {Map<string, number>}
   */
  activeAt = new Map();
  /**
   * Time series by instance, and for all instances together.
   * @type {Map<string, Record<string, Series>>}
   */
  series = new Map();
  /**
   * The members as this node sees them, by name.
   * @type {Map<string, Member>}
   */
  knownMembers = new Map();
  /** @type {number | null} */
  cpu = null;
  /**
   * `{sent, received}` in bytes per second, by peer and lane.
   * @type {Map<string, LaneRates>}
   */
  lanes = new Map();
  /** Membership state, since when, and whether the page has seen it change. */
  state = 'unknown';
  since = Date.now();
  sawChange = false;

  /** @param {string} name */
  constructor(name) {
    this.name = name;
  }

  /**
   * @param {Snapshot} snapshot
   * @param {number} now
   * @param {number} second
   */
  onSnapshot(snapshot, now, second) {
    const before = this.snapshot;
    const isSameEpoch = before?.epoch === snapshot.epoch;
    if (isSameEpoch && snapshot.uptime_ms <= before.uptime_ms) return;
    this.snapshot = snapshot;
    this.knownMembers = new Map(snapshot.members.map((member) => [member.node, member]));
    this.lastSnapshotAt = now;
    const seconds = isSameEpoch ? (snapshot.uptime_ms - before.uptime_ms) / 1000 : 0;
    /** @type {PerSecond} */
    const perSecond = (after, earlier) => Math.max(0, after - earlier) / seconds;
    this.cpu = seconds && snapshot.process && before?.process ? perSecond(snapshot.process.cpu_ms, before.process.cpu_ms) / 1000 : null;
    this.#countInstances(snapshot, seconds ? before : null, perSecond, { now, second });
    this.#countLanes(snapshot, seconds ? before : null, perSecond);
  }

  /**
   * @param {Snapshot} snapshot
   * @param {Snapshot | null} before
   * @param {PerSecond} perSecond
   * @param {{now: number, second: number}} time
   */
  #countInstances(snapshot, before, perSecond, { now, second }) {
    const earlier = new Map(before?.instances.map((row) => [row.instance, row]));
    const all = { published: 0, delivered: 0, dropped: 0 };
    for (const row of snapshot.instances) {
      const old = earlier.get(row.instance);
      if (countedIn(row) > (old ? countedIn(old) : 0)) this.activeAt.set(row.instance, now);
      if (!old) {
        this.rates.set(row.instance, null);
        continue;
      }
      const rates = Object.fromEntries(RATES.map((name) => [name, perSecond(row[name], old[name])]));
      rates.dropped = perSecond(totalDropped(row), totalDropped(old));
      this.rates.set(row.instance, rates);
      for (const name of CHARTED) all[name] += rates[name];
      this.#chart(row.instance, rates, second);
    }
    if (before) this.#chart(ALL, all, second);
  }

  /**
   * @param {string} of
   * @param {Rates} rates
   * @param {number} second
   */
  #chart(of, rates, second) {
    let series = this.series.get(of);
    if (!series) {
      series = Object.fromEntries(CHARTED.map((name) => [name, new Series()]));
      this.series.set(of, series);
    }
    for (const name of CHARTED) series[name].put(second, rates[name]);
  }

  /**
   * @param {Snapshot} snapshot
   * @param {Snapshot | null} before
   * @param {PerSecond} perSecond
   */
  #countLanes(snapshot, before, perSecond) {
    /** @type {(link: Link, lane: Lane) => string} */
    const key = (link, lane) => `${link.peer} ${lane.lane}`;
    const earlier = new Map();
    for (const link of before?.links ?? []) for (const lane of link.lanes) earlier.set(key(link, lane), lane);
    this.lanes.clear();
    for (const link of snapshot.links) {
      for (const lane of link.lanes) {
        const old = earlier.get(key(link, lane));
        if (!old) continue;
        this.lanes.set(key(link, lane), {
          sent: perSecond(lane.sent_bytes, old.sent_bytes),
          received: perSecond(lane.received_bytes, old.received_bytes),
        });
      }
    }
  }
}

export class Mesh {
  /**
   * Members by name.
   * @type {Map<string, NodeView>}
   */
  nodes = new Map();
  /**
   * Name of the node that served the page, once known.
   * @type {string | null}
   */
  viewer = null;
  /**
   * The rows of `v1/lives`, by name.
   * @type {Map<string, Life>}
   */
  lives = new Map();
  /**
   * Former members by name.
   * @type {Map<string, NodeView>}
   */
  #formerNodes = new Map();
  /** @type {NodeView[]} */
  #listed = [];
  /** @type {Life[]} */
  #absent = [];
  /** @type {ReportingNode[]} */
  #reporting = [];
  /** @type {Map<string, LinkState>} */
  #links = new Map();

  /**
   * Takes a list of members that was requested. While the viewer's snapshots arrive, only they count: an older snapshot may
   * follow the list, and a node would change its state back and forth.
   * @param {Member[]} members
   */
  onMembers(members) {
    const viewer = this.viewerNode();
    const isOfViewer = members.some((member) => member.state === 'self' && member.node === this.viewer);
    if (!viewer || !isOfViewer || this.isSilent(viewer)) this.#setMembers(members);
  }

  /** @param {Life[]} lives */
  onLives(lives) {
    this.lives = new Map(lives.map((life) => [life.node, life]));
  }

  /**
   * Updates the members from the viewer node's list. Nodes that have left are missing in it.
   * @param {Member[]} all
   */
  #setMembers(all) {
    // Other zones send no snapshots, and have a table of their own.
    const zone = all.find((member) => member.state === 'self')?.zone;
    const members = all.filter((member) => member.zone === undefined || member.zone === zone);
    for (const member of members) {
      if (member.state === 'self') this.viewer = member.node;
      this.#setState(this.#node(member.node), member.state);
    }
    const listed = new Set(members.map((member) => member.node));
    for (const node of this.nodes.values()) {
      // A new member may send a snapshot before the viewer's node lists it.
      const isNew = node.state === 'unknown' && !this.isSilent(node);
      if (!listed.has(node.name) && node.name !== this.viewer && !isNew) this.#removeMember(node);
    }
  }

  /** @param {Snapshot} snapshot */
  onSnapshot(snapshot) {
    const now = performance.now();
    // A late snapshot of a node that has left does not make it a member again.
    const node = this.#formerNodes.get(snapshot.node) ?? this.#node(snapshot.node);
    node.onSnapshot(snapshot, now, Math.floor(Date.now() / 1000));
    if (snapshot.node === this.viewer) this.#setMembers(snapshot.members);
  }

  /** @param {string} name */
  #node(name) {
    let node = this.nodes.get(name);
    if (!node) {
      node = this.#formerNodes.get(name) ?? new NodeView(name);
      this.#formerNodes.delete(name);
      // Snapshots received while it was not a member do not make it live now.
      node.lastSnapshotAt = -Infinity;
      this.nodes.set(name, node);
    }
    return node;
  }

  /** @param {NodeView} node */
  #removeMember(node) {
    this.nodes.delete(node.name);
    this.#formerNodes.set(node.name, node);
    node.state = 'unknown';
    node.sawChange = false;
    node.since = Date.now();
  }

  /**
   * @param {NodeView} node
   * @param {string} state
   */
  #setState(node, state) {
    if (node.state === state) return;
    node.sawChange = node.state !== 'unknown';
    node.state = state;
    node.since = Date.now();
  }

  /** Removes expired data. Called once a second. */
  removeExpired() {
    const now = Date.now();
    for (const [name, node] of this.#formerNodes) if (now - node.since > FORMER_NODE_TTL_MS) this.#formerNodes.delete(name);
  }

  /** Prepares data that several views need. Call it before drawing. */
  refresh() {
    /** @param {NodeView} node */
    const rank = (node) => (node.name === this.viewer ? 0 : 1);
    // The loss of an ephemeral member is no fault: it is only shown as absent.
    /** @param {NodeView} node */
    const isExcused = ({ name, state }) => (state === 'suspect' || state === 'down') && this.lives.get(name)?.ephemeral;
    const members = [...this.nodes.values()].filter((node) => !isExcused(node));
    this.#listed = members.sort((a, b) => rank(a) - rank(b) || compareNames(a.name, b.name));
    this.#absent = absentOf(this.lives.values(), this.viewerSnapshot()?.zone, new Set(members.map(({ name }) => name)));
    this.#reporting = this.#listed.filter(hasSnapshot).filter((node) => this.isUp(node) && !this.isSilent(node));
    this.#links.clear();
  }

  /** All members: the viewer's node first, then sorted by name. */
  list() {
    return this.#listed;
  }

  /** The lives of the members that have stopped, have been down for long, or are ephemeral and down. */
  absent() {
    return this.#absent;
  }

  /**
   * `stopping` or `retiring` if that is the state of a member that is up, otherwise null.
   * @param {NodeView} node
   */
  parting(node) {
    const life = this.lives.get(node.name);
    const isCurrent = life !== undefined && life.epoch >= (node.snapshot?.epoch ?? 0);
    return isCurrent && this.isUp(node) && ['stopping', 'retiring'].includes(life.state) ? life.state : null;
  }

  viewerNode() {
    return this.viewer === null ? undefined : this.nodes.get(this.viewer);
  }

  viewerSnapshot() {
    return this.viewerNode()?.snapshot ?? null;
  }

  /** @param {NodeView} node */
  isSilent(node) {
    return performance.now() - node.lastSnapshotAt > SILENT_MS;
  }

  /** @param {NodeView} node */
  isUp(node) {
    return node.state === 'self' || node.state === 'alive';
  }

  /**
   * The nodes whose data is shown: one node, or all that send snapshots.
   * @param {string | null} name
   */
  scope(name) {
    return name === null ? this.#reporting : this.#reporting.filter((node) => node.name === name);
  }

  /**
   * State of the link between two members as reported by both: `up`, `one-way`, `broken` or `unknown`; and its round trip.
   * @param {NodeView} one
   * @param {NodeView} other
   */
  link(one, other) {
    const key = one.name < other.name ? `${one.name} ${other.name}` : `${other.name} ${one.name}`;
    let link = this.#links.get(key);
    if (!link) {
      link = this.#linkOf(one, other);
      this.#links.set(key, link);
    }
    return link;
  }

  /**
   * @param {NodeView} one
   * @param {NodeView} other
   */
  #linkOf(one, other) {
    const ways = [];
    const roundTrips = [];
    let lanes = 0;
    for (const [from, to] of [[one, other], [other, one]]) {
      if (!from.snapshot || this.isSilent(from) || !this.isUp(from)) continue;
      const seen = from.knownMembers.get(to.name);
      ways.push(seen?.in ?? false, seen?.out ?? false);
      const link = from.snapshot.links.find((link) => link.peer === to.name);
      if (!link) continue;
      roundTrips.push(link.round_trip_us);
      lanes = Math.max(lanes, link.lanes.length);
    }
    const isGone = !this.isUp(one) || !this.isUp(other);
    let state = 'broken';
    if (!isGone && ways.length > 0 && ways.every(Boolean)) state = 'up';
    else if (!isGone && ways.some(Boolean)) state = 'one-way';
    else if (!isGone && ways.length === 0) state = 'unknown';
    return { state, lanes, roundTrip: roundTrips.length > 0 ? Math.max(...roundTrips) : null };
  }

  /**
   * Chart values up to the latest second for which all nodes have reported. `instance` null: all instances.
   * @param {NodeView[]} nodes
   * @param {string | null} instance
   * @param {string} name
   */
  history(nodes, instance, name) {
    const found = nodes.map((node) => node.series.get(instance ?? ALL)?.[name]).filter((series) => series !== undefined);
    return sums(found, Math.floor(Date.now() / 1000) - 2);
  }
}

/**
 * The work groups by name, summed over several nodes. `oldestMs` and `retentionUsed` are the highest, null if unknown.
 * @param {ReportingNode[]} nodes
 */
export function groupTotals(nodes) {
  /** @type {Map<string, GroupTotal>} */
  const groups = new Map();
  for (const { snapshot } of nodes) {
    for (const [name, metrics] of Object.entries(snapshot.groups ?? {})) {
      const sum = groups.get(name) ?? { name, pending: 0, unacknowledged: 0, acknowledged: 0, redelivered: 0, dead: 0, workers: 0, oldestMs: null, retentionUsed: null };
      groups.set(name, sum);
      for (const field of GROUP_COUNTS) sum[field] += metrics[field];
      // By the clock of that node, which has published the message.
      if (metrics.oldest !== null) sum.oldestMs = Math.max(sum.oldestMs ?? 0, Date.parse(snapshot.at) - Date.parse(metrics.oldest));
      if (metrics.retention_used !== null) sum.retentionUsed = Math.max(sum.retentionUsed ?? 0, metrics.retention_used);
    }
  }
  return [...groups.values()].sort((a, b) => compareNames(a.name, b.name));
}

/**
 * Adds up the rows of an instance over several nodes.
 * @param {ReportingNode[]} nodes
 * @param {string} instance
 */
export function instanceTotals(nodes, instance) {
  /** @type {InstanceTotal} */
  const sum = {
    instance, rates: null, dropped: {}, published: 0, delivered: 0, forwarded: 0, received: 0, subscriptions: 0,
    deepest: null, backlogMessages: 0, backlogBytes: 0, backlogLimit: 0, storedBytes: null, storedSince: null, worst: null,
    activeAt: -Infinity, hasStorageProblem: false,
  };
  for (const node of nodes) {
    const row = node.snapshot.instances.find((row) => row.instance === instance);
    if (!row) continue;
    for (const name of RATES) sum[name] += row[name];
    for (const [reason, number] of Object.entries(row.dropped)) sum.dropped[reason] = (sum.dropped[reason] ?? 0) + number;
    sum.activeAt = Math.max(sum.activeAt, node.activeAt.get(instance) ?? -Infinity);
    sum.hasStorageProblem ||= Boolean(row.storage_problem);
    sum.subscriptions += row.subscriptions;
    sum.backlogMessages += row.backlog_messages;
    sum.backlogBytes += row.backlog_bytes;
    sum.backlogLimit += row.backlog_limit_messages;
    // Null for an instance in memory.
    if (typeof row.stored_bytes === 'number') sum.storedBytes = (sum.storedBytes ?? 0) + row.stored_bytes;
    if (row.stored_since) sum.storedSince = Math.min(sum.storedSince ?? Infinity, Date.parse(row.stored_since));
    const fill = row.fullest_queue_percent / 100;
    // The percentage is rounded, so equal ones are compared by messages.
    const deeper = sum.deepest && (fill - sum.deepest.fill || row.deepest_queue_messages - sum.deepest.messages) > 0;
    if (!sum.deepest || deeper) {
      sum.deepest = { fill, messages: row.deepest_queue_messages, limit: row.queue_limit_messages, node: node.name };
    }
    if (row.worst && (!sum.worst || row.worst.queue_messages > sum.worst.queue_messages)) {
      sum.worst = { ...row.worst, node: node.name };
    }
    const rates = node.rates.get(instance);
    if (!rates) continue;
    sum.rates ??= { published: 0, delivered: 0, forwarded: 0, received: 0, dropped: 0 };
    for (const name of Object.keys(sum.rates)) sum.rates[name] += rates[name];
  }
  return sum;
}

/**
 * The other zones, as the node that serves this page sees them.
 * @param {Mesh} mesh
 */
export function otherZones(mesh) {
  return mesh.viewerSnapshot()?.other_zones ?? [];
}
