// A silence is made and ended on the page of a node, and marks an alert meanwhile: dashboard_silences.mjs NODE OTHER
import assert from 'node:assert/strict';
import { expectText, goTo, open, screenshot } from './dashboard_page.mjs';

const [node, other] = process.argv.slice(2);
const send = async (method, path, body) => assert.ok((await fetch(`${node}/v1/${path}`, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })).ok);
await send('PUT', 'integration', { enabled: true });
await send('POST', 'broadcast/alert', { alert_type: 'backup_failure', severity: 'error', message: 'the backup has failed' });
const { browser, page, watch } = await open(node);
try {
  const shows = (selector, words) => expectText(page, selector, words);
  const click = (name) => page.getByRole('button', { name, exact: true }).click();
  const mark = '#alerts-list [data-key^=backup_failure] .silenced';
  await goTo(page, 'alerts');
  await page.getByText('Add a silence').click();
  await page.fill('#silence-reason', '<b>new</b> disk');
  await click('Silence');
  await shows('#silence-error', /^Not silenced: a silence must select/);
  await page.fill('#silence-hosts', 'a, b');
  await click('Silence');
  await shows('#silences-table tbody', /active.*host a, host b.*<b>new<\/b> disk/s);
  await shows(mark, /Silenced on a by/);
  await shows('#overview', /The alert is silenced/);
  await screenshot(page, 'silences-1440-light');
  await click('End');
  await shows('#silences-note', /^No silences/);
  await page.locator(mark).waitFor({ state: 'hidden' });
  const [known] = await (await fetch(`${other}/v1/silences?all`)).json();
  assert.equal(known.state, 'ended');

  await page.locator('#findings').getByRole('button', { name: 'Silence…' }).click();
  await page.keyboard.type('known');
  await page.keyboard.press('Enter');
  await shows('#notice', /^Silenced: key backup_failure[^,]*$/);
  await page.locator(mark).waitFor();
  await page.locator('#findings').getByRole('button', { name: 'Silence…' }).waitFor({ state: 'hidden' });

  await send('POST', 'silences', { select: { hosts: ['b'] }, for: '1h', reason: 'new kernel', maintenance: true });
  await page.reload();
  await shows('#silences-table tbody', /host b \(maintenance: out of the balancers\)/);
  watch.expectClean(/status of 4\d\d.*v1\/silences/);
} finally {
  await browser.close();
}
