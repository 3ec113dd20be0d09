// @ts-check
// The work groups: messages that wait, that workers have, and how close they are to deletion; of one node or the mesh.

import { hasClosedInstances, mayReceive } from './account.js';
import { whileConnected } from './connection.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { count, duration, plural } from './format.js';
import { Loader } from './loader.js';
import { groupTotals } from './mesh.js';

/** @import {GroupTotal, Mesh} from './mesh.js' */

const LABELS = ['Group', 'Pending', 'Unanswered', 'Done', 'Repeated', 'Dead letters', 'Oldest', 'Retention used', 'Workers'];
const NUMBERS = LABELS.slice(1);

export class Groups {
  /** @type {Children<GroupTotal>} */
  #rows;
  /** @type {Loader<{group: string, instance: string}[]>} */
  #definitions;
  /** @type {string[]} */
  #names = [];

  /**
   * Calls `onDeadLetters` with the name of a group to list its dead letters.
   * @param {(group: string) => void} onDeadLetters
   * @param {() => void} invalidate
   */
  constructor(onDeadLetters, invalidate) {
    this.#rows = new Children(bodyOf('groups-table'), (group) => createGroup(group, onDeadLetters, () => this.#mayList(group.name)));
    this.#definitions = new Loader('work groups', 'v1/groups', invalidate);
  }

  /** Snapshots lack the instance of a group. It matters only to a user who may not receive all, and asking for it costs all nodes. */
  load() {
    if (hasClosedInstances() && this.#names.some((name) => this.#instanceOf(name) === undefined)) this.#definitions.load();
  }

  /** @param {string} name */
  #instanceOf(name) {
    return this.#definitions.data?.find(({ group }) => group === name)?.instance;
  }

  /**
   * Whether the user may read the dead letters of a group.
   * @param {string} name
   */
  #mayList(name) {
    return mayReceive(this.#instanceOf(name));
  }

  /**
   * Returns whether any group has work.
   * @param {Mesh} mesh
   * @param {string | null} scope
   */
  show(mesh, scope) {
    const nodes = mesh.scope(scope);
    const groups = groupTotals(nodes);
    const hasNew = groups.some(({ name }) => !this.#names.includes(name));
    this.#names = groups.map(({ name }) => name);
    if (hasNew) this.load();
    this.#rows.show(groups, ({ name }) => name);
    setHidden(byId('groups-table'), groups.length === 0);
    const of = scope ?? 'the whole mesh';
    const words = `${plural(groups.length, 'group')}. Pending and done are messages published on ${of}.`;
    const none = nodes.length === 0 ? `No data from ${of} at the moment.` : 'There are no work groups.';
    setText(byId('groups-note'), whileConnected(groups.length === 0 ? none : words));
    return groups.some((group) => group.pending + group.unacknowledged > 0);
  }
}

/**
 * @param {GroupTotal} group
 * @param {(group: string) => void} onDeadLetters
 * @param {() => boolean} mayList
 */
function createGroup({ name: key }, onDeadLetters, mayList) {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [name, pending, unanswered, done, repeated, dead, oldest, retention, workers] = cells;
  setAttribute(element, 'data-group', key);
  const letters = make('button', { type: 'button', class: 'choose', title: 'List the dead letters' });
  letters.addEventListener('click', () => onDeadLetters(key));
  const number = make('span');
  return {
    element,
    /** @param {GroupTotal} group */
    update(group) {
      setText(name, group.name);
      setText(pending, count(group.pending));
      setText(unanswered, count(group.unacknowledged));
      setText(done, count(group.acknowledged));
      setText(repeated, count(group.redelivered));
      const shown = mayList() ? letters : number;
      if (dead.firstChild !== shown) dead.replaceChildren(shown);
      setText(shown, count(group.dead));
      setText(oldest, group.oldestMs === null ? '–' : duration(group.oldestMs));
      setText(retention, group.retentionUsed === null ? '–' : `${Math.round(group.retentionUsed * 100)} %`);
      setText(workers, count(group.workers));
    },
  };
}
