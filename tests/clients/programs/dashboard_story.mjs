// A host logs errors, raises an alert and dies, and the other nodes restart. Its story tells it all: dashboard_story.mjs A B C
import assert from 'node:assert/strict';
import { expectText, goTo, memberIs, open, order, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a, b, c] = process.argv.slice(2);
const post = async (url, path, body) => {
  const response = await fetch(`${url}/v1/${path}`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.text());
};
const { browser, page, watch } = await open(a, { width: 1366, height: 768 });
try {
  const shows = (selector, words) => expectText(page, selector, words);
  const timeline = async () => {
    await shows('#story-note', /newest first/);
    return text(page, '#story-table tbody');
  };
  const tells = (words) => until(`the story tells ${words}`, async () => {
    if (words.test(await timeline())) return true;
    await page.getByRole('button', { name: 'Show', exact: true }).click();
    return false;
  });
  await memberIs(page, 'c', 'alive');
  const isCut = (element) => element.scrollWidth > element.clientWidth;
  for (const part of ['html', '.top nav', '#members > .long']) assert.equal(await page.locator(part).evaluate(isCut), false, part);
  await goTo(page, 'alerts');

  await publish(b, 'logging', 'logs:b', { level: 'error', message: 'a line of another host' });
  for (let n = 1; n <= 510; n += 1) await publish(c, 'logging', 'logs:c', { level: 'info', message: `request ${n}.` });
  await publish(c, 'logging', 'logs:c', { PRIORITY: '3', SYSLOG_IDENTIFIER: 'kernel', MESSAGE: '<b>I/O error</b> & more' });
  for (const status of ['healthy', 'degraded', 'degraded', 'healthy']) {
    await publish(c, 'health', 'component_health', { component: 'db', node: 'c', status, timestamp: new Date() }, { query: '?event=component_health_updated' });
  }
  await post(b, 'broadcast/alert', { alert_type: 'fan', severity: 'error', message: 'An alert of another host' });
  await post(c, 'broadcast/alert', { alert_type: 'disk_errors', severity: 'critical', message: 'The disk fails' });
  await page.locator('#alerts-list').getByRole('link', { name: 'The disk fails' }).click();
  await tells(/on-call was told of the alert: The disk fails/);
  await shows('#story-table [aria-selected]', /The disk fails/);
  await until('c has reported its load', async () => {
    await page.getByRole('button', { name: 'Show', exact: true }).click();
    await timeline();
    return /up to/.test(await text(page, '#story-memory'));
  });
  await goTo(page, 'overview');
  await page.locator('#story').waitFor({ state: 'hidden' });

  await order('copied c');
  await order('kill c');
  await shows('#alerts-list [data-key="node_failure:c"]', /trigger sent/);
  const down = (await (await fetch(`${b}/v1/alerts`)).json()).find(({ key }) => key === 'node_failure:c');
  await post(b, `alerts/${down.alert_id}/acknowledge`, { by: 'night shift', note: 'new disk' });
  await until('the mesh has noted the time of the loss', async () => (await (await fetch(`${b}/v1/lives`)).json()).find(({ node }) => node === 'c').since);
  for (const name of ['a', 'b']) await order(`restart ${name}`);
  await page.reload();
  await page.locator('#hosts [data-node=c] a').click();
  await tells(/night shift\s+Acknowledged: Node c is down \(new disk\).*c is down, as .*The disk fails.*error\s+kernel\s+<b>I\/O error<\/b> & more.*c has started/s);
  const all = await timeline();
  assert.deepEqual(all.match(/db is \w+/g), ['db is healthy', 'db is degraded'], 'only changes of health');
  assert.doesNotMatch(all, /another host|request 1\./);
  await shows('#story-state', /^down since/);
  await shows('#story-alerts', /Node c is down[^]*acknowledged by night shift/);
  await shows('#story-told', /^Told: on-call, at /);
  await shows('#story-moment-title', /^The last lines of c/);
  await shows('#story-memory', /up to \d+ %/);
  await shows('#story-missing', /Too much to show before .* \(logs\)/);
  await screenshot(page, 'story-1366-light');
  await page.locator('#story-earlier').click();
  await shows('#story-table', /request 1\./);

  await page.fill('#story [name=text]', 'error</b> & more');
  await page.locator('#story').getByLabel('Period').selectOption('last day');
  await shows('#story-note', /^1 line /);
  const shared = await browser.newPage({ timezoneId: 'Asia/Kolkata' });
  await shared.goto(`${b}/dashboard${await page.locator('#story-link').getAttribute('href')}`);
  await until('another node shows the link', async () => /^1 line /.test(await text(shared, '#story-note')));
  assert.match(await text(shared, '#story-table'), /I\/O error/);

  await shared.goto(`${b}/dashboard#story?host=gone`);
  await until('a former member gets a week', async () => shared.url().endsWith('since=168h'));

  await shared.goto(`${b}/dashboard#logs?severity=error`);
  await expectText(shared, '#logs-table', /c\s+◆\s+error\s+kernel\s+<b>I\/O error[^]*b\s+◆\s+error.*a line of another host/s);
  await expectText(shared, '#logs-missing', /No answer from c/);
  await shared.close();

  await page.route('**/v1/subscribe?*alerts*', (route) => route.abort());
  await page.locator('#story').getByLabel('Period').selectOption('last week');
  await shows('#story-missing', /Not loaded: .* \(alerts\)/);
  watch.expectClean(/net::ERR_|status of 503/);
} finally {
  await browser.close();
}
