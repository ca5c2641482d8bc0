// What is particular to Node in the workers of pools. clients/scenarios tests the rules that all libraries share.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { ClosedError, InvalidArgumentError, LostError, MovedError, NotFoundError } from '../src/index.ts';
import { Agent, eventually, HOUR, kill, Server } from './harness.js';

const server = await Server.start();
const agent = await Agent.start(server);
const ttl = HOUR;

/** Starts a worker. `slots` has the argument of each call of the work, and disposing waits for the worker's end. */
function join(through, pool, options, work = ({ signal }) => sleep(HOUR, null, { signal })) {
  const client = through.client({ closeTimeout: HOUR });
  const slots = [];
  const record = (slot) => {
    slots.push(slot);
    return work(slot);
  };
  const ended = client.work(pool, record, { ttl, ...options });
  return {
    client,
    slots,
    ended,
    started: (count) => eventually(() => assert.equal(slots.length, count)),
    [Symbol.asyncDispose]: () => Promise.all([client.close(), ended]),
  };
}

test('the reason of the signal tells a move from a loss and from the end of the worker', async () => {
  const controller = new AbortController();
  await using worker = join(agent, 'reasons', { slots: 3, address: 'here', signal: controller.signal });
  await worker.started(3);
  const [kept, broken, moved] = worker.slots.toSorted((a, b) => a.number - b.number);
  await using holders = await worker.client.followPool('reasons');
  assert.deepEqual(holders.value[0], { address: 'here', token: kept.token });
  assert.equal((await server.json('get', kept.key)).kvs[0].create_revision, kept.token);

  await worker.client.setPool('reasons', { slots: 2 });
  await eventually(() => moved.signal.reason instanceof MovedError);
  assert.throws(() => moved.check(), { reason: 'released' });
  await server.tenure('lock', 'break', '/pools/reasons/slots/1');
  await eventually(() => broken.signal.reason?.reason === 'broken');
  assert.equal(broken.remaining, 0);
  kept.check();

  controller.abort('enough');
  assert.equal(kept.signal.reason, 'enough');
  await worker.ended;
  await eventually(() => assert.deepEqual(holders.value, [null, null]));
});

test('work that rejects, throws or returns starts again with the same slot', async () => {
  const ends = [() => Promise.reject(new Error('no database')), () => assert.fail('no queue'), async () => {}];
  await using worker = join(agent, 'failing', { slots: 3 }, ({ number }) => ends[number]());
  await eventually(() => worker.slots.length >= 6);
  assert.equal(new Set(worker.slots).size, 3);
  for (const end of [/slot 0 .* failed.*: no database/, /slot 1 .* failed.*: no queue/, /slot 2 .* returned/]) {
    assert.match(agent.warnings.join('\n'), end);
  }
});

test('a blocked event loop loses the slots, and the worker joins again', async () => {
  await using worker = join(agent, 'blocked', { slots: 1, ttl: 2000 });
  const slot = await eventually(() => worker.slots.find(({ signal }) => !signal.aborted) ?? false);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
  assert.ok(slot.signal.reason instanceof LostError);
  assert.throws(() => slot.check(), { reason: 'deadline' });
  await eventually(() => worker.slots.at(-1).token > slot.token);
});

test('a restart of the agent interrupts no slot, and loses no order', async () => {
  const own = await Agent.start(server);
  await using worker = join(own, 'restart', { slots: 4 });
  await worker.started(4);
  await kill(own.child);
  await using other = join(agent, 'restart');
  await own.restart();
  await other.started(2);
  assert.deepEqual(worker.slots.map(({ signal }) => signal.reason?.name).toSorted(), ['MovedError', 'MovedError', undefined, undefined]);
});

test('closing waits for the work, also after a loss', async () => {
  const finish = Promise.withResolvers();
  const worker = join(agent, 'lost', { slots: 1 }, () => finish.promise);
  await worker.started(1);
  const [slot] = worker.slots;
  await server.tenure('lease', 'revoke', slot.key.split('/').at(-1));
  await eventually(() => slot.remaining === 0);
  const steps = [];
  const closed = worker.client.close().then(() => steps.push('closed'));
  await server.waitForClaims('/pools/lost/slots', 0);
  finish.resolve(steps.push('worked'));
  await Promise.all([closed, worker.ended]);
  assert.deepEqual(steps, ['worked', 'closed']);
  await assert.rejects(worker.client.work('lost', assert.fail), ClosedError);
});

test('work that outlasts the close timeout keeps its slot until the lease expires', async () => {
  for (const pool of ['closed', 'aborted']) {
    await using client = agent.client();
    const controller = new AbortController();
    const started = Promise.withResolvers();
    const ended = client.work(pool, (slot) => new Promise(() => started.resolve(slot)), { slots: 1, ttl, signal: controller.signal });
    const slot = await started.promise;
    await Promise.all([assert.rejects(ended, LostError), pool === 'closed' ? client.close() : controller.abort()]);
    assert.throws(() => slot.check(), /left to expire/);
    await server.waitForClaims(`/pools/${pool}/slots`, 1);
  }
});

test('a worker with many slots keeps the process alive, has one waiting request, and causes no warning', async () => {
  const own = await Agent.start(server);
  const program = own.program(`
    import { once } from 'node:events';
    const client = new Client();
    process.once('SIGTERM', () => client.close());
    await client.work('many', ({ signal }) => once(signal, 'abort'), { slots: 300, ttl: ${ttl} });`);
  await server.waitForClaims('/pools/many/slots', 300);
  await using worker = join(agent, 'many', { one: true });
  await worker.started(1);
  assert.match(await (await fetch(`${own.url}/metrics?problems=false`)).text(), /^tenure_agent_waiting_requests 1$/m);
  program.kill();
  assert.deepEqual(await program.ended, [0, null]);
  assert.equal(program.output, '');
  await server.waitForClaims('/pools/many/slots', 1);
});

test('a worker fails if the pool is missing or has another number of slots', async () => {
  await using client = agent.client();
  await using holders = await client.followPool('网 shop?');
  assert.deepEqual(holders.value, []);
  await assert.rejects(client.work('网 shop?', assert.fail), NotFoundError);
  await assert.rejects(client.setPool('网 shop?', { returnDelay: 0 }), NotFoundError);
  await client.setPool('网 shop?', { slots: 2, returnDelay: 30_000 });
  await client.setPool('网 shop?', { slots: 3 });
  await assert.rejects(client.work('网 shop?', assert.fail, { slots: 2 }), /has 3 slots, not 2/);
  assert.equal(await server.tenure('get', '/pools/网 shop?/return-delay-ms', '--print-value-only'), '30000\n');
});

test('wrong arguments are refused', async () => {
  await using client = agent.client();
  const wrongSlots = [0, -1, 1.5, '4', NaN, 65_537].map((slots) => ({ slots }));
  const wrongWorkers = [{ name: 1 }, { address: 'a'.repeat(257) }, { one: 'yes' }, { ttl: 30 }, { signal: {} }, { count: 4 }];
  for (const options of [...wrongSlots, ...wrongWorkers]) {
    await assert.rejects(client.work('a', assert.fail, { slots: 1, ...options }), InvalidArgumentError, JSON.stringify(options));
  }
  for (const settings of [...wrongSlots, { returnDelay: -1 }, { returnDelay: '30s' }, { returnDelay: 25 * HOUR }, 4]) {
    await assert.rejects(client.setPool('a', settings), InvalidArgumentError, JSON.stringify(settings));
  }
  for (const pool of ['', 'a/b', undefined]) {
    await assert.rejects(client.work(pool, assert.fail, { slots: 1 }), InvalidArgumentError);
    await assert.rejects(client.setPool(pool, { slots: 1 }), InvalidArgumentError);
    await assert.rejects(client.followPool(pool), InvalidArgumentError);
  }
  await assert.rejects(client.work('a'), InvalidArgumentError);
});
