// What the page does and says while a check fails on b and c, another host is dead, and its own node hangs or is away: dashboard_outages.mjs A B C
import assert from 'node:assert/strict';
import { expectText, goTo, open, order, screenshot, send, text, until } from './dashboard_page.mjs';

const [a, b] = process.argv.slice(2);
const { browser, page, watch } = await open(a);

/** @type {(selector: string, words: RegExp) => Promise<boolean>} */
const shows = (selector, words) => expectText(page, selector, words);
/** @type {(name: string) => Promise<void>} */
const click = (name) => page.getByRole('button', { name, exact: true }).click();
/** @type {(path: string) => Promise<any>} */
const get = async (path) => (await fetch(`${a}/v1/${path}`)).json();
/** @type {(hash: string) => Promise<void>} */
const visit = (hash) => page.evaluate((address) => location.assign(address), hash);

async function meshSaysThatItIsLoading() {
  /** @type {() => void} */
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route(/\/v1\/(streams|endpoints)$/, (route) => released.then(() => route.continue()));
  await goTo(page, 'mesh');
  await shows('#members-note', /^3 of 3 up/);
  const notes = [await text(page, '#streams-note'), await text(page, '#endpoints-note')];
  release();
  assert.deepEqual(notes, ['Loading…', 'Loading…']);
  await shows('#streams-note', /^There are no streams/);
}

async function copiesAreDescribedInPlainWords() {
  await send('PUT', `${b}/v1/streams/orders`, { instance: 'events', patterns: ['orders:*'], copies: 2 });
  await goTo(page, 'streams');
  await shows('[data-stream=orders] [data-label=Copies]', /^[ac] is up to date and [ac] is up to date\. A copy takes over if b fails\.$/);
}

async function aSilenceInAStoryIsForItsHost() {
  const alertOfShop = async () => (await get('alerts')).find(({ key, nodes }) => key.includes('shop') && nodes.length === 2);
  await until('b and c share an alert', alertOfShop);
  const button = page.locator('#story-alerts li', { hasText: 'shop' }).getByRole('button', { name: 'Silence…' });
  await visit('#story?host=c&since=1h');
  await button.click();
  await page.fill('#silence-reason', 'new disk');
  await click('Silence');
  const silenced = await until('the alert is silenced', async () => (await alertOfShop()).silenced);
  assert.deepEqual(Object.keys(silenced), ['c']);
  await button.waitFor({ state: 'hidden' });
  await visit('#story?host=b&since=1h');
  await button.waitFor();
}

async function requestsToAHangingNodeAreFollowedToTheirEnd() {
  await goTo(page, 'silences');
  /** @type {(host: string, duration: string) => Promise<void>} */
  const submit = async (host, duration) => {
    await click('Add a silence…');
    await page.fill('#silence-reason', 'hanging');
    await page.fill('#silence-hosts', host);
    await page.fill('#silence-for', duration);
    await click('Silence');
    await shows('#silence-dialog', /Waiting for the node/);
  };
  await order('suspend a');
  try {
    await submit('first', '1h');
    await page.locator('#silence-cancel').click();
    await shows('#notice', /^Waiting for the node, which may still silence host first/);
    await submit('wrong', 'for ever');
    await page.keyboard.press('Escape');
    await submit('second', '1h');
  } finally {
    await order('resume a');
  }
  await shows('#notice', /^Silenced: host first\.[^]*Not silenced: .*host wrong[^]*Silenced: host second\./);
  await page.locator('#silence-dialog').waitFor({ state: 'hidden' });
  const made = (await get('silences')).filter(({ reason }) => reason === 'hanging');
  assert.deepEqual(made.flatMap(({ select }) => select.hosts).sort(), ['first', 'second']);
}

async function anotherHostInAStoryHasItsOwnAlerts() {
  await order('kill c');
  await until('c has an alert', async () => (await get('alerts')).find(({ key }) => key === 'node_failure:c'));
  await until('c is down', async () => (await get('lives')).some(({ node, state, since }) => node === 'c' && state === 'down' && since));
  await visit('#story?host=c');
  await until('the story is about the loss', async () => page.url().includes('alert='));
  await shows('#story-alerts', /Node c is down/);
  await page.locator('#story').getByLabel('Host', { exact: true }).fill('b');
  await page.keyboard.press('Enter');
  await shows('#story-title', /^Story of b$/);
  await shows('#story-note', /newest first/);
  await shows('#story-alerts', /shop/);
  assert.doesNotMatch(await text(page, '#story-alerts'), /c is down/);
}

async function meshSaysThatItsNodeIsLost() {
  await goTo(page, 'mesh');
  await shows('#members-note', /^2 of 3 up/);
  await order('kill a');
  await shows('#connection', /^lost a/);
  for (const id of ['members', 'links', 'groups', 'streams', 'endpoints']) await shows(`#${id}-note`, /^Unknown: this page has lost its connection/);
  assert.deepEqual(await page.locator('#members-table tbody tr').evaluateAll((rows) => rows.map(({ dataset }) => dataset.state)), ['unknown', 'unknown', 'unknown']);
  assert.equal(await text(page, '#hosts-up'), '–');
  await screenshot(page, 'mesh-lost-1440-light');
}

/**
 * @param {import('playwright-core').Page} metrics
 * @param {import('playwright-core').Page} story
 */
async function pagesLoadWhenTheirNodeReturns(metrics, story) {
  await goTo(page, 'logs');
  await shows('#logs-missing', /^Not loaded/);
  await page.fill('#logs [name=text]', 'half typed');
  await metrics.evaluate(() => location.assign(`#metrics?until=${new Date().toISOString()}`));
  await expectText(metrics, '#metrics-note', /^Cannot load/);
  await story.evaluate(() => location.assign('#story?host=b'));
  await story.locator('#story').waitFor();
  await order('start a');
  await shows('#logs-note', /newest first/);
  await until('the logs are loaded', async () => !(await text(page, '#logs-missing')).includes('Not loaded'));
  assert.equal(await page.inputValue('#logs [name=text]'), 'half typed');
  await expectText(metrics, '#metrics-note', /series on|No series matches/);
  await until('the names are loaded', async () => (await metrics.locator('#metrics-names a').count()) > 0);
  await expectText(story, '#story-note', /newest first/);
  assert.doesNotMatch(await text(story, '#story-missing'), /Not loaded/);
}

try {
  await meshSaysThatItIsLoading();
  await copiesAreDescribedInPlainWords();
  await aSilenceInAStoryIsForItsHost();
  await requestsToAHangingNodeAreFollowedToTheirEnd();
  await anotherHostInAStoryHasItsOwnAlerts();
  const others = [await browser.newPage(), await browser.newPage()];
  for (const other of others) await other.goto(`${a}/dashboard`);
  await meshSaysThatItsNodeIsLost();
  await pagesLoadWhenTheirNodeReturns(...others);
  watch.expectClean(/net::ERR_|status of 4\d\d.*v1\/silences/);
} finally {
  await browser.close();
}
