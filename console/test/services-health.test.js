// What is wrong with services: their order, filters, checks, times and removals.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { api, consulPut } from './harness/api.js';
import { Cluster, go, gone, open, row, see, start, until } from './harness/index.js';

const { cluster, agent } = await start();

const put = (name, fields) => cluster.put(`/services/${name}`, JSON.stringify({ address: '127.0.0.1', ...fields }));
const rows = async (route) => (await api(agent, route)).data;
const follow = (page, name) => page.getByRole('link', { name, exact: true }).click();
const hasRows = (page, count) => until(`${count} rows`, async () => (await page.locator('tbody tr').count()) === count);

/** Registers an instance on a lease that nobody renews. */
function abandon(name, terms, server = cluster, address = '127.0.0.1:1') {
  const lease = { ttl_ms: 100, ...terms, keys: [{ key: btoa(`/services/${name}`), value: btoa(address) }] };
  return fetch(`${server.members[0].url}/tenure/v1/leases/grant`, { method: 'POST', body: JSON.stringify({ leases: [lease] }) }).then(
    async (response) => assert.ok(response.ok, await response.text()),
  );
}

test('the critical instance among 200 comes first, and filters find others', async (t) => {
  for (let number = 100; number < 300; number++) await put(`many/i${number}`, { tags: number === 280 ? ['Canary'] : [] });
  await put('many/i290', { health: 'critical' });
  await put('few/a');
  const page = await open(t, agent, 'service?name=many');
  await see(page.locator('tbody tr').first(), 'i290');
  await follow(page, 'Critical');
  await hasRows(page, 1);
  for (const [view, text] of [
    ['service?name=many&tag=canary', 'i280'],
    ['service?name=many&instance=i299', 'i299'],
    ['services?tag=canary', '199'],
    ['services?state=critical', 'many'],
  ]) {
    await go(page, view);
    await see(page.locator('tbody'), text);
    await hasRows(page, 1);
  }
});

test('services are sorted by their share of healthy instances, across pages', async () => {
  for (const name of ['s-a/1', 's-b/1', 's-b/2', 's-c/1']) await put(name);
  for (const name of ['s-b/3', 's-c/2', 's-d/1']) await put(name, { health: 'critical' });
  await until('all', async () => (await rows('services?prefix=s-')).length === 4);
  const route = 'services?prefix=s-&unhealthy&worst_first&limit=2';
  const { data, headers } = await api(agent, route);
  const names = [...data, ...(await rows(`${route}&page=${headers.get('Tenure-Next-Page')}`))].map((one) => one.service);
  assert.deepEqual([names, headers.get('Tenure-Total')], [['s-d', 's-c', 's-b'], '3']);
});

test('each state has a time, and other changes do not move it', async (t) => {
  const began = Date.now();
  await put('dated/down', { health: 'critical' });
  await put('dated/up', { health: 'critical' });
  await put('dated/paused');
  await abandon('dated/slow', { grace_ms: 3_600_000 });
  const page = await open(t, agent, 'service?name=dated');
  // Dates are only exact to about a second.
  await until('a later date', () => Date.now() > began + 4000);
  const changed = Date.now() - 1500;
  await put('dated/down', { health: 'critical', output: 'still down' });
  await put('dated/up');
  await cluster.json('service', 'maintenance', 'dated', 'paused');
  await see(row(page, 'paused'), /^maintenance$/);
  await until('all times', async () => (await page.locator('tbody time').count()) === 4);
  const recent = (await rows('services/dated?since')).filter((one) => Date.parse(one.since) > changed).map((one) => one.id);
  assert.deepEqual(recent, ['paused', 'up']);
  await cluster.gateway('kv/compaction', { revision: (await cluster.put('last', '')).header.revision });
  assert.ok((await rows('services/dated?since')).every((one) => one.since));
});

test('a dead service stays visible until it is back, also in a console that starts later', async (t) => {
  assert.deepEqual(await rows('services?lost'), []);
  await put('partly/b');
  for (const name of ['partly/a', 'dead/a', 'dead/b']) await abandon(name);
  await (await cluster.register('retired', 'a')).stop('SIGTERM');
  await until('the expiries', async () => (await rows('services?lost'))[0]?.instances === 2);
  assert.deepEqual(
    (await rows('services?lost')).map((one) => one.service),
    ['dead'],
  );
  const page = await open(t, await cluster.console(), 'service?name=partly');
  await see(page, 'lease expired');
  await go(page, 'services?state=removed');
  await see(row(page, 'dead'), 'lease expired');
  await see(row(page, 'retired'), 'deregistered by its process');
  await hasRows(page, 2);
  await put('dead/c');
  await gone(row(page, 'dead'));
  await until('no loss', async () => (await rows('services?lost')).length === 0);
});

test('a limited user sees the times and removals of its service only', async () => {
  const server = await Cluster.start();
  for (const name of ['mine/a', 'theirs/a']) await abandon(name, {}, server);
  await server.put('/services/mine/b', '127.0.0.1:1');
  for (const name of ['root', 'ann']) {
    await server.gateway('auth/role/add', { name });
    await server.gateway('auth/user/add', { name, password: 'secret' });
    await server.gateway('auth/user/grant', { user: name, role: name });
  }
  for (const folder of ['/services/mine', '/maintenance/mine']) {
    await server.gateway('auth/role/grant', { name: 'ann', perm: { key: btoa(`${folder}/`), range_end: btoa(`${folder}0`) } });
  }
  await server.gateway('auth/enable', {});
  const limited = await server.agent('--user', 'ann:secret');
  await until('the removal', async () => (await api(limited, 'removed-instances?service=mine')).data[0].why === 'expired');
  assert.ok((await api(limited, 'services/mine?since')).data[0].since);
  for (const route of ['removed-instances?service=theirs', 'removed-services', 'services?lost']) await api(limited, route, { status: 403 });
});

test('with etcd, the lists have no times and no removals', async () => {
  const etcd = await start({ etcd: true });
  await etcd.cluster.put('/services/web/a', '127.0.0.1:1');
  const instance = await until('the instance', async () => (await api(etcd.agent, 'services/web?since')).data[0]);
  assert.equal(instance.since, undefined);
  for (const route of ['services?lost', 'removed-services', 'consul-sessions']) assert.deepEqual((await api(etcd.agent, route)).data, []);
  const node = await until("the agent's node", async () => (await api(etcd.agent, 'nodes')).data.find(({ state }) => state === 'alive'));
  assert.equal(node.since, undefined);
});

test('each check of an instance and of its node has its own result', async (t) => {
  const check = (Name) => ({ CheckID: Name, Name, TTL: '1h', Status: 'passing' });
  await consulPut(agent, 'agent/service/register', { Name: 'checked', Checks: [check('database'), check('backlog')] });
  await consulPut(agent, 'agent/check/register', check('disk'));
  await consulPut(agent, 'agent/check/update/backlog', { Status: 'warning', Output: `<b>${'slow '.repeat(50)}the end` });
  const page = await open(t, agent.as('read'), 'service?name=checked&state=warning');
  const result = (name) => page.locator('.check-result', { hasText: name });
  await see(result('backlog'), 'warning');
  await see(result('database'), 'passing');
  await see(result('disk'), '(node)');
  await follow(page, 'All details');
  await see(result('backlog'), /<b>slow.*the end/);
  await consulPut(agent, 'agent/check/update/disk', { Status: 'critical', Output: '99 % full' });
  await go(page, 'services');
  await follow(page, 'Nodes and their checks');
  await see(result('disk'), '99 % full');
  await consulPut(agent, 'catalog/register', { Node: 'rds', Address: '127.0.0.9' });
  await see(row(page, 'rds'), 'external node');
});

test('late instances that accept connections are marked as unconfirmed', async (t) => {
  const accepting = new URL(cluster.members[0].url).host;
  for (const id of ['one', 'two']) await abandon(`cut/${id}`, { grace_ms: 3_600_000 }, cluster, accepting);
  await abandon('cut/dead', { grace_ms: 3_600_000 });
  const page = await open(t, agent, 'service?name=cut');
  for (const id of ['one', 'two']) await see(row(page, id), /^unconfirmed$/);
  await see(row(page, 'dead'), /^late$/);
});
