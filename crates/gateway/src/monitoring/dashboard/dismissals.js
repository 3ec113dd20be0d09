// @ts-check
// The dead letters that the user has dismissed. Only this browser remembers them, and no longer reports them.

import { readStorage, writeStorage } from './dom.js';

/**
 * The `ids` of the dismissed letters of a group, and by node `[epoch, number]`: how many letters the node had counted in that epoch.
 * @typedef {{ids: string[], counts: Record<string, [number, number]>}} Dismissed
 */

/** Number of dismissed letters of a group whose ids are remembered. */
const MAX_REMEMBERED = 1000;
/** Followed by the name of the group. */
const KEY = 'bellwether.dead_letters.';

export class Dismissals {
  /** @type {Map<string, Dismissed>} */
  #byGroup = new Map();

  /** @param {() => void} onChange called when another window of this browser has dismissed letters */
  constructor(onChange) {
    addEventListener('storage', () => {
      this.#byGroup.clear();
      onChange();
    });
  }

  /**
   * @param {string} group
   * @param {Dismissed} further
   */
  add(group, { ids, counts }) {
    const dismissed = this.of(group);
    dismissed.ids = [...dismissed.ids, ...ids].slice(-MAX_REMEMBERED);
    Object.assign(dismissed.counts, counts);
    writeStorage('localStorage', KEY + group, JSON.stringify(dismissed));
  }

  /**
   * The number of open letters that are not dismissed, for each group in which some are dismissed.
   * @param {import('./mesh.js').ReportingNode[]} nodes
   */
  leftOver(nodes) {
    /** @type {Map<string, number>} */
    const left = new Map();
    const withDismissed = new Set();
    for (const { name, snapshot } of nodes) {
      for (const [group, { dead, dead_open: open = 0 }] of Object.entries(snapshot.groups ?? {})) {
        const [epoch, counted] = this.of(group).counts[name] ?? [];
        // A node counts from its start on, so after a restart its open letters are reported again.
        const hasDismissed = epoch === snapshot.epoch;
        if (hasDismissed) withDismissed.add(group);
        left.set(group, (left.get(group) ?? 0) + (hasDismissed ? Math.min(open, Math.max(dead - counted, 0)) : open));
      }
    }
    return new Map([...left].filter(([group]) => withDismissed.has(group)));
  }

  /** @param {string} group */
  of(group) {
    let dismissed = this.#byGroup.get(group);
    if (!dismissed) {
      dismissed = { ids: [], counts: {} };
      try {
        Object.assign(dismissed, JSON.parse(readStorage('localStorage', KEY + group) ?? '{}'));
      } catch {
        // Damaged: all letters are reported again.
      }
      this.#byGroup.set(group, dismissed);
    }
    return dismissed;
  }
}
