// @ts-check
// The table of a story or of a search of logs, with what is missing in it.

import { linkTo, periodAround } from './address.js';
import { createBadge, lookOf } from './badge.js';
import { bodyOf, byId, forPeople, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, exactClock, plural } from './format.js';
import { EMPTY_PERIOD } from './selection_form.js';

/**
 * @param {'story' | 'logs'} page
 * @param {import('./past.js').Past} past
 * @param {import('./address.js').Selection} selection
 */
export function showLines(page, past, selection) {
  const { cutAt, period: { since, until } } = past;
  // A moment is loaded in many parts. Drawing all lines after each part would delay the few above them.
  const lines = past.isLoading && selection.at ? [] : past.lines;
  bodyOf(`${page}-table`).replaceChildren(...lines.map((line) => createLine(page, line, selection)));
  setHidden(byId(`${page}-table`), lines.length === 0);
  const words = past.isLoading ? 'Loading…' : `${plural(lines.length, 'line')} up to ${clock(until)}, newest first.`;
  setText(byId(`${page}-note`), since < until ? words : EMPTY_PERIOD);
  setText(byId(`${page}-missing`), past.missing().join(' '));
  setAttribute(byId(`${page}-link`), 'href', linkTo(page, { ...selection, since, until }));
  setHidden(byId(`${page}-earlier`), cutAt === null);
  // The cut may lie among the messages of one millisecond, so that millisecond is read again.
  setAttribute(byId(`${page}-earlier`), 'href', cutAt && linkTo(page, { ...selection, at: null, since, until: cutAt + 1 }));
}

/**
 * @param {'story' | 'logs'} page
 * @param {import('./timeline.js').Line} line
 * @param {import('./address.js').Selection} selection
 */
export function createLine(page, { id, at, kind, host, node, level, source, words, alert }, selection) {
  const { element, cells } = tableRow(['Time', page === 'story' ? 'Kind' : 'Host', 'Level', 'Source', 'Text']);
  const badge = createBadge();
  badge.update(level === 'good' ? 'healthy' : level, lookOf(level));
  const href = page === 'logs' && linkTo('story', { host: node, at, line: id, ...periodAround(at) });
  const about = href ? make('a', { href }, host) : kind;
  // A click that ends a selection of text, or that hits the link, does nothing more.
  if (href) element.addEventListener('click', ({ target }) => target !== about && getSelection()?.isCollapsed && location.assign(href));
  [exactClock(at), about, badge.element, source].forEach((content, index) => cells[index].append(content));
  cells[4].append(...(kind === 'log' ? [words] : forPeople(words)));
  setAttribute(element, 'data-kind', kind);
  setAttribute(element, 'aria-selected', (id === selection.line || (alert !== undefined && alert === selection.alert)) && 'true');
  return element;
}
