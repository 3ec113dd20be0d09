// @ts-check
// The table of the other zones.

import { createBadge } from './badge.js';
import { Children, bodyOf, byId, setText, tableRow } from './dom.js';
import { count, duration, roundTrip } from './format.js';
import { otherZones } from './mesh.js';

/**
 * For each state of a zone: the state of a member with the same colour, and the symbol.
 * @type {Record<string, [string, string]>}
 */
const STATES = { up: ['alive', '●'], connecting: ['suspect', '▲'], unreachable: ['down', '✕'], stopped: ['unknown', '–'] };

export class Zones {
  #rows = new Children(bodyOf('zones-table'), createZone);

  /** @param {import('./mesh.js').Mesh} mesh */
  show(mesh) {
    const zones = otherZones(mesh);
    byId('zones').hidden = zones.length === 0;
    setText(byId('zones-title'), `Other zones, seen from ${mesh.viewerSnapshot()?.zone ?? 'here'}`);
    this.#rows.show(zones, ({ zone }) => zone);
  }
}

function createZone() {
  const { element, cells } = tableRow(['State', 'Zone', 'Nodes up', 'Relays', 'Round trip', 'Problem'], ['Nodes up', 'Round trip']);
  const [state, name, nodes, relays, trip, problem] = cells;
  const badge = createBadge();
  state.append(badge.element);
  return {
    element,
    /** @param {import('./snapshots.js').Zone} zone */
    update(zone) {
      const [colour, symbol] = (zone.never_reached ? null : STATES[zone.state]) ?? ['unknown', '?'];
      badge.update(colour, [symbol, zone.state], zone.away_ms > 0 ? ` for ${duration(zone.away_ms)}` : '');
      setText(name, zone.zone);
      setText(nodes, `${count(zone.nodes_up)} of ${count(zone.nodes)}`);
      setText(relays, [zone.relay, zone.remote_relay].filter(Boolean).join(' – '));
      setText(trip, zone.state === 'up' ? roundTrip(zone.round_trip_us) : '–');
      setText(problem, zone.problem);
    },
  };
}
