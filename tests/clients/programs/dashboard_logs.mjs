// The search in the logs of all hosts, and the way from a line to its story: dashboard_logs.mjs A B
import assert from 'node:assert/strict';
import { expectText, open, publish, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
await publish(a, 'logging', 'logs:a', { PRIORITY: '3', SYSLOG_IDENTIFIER: 'kernel', MESSAGE: 'I/O error' });
for (const message of ['payment error', 'paid']) await publish(b, 'logging', 'logs:b', { level: 'info', service: 'shop', message });
const { browser, page, watch } = await open(a, { at: 'logs' });
try {
  await expectText(page, '#logs-note', /^3 lines /);
  const search = async (fields, found) => {
    for (const [label, value] of Object.entries(fields)) await page.locator('#logs').getByLabel(label).fill(value);
    await page.keyboard.press('Enter');
    await expectText(page, '#logs', found);
  };
  await search({ Hosts: 'b', Search: 'error' }, /^1 line [^]*payment error/m);
  await search({ Hosts: 'router' }, /^0 lines /m);
  await search({ Hosts: 'a, b', Search: '', Services: 'kern*' }, /^1 line [^]*I\/O error/m);
  await page.getByLabel('Match', { exact: true }).selectOption('as regex');
  await search({ Search: '(' }, /Not loaded: .*reg/);
  await search({ Search: 'I.O +err' }, /^1 line /m);
  await page.locator('#logs-table').getByRole('link', { name: 'a' }).click();
  await expectText(page, '#story', /^Story of a[^]*I\/O error/);
  await page.goBack();
  await expectText(page, '#logs:visible', /^1 line /m);
  for (const [MESSAGE, continuation] of [['Error: first', false], ['  at second', true], ['  at third', true]]) {
    await publish(a, 'logging', 'logs:a', { PRIORITY: '6', SYSLOG_IDENTIFIER: 'kernel', MESSAGE, metadata: { traceback_level: 'error', continuation } });
  }
  await search({ Search: 'first|second|third' }, /^1 line [^]*first\s+at second\s+at third/m);

  // More lines have the same second than the page shows at first.
  const second = Math.floor(Date.now() / 1000) * 1000 - 1000;
  const burst = Array.from({ length: 801 }, (_, n) => ({ service: 'burst', message: `line ${n}`, time: new Date(n === 0 ? second - 1000 : second) }));
  await publish(b, 'logging', 'logs:b', null, { type: 'application/x-ndjson', body: burst.map((line) => JSON.stringify(line)).join('\n') });
  await search({ Search: '', Services: 'burst' }, /^500 lines /m);
  const lines = () => page.locator('#logs-table [data-label=Text]').allTextContents();
  const latest = await lines();
  await page.locator('#logs-earlier').click();
  await until('the first line is shown', async () => (await lines()).includes('line 0'));
  assert.equal(new Set([...latest, ...(await lines())]).size, burst.length);
  assert.equal(await page.locator('#logs-earlier').isVisible(), false);

  await page.locator('#logs').getByLabel('Period').selectOption('from … until …');
  await page.locator('#logs').getByLabel('Until').fill('2020-01-01T00:00');
  await search({ Search: '' }, /The period is empty/);
  watch.expectClean(/status of 400/);
} finally {
  await browser.close();
}
