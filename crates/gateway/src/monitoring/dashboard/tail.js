// @ts-check
// The live tail: incoming messages, newest first. Keeps a limited number and draws only visible rows.

import { linkTo, readAddress } from './address.js';
import { Children, byId, inputById, make, selectById, setAttribute, setHidden, setText } from './dom.js';
import { EventStream } from './event_stream.js';
import { count, exactClock, rate } from './format.js';
import { ALL, PRIVATE, SIGNALS, withoutPrivate } from './instance_names.js';
import { MessageDetail, readMessage } from './message.js';

/**
 * @import {Message} from './message.js'
 * @typedef {Message & {number: number, characters: number}} Kept
 * @typedef {{live: number, nodes: number, known?: number, cut_off?: boolean, warning?: string}} Subscribed
 */

/** Maximum number of messages, and of their characters; the oldest are dropped. */
const MAX_KEPT = 500;
const MAX_CHARACTERS = 8 * 1024 * 1024;
/** Number of retained messages to start with. */
const BEGIN_WITH = 50;
/** Without data for this long the stream reconnects. The node answers within 7 s, then sends something at least every 15 s. */
const SILENCE_MS = 40_000;
/** A hidden page closes its stream after this long. */
const HIDDEN_MS = 30_000;
const PREVIEW_CHARACTERS = 240;
/** Extra rows drawn above and below the visible ones. */
const SPARE_ROWS = 6;

/** What the tail receives until the user selects something else. */
const USUAL = { instance: 'usual', pattern: '*' };

/** Topics of the snapshots that this page itself requests from the nodes. */
const SNAPSHOTS = '$bw:snapshot:';

export class Tail {
  #invalidate;
  #redraw;
  #gaps;
  /** @type {EventStream | null} */
  #stream = null;
  /**
   * Instance and pattern of each subscription of the stream.
   * @type {[string, string][]}
   */
  #patterns = [];
  /** @type {Kept[]} */
  #kept = [];
  #characters = 0;
  #number = 0;
  /** @type {Kept[] | null} */
  #frozen = null;
  /** @type {number | null} */
  #chosen = null;
  /** @type {Subscribed | null} */
  #live = null;
  /** @type {import('./event_stream.js').State} */
  #state = 'lost';
  #counted = { since: performance.now(), number: 0, perSecond: 0 };
  #list = byId('tail-rows');
  #spacer = byId('tail-spacer');
  #origin = selectById('tail-origin');
  #rows;
  #detail;
  #hiding = 0;
  #isShown = false;
  #isWithoutPrivate = false;
  #frame = 0;
  /** Scroll position, height of the list and of a row. Cached, since reading them while drawing would force a layout. */
  #top = 0;
  #height = 0;
  #rowHeight = 28;
  /** Number of rows inserted above the visible ones. */
  #pushed = 0;

  /** @param {{invalidate: () => void, redraw: () => void, gaps: import('./gaps.js').Gaps}} page */
  constructor({ invalidate, redraw, gaps }) {
    this.#invalidate = invalidate;
    this.#redraw = redraw;
    this.#gaps = gaps;
    this.#rows = new Children(this.#spacer, () => createRow((message) => this.#open(message)));
    this.#detail = new MessageDetail({
      kept: () => this.#kept,
      onChoose: (message) => this.#open(message),
      onClose: () => {
        this.#list.focus();
        this.#redraw();
      },
    });
    this.#prepareTools();
    new ResizeObserver(() => this.#onResize()).observe(this.#list);
  }

  #prepareTools() {
    const instance = selectById('tail-instance');
    instance.append(make('option', { value: 'usual' }, 'events and quiet instances'), make('option', { value: 'signals' }, 'quiet instances'), make('option', { value: 'all' }, 'all instances'), ...ALL.map((name) => make('option', { value: name }, name)));
    setAttribute(instance, 'title', `Quiet instances: ${SIGNALS.join(', ')}. All nodes send the selected messages to this node.`);
    this.#origin.append(make('option', { value: '' }, 'any node'));
    instance.addEventListener('change', () => this.restart());
    inputById('tail-pattern').addEventListener('change', () => this.restart());
    byId('tail-form').addEventListener('submit', (event) => event.preventDefault());
    this.#origin.addEventListener('change', () => this.#redraw());
    byId('tail-pause').addEventListener('click', () => this.togglePause());
    byId('tail-clear').addEventListener('click', () => this.#clear());
    this.#list.addEventListener('scroll', () => this.#onScroll(), { passive: true });
    this.#list.addEventListener('keydown', (event) => this.#onKey(event));
    document.addEventListener('visibilitychange', () => this.#onVisibility());
    // Another token may have more permissions.
    document.addEventListener('tokenchange', () => {
      if (this.#state === 'refused' || this.#isWithoutPrivate) this.restart();
    });
  }

  /** The subscriptions that the node has for the tail: `[[instance, pattern]]`. */
  get subscriptions() {
    return !this.#stream || this.#stream.isClosed || this.#state === 'refused' ? [] : this.#patterns;
  }

  /** Clears the list and subscribes to the current selection. */
  restart() {
    this.#stream?.close();
    this.#isWithoutPrivate = false;
    this.#clear();
    this.#listen();
    this.#writeAddress();
  }

  /** Puts the selection into the address, without a new entry in the browser's history. */
  #writeAddress() {
    if (!this.#isShown) return;
    const { instance, pattern } = readForm();
    const isUsual = instance === USUAL.instance && pattern === USUAL.pattern;
    history.replaceState(null, '', linkTo(readAddress().target, isUsual ? {} : { instance, pattern }));
  }

  /** @param {string | null} lastEventId */
  #listen(lastEventId = null) {
    const { instance: chosen, pattern } = readForm();
    const group = { all: ALL, signals: SIGNALS, usual: ['events', ...SIGNALS] }[chosen];
    const instances = group && this.#isWithoutPrivate ? withoutPrivate(group) : (group ?? [chosen]);
    const query = instances.map((instance) => `pattern=${encodeURIComponent(`${instance}/${pattern}`)}`).join('&');
    this.#patterns = instances.map((instance) => [instance, pattern]);
    const showsSnapshots = pattern.startsWith('$');
    setHidden(byId('tail-error'), true);
    this.#live = null;
    const stream = new EventStream(`v1/subscribe?${query}&from=last:${BEGIN_WITH}&records=true&format=sse`, {
      silenceMs: SILENCE_MS,
      lastEventId,
      onState: (state, words, reason) => {
        if (stream !== this.#stream) return;
        if (group && reason === 'denied' && !this.#isWithoutPrivate) {
          this.#isWithoutPrivate = true;
          this.#listen();
          return;
        }
        if (chosen === 'usual' && reason === 'denied') {
          selectById('tail-instance').value = 'signals';
          this.restart();
          return;
        }
        this.#state = state;
        setText(byId('tail-error'), words);
        setHidden(byId('tail-error'), words === '');
        this.#invalidate();
      },
      onEvent: (name, data, text) => {
        if (stream !== this.#stream) return;
        if (name === 'message' && (showsSnapshots || !data.topic.startsWith(SNAPSHOTS))) this.#keep(readMessage(data, text), text.length);
        else if (name === 'gap') this.#gaps.addGap(data.gap);
        else if (name === 'epoch_ended') this.#gaps.addEpochEnded(data.epoch_ended);
        else if (name === 'subscribed') this.#onSubscribed(data.subscribed);
        // Each instance has a replay of its own.
        else if (name === 'live') this.#kept.sort((one, other) => Date.parse(one.timestamp) - Date.parse(other.timestamp));
        this.#invalidate();
      },
    });
    this.#stream = stream;
  }

  /** @param {Subscribed} report */
  #onSubscribed(report) {
    this.#live = report;
    if (!report.warning) return;
    setText(byId('tail-error'), report.warning);
    setHidden(byId('tail-error'), false);
  }

  /**
   * @param {Message} message
   * @param {number} characters
   */
  #keep(message, characters) {
    this.#number += 1;
    this.#kept.push({ ...message, number: this.#number, characters });
    this.#characters += characters;
    this.#counted.number += 1;
    while (this.#kept.length > MAX_KEPT || (this.#characters > MAX_CHARACTERS && this.#kept.length > 1)) {
      this.#characters -= this.#kept.shift()?.characters ?? 0;
    }
    // If the user has scrolled down, the visible rows stay in place.
    if (this.#frozen === null && this.#top > 0 && this.#isWanted(message)) this.#pushed += 1;
  }

  #clear() {
    this.#kept = [];
    this.#characters = 0;
    if (this.#frozen) this.#frozen = [];
    this.#invalidate();
  }

  togglePause() {
    this.#frozen = this.#frozen ? null : [...this.#kept];
    this.#redraw();
  }

  closeDetail() {
    this.#detail.close();
  }

  /** @param {Message} message */
  #isWanted(message) {
    return this.#origin.value === '' || message.originating_node === this.#origin.value;
  }

  /** The messages to show, newest first. */
  #wanted() {
    return (this.#frozen ?? this.#kept).filter((message) => this.#isWanted(message)).reverse();
  }

  /** @param {Message & {number?: number}} message */
  #open(message) {
    this.#chosen = message.number ?? null;
    this.#detail.open(message);
    this.#redraw();
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.target !== this.#list || event.ctrlKey || event.metaKey || event.altKey) return;
    const wanted = this.#wanted();
    const now = wanted.findIndex((message) => message.number === this.#chosen);
    const page = Math.max(1, Math.floor(this.#height / this.#rowHeight) - 1);
    /** @type {Record<string, number>} */
    const moves = { ArrowDown: now + 1, ArrowUp: Math.max(now - 1, 0), PageDown: now + page, PageUp: now - page, Home: 0, End: wanted.length - 1 };
    if (event.key === 'Enter' && now >= 0) {
      this.#open(wanted[now]);
    } else if (event.key in moves && wanted.length > 0) {
      const next = Math.max(0, Math.min(moves[event.key], wanted.length - 1));
      this.#chosen = wanted[next].number;
      this.#reveal(next);
      if (this.#detail.isOpen) this.#detail.open(wanted[next]);
      this.#redraw();
    } else {
      return;
    }
    event.preventDefault();
  }

  /** @param {number} index */
  #reveal(index) {
    const top = index * this.#rowHeight;
    const below = top + this.#rowHeight - this.#height;
    if (top < this.#top) this.#scrollTo(top);
    else if (below > this.#top) this.#scrollTo(below);
  }

  /** @param {number} top */
  #scrollTo(top) {
    this.#list.scrollTop = top;
    // If this is too far, the scroll event corrects it; reading the position now would force a layout.
    this.#top = top;
  }

  #onResize() {
    this.#height = this.#list.clientHeight;
    this.#rowHeight = Number.parseFloat(getComputedStyle(this.#list).getPropertyValue('--row')) || this.#rowHeight;
    this.#redraw();
  }

  /** Draws rows that become visible at once, and nothing else. */
  #onScroll() {
    this.#top = this.#list.scrollTop;
    cancelAnimationFrame(this.#frame);
    this.#frame = requestAnimationFrame(() => this.#showRows());
  }

  /**
   * The tail subscribes only while its page is shown, since all nodes send it their messages. An address without a selection, as
   * that in the header, keeps the previous selection.
   * @param {import('./address.js').Selection} selection
   */
  open({ instance, pattern }) {
    const before = readForm();
    this.#isShown = true;
    if (instance || pattern) {
      const select = selectById('tail-instance');
      const isOffered = [...select.options].some(({ value }) => value === instance);
      select.value = instance && isOffered ? instance : USUAL.instance;
      inputById('tail-pattern').value = pattern || USUAL.pattern;
    }
    const now = readForm();
    if (now.instance === before.instance && now.pattern === before.pattern) this.#writeAddress();
    else this.restart();
    this.#onVisibility();
  }

  close() {
    this.#isShown = false;
    this.#onVisibility();
  }

  #onVisibility() {
    clearTimeout(this.#hiding);
    if (document.hidden || !this.#isShown) {
      this.#hiding = setTimeout(() => this.#stream?.close(), HIDDEN_MS);
    } else if (this.#stream?.isClosed ?? true) {
      this.#listen(this.#stream?.lastEventId);
    }
  }

  /** @param {import('./mesh.js').Mesh} mesh */
  show(mesh) {
    this.#showOrigins(mesh.list().map((node) => node.name));
    this.#showNote();
    this.#showRows();
  }

  #showRows() {
    const height = this.#rowHeight;
    const wanted = this.#wanted();
    const spacerHeight = `${wanted.length * height}px`;
    if (this.#spacer.style.height !== spacerHeight) this.#spacer.style.height = spacerHeight;
    if (this.#pushed > 0) {
      this.#scrollTo(this.#top + this.#pushed * height);
      this.#pushed = 0;
    }
    const first = Math.max(0, Math.floor(this.#top / height) - SPARE_ROWS);
    const last = Math.ceil((this.#top + this.#height) / height) + SPARE_ROWS;
    const seen = wanted.slice(first, last).map((message, index) => ({ message, top: (first + index) * height, place: first + index + 1, size: wanted.length, isChosen: message.number === this.#chosen }));
    this.#rows.show(seen, ({ message }) => message.number);
    setAttribute(this.#list, 'aria-activedescendant', seen.some((row) => row.isChosen) ? `message-${this.#chosen}` : null);
    setAttribute(this.#list, 'data-empty', wanted.length === 0 ? (this.#state === 'open' ? 'No messages yet. New messages will appear here.' : 'Not connected.') : null);
  }

  /**
   * Lists the members, and other nodes that are named in messages.
   * @param {string[]} names
   */
  #showOrigins(names) {
    const wanted = [...new Set([...names, ...this.#kept.map((message) => message.originating_node)])].slice(0, 200);
    const shown = [...this.#origin.options].slice(1).map((option) => option.value);
    const missing = wanted.filter((name) => !shown.includes(name));
    if (missing.length === 0) return;
    if (shown.length > 400) for (const option of [...this.#origin.options].slice(1)) if (!option.selected) option.remove();
    this.#origin.append(...missing.map((name) => make('option', { value: name }, name)));
  }

  #showNote() {
    const now = performance.now();
    const counted = this.#counted;
    if (now - counted.since > 1000) {
      counted.perSecond = counted.number / ((now - counted.since) / 1000);
      counted.since = now;
      counted.number = 0;
    }
    const pause = byId('tail-pause');
    setAttribute(pause, 'aria-pressed', this.#frozen ? 'true' : 'false');
    setText(pause, this.#frozen ? 'Resume' : 'Pause');
    const cut = this.#live?.cut_off ? ' (this node is cut off from all others)' : '';
    const where = this.#live ? `listening on ${count(this.#live.live)} of ${count(this.#live.known ?? this.#live.nodes)} nodes${cut}` : 'subscribing';
    const state = { open: where, lost: 'not connected, retrying', refused: 'refused by the node' }[this.#state];
    const without = this.#isWithoutPrivate ? ` Without ${PRIVATE.join(' and ')}, which you have no permission to receive.` : '';
    const lastShown = Math.max(0, ...(this.#frozen ?? []).map((message) => message.number));
    const newer = this.#frozen ? `Paused; ${count(this.#kept.filter((message) => message.number > lastShown).length)} newer. ` : '';
    setText(byId('tail-note'), `${newer}${state[0].toUpperCase()}${state.slice(1)}, ${rate(counted.perSecond)} messages per second, ${count(this.#kept.length)} kept.${without}`);
  }
}

const readForm = () => ({ instance: selectById('tail-instance').value, pattern: inputById('tail-pattern').value.trim() || USUAL.pattern });

/** @param {(message: Kept) => void} onOpen */
function createRow(onOpen) {
  const cells = ['time', 'instance', 'topic', 'event', 'origin', 'payload'].map((name) => make('span', { class: name }));
  const element = make('div', { class: 'row', role: 'option' }, ...cells);
  /** @type {Kept | null} */
  let shown = null;
  element.addEventListener('click', () => shown && onOpen(shown));
  return {
    element,
    /** @param {{message: Kept, top: number, place: number, size: number, isChosen: boolean}} row */
    update({ message, top, place, size, isChosen }) {
      const transform = `translateY(${top}px)`;
      if (element.style.transform !== transform) element.style.transform = transform;
      setAttribute(element, 'aria-selected', isChosen ? 'true' : 'false');
      setAttribute(element, 'aria-posinset', place);
      setAttribute(element, 'aria-setsize', size);
      if (shown === message) return;
      shown = message;
      setAttribute(element, 'id', `message-${message.number}`);
      const nodes = `${message.originating_node}→${message.reporting_node}`;
      setAttribute(cells[4], 'title', nodes);
      const texts = [exactClock(message.timestamp), message.instance, message.topic, message.event, nodes, (message.record?.text ?? message.payloadText).slice(0, PREVIEW_CHARACTERS)];
      for (const [index, text] of texts.entries()) setText(cells[index], text);
    },
  };
}
