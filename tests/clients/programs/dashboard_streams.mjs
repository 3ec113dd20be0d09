// The page of a node lists a stream with its copy, and a bucket, and shows when the other node is missing: dashboard_streams.mjs A B
import assert from 'node:assert/strict';
import { goTo, open, order, screenshot, text, until } from './dashboard_page.mjs';

const [node, other] = process.argv.slice(2);
const settings = { instance: 'events', patterns: ['orders:*', '<b>'], copies: 1 };
assert.equal((await fetch(`${node}/v1/streams/orders`, { method: 'PUT', body: JSON.stringify(settings) })).status, 201);
assert.equal((await fetch(`${node}/v1/append/orders/orders:7?expect=0`, { method: 'POST', body: 'x' })).status, 200);
assert.equal((await fetch(`${other}/v1/kv/flags`, { method: 'PUT', body: '{}' })).status, 201);
const { browser, page, watch } = await open(node, { at: 'streams' });
try {
  const row = page.locator('#streams-table tr[data-stream=orders]');
  /** @type {(what: string, words: RegExp) => Promise<void>} */
  const shows = (what, words) => until(what, async () => words.test(await row.innerText()));
  await shows('the stream is listed', /events: orders:\* and <b>\s+a\s+On b\. No copy takes over by itself if a fails\.\s+1\s/);
  const bucket = page.locator('#streams-table tr[data-stream=KV_flags]');
  await until('the bucket is listed', async () => /^flags\s+key-value bucket\s+b\s/.test(await bucket.innerText()));
  await order('kill b');
  await shows('its copy is missing', /1 copy is missing or behind/);
  await goTo(page, 'overview');
  await page.locator('#findings li', { hasText: 'b is down.' }).locator('summary').click();
  const away = /b is down[^]*The bucket flags cannot be used: its home b is away\.\s*To do: a may be the one that is cut off[^]*Otherwise start b/;
  await until('a finding names the bucket', async () => away.test(await text(page, '#findings')));
  await screenshot(page, 'streams-1440-light');
  watch.expectClean();
} finally {
  await browser.close();
}
