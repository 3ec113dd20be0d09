// Several dashboards of one node in one browser, which opens six connections to it: dashboard_windows.mjs A
import assert from 'node:assert/strict';
import { goTo, memberIs, open, publish, text, until } from './dashboard_page.mjs';

const WINDOWS = 3;
/** Instances that the tail shows at first, each with a subscription. */
const SUBSCRIPTIONS = 5;

const [a] = process.argv.slice(2);
const { browser, watch } = await open(a, { at: 'messages' });
try {
  // Pages of one context share the connections.
  const context = await browser.newContext();
  const pages = [];
  while (pages.length < WINDOWS) {
    const page = await context.newPage();
    await page.goto(`${a}/dashboard`);
    pages.push(page);
  }
  for (const each of pages) {
    await memberIs(each, 'a', 'self');
    await goTo(each, 'messages');
    await until('the tail is subscribed', async () => /Listening on 1 of 1 nodes/.test(await text(each, '#tail-note')));
  }
  // Every page still gets what it asks for, and messages.
  for (const [number, each] of pages.entries()) {
    const members = await each.evaluate(async () => (await fetch('v1/members')).json());
    assert.equal(members.length, 1);
    await publish(a, 'alerts', `windows:${number}`, {});
    for (const one of pages) await until(`all show message ${number}`, async () => (await text(one, '#tail-rows')).includes(`windows:${number}`));
  }
  // Besides the windows there is the page that was opened first.
  for (const each of pages) {
    const listed = each.locator('#subscribers-table tbody tr');
    await until('all subscriptions but its own are listed', async () => (await listed.count()) === WINDOWS * SUBSCRIPTIONS);
  }
  watch.expectClean();
} finally {
  await browser.close();
}
