// Pages follow changes, and say so when they cannot.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { go, gone, open, row, see, start, until } from './harness/index.js';

const { cluster, agent } = await start();

test('ten tabs stay live, each with its own page', async (t) => {
  const id = await cluster.grant();
  await cluster.put('watched', 'before');
  const views = {
    '': 'new-late',
    leases: 'new-holder',
    [`lease?id=${id}`]: 'new-key',
    locks: 'new-lock',
    services: 'new-service',
    config: 'new-set',
    jobs: 'new-job',
    'sessions?namespace=shop': 'new-user',
    keys: 'new-key',
    'key?key=watched': 'new-value',
  };
  const first = await open(t, agent);
  const tabs = [];
  for (const [view, text] of Object.entries(views)) {
    const tab = tabs.length === 0 ? first : await first.context().newPage();
    if (tab !== first) await tab.goto(`${agent.origin}/ui/`);
    await go(tab, view);
    tabs.push([tab, text]);
  }
  cluster.spawn('cron', 'run', 'new-job', '--every', '0 3 * * *', '--', 'true');
  await Promise.all([
    cluster.json('lease', 'grant', '100ms', '--grace', '1h', '--holder', 'new-late'),
    cluster.grant('--holder', 'new-holder', '--on', 'new-lock'),
    cluster.json('put', 'new-key', 'x', '--lease', id),
    cluster.register('new-service', 'a'),
    cluster.json('config', 'set', 'new-set', 'a', '1'),
    cluster.session('new-user'),
    cluster.put('watched', 'new-value'),
  ]);
  for (const [tab, text] of tabs) await see(tab.locator('.view'), text);
});

test('a renewal shows in the list, although no watch reports it', async (t) => {
  const { id } = await cluster.json('lease', 'grant', '2s', '--grace', '1h', '--holder', 'slow');
  const page = await open(t, agent, 'leases?holder=slow');
  await see(row(page, id), 'late');
  cluster.spawn('lease', 'keepalive', id);
  await see(row(page, id), 'active');
  let last = Infinity;
  await until('a countdown that rises', async () => {
    const [before, now] = [last, parseFloat(await row(page, id).locator('.countdown:not(.late)').innerText())];
    last = now;
    return now > before + 0.2;
  });
});

test('an update keeps the focus and what the user is typing', async (t) => {
  const page = await open(t, agent, 'keys');
  await page.locator('[name=prefix]').pressSequentially('half');
  await cluster.put('meanwhile', '');
  await see(page, 'meanwhile');
  await page.keyboard.type('-done');
  assert.equal(await page.locator('[name=prefix]').inputValue(), 'half-done');
});

for (const [name, enter, leave] of [
  ['pointer', (link) => link.hover(), (page) => page.locator('h1').hover()],
  ['focus', (link) => link.press('Tab'), (page) => page.keyboard.press('/')],
]) {
  test(`rows do not move under the ${name}`, async (t) => {
    const grant = (ttl) => cluster.json('lease', 'grant', ttl, '--holder', `${name}-${ttl}`);
    const [first, second] = [await grant('2h'), await grant('3h')];
    const page = await open(t, agent, `leases?holder=${name}`);
    const order = async () => (await page.locator('td:first-child').allTextContents()).map((holder) => holder.slice(-2));
    await enter(page.getByRole('link', { name: second.id }));
    await grant('1h');
    await cluster.json('lease', 'revoke', first.id);
    await see(page.locator('.unlisted'), first.id);
    await see(page, 'The order is frozen');
    assert.deepEqual(await order(), ['2h', '3h', '1h']);
    await leave(page);
    await gone(page.locator('.frozen'));
    assert.deepEqual(await order(), ['1h', '3h']);
  });
}

test('a URL shows the same view in another browser', async (t) => {
  await Promise.all(['a&b c', 'other'].map((holder) => cluster.json('lease', 'grant', '100ms', '--holder', holder)));
  const page = await open(t, agent, 'leases');
  await page.getByRole('link', { name: 'Expired' }).click();
  await see(page, 'other');
  await page.locator('[name=holder]').fill('a&b ');
  await page.keyboard.press('Enter');
  await gone(row(page, 'other'));
  assert.doesNotMatch(page.url(), /token/);
  const other = await open(t, { url: page.url() });
  await other.getByLabel('Access token').fill(agent.token('read'));
  await other.keyboard.press('Enter');
  await see(row(other, 'a&b c'), 'expired');
  assert.equal(await other.locator('tbody tr').count(), 1);
  await page.goBack();
  await see(page, 'other');
});

test('without the agent, data looks stale and shows its age, until the agent is back', async (t) => {
  const id = await cluster.grant('--holder', 'outage-before');
  const page = await open(t, agent, 'leases?holder=outage');
  await see(page, id);
  await agent.process.stop();
  await see(page, 'The agent does not answer.');
  await see(page.locator('main.stale'), 'Not connected');
  const age = async () => Number(/^This data is (\d+)s old/.exec(await page.locator('.banner').innerText())[1]);
  const firstAge = await until('an age', age);
  const left = await row(page, id).locator('.countdown').innerText();
  await until('a higher age', async () => (await age()) > firstAge + 1);
  assert.equal(await row(page, id).locator('.countdown').innerText(), left, 'the lease may have been renewed');
  await cluster.grant('--holder', 'outage-during');
  agent.start();
  await see(page, 'outage-during');
  await gone(page.locator('main.stale, .banner'));
});

test('data looks stale if the agent hangs', async (t) => {
  const page = await open(t, agent, 'keys');
  await see(page, /^Connected$/);
  agent.process.signal('SIGSTOP');
  await see(page.locator('main.stale'), /This data is \w+ old/);
  agent.process.signal('SIGCONT');
  await gone(page.locator('main.stale'));
});
