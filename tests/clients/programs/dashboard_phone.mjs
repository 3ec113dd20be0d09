// On a phone, the page is short while nothing happens: what is idle is folded, and opens again: dashboard_phone.mjs A B
import assert from 'node:assert/strict';
import { expectText, goTo, memberIs, open, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a] = process.argv.slice(2);
const { browser, page, watch } = await open(a, { width: 360, height: 740 });
const isFolded = async (id) => (await page.locator(`#${id}`).getAttribute('data-folded')) !== null;
try {
  await memberIs(page, 'b', 'alive');
  for (const id of ['members', 'alerts', 'links', 'groups', 'endpoints']) assert.ok(await isFolded(id), id);
  console.log(`log: the page is ${await page.evaluate(() => document.documentElement.scrollHeight)} px long`);
  await screenshot(page, 'phone-idle-360-light');

  await page.getByRole('button', { name: 'Members' }).press('Enter');
  assert.equal(await page.locator('#members-table').isVisible(), true, 'a title opens its section');
  await page.getByRole('button', { name: 'Members' }).press('Enter');
  assert.equal(await page.locator('#members-table').isVisible(), false, 'and folds it');
  await goTo(page, 'endpoints');
  assert.equal(await isFolded('endpoints'), false, 'a link opens its section');
  await page.keyboard.press('4');
  await until('idle instances are folded', async () => /^Show \d idle instances: /.test(await text(page, '#instances-idle')));
  for (const id of ['gaps', 'subscriptions']) assert.ok(await isFolded(id), id);

  const events = page.locator('#instances-table tr[data-instance=events]');
  assert.equal(await events.count(), 0);
  await publish(a, 'events', 'phones:one', {});
  await until('an instance with messages is listed', async () => (await events.count()) === 1);
  await expectText(page, '#tail-rows', /phones:one/);
  const topOf = async (id) => (await page.locator(`#${id}`).boundingBox()).y;
  assert.ok((await topOf('tail')) < (await topOf('instances')), 'the tail comes first');
  await screenshot(page, 'phone-tail-360-light');
  await page.locator('#instances-idle').press('Enter');
  await until('all are listed on demand', async () => (await page.locator('#instances-table tbody tr').count()) === 10);

  for (const name of ['Overview', 'Logs', 'Metrics', 'Messages', 'Mesh']) {
    await page.getByRole('navigation').getByRole('link', { name }).click();
    await expectText(page, '#pages [aria-current]', new RegExp(name));
    assert.deepEqual(await page.locator('.page:visible').evaluateAll((all) => all.map(({ id }) => id)), [name.toLowerCase()]);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} fits`);
  }
  // The links of released versions.
  for (const id of ['overview', 'services', 'alerts', 'silences', 'members', 'instances', 'tail', 'links', 'subscriptions', 'groups', 'streams', 'endpoints']) {
    await goTo(page, id);
    await until(`${id} is open and in view`, async () => !(await isFolded(id)) && page.locator(`#${id}`).evaluate((section) => {
      const { top } = section.getBoundingClientRect();
      return top >= 0 && top < innerHeight;
    }));
  }
  watch.expectClean();
} finally {
  await browser.close();
}
