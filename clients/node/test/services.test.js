// Registrations, lists of instances, and configuration.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { InvalidArgumentError, NotFoundError, UnavailableError } from '../src/index.ts';
import { Agent, eventually, HOUR, kill, Server } from './harness.js';

const server = await Server.start();
const agent = await Agent.start(server);
const ttl = HOUR;

function lists(follower, expected, field = 'address') {
  const found = () => follower.value.map((instance) => instance[field]);
  return eventually(() => assert.deepEqual(found(), expected));
}

test('a list has the healthy instances with the tags', async () => {
  await using client = agent.client();
  await using blue = await client.followService('网 shop', { tags: ['blue&'] });
  await using _green = await client.register('网 shop', { id: 'g', address: 'green', ttl });
  const instance = await client.register('网 shop', { port: 80, address: 'blue', tags: ['blue&'], status: 'critical', ttl });
  instance.report('warning', 'slow\u2028start');
  await lists(blue, ['[warning] slow\u2028start'], 'output');
  instance.report('critical');
  await lists(blue, []);
  instance.report('passing');
  await lists(blue, [80], 'port');
  await instance.deregister();
  await lists(blue, []);
  assert.ok((await blue.age()) >= 0);
});

test('an instance registers again after a loss, but not after an operator has deregistered it', async () => {
  await using client = agent.client();
  await using list = await client.followService('web');
  const instance = await client.register('web', { id: '1', address: 'one', ttl });
  await server.tenure('del', '/services/web/1');
  await eventually(async () => assert.match(await server.tenure('get', '/services/web/1'), /one/));
  await server.tenure('service', 'deregister', 'web', '1');
  await eventually(() => assert.equal(instance.problem?.reason, 'deregistered'));
  await lists(list, []);
});

test('a replaced process is listed again when its successor fails', async () => {
  await using client = agent.client();
  await using list = await client.followService('api');
  await using old = await client.register('api', { id: '1', address: 'old', ttl });
  await using next = await client.register('api', { id: '1', address: 'new', ttl });
  await eventually(() => assert.equal(old.problem?.reason, 'replaced'));
  await lists(list, ['new']);
  next.report('critical');
  await lists(list, ['old']);
  next.report('passing');
  await lists(list, ['new']);
});

test('registrations and followers go on after the agent was away', async () => {
  const own = await Agent.start(server);
  await using client = own.client();
  const list = await client.followService('away');
  await kill(own.child);
  const instance = await client.register('away', { address: 'here', ttl });
  assert.ok(instance.problem instanceof UnavailableError);
  await eventually(() => assert.ok(list.problem instanceof UnavailableError));
  await assert.rejects(own.client({ requestTimeout: 100 }).followConfig('away'), /cannot reach the agent/);
  await own.restart();
  await lists(list, ['here']);
  await eventually(() => assert.deepEqual([instance.problem, list.problem], [undefined, undefined]));
});

test('wrong registrations are refused', async () => {
  await using client = agent.client();
  for (const options of [
    { port: '80' },
    { port: 0 },
    { port: 70_000 },
    { address: '::' },
    { id: 'a/b' },
    { status: 'up' },
    { meta: { a: 1 } },
  ]) {
    await assert.rejects(client.register('web', options), InvalidArgumentError, JSON.stringify(options));
  }
});

test('a follower yields each version of a set, and keeps the last one if the set is removed', async () => {
  await using client = agent.client();
  await assert.rejects(client.followConfig('shop'), NotFoundError);
  await server.tenure('put', '/config/shop', '{"workers": 4, "account": 1234567890123456789}');
  const controller = new AbortController();
  const config = await eventually(() => client.followConfig('shop', { signal: controller.signal }));
  const seen = [];
  for await (const items of config) {
    if (seen.push(items.workers) === 1) {
      await server.tenure('config', 'set', 'shop', 'workers', '8', '--for=1h');
      continue;
    }
    await server.tenure('del', '/config/shop');
    await eventually(() => assert.ok(config.problem instanceof NotFoundError));
    controller.abort();
  }
  assert.deepEqual(seen, [4, 8]);
  assert.deepEqual(config.value, { workers: 8, account: 1234567890123456789n });
});

test('an instance learns that a full store refuses its health', async () => {
  const small = await Server.start('--quota-backend-bytes=500000');
  await using client = (await Agent.start(small)).client();
  await using instance = await client.register('web', { port: 80, ttl, status: 'critical' });
  let count = 0;
  await eventually(() => assert.rejects(small.tenure('put', `filler-${count++}`, 'x'.repeat(100_000)), /space|full/));
  instance.report('passing');
  await eventually(() => assert.match(instance.problem?.message, /its health is not updated: .*space/));
});
