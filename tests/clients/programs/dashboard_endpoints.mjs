// A webhook is tested, paused and enabled on the page of a node: dashboard_endpoints.mjs NODE
import assert from 'node:assert/strict';
import { expectText, open, screenshot, text, until } from './dashboard_page.mjs';

const [node] = process.argv.slice(2);
const { browser, page, watch } = await open(node, { at: 'endpoints' });
try {
  const row = page.locator('#endpoints-table tr[data-endpoint=shop]');
  const shows = (what, words) => until(what, async () => words.test(await row.innerText()));
  const click = (name) => row.getByRole('button', { name, exact: true }).click();
  await shows('the endpoint is listed', /shop \(webhook\)/);
  await shows('it is active', /active/);
  assert.match(await text(page, '#endpoints-note'), /^2 webhooks and on-call services/);
  await click('Test');
  await shows('the test is accepted', /accepted/);
  await page.locator('[data-endpoint=broken]').getByRole('button', { name: 'Test' }).click();
  await expectText(page, '[data-endpoint=broken] [role=status]', /^not accepted, status 503/);
  await click('Pause');
  await shows('it is paused', /paused/);
  await screenshot(page, 'endpoints-paused-1440-light');
  await click('Enable');
  await shows('it is active again', /active/);
  const known = await (await fetch(`${node}/v1/endpoints/shop`)).json();
  assert.equal(known.state, 'active');
  watch.expectClean();
} finally {
  await browser.close();
}
