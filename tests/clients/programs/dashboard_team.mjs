// An operator and a viewer sign in by their links at the team listener: dashboard_team.mjs A LINK_OF_ANN LINK_OF_BOB
import assert from 'node:assert/strict';
import { Watch, expectText, goTo, publish, screenshot, send, until } from './dashboard_page.mjs';
import { startBrowser } from './shared.cjs';

const [a, operator, viewer] = process.argv.slice(2);
await send('POST', `${a}/v1/broadcast/alert`, { alert_type: 'backup_failure', severity: 'error', message: 'The backup has failed' });
const alert = await until('there is an alert', async () => (await (await fetch(`${a}/v1/alerts`)).json()).find(({ key }) => key.startsWith('backup')));
const story = new URL(`#story?host=a&alert=${encodeURIComponent(alert.alert_id)}`, operator).href;

await send('PUT', `${a}/v1/streams/orders`, { instance: 'events', patterns: ['orders:*'] });
await send('PUT', `${a}/v1/processes/checkout`, { stream: 'orders', start: 'order_placed', steps: [{ name: 'ship' }] });
// A viewer may read the dead letters of this group, but none on `events`.
await send('PUT', `${a}/v1/groups/probes`, { instance: 'health', patterns: ['probes:*'] });
await publish(a, 'health', 'probes:one', {});
const [{ job }] = await (await fetch(`${a}/v1/work/probes/take?wait=30`, { method: 'POST' })).json();
await send('POST', `${a}/v1/work/probes/answer`, { op: 'give_up', job, reason: 'no probe' });

const browser = await startBrowser();
try {
  // The node has made its own certificate.
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 390, height: 800 } });
  const [first, second] = [await context.newPage(), await context.newPage()];
  const watches = [first, second].map((page) => new Watch(page, operator));
  const button = (page, name) => page.getByRole('button', { name, exact: true });
  const stored = (page) => page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]));
  const isOut = async (page) => {
    await page.locator('#token-dialog').waitFor();
    assert.equal(await page.locator('main').isVisible(), false);
    assert.doesNotMatch(await stored(page), /bwt1/);
  };

  await first.goto(viewer);
  await expectText(first, '#account:visible', /signed in as bob, in this tab only/);
  assert.doesNotMatch(first.url(), /token/);
  await screenshot(first, 'team-signed-in');
  await second.goto(story);
  await isOut(second);
  await screenshot(second, 'team-sign-in');
  await first.locator('#account').getByLabel('Remember me').check();
  await second.reload();
  await expectText(second, '#story-table [aria-selected]', /The backup has failed/);
  await expectText(second, '#account-open', /^bob$/);
  await expectText(second, '#story-alerts', /not acknowledged/);
  assert.equal(await second.getByRole('button', { name: /Acknowledge|Silence/ }).count(), 0, 'a viewer has no buttons');
  await Promise.all([goTo(first, 'mesh'), ...['streams', 'processes', 'endpoints'].map((path) => first.waitForResponse(`**/v1/${path}`))]);
  for (const id of ['groups', 'processes', 'endpoints']) await goTo(first, id);
  await first.locator('[data-group=probes]').getByTitle('List the dead letters').click();
  await expectText(first, '#letters-list', /no probe/);
  for (const row of ['[data-endpoint=shop]', '[data-process=checkout]', '[data-group=checkout-ship]']) await first.locator(row).waitFor();
  const offered = await first.locator('#mesh button:visible:not(.fold)').allInnerTexts();
  assert.deepEqual(offered.map((words) => words.replace(/^\d+$/, 'list')), ['list', 'Dismiss all', 'Close']);
  await screenshot(first, 'team-viewer-mesh');
  for (const watch of watches) watch.expectClean();
  await goTo(first, 'messages');
  await expectText(first, '#tail-rows', /The backup has failed/);
  await button(first, 'Sign out').click();
  for (const page of [first, second]) await isOut(page);

  // The dialog takes a whole link, and the address of the story is kept.
  await second.fill('#token', operator);
  await second.locator('#token-dialog').getByLabel('Remember me').check();
  await button(second, 'Sign in').click();
  const row = second.locator('#story-alerts li').filter({ hasText: 'The backup has failed' });
  await button(row, 'Acknowledge…').click();
  await button(second, 'Acknowledge').click();
  await expectText(second, '#story-alerts', /acknowledged by ann/);
  await button(second, 'Silence this host…').click();
  await second.fill('#silence-reason', 'new disk');
  await screenshot(second, 'team-silence');
  await button(second, 'Silence').click();
  await expectText(second, '#story-alerts', /; silenced/);

  // A link also works in a tab that is open already.
  await first.goto(viewer);
  await expectText(first, '#silences-table', /host a.*ann.*new disk/s);
  await expectText(first, '#account-open', /^bob$/);

  await send('PUT', `${a}/v1/blocked/ann`);
  await isOut(second);
  await expectText(second, '#token-words', /blocked/);
  for (const watch of watches) watch.expectClean(/status of 40[13]/);
} finally {
  await browser.close();
}
