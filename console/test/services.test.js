// Services, jobs and web sessions.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { CHANGED, attempt, button, field, go, gone, open, press, row, see, start, submit, until } from './harness/index.js';

const { cluster, agent } = await start();

const states = async (service) => (await cluster.instances(service)).map((one) => `${one.id} ${one.state}`);
const sessions = async (user) => (await cluster.json('session', 'ls', user, '--namespace', 'shop')).map((one) => one.id);

test('maintenance starts and ends', async (t) => {
  await Promise.all([cluster.register('web', 'a'), cluster.register('web', 'b')]);
  const page = await open(t, agent, 'service?name=web');
  await press(page, 'Start maintenance a');
  await submit(page, { reason: 'new disk' });
  assert.deepEqual(await states('web'), ['a maintenance', 'b healthy']);
  assert.equal((await cluster.instances('web'))[0].maintenance, 'new disk');
  await see(page.locator('tbody'), 'new disk');
  await press(page, 'End maintenance a');
  await submit(page);
  assert.deepEqual(await states('web'), ['a healthy', 'b healthy']);
});

test('maintenance needs no reason', async (t) => {
  await cluster.register('mail', 'a');
  const page = await open(t, agent, 'service?name=mail');
  await press(page, 'Start maintenance a');
  await submit(page);
  assert.deepEqual(await states('mail'), ['a maintenance']);
  await see(page, 'End maintenance');
});

test('an instance is deregistered', async (t) => {
  await Promise.all([cluster.register('db', 'old-one'), cluster.register('db', 'new-one')]);
  const page = await open(t, agent, 'service?name=db');
  await press(page, 'Deregister old-one');
  await submit(page);
  assert.deepEqual(await states('db'), ['new-one healthy']);
  await gone(button(page, 'Deregister old-one'));
  await see(row(page, 'old-one'), /^deregistered$/);
});

for (const [service, name, fields] of [
  ['queue', 'Deregister a', {}],
  ['cache', 'Start maintenance a', { reason: 'too slow' }],
]) {
  test(`"${name}" is refused if another process has taken the place of the instance`, async (t) => {
    const first = await cluster.register(service, 'a');
    const page = await open(t, agent, `service?name=${service}`);
    await Promise.all([page.waitForResponse(/\/key\?/), press(page, name)]);
    await first.stop('SIGTERM');
    await until('its end', async () => (await states(service)).length === 0);
    await cluster.register(service, 'a');
    assert.equal(await attempt(page, fields), CHANGED);
    if (fields.reason) assert.equal(await field(page, 'reason').inputValue(), fields.reason);
    assert.deepEqual(await states(service), ['a healthy']);
  });
}

test('a failed check is shown with its output, and needs attention', async (t) => {
  const page = await open(t, agent, '');
  await cluster.register('broken', 'a', '--check', 'tcp');
  await page.getByRole('link', { name: 'broken' }).click();
  await see(page.locator('tbody'), 'critical');
  await see(page.locator('.output'), /refused/);
});

test('one session ends, and then all sessions of its user', async (t) => {
  const user = 'ann/100% é';
  const [first, ...others] = await Promise.all([1, 2, 3].map(async () => (await cluster.session(user)).id));
  const { id: bobs } = await cluster.session('bob');
  const page = await open(t, agent, 'sessions?namespace=shop');
  await page.getByRole('link', { name: user }).click();
  await press(page, `End ${first}`);
  await submit(page);
  assert.deepEqual((await sessions(user)).sort(), others.sort());
  await press(page, 'End all');
  await submit(page);
  assert.deepEqual([await sessions(user), await sessions('bob')], [[], [bobs]]);
  await see(page, 'This user has no session.');
});

test('sessions are found and ended in one namespace', async (t) => {
  const create = async (...options) => (await cluster.json('session', 'create', 'dora', ...options)).id;
  const count = async (namespace) => (await cluster.json('session', 'ls', 'dora', '--namespace', namespace)).length;
  const [first] = await Promise.all(['wiki', 'wiki', 'payroll'].map((name) => create('--namespace', name)));
  const page = await open(t, agent, 'search?q=dor');
  await see(page, 'Sessions in payroll');
  await go(page, 'sessions?namespace=..&user=dora');
  await see(page, 'This is not the name of a namespace.');
  await go(page, 'sessions');
  await page.getByRole('link', { name: 'wiki' }).click();
  await see(page, 'Sessions in wiki');
  await page.getByRole('link', { name: 'dora' }).click();
  await press(page, `End ${first}`);
  await submit(page);
  assert.equal(await count('wiki'), 1);
  await press(page, 'End all');
  await submit(page);
  assert.deepEqual([await count('wiki'), await count('payroll')], [0, 1]);
});

test('the sessions that an older program has stored without a namespace can be ended', async (t) => {
  const id = 'ab'.repeat(16);
  const lease = await cluster.grant();
  await cluster.json('put', `/sessions/${id}`, JSON.stringify({ user: 'erin', idle_ms: 60_000, data: {} }), '--lease', lease);
  await cluster.json('put', `/sessions-by-user/erin/${id}`, '', '--lease', lease);
  await cluster.session('bob');
  const page = await open(t, agent, 'sessions');
  await see(page, 'Without a namespace');
  await page.getByRole('link', { name: 'erin' }).click();
  await press(page, `End ${id}`);
  await submit(page);
  assert.deepEqual(await cluster.json('session', 'ls', 'erin', '--no-namespace'), []);
});

test('no sample command has the name of a real job, service or user', async (t) => {
  cluster.spawn('cron', 'run', 'yearly', '--every', '0 3 1 1 *', '--', 'true');
  const page = await open(t, agent, 'job?name=yearly');
  await see(page, '0 3 1 1 *');
  for (const view of ['job?name=yearly', 'service?name=dead', 'sessions?namespace=shop&user=carol']) {
    await go(page, view);
    await see(page.locator('.empty'), /has no/);
    assert.equal(await page.locator('.empty .command').count(), 0, view);
  }
});

test('a job shows its next run in its own time zone too', async (t) => {
  cluster.spawn('cron', 'run', 'nightly', '--every', '0 3 1 1 *', '--tz', 'Europe/Berlin', '--', 'true');
  const page = await open(t, agent, 'jobs', { timezoneId: 'Asia/Shanghai' });
  await see(row(page, 'nightly'), 'Europe/Berlin');
  await go(page, 'job?name=nightly');
  await see(page.locator('.facts > div', { hasText: 'Next run in Europe/Berlin' }), '01-01 03:00:00');
  await see(page.locator('.facts'), /10:00:00.*\+0?8/);
});
