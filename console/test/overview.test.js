// The first screen says what is wrong.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { consulPut } from './harness/api.js';
import { grantAll, numbers, register } from './harness/crowd.js';
import { Cluster, gone, open, press, row, see, start, until } from './harness/index.js';
import { PHONE, SCREENS, layoutFlaws } from './harness/layout.js';

const { cluster, agent } = await start();

test('a node with a critical check needs attention', async (t) => {
  const page = await open(t, agent, '');
  await consulPut(agent, 'agent/check/register', { Name: 'disk', TTL: '1h' });
  await see(page.locator('.concerns'), 'critical · disk');
  await consulPut(agent, 'agent/check/pass/disk');
  await see(page, 'All is well.');
});

test('a user who sees only some leases is not told that all is well', async (t) => {
  const json = { problems: [], total: 0, total_is_exact: true, unchecked: ['leases', 'locks'].map((area) => ({ area, kind: 'limited' })) };
  const page = await open(t, agent, '', { prepare: (context) => context.route('**/v1/problems', (route) => route.fulfill({ json })) });
  await see(page, 'Leases, Locks · Only those that you may see were checked.');
  await gone(page.locator('.verdict'));
});

test('a service whose instances have lost the cluster needs attention', async (t) => {
  const problems = [{ kind: 'service_cut_off', severity: 'warning', name: 'web', healthy: 1, late: 4 }];
  const json = { problems, total: 1, total_is_exact: true, unchecked: [] };
  const page = await open(t, agent, '', { prepare: (context) => context.route('**/v1/problems', (route) => route.fulfill({ json })) });
  await see(page.locator('.concerns li'), '4 instances may have lost the cluster');
});

test('all is well, or the worst comes first and the rest is counted', async (t) => {
  const page = await open(t, agent, '', PHONE);
  await see(page, 'All is well.');
  for (const number of numbers(12)) {
    await Promise.all(['passing', 'critical'].map((state) => register(agent, `a${number}`, `${state}${number}`, state)));
  }
  await register(agent, 'zebra', 'only', 'critical');
  await grantAll(
    cluster,
    numbers(130).map(() => ({ ttl_ms: 100, grace_ms: 3_600_000 })),
  );
  await see(page, /^135 more/);
  await see(page.locator('h2'), '143');
  const concerns = page.locator('.concerns li');
  assert.match(await concerns.first().innerText(), /zebra\s+0 of 1 healthy/);
  assert.ok((await concerns.nth(4).boundingBox()).y < SCREENS.phone.height, 'five are on the first screen');
  await page.getByRole('link', { name: 'Show all' }).click();
  await see(page, /^30 more/);
  assert.equal(await concerns.filter({ hasText: 'Service' }).count(), 13);
});

test('carts that expire do not hide the holder of a lock that has crashed', async (t) => {
  await grantAll(cluster, [
    { holder: 'crashed', resource: 'locks/a', ttl_ms: 100 },
    ...numbers(20).map(() => ({ holder: 'cart', ttl_ms: 400 })),
  ]);
  await until('the expiries', async () => (await cluster.json('lease', 'ls', '--ended')).length >= 21);
  const page = await open(t, agent, '', { timezoneId: 'Asia/Shanghai' });
  await see(row(page, 'crashed'), /:\d\d UTC\+8$/);
  await see(page.locator('tbody'), 'cart');
});

test('a crash, a service in maintenance, a warning and a failing job that runs again need attention', async (t) => {
  const { cluster, agent } = await start();
  const [crashed, stopped] = [
    await cluster.register('crashed', 'a', '--check', 'command=true', '--', 'sh', '-c', 'until test -e crash; do sleep 0.1; done; exit 3'),
    await cluster.register('stopped', 'a', '--check', 'command=true', '--', 'sh', '-c', 'until test -e crash; do sleep 0.1; done; kill $$'),
  ];
  await Promise.all([stopped.ended(), cluster.shell('touch crash').output(), crashed.ended()]);
  await cluster.register('resting', 'a');
  await cluster.json('service', 'maintenance', 'resting', 'a');
  await register(agent, 'warned', 'w', 'passing');
  await consulPut(agent, 'agent/check/warn/service:w');
  const script = 'mkdir failed-once && exit 7; echo second-run; exec sleep 600';
  await cluster.spawn('cron', 'run', 'flaky', '--every', '* * * * * *', '--', 'sh', '-c', script).prints(/^second-run/m);
  const page = await open(t, agent, '');
  const expected = { crashed: 'its last instance has failed', resting: 'maintenance', warned: 'a check warns', flaky: 'exit code 7' };
  for (const [name, text] of Object.entries(expected)) await see(page.locator('.concerns li', { hasText: name }), text);
  assert.equal(await page.locator('.concerns li').count(), 4);
});

test('without a quorum, a console with a password starts and explains it', async (t) => {
  const two = await Cluster.start({ size: 2 });
  await two.shell('tenure user add root:root-password && tenure auth enable').output();
  await two.members[1].process.stop();
  const login = ['--user', 'root:root-password', '--command-timeout', '3s'];
  await until('no leader', () => two.spawn('get', 'a', ...login).prints(/no leader/));
  await see(await open(t, await two.console(...login)), 'Restart the members that are down');
});

test('without a quorum, a new console says what happened and what to do', async (t) => {
  const three = await Cluster.start({ size: 3 });
  const [last, ...others] = three.members;
  await Promise.all(others.map((member) => member.process.stop()));
  const lostAt = performance.now();
  const page = await open(t, await three.console('--command-timeout', '2s'), undefined, PHONE);
  await see(page.locator('.outage'), 'Only 1 of 3 voting members can be reached, and 2 are needed.');
  await see(page.locator('.outage'), 'Restart n2, n3');
  await see(page.locator('.connection'), 'No quorum');
  await see(page.locator('.tile.bad'), '1 / 3');
  for (const language of ['中文', 'English']) {
    await press(page, language);
    assert.deepEqual(await layoutFlaws(page), []);
  }
  await last.process.stop();
  await see(page.locator('.outage'), 'No member answers');
  await see(page.locator('.tile', { hasText: 'Members' }), '–');
  await until('an outage that is longer than an election', () => performance.now() - lostAt > 4000);
  three.members.forEach((member) => member.start());
  await gone(page.locator('.outage'));
  await see(page.locator('.concerns'), 'quorum lost');
  await gone(page.locator('.concerns li', { hasText: 'unreachable' }));
  await page.getByRole('link', { name: 'quorum lost' }).click();
  await see(page, 'Last loss of the quorum');
});
