// @ts-check
// Connects the parts: data from the node goes into the mesh model, and the current page is redrawn at most four times a second.

import { Account } from './account.js';
import { Actions } from './actions.js';
import { readAddress } from './address.js';
import { Alerts } from './alerts.js';
import { connection, isConnected } from './connection.js';
import { DeadLetters } from './dead_letters.js';
import { make, selectById } from './dom.js';
import { Endpoints } from './endpoints.js';
import { sectionOf } from './findings.js';
import { Folds } from './folds.js';
import { Gaps } from './gaps.js';
import { Groups } from './groups.js';
import { Hosts } from './hosts.js';
import { Instances } from './instances.js';
import { listenToKeys } from './keys.js';
import { Links } from './links.js';
import { Logs } from './logs.js';
import { Members } from './members.js';
import { Mesh } from './mesh.js';
import { Metrics } from './metrics.js';
import { getJson } from './node.js';
import { Pages } from './pages.js';
import { Processes } from './processes.js';
import { PublishForm } from './publish_form.js';
import { Services } from './services.js';
import { Silences } from './silences.js';
import { watchSnapshots } from './snapshots.js';
import { Story } from './story.js';
import { Streams } from './streams.js';
import { Subscriptions } from './subscriptions.js';
import { Tail } from './tail.js';
import { isAsking } from './token.js';
import { Topology } from './topology.js';
import { Verdict } from './verdict.js';
import { Zones } from './zones.js';

/** @import {Page} from './pages.js' */

/** Interval between two redraws. */
const DRAW_MS = 250;
/** Interval at which alerts, subscriptions and members are requested. */
const LOAD_INTERVAL_MS = 5000;
const TICK_MS = 1000;

/** The width at which tables become cards, as in the style sheet. */
const NARROW = matchMedia('(max-width: 820px)');

const mesh = new Mesh();
/** @type {string | null} the node whose instances, links and work are shown; null for the whole mesh */
let scope = null;
let isDue = false;
let frame = 0;
/** The number of open alerts and the states of the members. When they change, the page does not wait for its next request. */
let lastOutline = '';

const account = new Account();
const folds = new Folds();
const silences = new Silences(invalidate, loadData);
const actions = new Actions(account, silences, loadData);
const alerts = new Alerts(actions, invalidate);
const verdict = new Verdict(actions, invalidate);
const deadLetters = new DeadLetters({ mesh, invalidate });
const pages = new Pages({
  overview: overviewPage(),
  story: new Story({ mesh, alerts, actions, silences }),
  logs: new Logs(),
  metrics: new Metrics(),
  messages: messagesPage(),
  mesh: meshPage(),
});

const scopeSelects = [selectById('scope'), selectById('links-scope')];
for (const select of scopeSelects) select.addEventListener('change', () => setScope(select.value || null));

watchSnapshots({
  onState(state, words) {
    const isNew = connection.state !== state;
    if (isNew) Object.assign(connection, { since: Date.now() });
    Object.assign(connection, { state, words });
    if (isNew && state === 'open') loadData();
    invalidate();
  },
  onSnapshot(snapshot) {
    mesh.onSnapshot(snapshot);
    const outline = `${snapshot.open_alerts} ${snapshot.members.map(({ state }) => state)}`;
    if (snapshot.node === mesh.viewer && outline !== lastOutline) {
      lastOutline = outline;
      loadData();
    }
    invalidate();
  },
});

setInterval(loadData, LOAD_INTERVAL_MS);
setInterval(tick, TICK_MS);
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) loadData();
  invalidate();
});
addEventListener('hashchange', follow);
follow();

/** @returns {Page} */
function overviewPage() {
  const [hosts, services] = [new Hosts(redraw), new Services(invalidate)];
  return {
    load: () => [hosts, services, silences].forEach((panel) => panel.load()),
    show() {
      hosts.show(mesh, verdict.problems);
      services.show();
      // The problems name each alert already, so this list stays folded.
      alerts.show();
      fold('silences', silences.show());
    },
  };
}

/** @returns {Page} */
function messagesPage() {
  const [instances, gaps, publishForm] = [new Instances(redraw), new Gaps(), new PublishForm()];
  const tail = new Tail({ invalidate, redraw, gaps });
  const subscriptions = new Subscriptions(invalidate, () => tail.subscriptions);
  listenToKeys(tail);
  return {
    open: (selection) => tail.open(selection),
    close: () => tail.close(),
    load: () => [subscriptions, publishForm].forEach((panel) => panel.load()),
    show() {
      instances.show(mesh, scope);
      tail.show(mesh);
      fold('gaps', gaps.show());
      subscriptions.show(mesh.viewer);
      fold('subscriptions', false);
    },
  };
}

/** @returns {Page} */
function meshPage() {
  const [members, zones, links] = [new Members(), new Zones(), new Links()];
  const [streams, processes, endpoints] = [new Streams(invalidate), new Processes(invalidate), new Endpoints(invalidate)];
  const topology = new Topology((name) => setScope(name === scope ? null : name));
  const groups = new Groups((group) => deadLetters.list(group), invalidate);
  return {
    load: () => [groups, streams, processes, endpoints].forEach((panel) => panel.load()),
    show() {
      members.show(mesh, new Set(verdict.problems.flatMap(({ nodes }) => nodes)), verdict.members);
      zones.show(mesh);
      links.show(mesh, scope);
      topology.show(mesh, scope);
      // As cards, these would take most of the page.
      for (const id of ['members', 'links']) fold(id, !NARROW.matches);
      fold('groups', groups.show(mesh, scope));
      fold('streams', streams.show());
      fold('processes', processes.show(streams.known));
      fold('endpoints', endpoints.show());
    },
  };
}

/**
 * Opens a section while it is busy or has a problem.
 * @param {string} id
 * @param {boolean} isBusy
 */
function fold(id, isBusy) {
  folds.show(id, isBusy || verdict.problems.some(({ causes }) => causes.flat().some((problem) => sectionOf(problem) === id)));
}

function follow() {
  folds.open(readAddress().target);
  pages.follow();
  if (isConnected()) pages.load();
  draw();
}

/** Requests data that snapshots lack. */
async function loadData() {
  if (!isConnected() || isAsking()) return;
  // The title of a hidden tab counts the problems, too.
  verdict.load();
  if (document.hidden) return;
  account.load();
  alerts.load();
  pages.load();
  try {
    mesh.onMembers(await getJson('v1/members'));
    mesh.onLives(await getJson('v1/lives'));
  } catch {
    // A lost node is reported already, and the next request will try again.
  }
  invalidate();
}

function tick() {
  mesh.removeExpired();
  // A hidden tab is not redrawn, but its title stays up to date.
  if (document.hidden) {
    mesh.refresh();
    showVerdict();
  } else {
    invalidate();
  }
}

/**
 * Shows the instances and links of one node, or with null those of the whole mesh.
 * @param {string | null} name
 */
function setScope(name) {
  scope = name;
  redraw();
}

function invalidate() {
  if (isDue) return;
  isDue = true;
  setTimeout(redraw, DRAW_MS);
}

/** Redraws without delay, after an action of the user. */
function redraw() {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(draw);
}

function draw() {
  isDue = false;
  mesh.refresh();
  if (scope !== null && !mesh.nodes.has(scope)) scope = null;
  showVerdict();
  scopeSelects.forEach(showScope);
  pages.current.show?.();
}

function showVerdict() {
  verdict.show({ viewer: mesh.viewer, alerts: alerts.known, deadLetters: deadLetters.waiting() });
}

/** @param {HTMLSelectElement} select */
function showScope(select) {
  const wanted = ['', ...mesh.list().map((node) => node.name)];
  const shown = [...select.options].map((option) => option.value);
  if (wanted.join('\n') !== shown.join('\n')) {
    select.replaceChildren(...wanted.map((name) => make('option', { value: name }, name || 'the whole mesh')));
  }
  if (select.value !== (scope ?? '')) select.value = scope ?? '';
}
