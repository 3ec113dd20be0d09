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
    const { y, height } = await page.locator(selector).filter({ hasText: words }).first().boundingBox();
    assert.ok(y + height <= page.viewportSize().height, `${words} ends at ${y + height}`);
  };
  for (const [width, height] of [[390, 664], [1366, 768]]) {
    await page.setViewportSize({ width, height });
    await visit(`story?host=b&alert=${shop.alert_id}`);
    await isOnFirstScreen('#story-before tr', /payment failed[^]*<b>the bank does not answer/);
    assert.equal((await text(page, '#story-before')).match(/no upstream/g).length, 1, 'a repeated error is shown once');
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
  watch.expectClean();
} finally {
  await browser.close();
}
