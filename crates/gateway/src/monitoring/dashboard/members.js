// @ts-check
// The tables of running and of absent members.

import { linkTo } from './address.js';
import { createBadge } from './badge.js';
import { isConnected, whileConnected } from './connection.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, setWords, tableRow } from './dom.js';
import { bytes, clock, count, duration, list, rate } from './format.js';
import { isOverdue, remedy } from './lives.js';

/**
 * @import {Life} from './lives.js'
 * @import {Mesh, NodeView} from './mesh.js'
 * @typedef {{mesh: Mesh, node: NodeView}} Row
 */

/**
 * Symbol and label of each state.
 * @type {Record<string, [string, string]>}
 */
const STATES = {
  self: ['●', 'this node'],
  alive: ['●', 'alive'],
  silent: ['▲', 'silent'],
  suspect: ['▲', 'suspect'],
  down: ['✕', 'down'],
  stopping: ['–', 'stopping'],
  retiring: ['–', 'retiring'],
  unknown: ['?', 'unknown'],
};

const LABELS = ['State', 'Node', 'Up for', 'Published/s', 'Own CPU', 'Own memory', 'Version'];
const NUMBERS = ['Up for', 'Published/s', 'Own CPU', 'Own memory'];

/** In a larger mesh, links are not drawn, members with problems come first, and only links with problems are listed. */
export const MAX_DRAWN = 10;

/**
 * Names the carriers of a link; empty for a direct link.
 * @param {string[] | undefined} carriers
 */
export const carriedWords = (carriers) => (carriers?.length ? ` carried by ${list(carriers)}` : '');

export class Members {
  #rows = new Children(bodyOf('members-table'), createMember);
  #absent = new Children(bodyOf('absent-table'), createAbsent);

  /**
   * `troubled` has the names of the members with a problem, and `counted` how many are up.
   * @param {Mesh} mesh
   * @param {Set<string>} troubled
   * @param {{up: number, all: number} | null} counted
   */
  show(mesh, troubled, counted) {
    const isCrowded = mesh.list().length > MAX_DRAWN;
    const members = isCrowded ? [...mesh.list()].sort((a, b) => Number(troubled.has(b.name)) - Number(troubled.has(a.name))) : mesh.list();
    this.#rows.show(members.map((node) => ({ mesh, node })), ({ node }) => node.name);
    this.#absent.show(mesh.absent(), ({ node }) => node);
    setHidden(byId('absent'), mesh.absent().length === 0);
    const signed = mesh.list().every(({ snapshot }) => snapshot?.signed !== false) ? 'signed' : 'not signed';
    const up = counted === null ? 'It is not known yet how many are up' : `${count(counted.up)} of ${count(counted.all)} up, as seen by ${mesh.viewer ?? 'this node'}`;
    setText(byId('members-note'), whileConnected(`${up}. Messages are ${signed}.`));
  }
}

/** @param {Row} row */
function createMember({ node }) {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [state, name, uptime, published, cpu, memory, version] = cells;
  const badge = createBadge();
  state.append(badge.element);
  name.append(make('a', { href: linkTo('story', { host: node.name }) }, node.name));
  setAttribute(element, 'data-node', node.name);
  return {
    element,
    /** @param {Row} row */
    update({ mesh, node }) {
      const isUp = mesh.isUp(node);
      const isSilent = node.snapshot !== null && mesh.isSilent(node);
      const reported = isUp && isSilent && node.state === 'alive' ? 'silent' : mesh.parting(node) ?? node.state;
      const shown = isConnected() ? reported : 'unknown';
      setAttribute(element, 'data-state', shown);
      const changed = mesh.parting(node) ? mesh.lives.get(node.name)?.since : node.sawChange && node.since;
      const since = changed && isConnected() ? ` since ${clock(changed)}` : '';
      badge.update(shown, STATES[shown] ?? ['?', shown], carriedWords(mesh.lives.get(node.name)?.carried_by) || since);
      const { snapshot } = node;
      const isFresh = snapshot !== null && isUp && !isSilent && isConnected();
      let sum = null;
      for (const rates of node.rates.values()) if (rates) sum = (sum ?? 0) + rates.published;
      setText(uptime, isFresh ? duration(snapshot.uptime_ms) : '–');
      setText(published, isFresh && sum !== null ? rate(sum) : '–');
      setText(cpu, isFresh && node.cpu !== null ? `${(node.cpu * 100).toFixed(1)} %` : '–');
      setText(memory, isFresh && snapshot.process?.resident_bytes ? bytes(snapshot.process.resident_bytes) : '–');
      const status = snapshot ?? mesh.viewerNode()?.knownMembers.get(node.name);
      setText(version, status?.version ?? '–');
    },
  };
}

/** @param {Life} life */
function createAbsent({ node }) {
  const { element, cells } = tableRow(['State', 'Node', 'Expected back']);
  const [state, name, back] = cells;
  name.append(make('a', { href: linkTo('story', { host: node }) }, node));
  const badge = createBadge();
  state.append(badge.element);
  return {
    element,
    /** @param {Life} life */
    update(life) {
      // The state of a member with the same colour, the symbol, and the words.
      let [colour, symbol, words] = ['unknown', '–', `by ${clock(life.back_by)}`];
      if (life.ephemeral) words = 'no: it is ephemeral';
      else if (life.state === 'down') [colour, symbol, words] = ['down', '✕', `unknown: ${remedy(life)}`];
      else if (isOverdue(life, Date.now())) [colour, symbol, words] = ['suspect', '▲', `overdue since ${clock(life.back_by)}: ${remedy(life)}`];
      setAttribute(element, 'data-absent', life.node);
      badge.update(colour, [symbol, life.state], life.since ? ` since ${clock(life.since)}` : '');
      setWords(back, words);
    },
  };
}
