// @ts-check
// The ten instances: rates, totals, drops by reason, buffers and backlogs; of one node or of the whole mesh.

import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { bytes, clock, count, plural, rate } from './format.js';
import { CHARTED, RATES, instanceTotals, totalDropped } from './mesh.js';
import { Plot } from './plot.js';
import { LENGTH } from './series.js';

/**
 * @import {InstanceTotal, Mesh, NodeView} from './mesh.js'
 * @typedef {{mesh: Mesh, nodes: NodeView[], sum: InstanceTotal}} Row
 */

const LABELS = ['Instance', '5 minutes', 'Published/s', 'Delivered/s', 'Received/s', 'Forwarded/s', 'Dropped, by reason', 'Fullest buffer', 'Backlog', 'On disk', 'Worst subscriber'];
const NUMBERS = ['Published/s', 'Delivered/s', 'Received/s', 'Forwarded/s', 'Backlog', 'On disk'];
/** An instance without a message for this long is folded, unless something is or was wrong with it. */
const IDLE_MS = 5 * 60_000;

export class Instances {
  /** @type {string | null} */
  #chosen = null;
  #showsIdle = false;
  /** State of the charts. They are redrawn when it changes. */
  #drawn = '';
  #isDrawing = false;
  /** @type {Children<Row>} */
  #rows;
  #chart = new Plot();
  #redraw;

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.#redraw = redraw;
    byId('chart').append(this.#chart.element);
    this.#rows = new Children(bodyOf('instances-table'), (row) => this.#createRow(row.sum.instance));
    byId('instances-idle').addEventListener('click', () => {
      this.#showsIdle = !this.#showsIdle;
      this.#redraw();
    });
  }

  /**
   * @param {Mesh} mesh
   * @param {string | null} scope
   */
  show(mesh, scope) {
    // Values change once a second.
    const drawn = `${Math.floor(Date.now() / 1000)} ${scope} ${this.#chosen} ${this.#showsIdle}`;
    this.#isDrawing = drawn !== this.#drawn;
    this.#drawn = drawn;
    const nodes = mesh.scope(scope);
    const names = (mesh.viewerSnapshot() ?? nodes[0]?.snapshot)?.instances.map((row) => row.instance) ?? [];
    const rows = names.map((instance) => ({ mesh, nodes, sum: instanceTotals(nodes, instance) }));
    const idle = rows.filter(({ sum }) => isIdle(sum) && sum.instance !== this.#chosen);
    this.#rows.show(this.#showsIdle ? rows : rows.filter((row) => !idle.includes(row)), ({ sum }) => sum.instance);
    this.#showIdleButton(idle.map(({ sum }) => sum.instance));
    const of = scope ?? 'the whole mesh';
    setText(byId('instances-note'), nodes.length === 0 ? `No data from ${of} at the moment.` : 'Below each rate is the total since the nodes started. Select an instance to see its chart.');
    setText(byId('chart-title'), `${this.#chosen ?? 'All instances'}, ${of}`);
    for (const name of CHARTED) {
      let sum = null;
      for (const node of nodes) {
        for (const [of, rates] of node.rates) if (rates && (this.#chosen === null || of === this.#chosen)) sum = (sum ?? 0) + rates[name];
      }
      setText(byId(`chart-${name}`), sum === null ? '–' : rate(sum));
    }
    if (this.#isDrawing) this.#chart.draw(drawingOf(mesh, nodes, this.#chosen, ['published', 'delivered']));
  }

  /** @param {string[]} idle */
  #showIdleButton(idle) {
    const button = byId('instances-idle');
    setHidden(button, idle.length === 0);
    setAttribute(button, 'aria-expanded', this.#showsIdle ? 'true' : 'false');
    setText(button, this.#showsIdle ? 'Fold idle instances' : `Show ${plural(idle.length, 'idle instance')}: ${idle.join(', ')}`);
  }

  /** @param {string} instance */
  #choose(instance) {
    this.#chosen = this.#chosen === instance ? null : instance;
    this.#redraw();
  }

  /** @param {string} instance */
  #createRow(instance) {
    const { element, cells } = tableRow(LABELS, NUMBERS);
    const [name, spark] = cells;
    const [dropped, queue, backlog, onDisk, worst] = cells.slice(6);
    setAttribute(element, 'data-instance', instance);
    const button = make('button', { type: 'button', class: 'choose' }, instance);
    button.addEventListener('click', () => this.#choose(instance));
    name.append(button);
    const plot = new Plot();
    spark.append(plot.element);
    const metrics = cells.slice(2, 6).map((cell) => {
      const [now, total] = [make('span', { class: 'rate' }), make('span', { class: 'total' })];
      cell.append(now, total);
      return [now, total];
    });
    const reasons = new Children(dropped, createReason);
    const meter = make('meter', { min: 0, max: 1, low: 0.5, high: 0.9, optimum: 0 });
    const waiting = make('span');
    queue.append(meter, waiting);
    const [kept, keptBytes] = [make('span', { class: 'rate' }), make('span', { class: 'total' })];
    backlog.append(kept, keptBytes);
    return {
      element,
      /** @param {Row} row */
      update: ({ mesh, nodes, sum }) => {
        const isChosen = this.#chosen === instance;
        setAttribute(element, 'aria-selected', isChosen ? 'true' : 'false');
        setAttribute(button, 'aria-pressed', isChosen ? 'true' : 'false');
        for (const [index, metric] of RATES.entries()) {
          setText(metrics[index][0], sum.rates ? rate(sum.rates[metric]) : '–');
          setText(metrics[index][1], count(sum[metric]));
        }
        const counted = Object.entries(sum.dropped).filter(([, number]) => number > 0);
        reasons.show(counted.length > 0 ? counted : [[null, 0]], ([reason]) => reason);
        setAttribute(dropped, 'data-quiet', counted.length === 0);
        setAttribute(queue, 'data-quiet', !sum.deepest?.messages);
        setAttribute(meter, 'value', (sum.deepest?.fill ?? 0).toFixed(3));
        setAttribute(meter, 'aria-label', `fullest buffer of ${instance}`);
        setText(waiting, sum.deepest ? `${count(sum.deepest.messages)} of ${count(sum.deepest.limit)}${sum.deepest.messages > 0 ? ` on ${sum.deepest.node}` : ''}` : '–');
        setText(kept, count(sum.backlogMessages));
        setText(keptBytes, bytes(sum.backlogBytes));
        setAttribute(backlog, 'title', `at most ${count(sum.backlogLimit)} messages`);
        setText(onDisk, sum.storedBytes === null ? '–' : bytes(sum.storedBytes));
        setAttribute(onDisk, 'data-quiet', sum.storedBytes === null);
        setAttribute(onDisk, 'title', sum.storedSince === null ? null : `messages since ${clock(sum.storedSince)}`);
        const of = sum.worst;
        setText(worst, of ? `${of.patterns.join(' ')} on ${of.node}: ${count(of.queue_messages)} waiting` : 'none');
        setAttribute(worst, 'data-quiet', of === null);
        if (this.#isDrawing) plot.draw(drawingOf(mesh, nodes, instance, ['published']));
      },
    };
  }
}

/** @param {InstanceTotal} sum */
function isIdle(sum) {
  return performance.now() - sum.activeAt > IDLE_MS && totalDropped(sum) === 0 && !sum.deepest?.messages && !sum.hasStorageProblem;
}

function createReason() {
  const element = make('span', { class: 'reason' });
  return {
    element,
    /** @param {[string | null, number]} dropped */
    update([reason, number]) {
      setText(element, reason === null ? 'none' : `${reason} ${count(number)}`);
      setAttribute(element, 'data-quiet', reason === null);
    },
  };
}

/**
 * The rates of the last five minutes. Seconds with dropped messages are marked.
 * @param {Mesh} mesh
 * @param {NodeView[]} nodes
 * @param {string | null} instance
 * @param {string[]} names
 */
function drawingOf(mesh, nodes, instance, names) {
  const until = Date.now();
  const since = until - LENGTH * 1000;
  /** @param {string} name */
  const pointsOf = (name) => Array.from(mesh.history(nodes, instance, name), (value, second) => ({ at: since + second * 1000, value: Number.isNaN(value) ? null : value }));
  const marks = pointsOf('dropped').flatMap(({ at, value }) => (value ? [{ at, words: `${rate(value)} dropped` }] : []));
  return { since, until, unit: 'a second', marks, curves: names.map((name) => ({ name, colour: name, points: pointsOf(name) })) };
}
