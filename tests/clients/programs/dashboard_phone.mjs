// On a phone, the page is short while nothing happens: what is idle is folded, and opens again: dashboard_phone.mjs A B
import assert from 'node:assert/strict';
import { memberIs, open, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a] = process.argv.slice(2);
const { browser, page, watch } = await open(a, { width: 360, height: 740 });
const isFolded = async (id) => (await page.locator(`#${id}`).getAttribute('data-folded')) !== null;
try {
  await memberIs(page, 'b', 'alive');
  await until('idle instances are folded', async () => /^Show \d idle instances: /.test(await text(page, '#instances-idle')));
  for (const id of ['members', 'alerts', 'gaps', 'links', 'subscriptions', 'groups', 'endpoints']) assert.ok(await isFolded(id), id);
  console.log(`log: the page is ${await page.evaluate(() => document.documentElement.scrollHeight)} px long`);
  await screenshot(page, 'phone-idle-360-light');

  await page.getByRole('button', { name: 'Members' }).press('Enter');
  assert.equal(await page.locator('#members-table').isVisible(), true, 'a title opens its section');
  await page.getByRole('button', { name: 'Members' }).press('Enter');
  assert.equal(await page.locator('#members-table').isVisible(), false, 'and folds it');
  await page.getByRole('navigation').getByRole('link', { name: 'Endpoints' }).press('Enter');
  assert.equal(await isFolded('endpoints'), false, 'a link opens its section');
  await page.keyboard.press('6');
  assert.equal(await isFolded('subscriptions'), false, 'so does a key');

  const events = page.locator('#instances-table tr[data-instance=events]');
  assert.equal(await events.count(), 0);
  await publish(a, 'events', 'phones:one', {});
  await until('an instance with messages is listed', async () => (await events.count()) === 1);
  await page.locator('#instances-idle').press('Enter');
  await until('all are listed on demand', async () => (await page.locator('#instances-table tbody tr').count()) === 10);
  watch.expectClean();
} finally {
  await browser.close();
}
