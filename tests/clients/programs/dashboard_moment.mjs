// The link of a page, and a click on a log line, show the cause on the first screen, amid floods of other lines: dashboard_moment.mjs A B
import assert from 'node:assert/strict';
import { expectText, open, publish, screenshot, send, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const log = (service, level, message) => publish(b, 'logging', 'logs:b', { service, level, message });
/** Logs more lines than the timeline shows. */
async function flood(service, level, words) {
  for (let n = 0; n < 510; n += 10) await Promise.all(Array.from({ length: 10 }, (_, more) => log(service, level, `${words} ${n + more}`)));
}
async function raise(type, context) {
  await send('POST', `${b}/v1/messages/alerts/SystemAlert`, { alert_type: type, severity: 'error', title: type, message: type, context });
  return until('there is an alert', async () => (await (await fetch(`${a}/v1/alerts`)).json()).find(({ title }) => title === type));
}

await log('shop', 'error', `payment failed\n${'  at a frame\n'.repeat(300)}Timeout: <b>the bank does not answer`);
await log('mailer', 'info', 'cannot read mailer.conf');
await publish(b, 'logging', 'journal:b', { MESSAGE: 'mailer.service: Main process exited, code=exited, status=1/FAILURE', SYSLOG_IDENTIFIER: 'systemd', UNIT: 'mailer.service', PRIORITY: '5' });
await flood('nginx', 'error', 'no upstream for request');
await flood('shop', 'info', 'GET /cart');
const [shop, mailer, disk] = [await raise('shop_fails', { service: 'shop' }), await raise('mailer_fails', { service: 'mailer' }), await raise('disk_full', { mount: '/' })];
await flood('shop', 'info', 'GET /later');
await until('b has series', async () => (await (await fetch(`${a}/v1/series?hosts=b&names=bellwether.disk_percent`)).json()).series[0]);

const { browser, page, watch } = await open(a);
try {
  const shows = (selector, words) => expectText(page, selector, words);
  const visit = async (address) => {
    await page.goto('about:blank');
    await page.goto(`${a}/dashboard#${address}`);
  };
  const isOnFirstScreen = async (selector, words) => {
    await page.locator('#story-series figure').first().waitFor();
    // An element has no box in the moment in which the page replaces it.
    const { y, height } = await until(`${words} is shown`, () => page.locator(selector).filter({ hasText: words }).first().boundingBox());
    assert.ok(y + height <= page.viewportSize().height, `${words} ends at ${y + height}`);
  };
  for (const [width, height] of [[390, 664], [1366, 768]]) {
    await page.setViewportSize({ width, height });
    await visit(`story?host=b&alert=${shop.alert_id}`);
    await isOnFirstScreen('#story-before tr', /payment failed[^]*<b>the bank does not answer/);
    assert.doesNotMatch(await text(page, '#story-before'), /no upstream/, 'the error of another service is no cause');
    await shows('#story-told', /^No notification is on record/);
    await shows('#story-other-alerts', /mailer_fails/);
    await screenshot(page, `moment-${width}`);
  }
  await page.locator('#story-later').click();
  await shows('#story-table', /GET \/later 509/);

  await page.setViewportSize({ width: 390, height: 664 });
  await visit(`story?host=b&alert=${mailer.alert_id}`);
  await isOnFirstScreen('#story-before tr', /cannot read mailer\.conf/);
  await send('POST', `${a}/v1/alerts/${disk.alert_id}/acknowledge`, { by: 'ann', resolution: 'made room' });
  await visit(`story?host=b&alert=${disk.alert_id}`);
  await isOnFirstScreen('#story-series figure', /^Disks/);
  await shows('#story-alerts .badge[data-state=over]', /was error/);

  await shows('#story-moment-title', /^No cause was found/);

  // The node counts the second alert as a repetition of the first. An hour after their end, it lists neither.
  const again = { alert_id: 'again', alert_type: 'shop_fails', severity: 'error', title: 'fails again', context: { service: 'shop' } };
  await log('shop', 'error', 'the till is empty');
  await publish(b, 'alerts', 'system_alerts', again, { query: '?event=system_alert' });
  await until('a knows the repetition', async () => (await fetch(`${a}/v1/alerts/again`)).ok);
  await visit('story?host=b&alert=again');
  await shows('#story-alerts', /shop_fails[^]*not acknowledged/);
  await send('POST', `${a}/v1/alerts/again/acknowledge`, { by: 'ann', resolution: 'mended' });
  for (const ending of [/; over$/m, /; over or expired$/m]) {
    await visit('story?host=b&alert=again');
    await isOnFirstScreen('#story-before tr', /the till is empty/);
    await shows('#story-alerts', /was error\s+fails again/);
    await shows('#story-alerts', ending);
    await page.route('**/v1/alerts/again', (route) => route.fulfill({ status: 404, json: { error: 'unknown', reason: 'unknown_alert' } }));
  }
  await visit('story?host=b&alert=never');
  await shows('#story-link-note', /^The alert of this link was not found/);

  // A story has no time, limit or missing answer of another host. It has the time of the first page, and not of the reminder.
  const nodes = ['c', 'b'].map((node) => ({ node, title: `fails on ${node}`, recovered: false }));
  const notifications = [11, 22].map((second) => ({ recipient: 'duty', notice: 'trigger', status: 'sent', nodes: ['b'], timestamp: `2026-01-01T00:00:${second}Z` }));
  const errors = (service, value) => ({ name: 'bellwether.log_errors', component: '', host: 'b', reporting_node: 'b', labels: { service }, unit: '', min: [value], mean: [value], max: [value] });
  const answers = {
    alerts: [{ ...shop, state: 'open', node: 'c', nodes, notifications }],
    thresholds: ['shop', 'mailer'].map((id) => ({ id, metric_name: 'bellwether.log_errors', labels: { service: id }, kind: 'max', critical: 0, enabled: true, scope: 'mesh' })),
    series: { series: [errors('shop', 0), errors('mailer', 2)], now: new Date(), from: new Date(Date.now() - 60_000), step_s: 60, missing: ['c'], too_old: [] },
  };
  const isAnswered = (url) => Object.hasOwn(answers, url.pathname.slice('/v1/'.length));
  await page.route(isAnswered, (route) => route.fulfill({ json: answers[new URL(route.request().url()).pathname.slice('/v1/'.length)] }));
  await visit('story?host=b&since=1h');
  await shows('#story-alerts', /one alert for 2 hosts; not acknowledged\. Told: duty, at [^;]*:11\./);
  await shows('#story-series', /critical above 0 \(mailer\)/);
  assert.doesNotMatch(await text(page, '#story-series'), /\(shop\)/);
  assert.equal(await text(page, '#story-plots-note'), '');

  // Silencing a dead host leaves its service loud on other hosts.
  const lost = { kind: 'node_failure', subject: 'c', key: 'node_failure:c', severity: 'critical', check: 'members', words: 'c is down', remedy: 'act', nodes: ['c'], since: null };
  answers.problems = { problems: [lost, { ...lost, kind: 'service_health_failure', key: shop.key, alert_id: shop.alert_id, follows: lost.key }], members: { up: 2, all: 3 } };
  nodes[1].recovered = true;
  await visit('overview');
  await page.locator('#findings').getByRole('button', { name: 'Silence' }).click();
  assert.equal(await page.inputValue('#silence-hosts'), 'c');
  await page.unroute(isAnswered);

  await visit('logs?text=request%20255');
  await page.locator('#logs-table [data-label=Text]').click();
  await isOnFirstScreen('#story-before [aria-selected]', /request 255/);
  assert.doesNotMatch(await text(page, '#story'), /GET \/later/);

  // While the node has not answered, the page does not claim that there is nothing.
  await page.route(/v1\/(subscribe|services|silences)/, () => {});
  await visit('story?host=b&since=1h');
  await shows('#story-reported', /^loading/);
  await page.route('**/v1/hosts', (route) => route.fulfill({ json: { hosts: { a: { cpu_percent: 99, disk_percent: 50 }, b: { disk_percent: 99 } } } }));
  await visit('overview');
  await shows('#hosts [data-node=b]', /99 %/);
  for (const id of ['services', 'silences']) assert.equal(await text(page, `#${id}-note`), 'Loading…');
  const colourOf = (host) => page.locator(`#hosts [data-node=${host}] .bar`).last().evaluate((bar) => getComputedStyle(bar).color);
  assert.deepEqual([await colourOf('a'), await colourOf('b')], ['rgb(0, 95, 153)', 'rgb(184, 50, 0)'], 'only the full disk is red');
  await page.getByRole('button', { name: 'Alerts' }).click();
  await page.getByLabel('include cleared alerts').check();
  await shows('#alerts-list [data-alert=cleared] .badge[data-state=over]', /was error/);
  watch.expectClean(/status of 404.*v1\/alerts\//);
} finally {
  await browser.close();
}
