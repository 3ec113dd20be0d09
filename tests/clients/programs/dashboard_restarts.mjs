// Another node is killed and restarted, and then the one that serves the page: dashboard_restarts.mjs A B C
import assert from 'node:assert/strict';
import { epochOf, expectText, goTo, memberIs, open, order, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
for (const url of [a, b]) {
  const response = await fetch(`${url}/v1/integration`, { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '{"enabled":true}' });
  assert.equal(response.status, 200);
}
const { browser, page, watch } = await open(a);
try {
  for (const [name, state] of [['a', 'self'], ['b', 'alive'], ['c', 'alive']]) await memberIs(page, name, state);
  await until('the epoch of c is shown', async () => /^\d+$/.test(await epochOf(page, 'c')));
  const before = await epochOf(page, 'c');

  await order('kill c');
  await memberIs(page, 'c', 'down');
  await goTo(page, 'overview');
  await until('it is among the findings, with the time', async () => /c is down\.[\s\S]*since \d\d:\d\d:\d\d/.test(await text(page, '#findings')));
  await until('the verdict names a problem', async () => /problem/.test(await text(page, '#verdict-words')));
  await until('two nodes are up', async () => (await text(page, '#hosts-up')) === '2 of 3');
  await until('there is an alert, too', async () => (await text(page, '#alerts-list')).includes('Node c is down'));
  await until('one finding stands for both', async () => (await text(page, '#findings')).match(/c is down/g).length === 1);
  const health = (name) => page.locator(`#hosts [data-node=${name}]`);
  await until('c has a problem', async () => (await health('c').getAttribute('data-level')) === 'bad');
  assert.match(await health('c').locator('[data-label=State]').getAttribute('title'), /^c is down/);
  await health('b').getByRole('link').press('Enter');
  await expectText(page, '#story-title', /^Story of b$/);
  await goTo(page, 'mesh');
  await until('its links are shown as broken', async () => (await page.locator('#topology line.edge[data-edge=broken]').count()) === 2);
  assert.match(await page.title(), /^\(\d+\) a – Bellwether$/);
  await screenshot(page, 'life-c-is-down-light');
  await page.emulateMedia({ colorScheme: 'dark' });
  await screenshot(page, 'life-c-is-down-dark');

  await order('start c');
  await memberIs(page, 'c', 'alive');
  await until('it has a higher epoch', async () => {
    const epoch = await epochOf(page, 'c');
    return /^\d+$/.test(epoch) && Number(epoch) > Number(before);
  });
  await until('the finding is gone', async () => !(await text(page, '#findings')).includes('c is down'));
  await goTo(page, 'overview');
  await until('c has no problem', async () => (await health('c').getAttribute('data-level')) === 'good');

  await page.evaluate(() => {
    globalThis.isTheSamePage = true;
  });
  await goTo(page, 'messages');
  await page.selectOption('#tail-instance', 'events');
  await until('the tail is subscribed on all nodes', async () => /Listening on 3 of 3 nodes/.test(await text(page, '#tail-note')));
  await publish(b, 'events', 'life:one', { n: 1 });
  await until('the tail shows the message', async () => /life:one/.test(await text(page, '#tail-rows')));
  await order('kill a');
  await until('the page reports the lost connection', async () => /This page has lost its connection to a /.test(await text(page, '#findings')));
  await until('so does its header', async () => /^lost a at/.test(await text(page, '#connection')));
  await screenshot(page, 'life-a-is-lost-dark');
  await order('start a');
  await until('the page is connected again', async () => (await text(page, '#connection')) === 'connected to a');
  for (const [name, state] of [['a', 'self'], ['b', 'alive'], ['c', 'alive']]) await memberIs(page, name, state);
  await until('the finding is gone', async () => !(await text(page, '#findings')).includes('lost'));
  await goTo(page, 'messages');
  await publish(b, 'events', 'life:two', { n: 2 });
  await until('the tail continues', async () => /life:two/.test(await text(page, '#tail-rows')));
  assert.equal(await page.evaluate(() => globalThis.isTheSamePage), true, 'the page must not have been reloaded');
  // Browsers report each failed request on their console.
  watch.expectClean(/net::ERR_/);
} finally {
  await browser.close();
}
