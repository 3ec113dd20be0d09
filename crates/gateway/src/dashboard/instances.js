// The ten instances: rates, totals, drops by reason, buffers and backlogs; of one node or of the whole mesh.

import { Canvas, drawChart, drawSpark } from './chart.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { bytes, clock, count, plural, rate } from './format.js';
import { instanceTotals, totalDropped } from './mesh.js';
import { LENGTH } from './series.js';

const LABELS = ['Instance', '5 minutes', 'Published/s', 'Delivered/s', 'Received/s', 'Forwarded/s', 'Dropped, by reason', 'Fullest buffer', 'Backlog', 'On disk', 'Worst subscriber'];
const NUMBERS = ['Published/s', 'Delivered/s', 'Received/s', 'Forwarded/s', 'Backlog', 'On disk'];
const RATES = ['published', 'delivered', 'received', 'forwarded'];
/** An instance without a message for this long is folded, unless something is or was wrong with it. */
const IDLE_MS = 5 * 60_000;

const values = { published: new Float64Array(LENGTH), delivered: new Float64Array(LENGTH), dropped: new Float64Array(LENGTH) };

export class Instances {
  #colours = null;
  #chosen = null;
  #showsIdle = false;
  /** State of the charts. They are redrawn when it changes. */
  #drawn = '';
  #isDrawing = false;
  #rows;
  #chart;
  #redraw;

  constructor(redraw) {
    this.#redraw = redraw;
    this.#chart = new Canvas(byId('chart'), () => this.#onCanvasChange());
    this.#rows = new Children(bodyOf('instances-table'), (row) => this.#createRow(row.sum.instance));
    byId('instances-idle').addEventListener('click', () => {
      this.#showsIdle = !this.#showsIdle;
      this.#redraw();
    });
    document.addEventListener('themechange', () => {
      this.#colours = null;
      this.#onCanvasChange();
    });
  }

  show(mesh, scope) {
    this.#colours ??= colours();
    // Values change once a second, and resizing clears a canvas.
    const drawn = `${Math.floor(Date.now() / 1000)} ${scope} ${this.#chosen}`;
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
    for (const name of Object.keys(values)) {
      if (this.#isDrawing) mesh.history(nodes, this.#chosen, name, values[name]);
      let sum = null;
      for (const node of nodes) {
        for (const [of, rates] of node.rates) if (rates && (this.#chosen === null || of === this.#chosen)) sum = (sum ?? 0) + rates[name];
      }
      setText(byId(`chart-${name}`), sum === null ? '–' : rate(sum));
    }
    if (this.#isDrawing) drawChart(this.#chart, values, this.#colours);
  }

  #showIdleButton(idle) {
    const button = byId('instances-idle');
    setHidden(button, idle.length === 0);
    setAttribute(button, 'aria-expanded', this.#showsIdle ? 'true' : 'false');
    setText(button, this.#showsIdle ? 'Fold idle instances' : `Show ${plural(idle.length, 'idle instance')}: ${idle.join(', ')}`);
  }

  #onCanvasChange() {
    this.#drawn = '';
    this.#redraw();
  }

  #choose(instance) {
    this.#chosen = this.#chosen === instance ? null : instance;
    this.#redraw();
  }

  #createRow(instance) {
    const { element, cells } = tableRow(LABELS, NUMBERS);
    const [name, spark] = cells;
    const [dropped, queue, backlog, onDisk, worst] = cells.slice(6);
    setAttribute(element, 'data-instance', instance);
    const button = make('button', { type: 'button', class: 'choose' }, instance);
    button.addEventListener('click', () => this.#choose(instance));
    name.append(button);
    const picture = make('canvas', { class: 'spark', 'aria-hidden': 'true' });
    spark.append(picture);
    const canvas = new Canvas(picture, () => this.#onCanvasChange());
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
    const small = { published: new Float64Array(LENGTH), dropped: new Float64Array(LENGTH) };
    return {
      element,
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
        if (!this.#isDrawing) return;
        for (const name of Object.keys(small)) mesh.history(nodes, instance, name, small[name]);
        drawSpark(canvas, small, this.#colours);
      },
    };
  }
}

function isIdle(sum) {
  return performance.now() - sum.activeAt > IDLE_MS && totalDropped(sum) === 0 && !sum.deepest?.messages && !sum.hasStorageProblem;
}

function createReason() {
  const element = make('span', { class: 'reason' });
  return {
    element,
    update([reason, number]) {
      setText(element, reason === null ? 'none' : `${reason} ${count(number)}`);
      setAttribute(element, 'data-quiet', reason === null);
    },
  };
}

function colours() {
  const of = (name) => getComputedStyle(document.querySelector(`.swatch[data-series=${name}]`)).color;
  const note = getComputedStyle(byId('instances-note'));
  return {
    published: of('published'), delivered: of('delivered'), dropped: of('dropped'), muted: note.color,
    line: getComputedStyle(byId('instances')).borderTopColor, font: note.fontFamily,
  };
}
