// @ts-check
// The table of the links of one member, with their lanes and the epochs of its peers.

import { createBadge } from './badge.js';
import { whileConnected } from './connection.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { bytes, clock, count, plural, roundTrip } from './format.js';
import { MAX_DRAWN, carriedWords } from './members.js';

/**
 * @import {LaneRates, Mesh, NodeView} from './mesh.js'
 * @import {Lane} from './snapshots.js'
 */

/** @type {Record<string, [string, string]>} */
const EDGES = { up: ['●', 'linked'], 'one-way': ['▲', 'one way'], broken: ['✕', 'not linked'], unknown: ['?', 'unknown'] };

export class Links {
  #rows = new Children(bodyOf('links-table'), createLink);

  /**
   * @param {Mesh} mesh
   * @param {string | null} chosen
   */
  show(mesh, chosen) {
    const members = mesh.list();
    const isCrowded = members.length > MAX_DRAWN;
    const from = chosen === null ? mesh.viewerNode() : mesh.nodes.get(chosen);
    let others = from ? members.filter((node) => node !== from) : [];
    let words = from ? `Of ${from.name}, in epoch ${from.snapshot?.epoch ?? '–'}` : '';
    if (from && isCrowded && chosen === null) {
      others = others.filter((other) => mesh.isUp(other) && mesh.link(from, other).state !== 'up');
      words += `: ${others.length === 0 ? 'all running members are linked' : 'only those with a problem'}. Select a node to see all of its links.`;
    }
    setAttribute(byId('links-split'), 'data-crowded', isCrowded);
    setText(byId('links-note'), whileConnected(words));
    setHidden(byId('links-table'), others.length === 0);
    this.#rows.show(from ? others.map((other) => ({ mesh, from, other })) : [], ({ other }) => other.name);
  }
}

function createLink() {
  const { element, cells } = tableRow(['Link', 'State', 'Epoch', 'Round trip', 'Lanes'], ['Epoch', 'Round trip']);
  const [name, state, epoch, trip, lanes] = cells;
  const badge = createBadge();
  state.append(badge.element);
  const list = new Children(lanes, createLane);
  return {
    element,
    /** @param {{mesh: Mesh, from: NodeView, other: NodeView}} ends */
    update({ mesh, from, other }) {
      const link = mesh.link(from, other);
      setText(name, other.name);
      const [, carriers] = Object.entries(from.snapshot?.carried ?? {}).find(([peer]) => peer === other.name) ?? [];
      badge.update(link.state, EDGES[link.state], carriedWords(carriers));
      setAttribute(element, 'data-peer', other.name);
      setAttribute(element, 'data-edge', link.state);
      const status = other.snapshot ?? from.knownMembers.get(other.name);
      setText(epoch, status?.epoch ?? '–');
      setAttribute(epoch, 'title', status ? `started at ${clock(status.epoch)}` : null);
      const isUp = mesh.isUp(from) && mesh.isUp(other) && !mesh.isSilent(from);
      const own = isUp ? from.snapshot?.links.find(({ peer }) => peer === other.name) : undefined;
      setText(trip, own ? roundTrip(own.round_trip_us) : '–');
      const rows = (own?.lanes ?? []).map((lane) => ({ ...lane, rates: from.lanes.get(`${other.name} ${lane.lane}`) }));
      list.show(rows, ({ lane }) => lane);
    },
  };
}

function createLane() {
  const element = make('span', { class: 'lane' });
  return {
    element,
    /** @param {Lane & {rates?: LaneRates}} lane */
    update({ rates, ...lane }) {
      const flow = rates ? ` ${bytes(rates.sent)} out, ${bytes(rates.received)} in` : '';
      setText(element, `${lane.lane}${flow}, ${count(lane.lost_packets)} lost`);
      setAttribute(element, 'title', `window ${bytes(lane.congestion_window_bytes)}, largest packet ${plural(lane.mtu_bytes, 'byte')}`);
    },
  };
}
