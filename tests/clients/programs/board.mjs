// Two people use the example application: board.mjs SITE
import assert from 'node:assert/strict';
import { startBrowser } from './shared.cjs';
import { order, site, until } from './site.mjs';

/** Runs in a page, and lets the test take its WebSockets away. */
function addSwitch() {
  let socket, isOffline;
  window.setOffline = (value) => (isOffline = value) && socket.close();
  window.WebSocket = class extends WebSocket {
    constructor(...options) {
      if (isOffline) throw new Error('offline');
      socket = super(...options);
    }
  };
}

const browser = await startBrowser();
/** @param {string} name */
async function logIn(name) {
  const page = await (await browser.newContext()).newPage();
  page.on('pageerror', (error) => assert.fail(error));
  await page.addInitScript(addSwitch);
  await page.goto(site);
  await page.fill('[name=name]', name);
  await page.fill('[name=password]', 'secret');
  await page.click('#login button');
  return page;
}
/** Waits until the elements that a selector finds have exactly these texts. */
const shows = (page, selector, texts) => until(async () => assert.deepEqual(await page.locator(selector).allTextContents(), texts));
async function write(page, text) {
  await page.fill('[name=text]', text);
  await page.click('#new button');
  await until(async () => (await page.inputValue('[name=text]')) === '');
}

const ann = await logIn('ann');
await write(ann, '<b>first</b>');
const bob = await logIn('bob');
await shows(bob, '#notes li', ['ann: <b>first</b>']);
await write(bob, 'second');
for (const page of [ann, bob]) {
  await shows(page, '#status', ['Live']);
  await shows(page, '#people li', ['ann', 'bob']);
  await shows(page, '#notes li', ['ann: <b>first</b>', 'bob: second']);
}

// The node loses this note before Ann's page is back, so only the reload after the gap can show it.
await ann.evaluate(() => window.setOffline(true));
await shows(ann, '#status', ['Connecting…']);
await write(bob, 'third');
await order('kill a');
await order('start a');
await ann.evaluate(() => window.setOffline(false));
await shows(ann, '#notes li', ['ann: <b>first</b>', 'bob: second', 'bob: third']);

await order('block user:bob');
await until(async () => assert.match(await bob.textContent('#status'), /^Refused: .*blocked/));
await shows(ann, '#people li', ['ann']);
await browser.close();
