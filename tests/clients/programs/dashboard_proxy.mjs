// The dashboard behind a proxy that lets people in by a cookie, and answers 404 while the node is restarted:
// dashboard_proxy.mjs A
import http from 'node:http';
import { pipeline } from 'node:stream';
import { goTo, memberIs, order, text, until } from './dashboard_page.mjs';
import { startBrowser } from './shared.cjs';

const node = new URL(process.argv[2]);
let session = 1;

/** As Traefik and many ingresses do: the node's answers, or 404 if it cannot be reached. */
const proxy = http.createServer((request, response) => {
  if (request.url === '/login') {
    response.writeHead(302, { 'set-cookie': `session=${session}; Path=/; HttpOnly; SameSite=Lax`, location: '/dashboard' });
    return response.end();
  }
  if (!request.headers.cookie?.includes(`session=${session}`)) return response.writeHead(401).end('Please sign in');
  const passed = http.request(node, { method: request.method, path: request.url, headers: request.headers }, (answer) => {
    response.writeHead(answer.statusCode, answer.headers);
    // If one end closes, so does the other.
    pipeline(answer, response, () => {});
  });
  passed.on('error', () => (response.headersSent ? response.destroy() : response.writeHead(404).end('404 page not found')));
  request.pipe(passed);
});
await new Promise((resolve) => proxy.listen(0, '127.0.0.1', resolve));

const browser = await startBrowser();
try {
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${proxy.address().port}/login`);
  await memberIs(page, 'a', 'self');
  await goTo(page, 'messages');
  await page.locator('#publish summary').click();
  await page.fill('#publish-topic', '../a//b c');
  await page.fill('#publish-payload', 'through the proxy');
  await page.locator('#publish-form button').click();
  await until('a message is published through the proxy', async () => /^Published as text\/plain: events\//.test(await text(page, '#publish-answer')));

  await order('kill a');
  await until('the page reports the lost connection', async () => /^lost a at/.test(await text(page, '#connection')));
  await order('start a');
  await until('the page is connected again', async () => (await text(page, '#connection')) === 'connected to a');

  session += 1;
  await until('the page reports that the login is over', async () => /asks for a login/.test(await text(page, '#findings')));
  await until('it does not ask for a token', async () => !(await page.locator('#token-dialog').isVisible()));
} finally {
  await browser.close();
  proxy.close();
  proxy.closeAllConnections();
}
