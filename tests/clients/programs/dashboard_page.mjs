// Opens the dashboard in headless Chromium and watches its requests, console messages, dialogs and popups. Also the
// protocol between a program and the test that runs it, which controls the nodes: the program prints an order such as
// `kill c`, and the test answers with a line when it is done.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import readline from 'node:readline';
import { startBrowser } from './shared.cjs';

/** Longest wait for a condition, in milliseconds. */
export const WITHIN = 30_000;

let answers = null;

/** Orders the test to do something with its nodes, and waits until it is done. */
export async function order(words) {
  answers ??= readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  process.stdin.ref();
  console.log(words);
  await answers.next();
  // Without this, the open input would keep the program from exiting.
  process.stdin.unref();
}

/** Opens the dashboard of a node, `at` a page or section. Returns the browser, the page and its watch. */
export async function open(url, { width = 1440, height = 900, theme = 'light', at = null } = {}) {
  const browser = await startBrowser();
  const page = await browser.newPage({ viewport: { width, height }, colorScheme: theme });
  page.setDefaultTimeout(WITHIN);
  const watch = new Watch(page, url);
  await page.goto(`${url}/`);
  assert.equal(page.url(), `${url}/dashboard`, 'browsers are redirected to the dashboard');
  if (at) await goTo(page, at);
  return { browser, page, watch };
}

export class Watch {
  #origin;
  #problems = [];
  #elsewhere = [];

  constructor(page, url) {
    this.#origin = new URL(url).origin;
    page.on('console', (message) => {
      if (['error', 'warning'].includes(message.type())) this.#problems.push(`${message.text()} (${message.location().url})`);
    });
    page.on('pageerror', (err) => this.#problems.push(String(err.stack)));
    page.on('dialog', (dialog) => {
      this.#problems.push(`a dialog: ${dialog.message()}`);
      dialog.dismiss();
    });
    page.on('popup', (popup) => this.#problems.push(`a window: ${popup.url()}`));
    page.on('websocket', (socket) => this.#elsewhere.push(socket.url()));
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== this.#origin) this.#elsewhere.push(request.url());
    });
  }

  /** Checks that the page sent requests to its node only, and that there are no problems but those that match `expected`. */
  expectClean(expected = /^$/) {
    assert.deepEqual(this.#elsewhere, [], 'the page must send requests to its node only');
    assert.deepEqual(this.#problems.filter((problem) => !expected.test(problem)), [], 'the page must cause no errors, warnings, dialogs or popups');
  }
}

/** Calls `poll` until it returns something other than null, undefined or false, and returns that. */
export async function until(what, poll) {
  const deadline = Date.now() + WITHIN;
  let last;
  for (;;) {
    const found = await poll().catch((err) => {
      last = err;
      return null;
    });
    if (found !== null && found !== false && found !== undefined) return found;
    if (Date.now() > deadline) throw new Error(`not in time: ${what}`, { cause: last });
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

export const text = async (page, selector) => (await page.locator(selector).first().innerText()).trim();

/** The table row of a member. */
export const member = (page, name) => page.locator(`#members-table tr[data-node="${name}"]`);

/** The epoch of a peer, as the table of links has it. */
export const epochOf = (page, name) => page.locator(`#links-table tr[data-peer="${name}"] [data-label=Epoch]`).innerText();

/** Opens a page or a section by its address. */
export async function goTo(page, id) {
  await page.evaluate((hash) => location.assign(hash), `#${id}`);
  await page.locator(`#${id}`).waitFor();
}

/** Waits until the text of an element matches. */
export const expectText = (page, selector, words) => until(`${selector} shows ${words}`, async () => {
  assert.match(await text(page, selector), words);
  return true;
});

/** Sends JSON to a node, which must accept it. */
export async function send(method, url, body) {
  const response = await fetch(url, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
  assert.ok(response.ok, `${method} ${url}: ${await response.text()}`);
}

/** Goes to the page of the mesh, and waits until the row of a member shows a state, in its attribute and its text. */
export async function memberIs(page, name, state) {
  await goTo(page, 'mesh');
  return until(`${name} is ${state}`, async () => {
    const row = member(page, name);
    const words = await row.locator('.badge').innerText();
    return (await row.getAttribute('data-state')) === state && words.includes(state === 'self' ? 'this node' : state);
  });
}

export async function publish(url, instance, topic, payload, { type = 'application/json', query = '', body = JSON.stringify(payload) } = {}) {
  const response = await fetch(`${url}/v1/publish/${instance}/${topic}${query}`, { method: 'POST', headers: { 'content-type': type }, body });
  assert.equal(response.status, 200, await response.clone().text());
  return (await response.json()).id;
}

/** Saves a screenshot of the page, for people to look at. */
export async function screenshot(page, name) {
  const folder = process.env.BELLWETHER_SCREENSHOTS;
  mkdirSync(folder, { recursive: true });
  await page.evaluate(async () => {
    scrollTo({ top: 0, behavior: 'instant' });
    // Wait until changes that follow the size and the theme have been drawn.
    for (let frames = 0; frames < 4; frames += 1) await new Promise(requestAnimationFrame);
  });
  await page.screenshot({ path: `${folder}/${name}.png`, fullPage: true, animations: 'disabled' });
}
