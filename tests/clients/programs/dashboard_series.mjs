// The series of programs on two hosts, with thresholds, on the page of metrics and in a story: dashboard_series.mjs A B
import assert from 'node:assert/strict';
import { expectText, open, order, screenshot, send, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const NAME = '<b>jobs, waiting';
const report = (node, queue, value) => send('POST', `${node}/v1/messages/metrics/PerformanceMetric`, { metric_name: NAME, value, unit: 'jobs', component: 'shop', tags: { queue } });

await until('b has series of its own', async () => (await (await fetch(`${a}/v1/series?hosts=b&names=bellwether.disk_percent`)).json()).series[0]);
await send('PUT', `${a}/v1/thresholds/mail?mesh=true`, { metric_name: NAME, labels: { queue: 'mail' }, kind: 'max', critical: 100, sustained: 1 });
await send('PUT', `${a}/v1/thresholds/here`, { metric_name: NAME, kind: 'max', warning: 50 });
for (const [node, queue, value] of [[a, 'print', 9], [a, 'print', 3], [b, 'mail', 170]]) await report(node, queue, value);
for (const [name, component] of [['round_trip:z', 'avg'], ['dropped_slow', 'events'], ['queue_depth', 'mailer']]) {
  await send('POST', `${a}/v1/messages/metrics/PerformanceMetric`, { metric_name: name, value: 1, unit: '', component });
}
await until('the values are known', async () => (await (await fetch(`${a}/v1/series?components=shop`)).json()).series.map(({ value }) => value).join() === '3,170');

const { browser, page, watch } = await open(a, { at: 'metrics' });
try {
  const shows = (selector, words) => expectText(page, selector, words);
  await shows('#metrics-names', /Disks[^]*queue_depth/);
  assert.doesNotMatch(await text(page, '#metrics-names'), /round_trip|dropped_/);
  await page.getByLabel('include the bus’s own series').check();
  await shows('#metrics-names', /dropped_slow[^]*round_trip:z/);
  await page.fill('#metrics-filter', 'JOBS');
  await page.locator('#metrics-names').getByRole('link', { name: NAME }).click();
  await shows('#metrics-table tbody tr', /^a\s+shop queue=print\s+3 jobs\s.*\s3 jobs\s+9 jobs\s+warning above 50 \(here\)$/);
  await shows('#metrics-table tbody tr + tr', /^b\s+shop queue=mail\s+170 jobs\s.*jobs\s+critical above 100 \(mail\)$/);
  const heights = (selector) => page.locator(`#metrics-plot ${selector}`).evaluateAll((paths) => paths.map((path) => path.getBBox().y));
  assert.deepEqual(await heights('path[data-limit]'), [75, 50], 'the axis goes from 200 down to 0');
  assert.deepEqual(await heights('[data-series="1"] .dots'), [15]);
  await page.locator('#metrics-plot svg').hover({ position: { x: 900, y: 5 } });
  await shows('#metrics-plot output', /^b shop queue=mail\s+170 jobs/);
  await screenshot(page, 'series-1440-light');

  await page.getByLabel('Labels').fill('queue=mail');
  await page.keyboard.press('Enter');
  await page.reload();
  await shows('#metrics-note', /^1 series on 1 host/);
  await shows('#findings', /jobs, waiting/);
  await page.locator('#metrics-table').getByRole('link', { name: 'b' }).click();
  // The series of an alert has the first plot.
  await shows('#story-series figure', /^<b>jobs, waiting[^]*critical above 100[^]*queue=mail up to 170 jobs/);
  await page.locator('#story-plots-more').click();
  await shows('#story-series', /Disks[^]*Memory/);

  await order('kill b');
  await page.goto(`${a}/dashboard#metrics?name=unheard_of`);
  await shows('#metrics-note', /^No series matches/);
  await shows('#metrics-missing', /^No answer from b/);

  // A hole takes minutes to make.
  const values = [-5, 1e308, null, 2, 3];
  const series = { name: 'holed', component: '', host: 'a', labels: {}, unit: '', value: null, last_report: null, min: values, mean: values, max: values };
  await page.route('**/v1/series?names=holed*', (route) => route.fulfill({ json: { series: [series], now: new Date(), from: new Date(Date.now() - 600_000), step_s: 60, missing: [], too_old: [] } }));
  await page.goto(`${a}/dashboard#metrics?name=holed`);
  await shows('#metrics-note', /^1 series/);
  assert.equal((await page.locator('#metrics-plot .curve').getAttribute('d')).replace(/[^ML]/g, ''), 'MLML', 'a hole breaks the line');
  watch.expectClean();
} finally {
  await browser.close();
}
