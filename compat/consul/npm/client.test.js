// Tests with npm's `consul`. `scripts/programs.sh npm_consul` starts an agent and runs them.

const assert = require('node:assert/strict');
const { on } = require('node:events');
const { test } = require('node:test');
const { isDeepStrictEqual } = require('node:util');

const Consul = require('consul');

const consul = new Consul({ host: '127.0.0.1', port: Number(process.env.AGENT_PORT) });
const { agent, health, kv, session } = consul;

// Only a failing test waits this long.
const DEADLINE_MS = 60_000;
// The client returns this for the response `false`.
const REFUSED = undefined;

/** Returns a function that waits until the watch reports data with a summary. Only a change can end a query before the deadline. */
function watch(t, method, options, summary) {
  const watcher = consul.watch({ method, options: { ...options, wait: '5m' } });
  t.after(() => watcher.end());
  const changes = on(watcher, 'change', { signal: AbortSignal.timeout(DEADLINE_MS) });
  return async (expected) => {
    let last;
    try {
      do last = summary((await changes.next()).value[0]);
      while (!isDeepStrictEqual(last, expected));
    } catch (cause) {
      throw new Error(`got ${JSON.stringify(last)}, want ${JSON.stringify(expected)}`, { cause });
    }
  };
}

test('it writes, lists and deletes keys', async () => {
  assert.equal(await kv.get('app/name'), undefined);
  assert.equal(await kv.set('app/name', 'café', { flags: 42 }), true);
  const { Key, Value, Flags } = await kv.get('app/name');
  assert.deepEqual([Key, Value, Flags], ['app/name', 'café', 42]);

  const bytes = Buffer.from([0, 255, 10]);
  await kv.set('app/db/key', bytes);
  await kv.set('app/empty', '');
  assert.deepEqual(await kv.get({ key: 'app/db/key', raw: true }), bytes);
  assert.equal((await kv.get('app/empty')).Value, null);
  assert.deepEqual(await kv.keys({ key: 'app/', separator: '/' }), ['app/db/', 'app/empty', 'app/name']);

  await kv.del('app/empty');
  const pairs = await kv.get({ key: 'app/', recurse: true });
  assert.deepEqual(
    pairs.map((pair) => pair.Key),
    ['app/db/key', 'app/name'],
  );
  await kv.del({ key: 'app/', recurse: true });
  assert.equal(await kv.get({ key: 'app/', recurse: true }), undefined);
});

test('it compares indexes', async () => {
  assert.equal(await kv.set('counter', '1', { cas: 0 }), true);
  assert.equal(await kv.set('counter', '2', { cas: 0 }), REFUSED);
  const cas = (await kv.get('counter')).ModifyIndex;
  assert.equal(await kv.set('counter', '3', { cas }), true);
  assert.equal(await kv.set('counter', '4', { cas }), REFUSED);
  assert.equal(await kv.del({ key: 'counter', cas }), REFUSED);
  assert.equal((await kv.get('counter')).Value, '3');
});

test('it creates, lists, renews and destroys a session', async () => {
  const { ID } = await session.create({ name: 'worker', ttl: '60s', lockdelay: '2s', behavior: 'delete' });
  const entry = await session.get(ID);
  assert.deepEqual([entry.Name, entry.Node, entry.TTL, entry.LockDelay, entry.Behavior], ['worker', 'node-1', '60s', 2e9, 'delete']);
  assert.deepEqual(await session.list(), [entry]);
  assert.deepEqual(await session.node('node-1'), [entry]);
  assert.deepEqual(await session.renew(ID), [entry]);

  await session.destroy(ID);
  assert.equal(await session.get(ID), undefined);
  await assert.rejects(session.renew(ID), { statusCode: 404 });
  await assert.rejects(session.create({ ttl: '1s' }), { statusCode: 500, message: /^Invalid Session TTL/ });
});

test('it elects a leader', async (t) => {
  const [first, second] = [(await session.create({ lockdelay: '0s' })).ID, (await session.create()).ID];
  const until = watch(t, kv.get, { key: 'leader' }, (pair) => pair && [pair.Value, pair.Session]);
  await until(undefined);
  assert.equal(await kv.set('leader', 'first', { acquire: first }), true);
  assert.equal(await kv.set('leader', 'second', { acquire: second }), REFUSED);
  assert.equal(await kv.set('leader', 'second', { release: second }), REFUSED);
  await until(['first', first]);

  await session.destroy(first);
  await until(['first', undefined]);
  assert.equal(await kv.set('leader', 'second', { acquire: second }), true);
  await until(['second', second]);
  assert.equal(await kv.set('leader', 'nobody', { release: second }), true);
  await until(['nobody', undefined]);
});

test('it adds checks to an instance and removes them', async (t) => {
  const states = (checks) => Object.fromEntries(checks.map((check) => [check.CheckID, check.Status]));
  const untilChecks = watch(t, health.checks, { service: 'web' }, states);
  const untilHealthy = watch(t, health.service, { service: 'web', passing: true }, (entries) => entries.length);
  await agent.service.register({ name: 'web', id: 'web-1', port: 80 });
  await untilHealthy(1);

  await agent.check.register({ name: 'Disk', id: 'disk', serviceid: 'web-1', ttl: '10m', notes: 'free space' });
  await agent.check.register({ name: 'queue', serviceid: 'web-1', ttl: '10m', status: 'passing' });
  await untilChecks({ disk: 'critical', queue: 'passing' });
  await untilHealthy(0);

  await agent.check.pass({ id: 'disk', note: 'half full' });
  await untilHealthy(1);
  const { Name, ServiceID, Notes, Output } = (await agent.check.list()).disk;
  assert.deepEqual([Name, ServiceID, Notes, Output], ['Disk', 'web-1', 'free space', 'half full']);

  await agent.check.warn('queue');
  await untilChecks({ disk: 'passing', queue: 'warning' });
  await untilHealthy(0);
  await agent.check.deregister('queue');
  await untilChecks({ disk: 'passing' });
  await untilHealthy(1);

  await agent.service.deregister('web-1');
  await untilChecks({});
  assert.deepEqual(await agent.check.list(), {});
});

test('a session ends when its check fails', async (t) => {
  await agent.service.register({ name: 'mail' });
  await agent.check.register({ name: 'smtp', serviceid: 'mail', ttl: '10m', status: 'passing' });
  await watch(t, health.checks, { service: 'mail' }, (checks) => checks.map((check) => check.Status))(['passing']);
  const { ID } = await session.create({ checks: ['serfHealth', 'smtp'], behavior: 'delete' });
  assert.equal(await kv.set('sender', 'mail', { acquire: ID }), true);
  const until = watch(t, kv.get, { key: 'sender' }, (pair) => pair?.Session);
  await until(ID);

  await agent.check.fail('smtp');
  await until(undefined);
  assert.deepEqual([await kv.get('sender'), await session.get(ID)], [undefined, undefined]);
  await assert.rejects(session.create({ checks: ['smtp'] }), { statusCode: 500 });
});
