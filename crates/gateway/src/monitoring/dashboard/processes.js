// @ts-check
// Processes: their state, their runs as trees with times, and buttons to continue those that are stuck.

import { mayReceive } from './account.js';
import { Children, bodyOf, byId, inputById, make, setAttribute, setHidden, setText, tableRow } from './dom.js';
import { clock, count, duration, plural } from './format.js';
import { Loader } from './loader.js';
import { getJson, messageOf, postJson } from './node.js';
import { failureOf, onSend } from './sending.js';

/**
 * A process as the node lists it. It has a `problem` in place of its figures if its home does not answer.
 * @typedef {{process: string, stream: string, start: string, steps: {name: string}[], running?: number, stuck?: number,
 *   done?: number, undone?: number, problem?: string}} Process
 * @typedef {{step: string, undo: boolean, began_at: string, ended_at?: string, outcome?: string, reason?: string}} Attempt
 * @typedef {{run: number, topic: string, steps: string[], state: string, reason?: string, started_at: string,
 *   history: Attempt[]}} Run
 */

const NUMBERS = ['Running', 'Stuck', 'Done', 'Undone'];
const LABELS = ['Process', 'Started by', 'Steps', ...NUMBERS, 'Problem', 'Actions'];
/** Number of stuck runs in the list, and of other runs. */
const MAX_LISTED = 50;
/** The ways to continue a run, with the text and the title of their buttons. */
const CONTINUATIONS = {
  retry: ['Retry', 'Hand the job out again'],
  skip: ['Skip', 'Count the job as done'],
  undo: ['Undo', 'Undo the steps that workers can undo'],
};

export class Processes {
  /** @type {Loader<Process[]>} */
  #processes;
  /**
   * The process whose runs are listed, and the run that is searched for.
   * @type {{process: string, search: string} | null}
   */
  #listed = null;
  /** @type {Element | null} */
  #opener = null;
  /** @type {Children<Process & {mayRead: boolean}>} */
  #rows = new Children(bodyOf('processes-table'), ({ process }) => createProcess(() => this.#open(process)));
  /** @type {Children<Run>} */
  #runs = new Children(byId('runs-list'), ({ run }) => createRun((how) => this.#continue(run, how)));

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#processes = new Loader('processes', async (get) => {
      const [processes] = await Promise.all([get('v1/processes'), this.#loadRuns()]);
      return processes;
    }, invalidate);
    byId('runs-close').addEventListener('click', () => {
      this.#listed = null;
      setHidden(byId('runs'), true);
      if (this.#opener instanceof HTMLElement) this.#opener.focus();
    });
    byId('runs-form').addEventListener('submit', (event) => {
      event.preventDefault();
      this.#listed &&= { process: this.#listed.process, search: inputById('runs-search').value.trim() };
      this.#loadRuns();
    });
  }

  get known() {
    return this.#processes.data ?? [];
  }

  load() {
    return this.#processes.load();
  }

  /**
   * @param {import('./streams.js').Stream[]} streams
   * @returns {boolean} whether a run is stuck, or a process has a problem
   */
  show(streams) {
    // Most meshes have none.
    setHidden(byId('processes'), this.known.length === 0);
    // Runs have the topics and the reasons of messages.
    const rows = this.known.map((process) => ({ ...process, mayRead: mayReceive(streams.find(({ stream }) => stream === process.stream)?.instance) }));
    this.#rows.show(rows, ({ process }) => process);
    const stuck = this.known.reduce((sum, process) => sum + (process.stuck ?? 0), 0);
    const words = `${plural(this.known.length, 'process', 'processes')}${stuck > 0 ? `; ${plural(stuck, 'run waits', 'runs wait')} for a person` : ''}.`;
    setText(byId('processes-note'), this.#processes.note(words));
    return stuck > 0 || this.known.some(({ problem }) => problem !== undefined);
  }

  /** @param {string} process */
  #open(process) {
    this.#listed = { process, search: '' };
    this.#opener = document.activeElement;
    inputById('runs-search').value = '';
    this.#runs.show([], String);
    setText(byId('runs-title'), `Runs of ${process}`);
    setText(byId('runs-note'), 'Loading…');
    setHidden(byId('runs'), false);
    byId('runs-title').focus();
    this.#loadRuns();
  }

  async #loadRuns() {
    const listed = this.#listed;
    if (listed === null) return;
    /** @type {Run[]} */
    let runs = [];
    let words = '';
    try {
      const path = runsOf(listed.process);
      if (listed.search !== '') {
        runs = [await getJson(`${path}/${encodeURIComponent(listed.search)}`)];
      } else {
        runs = (await Promise.all([getJson(`${path}?state=stuck&max=${MAX_LISTED}`), getJson(`${path}?max=${MAX_LISTED}`)])).flat();
        words = runs.length === 0 ? 'All runs have ended.' : 'The oldest runs that have not ended, stuck ones first.';
      }
    } catch (err) {
      words = messageOf(err);
    }
    if (this.#listed !== listed) return;
    const list = byId('runs-list');
    const hadFocus = list.contains(document.activeElement);
    this.#runs.show(runs, ({ run }) => run);
    // The run with the focus may have ended.
    if (hadFocus && !list.contains(document.activeElement)) byId('runs-title').focus();
    setText(byId('runs-note'), words);
  }

  /**
   * @param {number} run
   * @param {string} how
   */
  async #continue(run, how) {
    if (this.#listed === null) return;
    await postJson(`${runsOf(this.#listed.process)}/${run}/continue?exact`, { with: how });
    await this.load();
  }
}

/** @param {string} process */
const runsOf = (process) => `v1/processes/${encodeURIComponent(process)}/runs`;

/** @param {() => void} onRuns */
function createProcess(onRuns) {
  const { element, cells } = tableRow(LABELS, NUMBERS);
  const [name, start, steps, running, stuck, done, undone, problem, actions] = cells;
  const button = make('button', { type: 'button' }, 'Runs');
  button.addEventListener('click', onRuns);
  actions.append(button);
  return {
    element,
    /** @param {Process & {mayRead: boolean}} process */
    update(process) {
      setHidden(actions, !process.mayRead);
      setAttribute(element, 'data-process', process.process);
      setText(name, process.process);
      setText(start, `${process.start} in ${process.stream}`);
      setText(steps, process.steps.map((step) => step.name).join(' → '));
      for (const [cell, number] of new Map([[running, process.running], [stuck, process.stuck], [done, process.done], [undone, process.undone]])) {
        setText(cell, number === undefined ? '–' : count(number));
      }
      setText(problem, process.problem ?? '–');
    },
  };
}

/** @param {(how: string) => Promise<void>} onContinue */
function createRun(onContinue) {
  const [title, reason, tree] = [make('strong'), make('p'), make('ul', { class: 'steps' })];
  const error = make('p', { class: 'error', role: 'alert', hidden: true });
  const buttons = Object.entries(CONTINUATIONS).map(([how, [text, hint]]) => {
    const button = make('button', { type: 'button', 'data-needs': 'administer', title: hint }, text);
    onSend(button, async () => {
      if (how !== 'retry' && !confirm(`${hint}? ${title.textContent}`)) return;
      const words = await onContinue(how).then(() => '', (err) => failureOf('continued', err));
      setText(error, words);
      setHidden(error, words === '');
    });
    return button;
  });
  const element = make('li', {}, make('div', { class: 'line' }, title, make('span', {}, ...buttons.flatMap((button) => [button, ' ']))), reason, tree, error);
  return {
    element,
    /** @param {Run} run */
    update(run) {
      setAttribute(element, 'data-run', run.run);
      setText(title, `Run ${run.run} (${run.topic}) is ${run.state}, started ${clock(run.started_at)}`);
      setText(reason, run.reason ?? '');
      const [retry, skip, undo] = buttons;
      for (const button of [retry, skip]) setHidden(button, run.state !== 'stuck');
      setHidden(undo, !['running', 'stuck'].includes(run.state) || run.history.some((attempt) => attempt.undo));
      tree.replaceChildren(...run.steps.map((step) => createStep(step, run)));
    },
  };
}

/**
 * A step, with its further attempts and those to undo it below.
 * @param {string} step
 * @param {Run} run
 */
function createStep(step, run) {
  /** @type {(name: string, attempt: Attempt) => Element} */
  const line = (name, { began_at: began, ended_at: ended, outcome = 'open', reason }) => {
    const [after, took] = [Date.parse(began) - Date.parse(run.started_at), (ended ? Date.parse(ended) : Date.now()) - Date.parse(began)];
    return make('span', {}, `${name}: `, make('b', { 'data-outcome': outcome }, outcome), `, began after ${time(after)}, took ${time(took)}${reason ? `: ${reason}` : ''}`);
  };
  const [first, ...others] = run.history.filter((attempt) => attempt.step === step);
  if (first === undefined) return make('li', { class: 'muted' }, `${step}: not begun`);
  const below = others.map((attempt) => make('li', {}, line(attempt.undo ? 'undo' : 'again', attempt)));
  return make('li', {}, line(step, first), below.length > 0 ? make('ul', {}, ...below) : null);
}

/** @param {number} milliseconds */
const time = (milliseconds) => (milliseconds < 1000 ? `${Math.max(0, milliseconds)} ms` : duration(milliseconds));
