// Connects the page: data from the node goes into the mesh model, and the views redraw at most four times a second.

import { Account } from './account.js';
import { Alerts } from './alerts.js';
import { DeadLetters } from './dead_letters.js';
import { Children, byId, make, setAttribute, setText } from './dom.js';
import { Endpoints } from './endpoints.js';
import { findings } from './findings.js';
import { Folds } from './folds.js';
import { clock, count, duration, plural, rate } from './format.js';
import { Gaps } from './gaps.js';
import { Groups } from './groups.js';
import { Instances } from './instances.js';
import { listenToKeys } from './keys.js';
import { Links } from './links.js';
import { Members } from './members.js';
import { Mesh, instanceTotals } from './mesh.js';
import { getJson, messageOf, request } from './node.js';
import { Processes } from './processes.js';
import { PublishForm } from './publish_form.js';
import { Services } from './services.js';
import { Silences } from './silences.js';
import { watchSnapshots } from './snapshots.js';
import { Story } from './story.js';
import { Streams } from './streams.js';
import { Subscriptions } from './subscriptions.js';
import { Tail } from './tail.js';
import { Topology } from './topology.js';
import { Zones } from './zones.js';

/** Interval between two redraws. */
const DRAW_MS = 250;
/** Interval at which alerts, subscriptions and members are requested. */
const LOAD_INTERVAL_MS = 5000;
const TICK_MS = 1000;
/** The node waits some seconds for other nodes that do not answer. */
const PROBLEMS_TIMEOUT_MS = 20_000;

/** After opening the page, it takes this long until there are snapshots of all nodes. */
const OPENING_MS = 5000;

const LEVELS = { bad: '✕', warn: '▲', note: '●', good: '●' };
/** In a larger mesh, the overview names only the nodes that have a problem. */
const MAX_NODES = 32;

/** The width at which tables become cards, as in the style sheet. */
const NARROW = matchMedia('(max-width: 820px)');

const started = Date.now();
const mesh = new Mesh();
/** When each finding first appeared, by its id. */
const firstSeen = new Map();
const connection = { state: 'connecting', since: Date.now(), words: '' };
let scope = null;
let isDue = false;
let frame = 0;
/** The number of open alerts and the states of the members. When they change, the page does not wait for its next request. */
let lastOutline = null;
/** The last answer of `v1/problems`. */
let judgement = null;
const judging = { isLoading: false, error: null };
/** Sections that have a problem. */
let troubled = new Set();
/** Names of the members that have a problem. */
let troubledNodes = new Set();

const account = new Account();
const folds = new Folds();
const gaps = new Gaps();
const alerts = new Alerts(invalidate);
const silences = new Silences(invalidate, () => alerts.load());
const subscriptions = new Subscriptions(invalidate, () => tail.subscriptions);
const services = new Services(invalidate);
const streams = new Streams(invalidate);
const processes = new Processes(invalidate);
const endpoints = new Endpoints(invalidate);
const story = new Story(mesh, alerts, setScope);
const members = new Members((name) => story.toggle(name));
const links = new Links();
const zones = new Zones();
const topology = new Topology((name) => setScope(name === scope ? null : name));
const instances = new Instances(redraw);
const deadLetters = new DeadLetters({ mesh, invalidate });
const groups = new Groups((group) => deadLetters.list(group));
const tail = new Tail({ invalidate, redraw, gaps });
const publishForm = new PublishForm();
const found = new Children(byId('findings'), createFinding);
const nodeHealth = new Children(byId('nodes'), createNodeHealth);
const metrics = createMetrics();

const scopeSelects = [byId('scope'), byId('links-scope')];
for (const select of scopeSelects) select.addEventListener('change', () => setScope(select.value || null));
listenToKeys(tail, folds);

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
      alerts.load();
      loadProblems();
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
invalidate();

/** Requests data that snapshots lack. */
async function loadData() {
  if (connection.state !== 'open') return;
  // The title of a hidden tab counts the problems, too.
  loadProblems();
  if (document.hidden) return;
  account.load();
  alerts.load();
  services.load();
  subscriptions.load();
  streams.load();
  processes.load();
  endpoints.load();
  silences.load();
  publishForm.load();
  try {
    mesh.onMembers(await getJson('v1/members'));
    mesh.onLives(await getJson('v1/lives'));
  } catch {
    // A lost node is reported already, and the next request will try again.
  }
  invalidate();
}

async function loadProblems() {
  if (judging.isLoading) return;
  judging.isLoading = true;
  try {
    judgement = await (await request('v1/problems', { signal: AbortSignal.timeout(PROBLEMS_TIMEOUT_MS) })).json();
    judging.error = null;
  } catch (err) {
    judging.error = messageOf(err);
  }
  judging.isLoading = false;
  invalidate();
}

/** The level of the most severe finding, without notes. */
function worstOf(all) {
  return ['bad', 'warn'].find((level) => all.some((finding) => finding.level === level));
}

function tick() {
  mesh.removeExpired();
  // A hidden tab is not redrawn, but its title stays up to date.
  if (document.hidden) {
    mesh.refresh();
    showSummary();
  } else {
    invalidate();
  }
}

/** Shows the instances and links of one node, or with null those of the whole mesh. */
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

/** Draws in two frames to keep each of them short, starting with the top of the page. */
function draw() {
  isDue = false;
  mesh.refresh();
  if (scope !== null && !mesh.nodes.has(scope)) scope = null;
  showSummary();
  showMetrics();
  scopeSelects.forEach(showScope);
  story.show();
  members.show(mesh, story.host, services.hosts, troubledNodes, judgement?.members);
  zones.show(mesh);
  frame = requestAnimationFrame(drawRest);
}

function drawRest() {
  const fold = (id, isBusy) => folds.show(id, isBusy || troubled.has(id));
  fold('services', services.show() && !NARROW.matches);
  // As cards, the members take most of the page.
  fold('members', !NARROW.matches);
  fold('alerts', alerts.show());
  fold('silences', silences.show());
  instances.show(mesh, scope);
  tail.show(mesh);
  fold('gaps', gaps.show());
  links.show(mesh, scope);
  topology.show(mesh, scope);
  fold('links', false);
  subscriptions.show(mesh.viewer);
  fold('subscriptions', false);
  fold('groups', groups.show(mesh, scope));
  fold('streams', streams.show());
  fold('processes', processes.show());
  fold('endpoints', endpoints.show());
}

function showSummary() {
  const isLost = connection.state !== 'open';
  const all = findings(judgement?.problems ?? [], deadLetters.waiting());
  if (judging.error !== null && !isLost) {
    all.unshift({ id: 'unjudged', level: 'warn', words: `Cannot load the problems of the mesh: ${judging.error}`, since: null, section: 'overview' });
  }
  const viewer = mesh.viewer ?? 'the node';
  if (isLost && connection.state !== 'connecting') {
    const lost = connection.words || `This page has lost its connection to ${viewer} and is reconnecting. Its data is out of date.`;
    const words = connection.state === 'refused' ? `${viewer} refused the request: ${connection.words}` : lost;
    all.unshift({ id: 'connection', level: 'bad', words, since: connection.since, section: 'overview' });
  }
  const worst = worstOf(all) ?? (judgement ? 'good' : 'none');
  const problems = all.filter((finding) => finding.level !== 'note');
  troubled = new Set(problems.map((finding) => finding.section));
  troubledNodes = new Set(problems.flatMap((finding) => finding.nodes ?? []));
  const wrong = problems.reduce((sum, finding) => sum + (finding.problems?.length ?? 1), 0);
  let words = 'Waiting for data…';
  if (wrong > 0) words = wrong === 1 ? '1 problem' : `${count(wrong)} problems`;
  else if (judgement) words = 'All is well';
  recordFirstSeen(all);
  setText(byId('verdict-words'), words);
  setAttribute(byId('verdict'), 'data-level', worst);
  found.show(all, (finding) => finding.id);
  showNodes(problems);
  setAttribute(document.documentElement, 'data-stale', isLost);
  const title = `${wrong > 0 ? `(${wrong}) ` : ''}${mesh.viewer ? `${mesh.viewer} – ` : ''}Bellwether`;
  if (document.title !== title) document.title = title;
  const status = { connecting: 'connecting…', open: `connected to ${viewer}`, lost: `lost ${viewer} at ${clock(connection.since)}`, refused: 'refused' }[connection.state];
  setText(byId('connection'), status);
  setAttribute(byId('connection'), 'data-state', connection.state);
  const reporting = mesh.scope(null);
  const versions = [...new Set(reporting.map((node) => node.snapshot.version))].join(', ');
  const signed = reporting.every((node) => node.snapshot.signed) ? 'signed' : 'not signed';
  setText(byId('verdict-facts'), reporting.length === 0 ? '' : `${plural(judgement?.members.all ?? mesh.nodes.size, 'member')}, version ${versions}, messages are ${signed}, page opened at ${clock(started)}.`);
}

/** Shows each node with the findings about it. */
function showNodes(problems) {
  const missed = mesh.absent().map(({ node }) => node).filter((name) => troubledNodes.has(name));
  const nodes = [...mesh.list().map(({ name }) => name), ...missed].map((name) => ({ name, problems: problems.filter((finding) => finding.nodes?.includes(name)) }));
  const named = nodes.length > MAX_NODES ? nodes.filter((node) => node.problems.length > 0) : nodes;
  nodeHealth.show(named, ({ name }) => name);
  const rest = nodes.length - named.length;
  setText(byId('nodes-rest'), rest === 0 ? '' : `${plural(rest, 'node has', 'nodes have')} no problem.`);
}

/** A button that opens the story of a host, with its worst problem as a symbol and all of them as text. */
function createNodeHealth({ name }) {
  const shape = make('i', { 'aria-hidden': 'true' });
  const button = make('button', { type: 'button', 'data-node': name }, shape, name);
  button.addEventListener('click', () => story.toggle(name));
  return {
    element: make('li', {}, button),
    update({ problems }) {
      const level = worstOf(problems) ?? 'good';
      const words = problems.map((finding) => finding.words).join('\n') || 'no problem';
      setAttribute(button, 'data-level', level);
      setAttribute(button, 'aria-pressed', name === story.host ? 'true' : 'false');
      setAttribute(button, 'aria-label', `${name}: ${words}`);
      setAttribute(button, 'title', words);
      setText(shape, LEVELS[level]);
    },
  };
}

/** Records when each finding first appeared, for those that do not know when they began. */
function recordFirstSeen(all) {
  const before = new Map(firstSeen);
  firstSeen.clear();
  for (const { id } of all) firstSeen.set(id, before.get(id) ?? Date.now());
}

function sinceWords({ id, since }) {
  const from = since ?? firstSeen.get(id);
  if (since === null && from - started < OPENING_MS) return `since before ${clock(started)}, when this page was opened`;
  return `since ${clock(from)}, for ${duration(Date.now() - from)}`;
}

function createFinding() {
  const shape = make('i', { 'aria-hidden': 'true' });
  const link = make('a');
  const since = make('small', { class: 'muted' });
  const note = make('small', { class: 'muted remedy' });
  const element = make('li', {}, shape, link, since, note);
  return {
    element,
    update(finding) {
      setAttribute(element, 'data-level', finding.level);
      setText(shape, LEVELS[finding.level]);
      setAttribute(element, 'data-follows', finding.follows ? 'true' : null);
      setText(link, finding.words);
      setText(note, finding.note ?? '');
      setAttribute(link, 'href', `#${finding.section}`);
      setText(since, sinceWords(finding));
    },
  };
}

function createMetrics() {
  const names = { up: 'Members up', published: 'Published/s', delivered: 'Delivered/s', dropped: 'Dropped/s', buffer: 'Fullest buffer', alerts: 'Open alerts' };
  return Object.fromEntries(Object.entries(names).map(([key, name]) => {
    const value = make('dd', { 'data-metric': key }, '–');
    byId('metrics').append(make('div', {}, make('dt', {}, name), value));
    return [key, value];
  }));
}

function showMetrics() {
  const nodes = mesh.scope(null);
  const { up, all } = judgement?.members ?? {};
  setText(metrics.up, judgement === null ? '–' : `${count(up)} of ${count(all)}`);
  setAttribute(metrics.up, 'data-level', up < all ? 'bad' : null);
  let rates = null;
  let fullest = 0;
  for (const { instance } of nodes[0]?.snapshot.instances ?? []) {
    const sum = instanceTotals(nodes, instance);
    fullest = Math.max(fullest, sum.deepest?.fill ?? 0);
    if (!sum.rates) continue;
    rates ??= { published: 0, delivered: 0, dropped: 0 };
    for (const name of Object.keys(rates)) rates[name] += sum.rates[name];
  }
  for (const name of ['published', 'delivered', 'dropped']) setText(metrics[name], rates ? rate(rates[name]) : '–');
  setAttribute(metrics.dropped, 'data-level', rates?.dropped > 0 ? 'warn' : null);
  setText(metrics.buffer, nodes.length === 0 ? '–' : `${Math.ceil(fullest * 100)} %`);
  setAttribute(metrics.buffer, 'data-level', judgement?.problems.some(({ kind }) => kind === 'bus_consumer_lagging') ? 'warn' : null);
  const open = alerts.known.filter((alert) => alert.state === 'open').length;
  setText(metrics.alerts, count(open));
  setAttribute(metrics.alerts, 'data-level', open > 0 ? 'warn' : null);
}

function showScope(select) {
  const wanted = ['', ...mesh.list().map((node) => node.name)];
  const shown = [...select.options].map((option) => option.value);
  if (wanted.join('\n') !== shown.join('\n')) {
    select.replaceChildren(...wanted.map((name) => make('option', { value: name }, name || 'the whole mesh')));
  }
  if (select.value !== (scope ?? '')) select.value = scope ?? '';
}
