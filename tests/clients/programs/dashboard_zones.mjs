// The only node of another zone is killed: dashboard_zones.mjs A B C, each in the zone of its name
import assert from 'node:assert/strict';
import { goTo, member, memberIs, open, order, screenshot, text, until } from './dashboard_page.mjs';

const { browser, page, watch } = await open(process.argv[4]);
try {
  const rows = page.locator('#zones-table tbody tr');
  await memberIs(page, 'c', 'self');
  await until('both other zones are up', async () => (await rows.filter({ hasText: '1 of 1' }).count()) === 2);
  assert.equal(await member(page, 'b').count(), 0, 'nodes of other zones have no row of their own');

  await order('kill b');
  const remedy = /no answer from .* do firewalls let UDP pass/;
  await until('the row of the zone has the remedy', async () => remedy.test(await rows.last().innerText()));
  await until('so has a finding', async () => /The zone b is unreachable: no answer from/.test(await text(page, '#findings')));
  await until('the verdict names a problem', async () => /problem/.test(await text(page, '#verdict-words')));
  await goTo(page, 'overview');
  await until('its host is not shown as up', async () => !/\bup\s+b\b/.test(await text(page, '#hosts-table')) && /\bup\s+a\b|problems?\s+a\b/.test(await text(page, '#hosts-table')));
  const alert = page.locator('#alerts-list li').filter({ hasText: 'zone b is unreachable, seen from' });
  await until('zone a has raised the alert', async () => (await alert.count()) > 0);
  assert.doesNotMatch((await page.locator('#findings li > div > a').allInnerTexts()).join(), /seen from/, 'the alert has the cause of the finding');
  await screenshot(page, 'zone-b-is-unreachable');
  watch.expectClean();
} finally {
  await browser.close();
}
