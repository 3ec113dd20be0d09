// A page of another origin in headless Chromium tries each way to use a node, and prints as JSON what it has got.
import { startBrowser } from './shared.cjs';

const [node, site] = process.argv.slice(2);
const browser = await startBrowser();
const page = await browser.newPage();
await page.goto(site);
const results = await page.evaluate(async (/** @type {string} */ node) => {
  /** @param {EventTarget} target @param {string} success @returns {Promise<boolean>} */
  const outcome = (target, success) => new Promise((resolve) => {
    target.addEventListener(success, () => resolve(true));
    target.addEventListener('error', () => resolve(false));
  });
  /** @param {string} path @param {RequestInit} [options] @returns {Promise<number | 'blocked'>} */
  const status = (path, options) => fetch(node + path, options).then((answer) => answer.status, () => 'blocked');
  const image = new Image();
  image.src = `${node}/v1/work/by-image?pattern=events/*`;
  await outcome(image, 'load');
  await status('/v1/work/by-fetch?pattern=events/*', { mode: 'no-cors' });
  const body = JSON.stringify({ instance: 'events', patterns: ['letters:*'] });
  return {
    put: await status('/v1/groups/mail', { method: 'PUT', headers: { 'content-type': 'application/json' }, body }),
    missing: await status('/v1/groups/none'),
    events: await outcome(new EventSource(`${node}/v1/subscribe?pattern=events/*`), 'subscribed'),
    socket: await outcome(new WebSocket(`${node.replace('http', 'ws')}/v1/socket`), 'message'),
  };
}, node);
const arrival = page.waitForResponse((response) => response.url().endsWith('/dashboard'));
await page.evaluate((/** @type {string} */ url) => { location.href = url; }, `${node}/dashboard`);
console.log(JSON.stringify({ ...results, link: (await arrival).status() }));
await browser.close();
