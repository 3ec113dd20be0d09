// Two of five hosts die, one with the only database, and somebody acknowledges that: dashboard_losses.mjs A B C D E
import assert from 'node:assert/strict';
import { expectText, open, order, screenshot, text, until } from './dashboard_page.mjs';

const [a, b, , d, e] = process.argv.slice(2);

async function call(method, url, body) {
  const response = await fetch(url, { method, body: JSON.stringify(body) });
  assert.ok(response.ok, `${url}: ${response.status}`);
  return response.json();
}

for (const [node, component] of [[b, 'web'], [d, 'web'], [e, 'db']]) await call('POST', `${node}/v1/broadcast/health_update`, { component, status: 'healthy' });
const { browser, page, watch } = await open(a);
try {
  const shows = (selector, words) => expectText(page, selector, words);
  await shows('#hosts-up', /^5 of 5$/);
  await shows('#services-table tr[data-service=db]', /1 healthy/);
  for (const node of ['d', 'e']) await order(`kill ${node}`);
  for (const node of ['d', 'e']) {
    await until('there is an alert', async () => (await fetch(`${a}/v1/alerts/node_failure:${node}`)).ok);
    await call('POST', `${a}/v1/alerts/node_failure:${node}/acknowledge`, { by: 'ann' });
  }
  for (const node of ['d', 'e']) await shows('#findings', new RegExp(`${node} is down\\.\\s+since.*\\s+Acknowledged by ann`));
  await shows('#findings', /d is down[^]*web is unknown on d[^]*e is down[^]*db is unknown on e/);
  await shows('#verdict-words', /^2 problems$/);
  for (const summary of await page.locator('#findings summary').all()) await summary.click();
  assert.deepEqual((await text(page, '#findings')).match(/To do: \w+ \w+/g), ['To do: start d', 'To do: start e']);
  await shows('#hosts-up', /^3 of 5$/);
  assert.equal(await page.locator('#verdict').getAttribute('data-level'), 'bad');
  await screenshot(page, 'two-of-five-acknowledged');

  await page.route('**/v1/problems', (route) => route.fulfill({ body: 'no JSON' }));
  await page.reload();
  await shows('#findings', /Cannot load the problems/);
  assert.equal(await text(page, '#verdict-words'), '1 problem');
  watch.expectClean();
} finally {
  await browser.close();
}
