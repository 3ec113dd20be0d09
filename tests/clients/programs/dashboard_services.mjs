// The section on services with three nodes, and the page with the answers of a mesh of 100: dashboard_services.mjs A B C
import assert from 'node:assert/strict';
import { expectText, goTo, open, order, screenshot, until } from './dashboard_page.mjs';

const [a, b, c] = process.argv.slice(2);

async function report(node, component, status, details = {}) {
  const response = await fetch(`${node}/v1/broadcast/health_update`, { method: 'POST', body: JSON.stringify({ component, status, details }) });
  assert.equal(response.status, 200);
}

/** Answers the page as a node would whose mesh has 100 nodes with long names, seven of them down. */
async function pretendHundred(page) {
  const [snapshot] = (await (await fetch(`${a}/v1/mesh`)).json()).snapshots;
  const names = Array.from({ length: 100 }, (_, n) => (n === 0 ? 'a' : `ip-10-0-${n}-17.eu-central-1.compute.internal`));
  const [up, down] = [names.slice(0, 93), names.slice(93)];
  const state = (node, viewer) => (node === viewer ? 'self' : up.includes(node) ? 'alive' : 'down');
  const members = (viewer) => names.map((node) => ({ ...snapshot.members[0], node, state: state(node, viewer), in: true, out: true }));
  const host = (node, status) => ({ node, reporting_node: node, status, since: snapshot.at, last_report: snapshot.at });
  const service = (n) => ({ service: `service-${n}`, status: 'healthy', healthy: 93, unknown: 7, hosts: down.map((node) => host(node, 'unknown')) });
  const failing = { ...service(0), service: 'web', status: 'unhealthy', healthy: 91, unhealthy: 2, hosts: up.slice(50, 52).map((node) => host(node, 'unhealthy')) };
  const problem = (kind, subject, check, words, nodes) => ({
    kind, subject, key: `${kind}:${subject}`, severity: 'error', check, words, remedy: 'act', nodes, since: null, acknowledged_by: null, follows: null,
  });
  const failures = down.map((node) => problem('node_failure', node, 'members', `${node} is down`, [node]));
  const answers = {
    problems: () => ({ problems: [...failures, problem('service_health_failure', 'web', 'services', 'web is unhealthy', up.slice(50, 52))], members: { up: 93, all: 100 } }),
    mesh: () => ({ snapshots: up.map((node) => ({ ...snapshot, node, uptime_ms: Date.now() % 1e8, members: members(node), links: [] })) }),
    members: () => members('a'),
    lives: () => [],
    alerts: () => [],
    hosts: () => ({ hosts: Object.fromEntries(names.map((node, n) => [node, { tags: { role: 'web' }, cpu_percent: n % 60, memory_percent: 40 }])) }),
    services: () => ({ services: [...Array.from({ length: 40 }, (_, n) => service(n)), failing], missing: down }),
  };
  for (const [path, answer] of Object.entries(answers)) await page.route((url) => url.pathname === `/v1/${path}`, (route) => route.fulfill({ json: answer() }));
  await page.reload();
}

for (const node of [a, b, c]) await report(node, 'db', 'healthy');
await report(a, '<b>web', 'healthy');
await report(b, '<b>web', 'unhealthy', { error: '<i>refused' });
const { browser, page, watch } = await open(a);
try {
  const shows = (selector, words) => expectText(page, selector, words);
  assert.equal(await page.locator('section:visible').nth(1).getAttribute('id'), 'services');
  await shows('#findings', /<b>web is unhealthy on b\./);
  await shows('#services-table tbody tr', /unhealthy\s+<b>web\s+1 healthy, 1 unhealthy\s+b/);
  await page.locator('#services-table button').first().click();
  await shows('#service-hosts-table tbody', /unhealthy\s+b\s.*role=web\s+error: "<i>refused"[^]*healthy\s+a\s/);
  await shows('#hosts [data-node=b]', /1 problem\s+b\s+role=web\s+\d+ %\s+\d+ %\s+\d+ % \//);
  await screenshot(page, 'services-3-nodes');
  await report(b, '<b>web', 'healthy');
  await until('the finding ends', async () => !/web/.test(await page.locator('#findings').innerText()));
  await order('kill c');
  await shows('#services-table tr[data-service=db]', /healthy\s+db\s+2 healthy, 1 unknown/);
  await shows('#services-note', /^\d+ services, \d+ of unknown health on some host\..* No answer from c\./);

  await pretendHundred(page);
  await shows('#findings', /is down\. Likewise 6 more/);
  await shows('#services-table tbody tr', /web\s+91 healthy, 2 unhealthy/);
  await shows('#hosts tbody tr', /ip-10-0-50-17/);
  await page.selectOption('#hosts-order', 'CPU');
  await shows('#hosts tbody tr', /ip-10-0-59-17/);
  await page.getByRole('button', { name: 'Show all 100 hosts' }).click();
  await until('all hosts are listed', async () => (await page.locator('#hosts tbody tr').count()) === 100);
  await page.fill('#hosts-filter', '0-77-');
  await shows('#hosts tbody tr', /ip-10-0-77-17/);
  await goTo(page, 'mesh');
  await shows('#members-table tbody tr', /ip-10-0-50-17\.eu-central-1\.compute\.internal/);
  assert.equal(await page.locator('#findings li').count(), 2);
  await goTo(page, 'links');
  assert.equal(await page.locator('#topology').isVisible(), false);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth && document.body.scrollHeight < 4000));
  await screenshot(page, 'services-100-nodes');
  await page.setViewportSize({ width: 390, height: 800 });
  for (const id of ['overview', 'messages', 'mesh']) {
    await goTo(page, id);
    const cut = await page.locator('section:visible').evaluateAll((all) => all.filter((one) => one.scrollWidth > one.clientWidth).map((one) => one.id));
    assert.deepEqual(cut, [], 'long names fit on a phone');
  }
  watch.expectClean();
} finally {
  await browser.close();
}
