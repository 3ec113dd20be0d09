// @ts-check
// The work groups: messages that wait, that workers have, and how close they are to deletion; of one node or the mesh.

import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { count, duration, plural } from './format.js';
import { groupTotals } from './mesh.js';

/** @import {GroupTotal, Mesh} from './mesh.js' */

const LABELS = ['Group', 'Pending', 'Unanswered', 'Done', 'Repeated', 'Dead letters', 'Oldest', 'Retention used', 'Workers'];
const NUMBERS = LABELS.slice(1);

export class Groups {
  /** @type {Children<GroupTotal>} */
  #rows;

  /**
   * Calls `onDeadLetters` with the name of a group to list its dead letters.
   * @param {(group: string) => void} onDeadLetters
   */
  constructor(onDeadLetters) {
    this.#rows = new Children(bodyOf('groups-table'), (group) => createGroup(group, onDeadLetters));
  }

  /**
   * Returns whether any group has work.
   * @param {Mesh} mesh
   * @param {string | null} scope
   */
  show(mesh, scope) {
    const groups = groupTotals(mesh.scope(scope));
    this.#rows.show(groups, ({ name }) => name);
    setHidden(byId('groups-table'), groups.length === 0);
    const of = scope ?? 'the whole mesh';
    const words = `${plural(groups.length, 'group')}. Pending and done are messages published on ${of}.`;
    setText(byId('groups-note'), groups.length === 0 ? 'There are no work groups.' : words);
    return groups.some((group) => group.pending + group.unacknowledged > 0);
  }
}

/**
 * @param {GroupTotal} group
 * @param {(group: string) => void} onDeadLetters
 */
function createGroup({ name: key }, onDeadLetters) {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [name, pending, unanswered, done, repeated, dead, oldest, retention, workers] = cells;
  setAttribute(element, 'data-group', key);
  const letters = make('button', { type: 'button', class: 'choose', title: 'List the dead letters' });
  letters.addEventListener('click', () => onDeadLetters(key));
  dead.append(letters);
  return {
    element,
    /** @param {GroupTotal} group */
    update(group) {
      setText(name, group.name);
      setText(pending, count(group.pending));
      setText(unanswered, count(group.unacknowledged));
      setText(done, count(group.acknowledged));
      setText(repeated, count(group.redelivered));
      setText(letters, count(group.dead));
      setText(oldest, group.oldestMs === null ? '–' : duration(group.oldestMs));
      setText(retention, group.retentionUsed === null ? '–' : `${Math.round(group.retentionUsed * 100)} %`);
      setText(workers, count(group.workers));
    },
  };
}
