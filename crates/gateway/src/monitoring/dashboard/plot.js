// @ts-check
// A plot of values over time, in SVG. The style sheet gives it its size and colours.

import { forPeople, make, makeSvg, setAttribute, setHidden } from './dom.js';
import { amount, axisTime, clock, list } from './format.js';

/**
 * @typedef {{at: number, value: number | null, low?: number | null, high?: number | null}} Point null is a hole
 * @typedef {{name: string, colour: string, points: Point[]}} Curve `colour` is a value of `data-series` in the style sheet
 * @typedef {{value: number, level: string, words: string}} Limit a horizontal line
 * @typedef {{at: number, words: string}} Mark a vertical line
 * @typedef {{since: number, until: number, curves: Curve[], unit: string, limits?: Limit[], marks?: Mark[]}} Drawing
 * @typedef {(value: number) => number} Scale gives a place in percent
 */

/** Possible distances of the times on the axis. */
const STEP_MINUTES = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440];
const MAX_TIMES = 8;

export class Plot {
  #svg = makeSvg('svg', { role: 'img', viewBox: '0 0 100 100', preserveAspectRatio: 'none' });
  #labels = make('div');
  #pointer = make('div', { class: 'pointer', hidden: true });
  element = make('div', { class: 'plot' }, make('div', {}, this.#svg, this.#labels, this.#pointer));

  /** @param {Drawing} drawing */
  draw(drawing) {
    const { since, until, curves, unit, limits = [], marks = [] } = drawing;
    const levels = levelsOf(drawing);
    const [x, y] = [scale(since, until), scale(levels[levels.length - 1], levels[0])];
    const times = timesOf(since, until);
    const shownMarks = marks.filter(({ at }) => at >= since && at <= until).sort((a, b) => b.at - a.at);
    this.#svg.replaceChildren(
      makeSvg('path', { d: levels.map((value) => `M0 ${y(value)}H100`).join('') }),
      ...shownMarks.map(({ at, words }) => makeSvg('path', { 'data-series': 'mark', d: `M${x(at)} 0V100` }, makeSvg('title', {}, `${clock(at)} ${words}`))),
      // The first curve lies on top.
      ...curves.map((curve) => createCurve(curve, x, y)).reverse(),
      ...limits.map(({ value, level }) => makeSvg('path', { 'data-limit': level, d: `M0 ${y(value)}H100` })),
    );
    this.#labels.replaceChildren(
      ...times.map((at) => placed(make('time', {}, axisTime(at)), x(at), 100)),
      ...levels.map((value) => placed(make('span', {}, amount(value, unit === 'percent' ? unit : '')), 0, y(value))),
      ...limits.map(({ value, level, words }) => placed(make('b', { 'data-limit': level }, words), level === 'critical' ? 0 : 50, y(value))),
      // Labels for all marks would cover each other, so only the newest has one. The others have tooltips.
      ...shownMarks.slice(0, 1).map(({ at, words }) => placed(make('b', { 'data-series': 'mark', 'data-right': x(at) < 50 }, ...forPeople(words)), x(at), 0)),
    );
    setAttribute(this.#svg, 'aria-label', `${list(curves.map(({ name }) => name))} from ${clock(since)} to ${clock(until)}`);
    this.element.onpointermove = this.element.onpointerdown = (event) => this.#point(event, drawing, x, y);
    this.element.onpointerleave = ({ pointerType }) => setHidden(this.#pointer, pointerType === 'mouse' || this.#pointer.hidden);
  }

  /**
   * Names the value that is nearest to the pointer.
   * @param {PointerEvent} event
   * @param {Drawing} drawing
   * @param {Scale} x
   * @param {Scale} y
   */
  #point({ clientX, clientY }, { curves, unit }, x, y) {
    const { left, top, width, height } = this.#svg.getBoundingClientRect();
    let nearest = null;
    for (const { name, points } of curves) {
      for (const { at, value, high } of points) {
        if (value === null) continue;
        const distance = Math.hypot(left + (x(at) * width) / 100 - clientX, top + (y(value) * height) / 100 - clientY);
        if (nearest === null || distance < nearest.distance) nearest = { distance, name, at, value, high: high ?? value };
      }
    }
    setHidden(this.#pointer, nearest === null);
    if (nearest === null) return;
    const { name, at, value, high } = nearest;
    const words = `${name}\n${amount(value, unit)}${high > value ? `, up to ${amount(high, unit)}` : ''}\n${clock(at)}`;
    placed(this.#pointer, x(at), y(value)).replaceChildren(make('output', { 'data-left': x(at) > 50 }, words));
  }
}

/**
 * A line through the values, on a band from the lowest to the highest.
 * @param {Curve} curve
 * @param {Scale} x
 * @param {Scale} y
 */
function createCurve({ colour, points }, x, y) {
  /** @type {string[][][]} */
  const runs = [[]];
  for (const { at, value, low, high } of points) {
    if (value === null) runs.push([]);
    else runs[runs.length - 1].push([value, low ?? value, high ?? value].map((one) => `${x(at)} ${y(one)}`));
  }
  const drawn = runs.filter((run) => run.length > 0);
  const band = drawn.map((run) => `M${[...run.map(([, low]) => low), ...run.map(([, , high]) => high).reverse()].join('L')}z`);
  const curve = drawn.map((run) => `M${run.map(([value]) => value).join('L')}`);
  const dots = drawn.filter((run) => run.length === 1).map(([[value]]) => `M${value}h0`);
  return makeSvg('g', { 'data-series': colour }, ...Object.entries({ band, curve, dots }).map(([name, steps]) => makeSvg('path', { class: name, d: steps.join('') })));
}

/**
 * Round values for the axis, lowest first. They span zero, all values and all limits.
 * @param {Drawing} drawing
 */
function levelsOf({ curves, limits = [], unit }) {
  let [lowest, highest] = [0, unit === 'percent' ? 100 : 0];
  /** @type {Omit<Point, 'at'>[]} */
  const points = [...curves.flatMap((curve) => curve.points), ...limits];
  for (const { value, low, high } of points) [lowest, highest] = [Math.min(lowest, low ?? value ?? 0), Math.max(highest, high ?? value ?? 0)];
  // Divided first, since the difference may be too large for a number.
  const least = highest / 4 - lowest / 4;
  const power = 10 ** Math.floor(Math.log10(least));
  if (power === 0) return [0, 1];
  const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  const first = Math.floor(lowest / step);
  return Array.from({ length: Math.ceil(highest / step) - first + 1 }, (_, index) => within((first + index) * step, -Number.MAX_VALUE, Number.MAX_VALUE));
}

/**
 * Round local times for the axis.
 * @param {number} since
 * @param {number} until
 */
function timesOf(since, until) {
  const least = (until - since) / 60_000 / MAX_TIMES;
  const step = STEP_MINUTES.find((minutes) => minutes >= least) ?? Math.ceil(least / 1440) * 1440;
  const start = new Date(since);
  const first = Math.floor((start.getHours() * 60 + start.getMinutes()) / step);
  const times = Array.from({ length: MAX_TIMES + 2 }, (_, index) => new Date(since).setHours(0, (first + index) * step, 0, 0));
  return times.filter((at) => at >= since && at <= until);
}

/** @type {(value: number, lowest: number, highest: number) => number} */
const within = (value, lowest, highest) => Math.min(highest, Math.max(lowest, value));

/** @type {(from: number, to: number) => Scale} */
const scale = (from, to) => (value) => within(Math.round(((value - from) / (to - from)) * 10_000) / 100 || 0, 0, 100);

/**
 * @param {HTMLElement} element
 * @param {number} left
 * @param {number} top
 */
function placed(element, left, top) {
  Object.assign(element.style, { left: `${left}%`, top: `${top}%` });
  return element;
}
