// Who uses the cluster: clients, strict caches and Consul's sessions.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { api, consulPut } from './harness/api.js';
import { gone, open, press, row, see, start, submit } from './harness/index.js';

const { cluster, agent } = await start();

test('clients are sorted by their load', async (t) => {
  // The agent has one lease, for its node.
  for (const name of ['a', 'b']) cluster.spawn('lock', 'run', name, '--', 'sleep', '600');
  const page = await open(t, agent.as('read'), 'clients');
  for (const [name, program] of [
    ['Leases', 'tenure lock'],
    ['Watches', 'tenure agent'],
  ]) {
    await page.locator('.tabs').getByRole('link', { name }).click();
    await see(page.locator('tbody tr').first(), program);
  }
  assert.doesNotMatch(await page.locator('tbody').innerText(), /NaN|object/);
});

test('strict caches are listed with their holders', async (t) => {
  const page = await open(t, agent.as('read'), 'caches');
  await see(page, 'No prefix allows strict caches.');
  await cluster.grant('--holder', 'no-cache');
  await cluster.strictAgent('--node', 'edge-1');
  await see(row(page, 'agent edge-1'), '/web-sessions/shop/sessions/');
  assert.equal(await row(page, 'no-cache').count(), 0);
  assert.deepEqual((await api(agent, 'caches')).data, await cluster.json('cache', 'ls'));
});

test('a Consul session shows its keys, and can be ended', async (t) => {
  const { ID } = await consulPut(agent, 'session/create', { Name: 'patroni', TTL: '1h' });
  await consulPut(agent, `kv/db/leader?acquire=${ID}`, 'a');
  const page = await open(t, agent, 'sessions');
  await page.getByRole('link', { name: 'Consul sessions' }).click();
  for (const text of [ID, 'db/leader', 'serfHealth', 'lock delay 15s']) await see(row(page, 'patroni'), text);
  await press(page, 'End patroni');
  await submit(page, { reason: 'failover' });
  await gone(row(page, 'patroni'));
  assert.equal(await cluster.value(`/consul/sessions/${ID}`), null);
});

test('the read token gets neither the IDs nor the keys of Consul sessions', async (t) => {
  const secrets = ['hidden-key'];
  for (const Name of ['first', 'second']) {
    const { ID } = await consulPut(agent, 'session/create', { Name });
    await consulPut(agent, `kv/hidden-key/${Name}?acquire=${ID}`, 'a');
    secrets.push(ID.slice(-12));
  }
  const first = await api(agent, 'consul-sessions?limit=1', { role: 'read' });
  const next = first.headers.get('Tenure-Next-Page');
  const all = [...first.data, ...(await api(agent, `consul-sessions?page=${next}`, { role: 'read' })).data];
  assert.deepEqual(all.map((one) => one.name).sort(), ['first', 'second']);
  const received = JSON.stringify(all) + Buffer.from(next, 'base64url');
  for (const secret of secrets) assert.ok(!received.includes(secret), received);
  const page = await open(t, agent.as('read'), 'sessions?tab=consul');
  await see(row(page, 'second'), 'no TTL');
  assert.equal(await page.locator('tbody button').count(), 0);
});
