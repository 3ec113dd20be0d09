// @ts-check
// The hosts of the overview, each with its state and its use of processors, memory and its fullest disk.

import { linkTo } from './address.js';
import { createBadge } from './badge.js';
import { Children, bodyOf, byId, inputById, make, selectById, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { levelOf, worstOf } from './findings.js';
import { compareNames, count, plural, tagsText } from './format.js';
import { Loader } from './loader.js';

/**
 * @import {Finding} from './findings.js'
 * @typedef {{tags: Record<string, string>, cpu_percent: number | null, memory_percent: number | null,
 *   disk_percent?: number | null, disk_mount?: string | null}} Figures
 * @typedef {{name: string, state: string, problems: Finding[], tags: string, mount: string, used: (number | null)[]}} Row
 */

/** The columns of `Row.used`. */
const USED = ['CPU', 'Memory', 'Fullest disk'];
/** Further hosts are shown on demand. */
const MAX_LISTED = 12;
const RANKS = ['bad', 'warn', undefined];
/** From this use on, a disk is full, also if it has no alert. */
const FULL_PERCENT = 95;

export class Hosts {
  /** @type {Loader<{hosts: Record<string, Figures>}>} */
  #figures;
  #showsAll = false;
  #rows = new Children(bodyOf('hosts-table'), createHost);

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.#figures = new Loader('the figures', 'v1/hosts', redraw);
    for (const id of ['hosts-filter', 'hosts-order']) byId(id).addEventListener('input', redraw);
    byId('hosts-all').addEventListener('click', () => {
      this.#showsAll = !this.#showsAll;
      redraw();
    });
  }

  load() {
    return this.#figures.load();
  }

  /**
   * @param {import('./mesh.js').Mesh} mesh
   * @param {Finding[]} problems
   */
  show(mesh, problems) {
    const { data, error } = this.#figures;
    const byHost = new Map(Object.entries(error === null ? data?.hosts ?? {} : {}));
    const names = new Set([...mesh.nodes.keys(), ...mesh.lives.keys(), ...byHost.keys()]);
    const rows = [...names].map((name) => {
      const figures = byHost.get(name);
      return {
        name,
        state: mesh.lives.get(name)?.state ?? 'unknown',
        problems: problems.filter(({ nodes }) => nodes.includes(name)),
        tags: tagsText(figures?.tags),
        mount: figures?.disk_mount ?? '',
        used: [figures?.cpu_percent ?? null, figures?.memory_percent ?? null, figures?.disk_percent ?? null],
      };
    });
    const filter = inputById('hosts-filter').value.trim().toLowerCase();
    const column = USED.indexOf(selectById('hosts-order').value);
    /** @param {Row} row */
    const rank = (row) => (column < 0 ? RANKS.indexOf(worstOf(row.problems)) : -(row.used[column] ?? -1));
    const wanted = rows.filter(({ name, tags }) => `${name} ${tags}`.toLowerCase().includes(filter)).sort((a, b) => rank(a) - rank(b) || compareNames(a.name, b.name));
    this.#rows.show(this.#showsAll ? wanted : wanted.slice(0, MAX_LISTED), ({ name }) => name);
    setHidden(byId('hosts-tools'), rows.length <= MAX_LISTED && filter === '');
    setHidden(byId('hosts-all'), wanted.length <= MAX_LISTED);
    setText(byId('hosts-all'), this.#showsAll ? 'Show fewer' : `Show all ${count(wanted.length)} hosts`);
    setText(byId('hosts-note'), this.#figures.note(filter !== '' && wanted.length === 0 ? 'No host matches.' : 'Select one to see its story.'));
  }
}

/** @param {Row} row */
function createHost({ name }) {
  const { element, cells: [stateCell, nameCell, ...usedCells] } = tableRow(['State', 'Host', ...USED]);
  const [badge, tagsNote] = [createBadge(), make('small', { class: 'total' })];
  setAttribute(element, 'data-node', name);
  stateCell.append(badge.element);
  nameCell.append(make('a', { href: linkTo('story', { host: name }) }, name), tagsNote);
  const gauges = usedCells.map((cell) => ({ words: cell.appendChild(make('span')), bar: cell.appendChild(make('i', { class: 'bar' })) }));
  const mountNote = make('small', { class: 'muted' });
  gauges[2].words.after(' ', mountNote);
  return {
    element,
    /** @param {Row} row */
    update({ state, problems, tags, mount, used }) {
      const level = worstOf(problems);
      // A finding may stand for the problems of many hosts.
      const own = problems.flatMap((finding) => finding.causes).map((cause) => cause.filter(({ nodes }) => nodes.includes(name))).filter(([first]) => first);
      const subjects = ['cpu', 'memory', `disk:${mount}`].map((resource) => `${name}:${resource}`);
      if (state !== 'alive') badge.update(level ? 'down' : 'unknown', [level ? '✕' : '–', state]);
      else if (level) badge.update(level === 'bad' ? 'error' : 'warning', [level === 'bad' ? '◆' : '▲', plural(own.length, 'problem')]);
      else badge.update('up', ['●', 'up']);
      setAttribute(element, 'data-level', level ?? 'good');
      setAttribute(stateCell, 'title', own.map(([{ words }]) => words).join('\n'));
      setText(tagsNote, tags);
      setText(mountNote, mount);
      used.forEach((percent, index) => {
        const { words, bar } = gauges[index];
        setText(words, percent === null ? '–' : `${Math.round(percent)} %`);
        setHidden(bar, percent === null);
        const isFull = index === 2 && (percent ?? 0) >= FULL_PERCENT;
        setAttribute(bar, 'data-level', isFull ? 'bad' : levelOf(own.flat().filter(({ kind, subject }) => kind.startsWith('resource_') && subject === subjects[index])));
        bar.style.setProperty('--used', `${percent ?? 0}%`);
      });
    },
  };
}
