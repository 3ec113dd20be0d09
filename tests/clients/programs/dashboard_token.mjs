// The dashboard of a node that requires a token: dashboard_token.mjs A TOKEN
import assert from 'node:assert/strict';
import { goTo, memberIs, open, text, until } from './dashboard_page.mjs';

const [a, token] = process.argv.slice(2);
const { browser, page, watch } = await open(a);
try {
  await until('the page asks for a token', async () => page.locator('#token-dialog').isVisible());
  assert.equal(await page.locator('#members-table tbody tr').count(), 0);
  assert.equal(await page.evaluate(() => performance.getEntriesByType('resource').some(({ name }) => name.includes('/v1/'))), false, 'a refused request would be a failed login');
  for (let presses = 0; presses < 4; presses += 1) await page.keyboard.press('Escape');
  await until('the dialog cannot be closed', async () => page.locator('#token-dialog').isVisible());
  await page.fill('#token', 'bwt1_ключ');
  await page.keyboard.press('Enter');
  await until('an impossible token is reported', async () => /This is not a valid token/.test(await text(page, '#token-words')));
  await page.fill('#token', 'bwt1_wrong');
  await page.keyboard.press('Enter');
  await until('the page asks again after a wrong token', async () => page.locator('#token-dialog').isVisible());
  await page.fill('#token', token);
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
  await memberIs(page, 'a', 'self');
  assert.equal(await page.locator('#token-dialog').isVisible(), false);
  await goTo(page, 'messages');
  // Some instances need an explicit permission that the token does not have. The tail shows the others.
  await until('the tail is subscribed', async () => /Listening on 1 of 1 nodes/.test(await text(page, '#tail-note')));
  const response = await fetch(`${a}/v1/publish/alerts/seen`, { method: 'POST', headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' }, body: '{}' });
  assert.equal(response.status, 200);
  await until('the tail shows the message', async () => /seen/.test(await text(page, '#tail-rows')));

  // A test message can be published where the token permits it.
  await page.locator('#publish').waitFor();
  await page.locator('#publish summary').press(' ');
  await until('only `alerts` is offered', async () => (await page.locator('#publish-instance option').allTextContents()).join() === 'alerts');
  await page.fill('#publish-payload', '{"exact":12345678901234567890}');
  await page.fill('#publish-topic', 'tests:form');
  await page.locator('#publish-topic').press('Enter');
  await until('it is published', async () => /^Published as application\/json: alerts\/a\//.test(await text(page, '#publish-answer')));
  await until('the tail shows it', async () => /tests:form[\s\S]*"exact":12345678901234567890/.test(await text(page, '#tail-rows')));
  await page.fill('#publish-topic', 'tests:*');
  await page.locator('#publish-topic').press('Enter');
  await until('a wrong topic is explained', async () => /^Not published: .*wildcard/.test(await text(page, '#publish-answer')));

  await page.reload();
  await memberIs(page, 'a', 'self');
  assert.equal(await page.locator('#token-dialog').isVisible(), false, 'the tab keeps the token');
  await until('the end of the token is told', async () => /Your access expires at/.test(await text(page, '#account:visible')));
  assert.ok(!page.url().includes(token));
  assert.deepEqual(await page.evaluate(() => ({ ...localStorage })), {}, 'the token must not be in the local storage');
  watch.expectClean(/status of 40[13]/);
} finally {
  await browser.close();
}
