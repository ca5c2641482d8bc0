// The timeline, and what happened to a key.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { api } from './harness/api.js';
import { audit } from './harness/audit.js';
import { grantAll, numbers } from './harness/crowd.js';
import { dialog, go, gone, open, press, row, see, start, submit } from './harness/index.js';

const { cluster, agent } = await start();

const entry = (page, text) => page.locator('.events li', { hasText: text });
const follow = (page, name) => page.locator('.view').getByRole('link', { name, exact: true }).first().click();

async function enter(page, name, text) {
  await page.locator(`[name=${name}]`).fill(text);
  await page.keyboard.press('Enter');
}

test('leases that expire together are one entry, which opens in pages, and a problem', async (t) => {
  const page = await open(t, agent, 'events?kind=expired');
  await see(page, 'No such event is recorded.');
  await grantAll(
    cluster,
    numbers(100).map((number) => ({ holder: `worker-${number}@rack-7`, ttl_ms: 100 })),
  );
  await see(entry(page, '100 leases'), 'Host rack-7');
  await follow(page, '100 leases');
  await follow(page, 'Next page');
  await see(page, 'Previous page');
  await gone(page.getByText('Next page'));
  assert.equal(await entry(page, 'not renewed').count(), 50);
  const printed = await cluster.shell(await page.locator('.same code').textContent()).output();
  assert.equal(new Set(printed.match(/worker-\d+/g)).size, 100);
  await go(page, '');
  await see(entry(page, '100 leases'), 'expired');
  await see(page.locator('.chart.renewals strong'), /\d/);
  await follow(page, '100 leases expired together');
  await entry(page, 'not renewed').first().getByRole('link').click();
  await see(page.locator('.lead'), /rack-7.* expired/);
});

test('filters are in the URL, and secrets are masked', async (t) => {
  await cluster.json('config', 'set', 'shop', 'password', 'hunter2', '--for', '1h', '--create');
  await cluster.json('config', 'set', 'blog', 'workers', '8', '--for', '1h', '--create');
  const page = await open(t, agent, 'events', { timezoneId: 'Asia/Shanghai' });
  await follow(page, 'Configuration');
  await gone(entry(page, 'expired'));
  await see(entry(page, 'shop'), 'password');
  assert.doesNotMatch(await page.content(), /hunter2/);
  await enter(page, 'name', 'BLO');
  await gone(entry(page, 'shop'));
  await see(entry(page, 'override set'), 'blog · workers = 8 · for 1h');
  await page.locator('[name=until]').fill('2020-01-31 08:00');
  await enter(page, 'name', 'BLOG');
  await see(page, 'No such event is recorded.');
  assert.match(page.url(), /kind=override_set.*name=BLO.*until=2020-01-31T00:00:00.000Z/);
  await enter(page, 'since', '2020-02-30');
  await see(page.locator('.empty'), /since/);
});

test('gaps, rounded durations and the kinds of later versions are shown', async (t) => {
  const gaps = [
    { cause: 'dropped', kinds: ['expired'], since_unix_ms: 0, until_unix_ms: 1e12 },
    { cause: 'not_recorded', kinds: [], since_unix_ms: 1.1e12, until_unix_ms: 1.2e12 },
  ];
  const entries = [
    { kind: 'novel', text: 'Something new.' },
    { kind: 'override_set', name: 'blog', item: 'workers', leases: [], duration_ms: 3_599_980 },
  ];
  const json = { ...(await api(agent, 'events')).data, gaps, entries };
  const page = await open(t, agent, 'events', { prepare: (context) => context.route(/v1\/events/, (route) => route.fulfill({ json })) });
  await see(page, /Events before 2001-.* may be missing. Newer events took their place. \(expired\)/);
  await see(page, /Events from 2004-.* to 2008-.* A member ran an older version/);
  await see(entry(page, 'novel'), 'Something new.');
  await see(entry(page, 'blog'), 'for 1h');
  assert.deepEqual(await audit(page, 'gaps'), []);
});

test('a lease without a holder is known by its key, which is explained after it has vanished', async (t) => {
  await cluster.gateway('lease/grant', { TTL: 3600, ID: 0xabc });
  await cluster.json('put', '/fleet/truck-7', 'on the road', '--lease', 'abc');
  const page = await open(t, agent, 'search?q=abc');
  await see(row(page, '0abc'), '/fleet/truck-7 (key)');
  await go(page, 'leases');
  await row(page, '/fleet/truck-7').getByRole('button').click();
  await see(dialog(page), 'Its first key is /fleet/truck-7.');
  await submit(page, { reason: 'sold' });
  for (const view of ['search?q', 'key?key']) {
    await go(page, `${view}=/fleet/truck-7`);
    await see(page.locator('.lead'), /truck-7.* at [-\d: ]+ UTC.*revoked.*sold/);
    await see(page.locator('.same'), 'tenure explain --as-key /fleet/truck-7');
    assert.doesNotMatch(await page.locator('h1').textContent(), /␣/);
  }
  await press(page, '中文');
  await see(page.locator('.lead'), /因为其租约已被撤销.*sold/);
  await follow(page, '上一个版本');
  await see(page.locator('pre'), 'on the road');
  await press(page, 'English');
  await go(page, 'search?q=truck');
  await follow(page, 'Search the events');
  await see(entry(page, 'sold'), '/fleet/truck-7');
});

test('a key that is back shows when it was lost', async (t) => {
  await cluster.put('back', 'again');
  const last_loss = { kind: 'expired', at: '2020-06-15T08:00:00.000Z', lease_id: '0000000000000abc' };
  const json = { ...(await api(agent, 'explanation?key=back')).data, last_loss };
  const prepare = (context) => context.route(/v1\/explanation/, (route) => route.fulfill({ json }));
  await see(await open(t, agent, 'search?q=back', { prepare }), /2020-06-.* · 0+abc/);
});

test('a small group names its leases', async (t) => {
  const ids = await grantAll(cluster, [{ holder: 'ann@pair' }, { holder: 'bob@pair' }]);
  await cluster.gateway('leases/revoke', { ids, reason: 'moved' });
  const page = await open(t, agent, 'events?name=pair');
  for (const text of ['ann@pair', 'bob@pair', 'moved']) await see(entry(page, '2 leases'), text);
});

test('a late period stays visible after the lease has recovered', async (t) => {
  const page = await open(t, agent, 'events?name=sleepy');
  const { id } = await cluster.json('lease', 'grant', '2s', '--grace', '1h', '--holder', 'sleepy');
  await see(entry(page, 'sleepy'), 'late');
  cluster.spawn('lease', 'keepalive', id);
  await see(entry(page, 'recovered'), /sleepy · for \d/);
  await follow(page, 'sleepy');
  await see(page.locator('.timeline'), /late/);
  await press(page, '中文');
  await see(page.locator('.timeline'), '恢复续约');
});

test('runs that timed out or were skipped say so', async (t) => {
  const runner = cluster.spawn(
    'cron',
    'run',
    'slow',
    '--every',
    '* * * * * *',
    '--timeout',
    '2500ms',
    '--no-overlap',
    '--',
    'sleep',
    '600',
  );
  t.after(() => runner.stop('SIGTERM'));
  const page = await open(t, agent, 'events?kind=job_failed');
  await see(entry(page, 'job failed'), 'timed out');
  await follow(page, 'slow');
  for (const text of ['timed out', 'skipped']) await see(page.locator('tbody'), text);
});
