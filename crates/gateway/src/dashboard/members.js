// The tables of running and of absent members.

import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { bytes, clock, count, duration, list, rate } from './format.js';
import { isOverdue, remedy } from './lives.js';

/** Symbol and label of each state. */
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
export const SEVERITIES = {
  critical: ['■', 'critical'],
  error: ['◆', 'error'],
  warning: ['▲', 'warning'],
  info: ['●', 'info'],
};

const LABELS = ['State', 'Node', 'Tags', 'Host CPU', 'Host memory', 'Up for', 'Published/s', 'Own CPU', 'Own memory', 'Version'];
const NUMBERS = ['Host CPU', 'Host memory', 'Up for', 'Published/s', 'Own CPU', 'Own memory'];

/** In a larger mesh, links are not drawn, members with problems come first, and only links with problems are listed. */
export const MAX_DRAWN = 10;

/** Tags as `dc=fra1 role=web`. */
export const tagsText = (tags = {}) => Object.entries(tags).map(([name, value]) => `${name}=${value}`).join(' ');

/** Names the carriers of a link; empty for a direct link. */
export const carriedWords = (carriers) => (carriers?.length ? ` carried by ${list(carriers)}` : '');

const percent = (number) => (Number.isFinite(number) ? `${Math.round(number)} %` : '–');

export class Members {
  #rows;
  #absent;

  constructor(onChoose) {
    this.#rows = new Children(bodyOf('members-table'), (item) => createMember(item, onChoose));
    this.#absent = new Children(bodyOf('absent-table'), (life) => createAbsent(life, onChoose));
  }

  /** `hosts` has the tags and the load of each host, `troubled` the names of the members with a problem, and `counted` how many are up. */
  show(mesh, chosen, hosts, troubled, counted) {
    const isCrowded = mesh.list().length > MAX_DRAWN;
    const members = isCrowded ? mesh.list().toSorted((a, b) => Number(troubled.has(b.name)) - Number(troubled.has(a.name))) : mesh.list();
    const host = ({ name }) => (Object.hasOwn(hosts, name) ? hosts[name] : undefined);
    this.#rows.show(members.map((node) => ({ mesh, node, host: host(node), isChosen: node.name === chosen })), ({ node }) => `member ${node.name}`);
    this.#absent.show(mesh.absent(), ({ node }) => node);
    setHidden(byId('absent'), mesh.absent().length === 0);
    setText(byId('members-note'), counted === undefined ? '' : `${count(counted.up)} of ${count(counted.all)} up, as seen by ${mesh.viewer ?? 'this node'}. Select one to see its story.`);
  }
}

function createMember({ node }, onChoose) {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [state, name, tags, hostCpu, hostMemory, uptime, published, cpu, memory, version] = cells;
  const badge = createBadge();
  state.append(badge.element);
  const button = make('button', { type: 'button', class: 'choose' });
  name.append(button);
  setAttribute(element, 'data-node', node.name);
  button.addEventListener('click', () => onChoose(node.name));
  return {
    element,
    update({ mesh, node, host, isChosen }) {
      const isUp = mesh.isUp(node);
      const isSilent = node.snapshot !== null && mesh.isSilent(node);
      const shown = isUp && isSilent && node.state === 'alive' ? 'silent' : mesh.parting(node) ?? node.state;
      setAttribute(element, 'data-state', shown);
      setAttribute(element, 'aria-selected', isChosen ? 'true' : 'false');
      const changed = mesh.parting(node) ? mesh.lives.get(node.name)?.since : node.sawChange && node.since;
      const since = changed ? ` since ${clock(changed)}` : '';
      badge.update(shown, STATES[shown] ?? ['?', shown], carriedWords(mesh.lives.get(node.name)?.carried_by) || since);
      setText(button, node.name);
      setAttribute(button, 'aria-pressed', isChosen ? 'true' : 'false');
      const { snapshot } = node;
      const isFresh = snapshot !== null && isUp && !isSilent;
      let sum = null;
      for (const rates of node.rates.values()) if (rates) sum = (sum ?? 0) + rates.published;
      setText(tags, tagsText(host?.tags));
      setText(hostCpu, percent(host?.cpu_percent));
      setText(hostMemory, percent(host?.memory_percent));
      setText(uptime, isFresh ? duration(snapshot.uptime_ms) : '–');
      setText(published, isFresh && sum !== null ? rate(sum) : '–');
      setText(cpu, isFresh && node.cpu !== null ? `${(node.cpu * 100).toFixed(1)} %` : '–');
      setText(memory, isFresh && snapshot.process?.resident_bytes ? bytes(snapshot.process.resident_bytes) : '–');
      const status = snapshot ?? mesh.viewerNode()?.knownMembers.get(node.name);
      setText(version, status?.version ?? '–');
    },
  };
}

function createAbsent({ node }, onChoose) {
  const { element, cells } = tableRow(['State', 'Node', 'Expected back']);
  const [state, name, back] = cells;
  const button = make('button', { type: 'button', class: 'choose' }, node);
  button.addEventListener('click', () => onChoose(node));
  name.append(button);
  const badge = createBadge();
  state.append(badge.element);
  return {
    element,
    update(life) {
      // The state of a member with the same colour, the symbol, and the words.
      let [colour, symbol, words] = ['unknown', '–', `by ${clock(life.back_by)}`];
      if (life.ephemeral) words = 'no: it is ephemeral';
      else if (life.state === 'down') [colour, symbol, words] = ['down', '✕', `unknown: ${remedy(life)}`];
      else if (isOverdue(life, Date.now())) [colour, symbol, words] = ['suspect', '▲', `overdue since ${clock(life.back_by)}: ${remedy(life)}`];
      setAttribute(element, 'data-absent', life.node);
      badge.update(colour, [symbol, life.state], life.since ? ` since ${clock(life.since)}` : '');
      setText(back, words);
    },
  };
}

/** Shows a state by symbol, label and colour. */
export function createBadge() {
  const shape = make('i', { 'aria-hidden': 'true' });
  const word = make('span');
  const rest = make('small');
  const element = make('span', { class: 'badge' }, shape, word, rest);
  return {
    element,
    update(state, [glyph, text], since = '') {
      setAttribute(element, 'data-state', state);
      setText(shape, glyph);
      setText(word, text);
      setText(rest, since);
    },
  };
}
