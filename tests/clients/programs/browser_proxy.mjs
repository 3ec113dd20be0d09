// Runs a script that follows alerts, behind a proxy that answers 502 for a while: browser_proxy.mjs NODE SCRIPT
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { soon, startBrowser } from './shared.cjs';

const [node, script] = process.argv.slice(2);
let isDown = false;
const proxy = http.createServer((request, response) => {
  if (!request.url.startsWith('/v1/')) return response.end();
  if (isDown) return response.writeHead(502).end(() => proxy.emit('refused'));
  const passed = http.get(node + request.url, { headers: request.headers }, (answer) => {
    answer.pipe(response.writeHead(answer.statusCode, answer.headers));
  });
  response.on('close', () => passed.destroy());
});
await once(proxy.listen(0, '127.0.0.1'), 'listening');

const browser = await startBrowser();
const page = await browser.newPage();
const received = [];
page.on('console', (line) => line.text().startsWith('message ') && received.push(JSON.parse(line.text().slice(8)).payload));
/** @param {string} text */
const printed = (text) => page.waitForEvent('console', (line) => line.text().includes(text));
/** @param {string} body */
const publish = (body) => fetch(`${node}/v1/publish/alerts/t`, { method: 'POST', body });

await page.goto(`http://127.0.0.1:${proxy.address().port}/`);
await Promise.all([printed('subscribed'), page.addScriptTag({ path: script })]);
await Promise.all([printed('"before"'), publish('before')]);
isDown = true;
proxy.closeAllConnections();
for (const attempt of ['of the browser', 'of the script']) await soon(`the attempt ${attempt}`, once(proxy, 'refused'));
await publish('meanwhile');
isDown = false;
await printed('"meanwhile"');
assert.deepEqual(received, ['before', 'meanwhile']);
await browser.close();
proxy.close();
