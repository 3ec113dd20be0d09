// @ts-check
// Draws the members in a circle and the links between them. The tables beside it show the same for screen readers and
// on narrow screens.

import { Children, elementById, makeSvg, setAttribute, setText } from './dom.js';
import { roundTrip } from './format.js';
import { MAX_DRAWN } from './members.js';

/**
 * @import {LinkState, Mesh, NodeView} from './mesh.js'
 * @typedef {{x: number, y: number, cos: number, sin: number}} Place
 * @typedef {{key: string, link: LinkState, from: Place, to: Place, label: string | null, isFaint: boolean}} Edge
 * @typedef {{node: NodeView, place: Place, trip: string | null, isChosen: boolean, isSilent: boolean, radius: number}} Vertex
 */

const SIZE = 440;
/** Space for names above and below the members. */
const AROUND = 44;
/** Up to this many members every link is labelled. With more, only those of one member are, beside the other names. */
const MAX_LABELLED = 4;
/** Width of a letter of a name at most, and of the round trip behind the name. */
const LETTER = 10;
const TRIP = 55;

export class Topology {
  #svg = elementById('topology', SVGElement);
  #edges;
  #labels;
  /** @type {Children<Vertex>} */
  #nodes;

  /** @param {(name: string) => void} onChoose */
  constructor(onChoose) {
    const layers = ['edges', 'nodes', 'labels'].map((name) => makeSvg('g', { class: name }));
    this.#svg.append(...layers);
    this.#edges = new Children(layers[0], createEdge);
    this.#nodes = new Children(layers[1], (node) => createNode(node, onChoose));
    this.#labels = new Children(layers[2], createLabel);
  }

  /**
   * @param {Mesh} mesh
   * @param {string | null} chosen
   */
  show(mesh, chosen) {
    const members = mesh.list();
    if (members.length > MAX_DRAWN) return;
    const places = circle(members);
    // The picture gets as wide as its names need.
    /** @type {(node: NodeView, index: number) => number} */
    const reach = ({ name }, index) => {
      const { x, cos } = places[index];
      const width = name.length * LETTER + (members.length > MAX_LABELLED ? TRIP : 0);
      return Math.abs(x - SIZE / 2) + (Math.abs(cos) < 0.3 ? width / 2 : width + 25);
    };
    const half = Math.ceil(Math.max(SIZE / 2, ...members.map(reach)));
    // Three members need less space below the centre than above.
    const heights = places.map(({ y }) => y);
    const top = Math.min(SIZE / 2, ...heights) - AROUND;
    setAttribute(this.#svg, 'viewBox', `${SIZE / 2 - half} ${top.toFixed(1)} ${2 * half} ${(Math.max(SIZE / 2, ...heights) + AROUND - top).toFixed(1)}`);
    const centre = chosen ?? (members.length > MAX_LABELLED ? mesh.viewer : null);
    const isCrowded = members.length > MAX_LABELLED;
    const edges = [];
    const trips = new Map();
    for (const [index, one] of members.entries()) {
      for (const other of members.slice(index + 1)) {
        const link = mesh.link(one, other);
        const touches = centre === one.name || centre === other.name;
        const trip = link.state === 'up' && link.roundTrip !== null && (centre === null || touches) ? roundTrip(link.roundTrip) : null;
        if (isCrowded && trip !== null) trips.set(centre === one.name ? other.name : one.name, trip);
        // A missing link to a member that is down is expected.
        const isExpected = link.state === 'up' || !mesh.isUp(one) || !mesh.isUp(other);
        edges.push({
          key: `${one.name} ${other.name}`, link, from: places[index], to: places[members.indexOf(other)], label: isCrowded ? null : trip,
          isFaint: isExpected && (centre === null ? isCrowded : !touches),
        });
      }
    }
    this.#edges.show(edges, (edge) => edge.key);
    this.#labels.show(edges.filter((edge) => edge.label !== null), (edge) => edge.key);
    const shown = members.map((node, index) => ({
      node, place: places[index], trip: trips.get(node.name) ?? null, isChosen: node.name === chosen, isSilent: mesh.isSilent(node),
      radius: 16,
    }));
    this.#nodes.show(shown, ({ node }) => node.name);
    const up = members.filter((node) => mesh.isUp(node)).length;
    const whole = edges.filter((edge) => edge.link.state === 'up').length;
    setAttribute(this.#svg, 'aria-label', `${up} of ${members.length} members are up, ${whole} of ${edges.length} links are up both ways; see the tables for details.`);
  }
}

/**
 * The position of each member: the viewer's node at the top (on the left if there are two members), the others clockwise.
 * @param {NodeView[]} members
 */
function circle(members) {
  const middle = SIZE / 2;
  const radius = members.length === 1 ? 0 : middle - (members.length > MAX_LABELLED ? 88 : 64);
  return members.map((_, index) => {
    const angle = (index / members.length) * 2 * Math.PI - (members.length === 2 ? Math.PI : Math.PI / 2);
    const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
    return { x: middle + radius * cos, y: middle + radius * sin, cos, sin };
  });
}

function createEdge() {
  const element = makeSvg('line', { class: 'edge' });
  return {
    element,
    /** @param {Edge} edge */
    update({ link, from, to, isFaint }) {
      setAttribute(element, 'data-edge', link.state);
      setAttribute(element, 'data-lanes', link.lanes);
      setAttribute(element, 'data-faint', isFaint);
      for (const [name, value] of Object.entries({ x1: from.x, y1: from.y, x2: to.x, y2: to.y })) setAttribute(element, name, value.toFixed(1));
    },
  };
}

function createLabel() {
  const element = makeSvg('text', { class: 'round-trip', 'text-anchor': 'middle', 'dominant-baseline': 'central' });
  return {
    element,
    /** @param {Edge} edge */
    update({ from, to, label }) {
      setAttribute(element, 'x', ((from.x + to.x) / 2).toFixed(1));
      setAttribute(element, 'y', ((from.y + to.y) / 2).toFixed(1));
      setText(element, label ?? '');
    },
  };
}

/**
 * A circle means up, a triangle suspect or silent, a square down, independent of the colour.
 * @param {Vertex} vertex
 * @param {(name: string) => void} onChoose
 */
function createNode({ node }, onChoose) {
  const shape = makeSvg('path', { class: 'shape' });
  const mark = makeSvg('path', { class: 'stroke' });
  const [name, tripText] = [makeSvg('tspan'), makeSvg('tspan', { class: 'trip', dx: 5 })];
  const label = makeSvg('text', { class: 'name', 'dominant-baseline': 'central' }, name, tripText);
  const element = makeSvg('g', { class: 'node' }, shape, mark, label);
  element.addEventListener('click', () => onChoose(node.name));
  return {
    element,
    /** @param {Vertex} vertex */
    update({ node, place, trip, isChosen, isSilent, radius }) {
      const state = node.state === 'alive' && node.snapshot && isSilent ? 'silent' : node.state;
      setAttribute(element, 'data-state', state);
      setAttribute(element, 'data-chosen', isChosen);
      setAttribute(element, 'transform', `translate(${place.x.toFixed(1)} ${place.y.toFixed(1)})`);
      setAttribute(shape, 'd', outline(state, radius));
      const arm = radius * 0.45;
      setAttribute(mark, 'd', state === 'down' ? `M${-arm} ${-arm}L${arm} ${arm}M${-arm} ${arm}L${arm} ${-arm}` : state === 'self' ? `M${-arm} 0a${arm} ${arm} 0 1 0 ${2 * arm} 0a${arm} ${arm} 0 1 0 ${-2 * arm} 0` : 'M0 0');
      const distance = radius + 9;
      const side = Math.abs(place.cos) < 0.3 ? 'middle' : place.cos > 0 ? 'start' : 'end';
      setAttribute(label, 'text-anchor', side);
      setAttribute(label, 'x', (side === 'middle' ? 0 : Math.sign(place.cos) * distance).toFixed(1));
      setAttribute(label, 'y', (side === 'middle' ? (Math.sign(place.sin) || 1) * (distance + 4) : place.sin * 6).toFixed(1));
      setText(name, node.name);
      setText(tripText, trip ?? '');
    },
  };
}

/**
 * @param {string} state
 * @param {number} radius
 */
function outline(state, radius) {
  if (state === 'down') return `M${-radius} ${-radius}h${2 * radius}v${2 * radius}h${-2 * radius}z`;
  if (state === 'suspect' || state === 'silent') return `M0 ${-radius * 1.2}L${radius * 1.2} ${radius * 0.9}H${-radius * 1.2}z`;
  return `M${-radius} 0a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0z`;
}
