// Two people use the example application, and one keeps adding notes during each fault: board.mjs SITE
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { startBrowser } from './shared.cjs';

const site = process.argv[2];
const answers = createInterface({ input: process.stdin });
/** Has the test restart or kill a node. @param {string} line */
const order = (line) => new Promise((resolve) => answers.once('line', resolve) && console.log(line));

/** Records in `seen` what the node tells the page, before the page can hide a fault by loading its notes again. */
function record() {
  const seen = (window.seen = { notes: [], inGaps: 0, away: 0, left: [], streams: 0 });
  window.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      const on = (kind, then) => this.addEventListener(kind, (event) => then(JSON.parse(event.data)));
      on('message', (message) => seen.notes.push(message.payload.text));
      on('gap', ({ gap }) => (seen.inGaps += gap.count));
      on('live', ({ live }) => (seen.away += live.incomplete.length));
      on('subscribed', ({ subscribed }) => (seen.away += subscribed.unreached?.length ?? 0));
      on('presence', () => seen.streams++);
      on('presence_change', ({ presence_change }) => seen.left.push(...presence_change.left));
    }
  };
}

const browser = await startBrowser();
/** @param {string} name */
async function logIn(name) {
  const context = await browser.newContext();
  await context.addInitScript(record);
  const page = await context.newPage();
  page.on('pageerror', (error) => assert.fail(error));
  await page.goto(site);
  await page.fill('[name=name]', name);
  await page.fill('[name=password]', 'secret');
  await page.click('#login button');
  return page;
}
const [ann, bob] = [await logIn('ann'), await logIn('bob')];
const seen = (page) => page.evaluate(() => window.seen);

/** Waits until a list of a page has exactly these items. */
async function shows(page, list, items) {
  const read = () => page.locator(`#${list} li`).allTextContents();
  for (let tries = 0; tries < 600 && String(await read()) !== String(items); tries++) await sleep(100);
  assert.deepEqual(await read(), items);
}

const written = [];
/**
 * Adds notes during a fault. Each page must then show all, and have got each once or in a gap. Of a node that `staysAway`, a
 * page can only be told that it is missing.
 */
async function through(fault, { staysAway = false } = {}) {
  const before = await Promise.all([ann, bob].map(seen));
  const write = async () => {
    const text = `<b>${written.length}</b>`;
    const post = (text) => fetch('/notes', { method: 'POST', body: new URLSearchParams({ text }) }).then((answer) => answer.status);
    assert.equal(await bob.evaluate(post, text), 204);
    written.push(text);
  };
  let isOver = false;
  const ended = fault().finally(() => (isOver = true));
  while (!isOver) await Promise.all([write(), sleep(400)]);
  await ended;
  await write();
  for (const [index, page] of [ann, bob].entries()) {
    await shows(page, 'notes', written.slice(-100).map((text) => `bob: ${text}`));
    await shows(page, 'people', ['ann', 'bob']);
    const isComplete = ({ written, away }) =>
      written.filter((text) => !window.seen.notes.includes(text)).length <= window.seen.inGaps || window.seen.away > away;
    await page.waitForFunction(isComplete, { written, away: staysAway ? before[index].away : Infinity });
    const { notes } = await seen(page);
    assert.equal(new Set(notes).size, notes.length, `doubled: ${notes}`);
  }
}

for (const page of [ann, bob]) await shows(page, 'people', ['ann', 'bob']);
await through(async () => {
  const { streams } = await seen(ann);
  await ann.waitForFunction((streams) => window.seen.streams > streams, streams);
  await sleep(2000);
});
assert.deepEqual((await seen(bob)).left, [], 'nobody leaves when a token is renewed');

await through(async () => {
  await ann.route('**/token', (route) => route.abort());
  await shows(bob, 'people', ['bob']);
  await ann.unroute('**/token');
});
await through(async () => {
  await order('restart a');
  await order('restart b');
});
await through(() => order('kill a'), { staysAway: true });

const tab = await ann.context().newPage();
await tab.goto(site);
await ann.close();
await tab.fill('[name=text]', 'last');
await tab.click('#new button');
await shows(bob, 'notes', [...written.map((text) => `bob: ${text}`), 'ann: last'].slice(-100));
await shows(bob, 'people', ['ann', 'bob']);
await tab.close();
await shows(bob, 'people', ['bob']);
await browser.close();
answers.close();
