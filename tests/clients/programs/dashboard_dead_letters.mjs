// Messages that workers gave up are reported, sent again and dismissed on the page of a node:
// dashboard_dead_letters.mjs A B
import assert from 'node:assert/strict';
import { expectText, open, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const HARM = '<img src=x onerror=alert(1)>';

async function call(method, path, body) {
  const response = await fetch(`${a}${path}`, { method, body: JSON.stringify(body) });
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${await response.clone().text()}`);
  return response.json();
}

/** Takes the next job of the group, wherever its message was published. */
const take = () => until('there is a job', async () => (await call('POST', '/v1/work/mail/take?wait=2'))[0]);
const giveUp = async () => call('POST', '/v1/work/mail/answer', { op: 'give_up', job: (await take()).job, reason: `no such customer ${HARM}` });

await call('PUT', '/v1/groups/mail', { instance: 'events', patterns: ['letters:*'] });
await until('b knows the group', async () => (await (await fetch(`${b}/v1/groups`)).json()).length === 1);
const { browser, page, watch } = await open(a, { at: 'mesh' });
try {
  await publish(a, 'events', 'letters:one', null, { body: '{"exact": 12345678901234567890}' });
  await publish(b, 'events', 'letters:two', { text: HARM });
  for (let letters = 0; letters < 2; letters += 1) await giveUp();
  await until('they are among the findings', async () => /2 messages of the work group mail could not be finished/.test(await text(page, '#findings')));
  await page.locator('#groups-table [data-group=mail]').getByTitle('List the dead letters').click();
  const letters = page.locator('#letters-list li');
  await until('both are listed', async () => (await letters.count()) === 2);
  const words = (await letters.allInnerTexts()).join('\n');
  for (const part of ['events/letters:one', 'events/letters:two', `no such customer ${HARM}`, '12345678901234567890', 'after 1 delivery']) assert.ok(words.includes(part), `${part} in ${words}`);
  assert.equal(await letters.locator('img').count(), 0, 'the contents are text');
  await screenshot(page, 'dead-letters-1440-light');

  // Another browser, at the other node, has the list open meanwhile.
  const other = await browser.newPage();
  const listInOther = () => other.locator('#groups-table [data-group=mail]').getByTitle('List the dead letters').click();
  await other.goto(`${b}/dashboard#groups`);
  await listInOther();
  await expectText(other, '#letters-note', /^The nodes keep 2 letters/);

  await letters.filter({ hasText: 'letters:two' }).getByRole('button', { name: 'Send again' }).press('Enter');
  await expectText(page, '#letters-note', /^1 message handed out again/);
  assert.match(await text(page, '#letters-list'), /^events\/letters:one\s+Send again[^]*letters:two\s+✓ Sent again\s+no such/);
  assert.equal(await page.evaluate(() => document.activeElement.textContent), 'Send again', 'the next letter has the focus');
  const again = await take();
  assert.deepEqual(again.message.payload, { text: HARM });
  await call('POST', '/v1/work/mail/answer', { op: 'done', job: again.job });
  await until('one is left', async () => /1 message of the work group mail could not be finished/.test(await text(page, '#findings')));

  await other.getByRole('button', { name: 'Send all again' }).click();
  await expectText(other, '#letters-note', /handed out again/);
  const jobs = await call('POST', '/v1/work/mail/take?wait=10&max=10');
  assert.match(await text(other, '#letters-note'), /^1 message handed out again/);
  assert.deepEqual(jobs.map(({ message }) => message.topic), ['letters:one']);
  await call('POST', '/v1/work/mail/answer', { op: 'give_up', job: jobs[0].job, reason: 'still unknown' });
  await expectText(other, '#groups-table [data-group=mail] [data-label="Dead letters"]', /^3$/);
  await other.reload();
  await listInOther();
  await expectText(other, '#letters-list', /^events\/letters:one\s+Send again\s+still unknown([^]*✓ Sent again){2}/);
  await screenshot(other, 'dead-letters-sent-1280-light');
  await other.close();

  await expectText(page, '#groups-table [data-group=mail] [data-label="Dead letters"]', /^3$/);
  await page.locator('#groups-table [data-group=mail]').getByTitle('List the dead letters').click();
  await expectText(page, '#letters-note', /^The nodes keep 3 letters/);
  await page.getByRole('button', { name: 'Dismiss all' }).click();
  const isReported = async () => (await text(page, '#findings')).includes('could not be finished');
  await until('none is reported', async () => !(await isReported()));
  await page.reload();
  await until('the group is shown again', async () => (await text(page, '#groups-table [data-group=mail] [data-label="Dead letters"]')) === '3');
  assert.equal(await isReported(), false, 'the browser remembers what was dismissed');
  await publish(a, 'events', 'letters:three', {});
  await giveUp();
  await until('a new one is reported', async () => /1 message of the work group mail could not be finished/.test(await text(page, '#findings')));
  watch.expectClean();
} finally {
  await browser.close();
}
