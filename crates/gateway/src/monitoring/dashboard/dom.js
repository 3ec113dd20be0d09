// @ts-check
// Helpers for the DOM: create elements, set text, keep lists in order. Data from nodes is always inserted as text,
// never as HTML. Also wraps the browser's storage.

import { clock } from './format.js';

/**
 * @typedef {string | number | boolean | null | undefined} Value
 * @typedef {Record<string, Value>} Attributes
 * @typedef {Node | string | null | undefined} Child
 * @typedef {'localStorage' | 'sessionStorage'} StorageName
 */

const SVG = 'http://www.w3.org/2000/svg';

/**
 * An element of `index.html`. Throws if it is missing, or of another kind.
 * @template {Element} E
 * @param {string} id
 * @param {new () => E} kind
 */
export function elementById(id, kind) {
  const element = document.getElementById(id);
  if (element instanceof kind) return element;
  throw new Error(`the page has no ${kind.name} with the id ${id}`);
}

/** @param {string} id */
export const byId = (id) => elementById(id, HTMLElement);
/** @param {string} id */
export const inputById = (id) => elementById(id, HTMLInputElement);
/** @param {string} id */
export const selectById = (id) => elementById(id, HTMLSelectElement);
/** @param {string} id */
export const dialogById = (id) => elementById(id, HTMLDialogElement);
/** @param {string} id */
export const bodyOf = (id) => elementById(id, HTMLTableElement).tBodies[0];

/**
 * The text stored under a key in `localStorage` or `sessionStorage`, or null.
 * @param {StorageName} storage
 * @param {string} key
 */
export function readStorage(storage, key) {
  try {
    return globalThis[storage].getItem(key);
  } catch {
    return null; // The browser may block access.
  }
}

/**
 * @param {StorageName} storage
 * @param {string} key
 * @param {string | null} text null removes the key
 */
export function writeStorage(storage, key, text) {
  try {
    if (text === null) globalThis[storage].removeItem(key);
    else globalThis[storage].setItem(key, text);
  } catch {
    // Not stored: the setting is lost when the page reloads.
  }
}

/**
 * Creates an element with attributes (null and false are omitted) and children, which are elements or texts.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function make(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * Creates an SVG element.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function makeSvg(tag, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), attributes, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) setAttribute(element, name, value);
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

/**
 * Sets an attribute. Does not touch the DOM if it has that value already.
 * @param {Element} element
 * @param {string} name
 * @param {Value} value
 */
export function setAttribute(element, name, value) {
  if (value === null || value === undefined || value === false) {
    if (element.hasAttribute(name)) element.removeAttribute(name);
    return;
  }
  const text = value === true ? '' : String(value);
  if (element.getAttribute(name) !== text) element.setAttribute(name, text);
}

/**
 * Sets the text. Does not touch the DOM if it is the same already.
 * @param {Element} element
 * @param {string | number} text
 */
export function setText(element, text) {
  const wanted = String(text);
  const only = element.childNodes.length === 1 ? element.firstChild : null;
  if (only instanceof Text) {
    if (only.data !== wanted) only.data = wanted;
  } else if (wanted !== '' || element.firstChild) {
    element.textContent = wanted;
  }
}

/**
 * The words of a node for a person: commands as code, and times by the local clock. Backticks inside the quotes of a command belong
 * to a name, and stay.
 * @param {string} text
 */
export const forPeople = (text) => text.split(/`((?:[^`'\\]|\\.|'[^']*')+)`/).map((part, index) => (
  index % 2 === 1 ? make('code', {}, part) : part.replace(/(?<![\w/=])\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) => clock(time))
));

/** @type {WeakMap<Element, string>} */
const shownWords = new WeakMap();

/**
 * Shows words {@link forPeople}. If they are the same as before, a selection in them stays.
 * @param {Element} element
 * @param {string} text
 */
export function setWords(element, text) {
  if (shownWords.get(element) !== text) element.replaceChildren(...forPeople(text));
  shownWords.set(element, text);
}

/**
 * @param {HTMLElement} element
 * @param {boolean} hidden
 */
export function setHidden(element, hidden) {
  if (element.hidden !== hidden) element.hidden = hidden;
}

/**
 * Keeps one child element per item, in the order of the items. An item keeps its element as long as it is shown.
 * @template Item
 */
export class Children {
  #parent;
  #create;
  /** @type {Map<unknown, {element: Element, update: (item: Item) => void}>} */
  #shown = new Map();

  /**
   * @param {Element} parent
   * @param {(item: Item) => {element: Element, update: (item: Item) => void}} create
   */
  constructor(parent, create) {
    this.#parent = parent;
    this.#create = create;
  }

  /**
   * @param {Item[]} items
   * @param {(item: Item) => unknown} keyOf
   */
  show(items, keyOf) {
    const before = this.#shown;
    const shown = new Map();
    for (const item of items) {
      const key = keyOf(item);
      if (shown.has(key)) continue;
      const child = before.get(key) ?? this.#create(item);
      before.delete(key);
      child.update(item);
      shown.set(key, child);
    }
    for (const { element } of before.values()) element.remove();
    const focused = this.#withFocus();
    let place = this.#parent.firstElementChild;
    for (const { element } of shown.values()) {
      if (element === place) place = element.nextElementSibling;
      // Moving the focused element would lose the focus, so the elements before it are moved behind it instead.
      else if (element === focused) place = element.nextElementSibling;
      else this.#parent.insertBefore(element, place);
    }
    this.#shown = shown;
  }

  /** The child that contains the focus, or null. */
  #withFocus() {
    let element = document.activeElement;
    while (element && element.parentElement !== this.#parent) element = element.parentElement;
    return element;
  }
}

/**
 * A table row with a cell for each label; `cells` are the cell elements.
 * @param {string[]} labels
 * @param {string[]} numbers
 */
export function tableRow(labels, numbers = []) {
  const cells = labels.map((label) => make('td', { 'data-label': label, class: numbers.includes(label) ? 'number' : null }));
  return { element: make('tr', {}, ...cells), cells };
}
