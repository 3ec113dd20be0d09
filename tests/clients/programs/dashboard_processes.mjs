// The page shows a run that is stuck as a tree, and continues it: dashboard_processes.mjs A B
import assert from 'node:assert/strict';
import { open, screenshot, until } from './dashboard_page.mjs';

const [home, node] = process.argv.slice(2);

/** @type {(method: string, path: string, body?: unknown) => Promise<any>} */
async function call(method, path, body) {
  const response = await fetch(home + path, { method, body: JSON.stringify(body) });
  assert.ok(response.ok, `${method} ${path}: ${await response.clone().text()}`);
  return response.json();
}

/** @type {(task: string, answer: object) => Promise<void>} */
async function work(task, answer) {
  const [{ job }] = await call('POST', `/v1/work/checkout-${task}/take?wait=30`);
  await call('POST', `/v1/work/checkout-${task}/answer`, { job, ...answer });
}

await call('PUT', '/v1/streams/orders', { instance: 'events', patterns: ['orders:*'] });
const steps = [{ name: 'reserve', undo: true }, { name: 'charge', undo: true }, { name: 'ship' }];
await call('PUT', '/v1/processes/checkout', { stream: 'orders', start: 'order_placed', steps });
await call('POST', '/v1/append/orders/orders:7?expect=0&event=order_placed', {});
await work('reserve', { op: 'done' });
await work('charge', { op: 'give_up', reason: '<img src=x> declined' });
await work('charge-undo', { op: 'give_up', reason: 'the bank is closed' });

const { browser, page, watch } = await open(node, { at: 'mesh' });
try {
  const [row, run] = [page.locator('tr[data-process=checkout]'), page.locator('#runs-list > li[data-run="1"]')];
  /** @type {(what: string, words: RegExp) => Promise<void>} */
  const shows = (what, words) => until(what, async () => words.test(await run.innerText()));
  await until('a run is stuck', async () => (await row.locator('[data-label=Stuck]').innerText()) === '1');
  await until('that is a finding', async () => /1 run of checkout cannot go on/.test(await page.locator('#findings').innerText()));
  await row.getByRole('button', { name: 'Runs' }).click();
  await shows('the run is a tree', /is stuck[\s\S]*reserve: done, began after[\s\S]*charge: failed.*<img src=x> declined\s+undo: failed[\s\S]*ship: not begun/);
  await screenshot(page, 'processes-1440-light');
  await page.setViewportSize({ width: 360, height: 800 });
  await screenshot(page, 'processes-360-light');
  await run.getByRole('button', { name: 'Retry' }).click();
  await work('charge-undo', { op: 'done' });
  await work('reserve-undo', { op: 'done' });
  await until('the run has left the list', async () => (await page.locator('#runs-note').innerText()) === 'All runs have ended.');
  await page.getByLabel('Run or topic').fill('orders:7');
  await page.keyboard.press('Enter');
  await shows('it is found by its topic', /is undone/);
  watch.expectClean();
} finally {
  await browser.close();
}
