// The live tail: filters, pause, details of a message and related messages, and contents that look like HTML:
// dashboard_tail.mjs A B
import assert from 'node:assert/strict';
import { expectText, goTo, open, publish, screenshot, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const HARM = '<img src=x onerror=alert(1)><script>alert(2)</script>"\'><svg onload=alert(3)>';

const { browser, page, watch } = await open(a, { theme: 'dark', at: 'messages' });
const rows = async () => (await page.locator('#tail-rows .row .topic').allInnerTexts());
const untilSubscribed = () => until('the tail is subscribed on both nodes', async () => /Listening on 2 of 2 nodes/.test(await text(page, '#tail-note')));
const untilShown = (topic) => until(`the tail shows ${topic}`, async () => (await rows()).includes(topic));
const choose = async (instance, pattern) => {
  await page.selectOption('#tail-instance', instance);
  await page.keyboard.press('Escape');
  await page.locator('#tail-title').click();
  await page.keyboard.press('/');
  assert.equal(await page.evaluate(() => document.activeElement.id), 'tail-pattern');
  await page.keyboard.type(pattern);
  await page.keyboard.press('Enter');
  await page.keyboard.press('Escape');
  await untilSubscribed();
};
try {
  await untilSubscribed();

  // Retained messages are shown first. Instance, pattern and origin filter them.
  await publish(a, 'events', 'orders:early', { n: 0 });
  await untilShown('orders:early');
  await choose('events', 'orders:*');
  await untilShown('orders:early');
  await publish(a, 'events', 'stock:low', {});
  await publish(a, 'metrics', 'orders:elsewhere', {});
  await publish(b, 'events', 'orders:from_b', { n: 1 });
  await publish(a, 'events', 'orders:from_a', { n: 2 });
  await untilShown('orders:from_a');
  await untilShown('orders:from_b');
  assert.deepEqual((await rows()).sort(), ['orders:early', 'orders:from_a', 'orders:from_b']);
  await page.selectOption('#tail-origin', 'b');
  await until('only messages of b are shown', async () => (await rows()).join() === 'orders:from_b');
  await page.selectOption('#tail-origin', '');
  await until('all are shown again', async () => (await rows()).length === 3);

  // The address has the selection, and a row has both nodes of its message, below headings.
  assert.ok(page.url().endsWith('#messages?instance=events&pattern=orders:*'), page.url());
  await page.reload();
  await untilSubscribed();
  await until('the same messages are shown', async () => (await rows()).sort().join() === 'orders:early,orders:from_a,orders:from_b');
  await publish(b, 'events', 'orders:relayed', {}, { query: '?originating_node=till-7' });
  await expectText(page, '#tail-rows .row:has-text("orders:relayed") .origin', /^till-7→b$/);
  assert.deepEqual(await page.locator('#tail-headings span').allInnerTexts(), ['Time', 'Instance', 'Topic', 'Event', 'Origin→reporter', 'Payload']);

  // The retained messages of several instances are in the order of time.
  const turns = [1, 2, 3, 4, 5, 6].map((turn) => `turns:${turn}`);
  for (const [index, topic] of turns.entries()) {
    await publish(a, index % 2 ? 'events' : 'system', topic, {});
    await page.waitForTimeout(5);
  }
  await choose('all', 'turns:*');
  await until('the newest is first', async () => (await rows()).reverse().join() === turns.join());
  await choose('events', 'orders:*');

  // A double click publishes once, also if the node answers between the clicks. The node's warning is shown.
  await page.locator('#publish summary').click();
  await page.selectOption('#publish-instance', 'events');
  await page.fill('#publish-topic', 'orders:once');
  await page.locator('#publish-form button').click();
  await expectText(page, '#publish-answer', /^Published as/);
  await page.locator('#publish-form button').hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await page.selectOption('#publish-instance', 'metrics');
  await page.fill('#publish-payload', '{"metric_name":"depth","value":4}');
  await page.locator('#publish-topic').press('Enter');
  await expectText(page, '#publish-answer', /^Published as application\/json: metrics.*Warning: .*performance_metric/);
  await publish(a, 'events', 'orders:after', {});
  await untilShown('orders:after');
  assert.equal((await rows()).filter((topic) => topic === 'orders:once').length, 1);

  // Space pauses the rows, but not the subscription.
  await page.locator('#tail-title').click();
  await page.keyboard.press(' ');
  await until('it is paused', async () => (await page.locator('#tail-pause').getAttribute('aria-pressed')) === 'true');
  await publish(a, 'events', 'orders:while_paused', {});
  await until('the new message is counted', async () => /^Paused; 1 newer/.test(await text(page, '#tail-note')));
  assert.ok(!(await rows()).includes('orders:while_paused'));
  await page.keyboard.press(' ');
  await untilShown('orders:while_paused');

  // A cause and its effects on several instances, with one correlation id.
  const cause = await publish(a, 'events', 'orders:paid', { order: 7 }, { query: '?event=paid&correlation_id=order-7' });
  const effect = await publish(b, 'audit', 'orders:booked', { order: 7 }, { query: `?event=booked&correlation_id=order-7&causation_id=${encodeURIComponent(cause)}` });
  await publish(a, 'events', 'orders:sent', null, {
    query: `?event=sent&correlation_id=order-7&causation_id=${encodeURIComponent(effect)}`, body: '{"exact": 12345678901234567890, "one": 1.0}',
  });
  await untilShown('orders:sent');
  await page.locator('#tail-rows').focus();
  await page.keyboard.press('Home');
  await page.keyboard.press('Enter');
  const detail = page.locator('#detail');
  await until('the newest message is shown in detail', async () => /^events\/orders:sent$/m.test(await detail.innerText()));
  const words = await detail.innerText();
  for (const part of ['signed with the mesh’s secret', 'order-7', effect, '"exact": 12345678901234567890', '"one": 1.0', 'application/json']) assert.ok(words.includes(part), `${part} in ${words}`);
  await page.keyboard.press('ArrowDown');
  await until('the arrow key shows the previous message', async () => /^events\/orders:paid$/m.test(await detail.innerText()));
  assert.equal(await detail.locator('.chain li').count(), 2, 'two of the three messages are in the tail');
  await detail.getByRole('button', { name: 'Search the messages retained by the nodes' }).click();
  await until('the third message is found on another instance', async () => (await detail.locator('.chain li').count()) === 3);
  const chain = await detail.locator('.chain li').allInnerTexts();
  assert.deepEqual(chain.map((line) => /\w+\/[\w:]+/.exec(line)[0]), ['events/orders:paid', 'audit/orders:booked', 'events/orders:sent']);
  assert.deepEqual(await detail.locator('.chain button').evaluateAll((all) => all.map((one) => one.dataset.depth)), ['0', '1', '2']);
  await screenshot(page, 'tail-detail-1440-dark');
  await page.keyboard.press('Escape');
  await until('Esc closes the details', async () => detail.isHidden());

  // Contents of messages are always shown as text.
  await choose('events', '*');
  const before = await page.evaluate(() => document.querySelectorAll('script, img, svg:not(.plot svg), iframe, object, embed, link, style').length);
  const query = `?event=${encodeURIComponent(HARM)}&correlation_id=${encodeURIComponent(HARM)}`;
  const headers = { 'content-type': 'text/html', 'bellwether-header-x': HARM };
  const topic = '<img src=x onerror=alert(4)>';
  const response = await fetch(`${a}/v1/publish/events/${encodeURIComponent(topic)}${query}`, { method: 'POST', headers, body: HARM });
  assert.equal(response.status, 200, await response.text());
  await publish(b, 'events', encodeURIComponent('"onmouseover="alert(5)'), { [HARM]: HARM });
  await untilShown(topic);
  await untilShown('"onmouseover="alert(5)');
  for (const shown of [topic, '"onmouseover="alert(5)']) {
    await page.locator('#tail-rows .row').filter({ has: page.getByText(shown, { exact: true }) }).click();
    await until('the details show the contents as text', async () => {
      const words = await detail.innerText();
      return words.includes(shown) && words.includes('<svg onload=alert(3)>');
    });
    assert.equal(await detail.locator('img, script, svg, iframe').count(), 0);
  }
  const all = await fetch(`${a}/v1/integration`, { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '{"enabled":true}' });
  assert.equal(all.status, 200);
  const alert = { alert_type: 'harm', severity: 'warning', message: HARM };
  const raised = await fetch(`${a}/v1/broadcast/alert`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(alert) });
  assert.equal(raised.status, 200, await raised.text());
  await goTo(page, 'alerts');
  await until('the alert is shown as text', async () => (await text(page, '#alerts-list')).includes('<svg onload=alert(3)>'));
  await until('the finding is shown as text', async () => (await text(page, '#findings')).includes('<svg onload=alert(3)>'));
  assert.equal(await page.evaluate(() => document.querySelectorAll('script, img, svg:not(.plot svg), iframe, object, embed, link, style').length), before, 'the contents must not have added elements');
  await goTo(page, 'messages');
  await screenshot(page, 'tail-harm-1440-dark');

  // The keys are listed, and an invalid pattern is reported with the node's error.
  await page.keyboard.press('Escape');
  await page.locator('#tail-title').click();
  await page.keyboard.press('?');
  await until('the keys are listed', async () => /pause the tail/.test(await text(page, '#help')));
  await page.keyboard.press('Escape');
  await until('the list is closed', async () => !(await page.locator('#help').isVisible()));
  await page.keyboard.press('t');
  assert.equal(await page.evaluate(() => document.documentElement.dataset.theme), 'light');
  watch.expectClean();
  await page.fill('#tail-pattern', 'orders:');
  await page.keyboard.press('Enter');
  await until('the error is shown', async () => /pattern for events is wrong/.test(await text(page, '#tail-error')));
  watch.expectClean(/status of 400/);
} finally {
  await browser.close();
}
