// An alert is published on one node and acknowledged on the page of another, and both know: dashboard_alerts.mjs A B
import assert from 'node:assert/strict';
import { open, screenshot, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const json = (method, body) => ({ method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
for (const url of [a, b]) assert.equal((await fetch(`${url}/v1/integration`, json('PUT', { enabled: true }))).status, 200);

const { browser, page, watch } = await open(a, { at: 'alerts' });
try {
  const alert = { alert_type: 'disk_full', severity: 'critical', message: 'The disk of the archive is full' };
  const raised = await fetch(`${b}/v1/broadcast/alert`, json('POST', alert));
  assert.equal(raised.status, 200, await raised.text());
  const row = page.locator('#alerts-list li').filter({ hasText: 'The disk of the archive is full' });
  await until('the alert is listed', async () => /critical/.test(await row.innerText()));
  await until('it is among the findings', async () => /The disk of the archive is full/.test(await text(page, '#findings')));
  await until('the navigation counts it', async () => (await text(page, '#tally-problems')) === '1');
  await until('it is counted', async () => /1$/.test(await text(page, '#alerts-open')));
  await screenshot(page, 'alerts-open-1440-light');

  await page.locator('#findings').getByRole('button', { name: 'Acknowledge…' }).click();
  assert.equal(await page.evaluate(() => document.activeElement.closest('dialog') !== null), true, 'the form has the focus');
  await page.keyboard.type('night shift');
  await page.getByLabel('Note').fill('making space');
  await page.getByRole('button', { name: 'Acknowledge', exact: true }).click();
  await until('it is acknowledged', async () => /Acknowledged by night shift: making space/.test(await row.innerText()));
  await until('it stays among the findings', async () => /The disk of the archive[^]*Acknowledged by night shift/.test(await text(page, '#findings')));
  await until('the other node lists it as acknowledged', async () => {
    const known = await (await fetch(`${b}/v1/alerts?state=acknowledged`)).json();
    return known.some((one) => one.acknowledged_by === 'night shift' && one.ack_note === 'making space');
  });
  await screenshot(page, 'alerts-taken-up-1440-light');
  watch.expectClean();
} finally {
  await browser.close();
}
