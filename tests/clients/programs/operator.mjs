// An operator's view of a lost host and of a key replacement: operator.mjs A
import assert from 'node:assert/strict';
import { memberIs, open, order, screenshot, text, until } from './dashboard_page.mjs';

const [a] = process.argv.slice(2);
const { browser, page, watch } = await open(a);
const allIsWell = async () => {
  for (const [name, state] of [['a', 'self'], ['b', 'alive'], ['c', 'alive']]) await memberIs(page, name, state);
  await until('there are no findings about lost nodes or messages', async () => (await text(page, '#findings')) === '' || !/down|lost|gap/i.test(await text(page, '#findings')));
  assert.equal(await text(page, '#hosts-up'), '3 of 3');
};
try {
  await allIsWell();

  await order('power-off b');
  await memberIs(page, 'b', 'down');
  await until('it is among the findings, with the time', async () => /b is down\.[\s\S]*since \d\d:\d\d:\d\d/.test(await text(page, '#findings')));
  await until('its links are shown as broken', async () => (await page.locator('#topology line.edge[data-edge=broken]').count()) === 2);
  await screenshot(page, 'operator-b-is-off');

  await order('power-on b');
  await allIsWell();

  await order('replace-key-under load');
  await allIsWell();
  await screenshot(page, 'operator-another-key');
  watch.expectClean();
} finally {
  await browser.close();
}
