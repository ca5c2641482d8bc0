// What is particular to Node in locks and leader loops. clients/scenarios tests the rules that all libraries share.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, chownSync, mkdirSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { AtRiskError, ClosedError, InvalidArgumentError, LockTimeoutError, LostError, UnavailableError } from '../src/index.ts';
import { Agent, directory, eventually, freeAddress, HOUR, kill, Server } from './harness.js';

const server = await Server.start();
const agent = await Agent.start(server);
const ttl = HOUR;

test('calls of one client exclude each other, and their tokens increase', async () => {
  await using client = agent.client();
  const tokens = [];
  let holderCount = 0;
  const work = async () => {
    await using lock = await client.lock('count', { ttl });
    assert.equal(++holderCount, 1);
    await sleep(1);
    tokens.push(lock.token);
    holderCount -= 1;
  };
  await Promise.all(Array.from({ length: 50 }, work));
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].toSorted((a, b) => a - b),
  );
  await server.waitForClaims('count', 0);
});

test('a release can be repeated, also from a listener of the signal', async () => {
  await using client = agent.client();
  const lock = await client.lock('twice', { ttl });
  lock.signal.addEventListener('abort', () => lock.release());
  await assert.rejects(client.lock('twice', { timeout: 0 }), LockTimeoutError);
  await Promise.all([lock.release(), lock.release()]);
  assert.throws(() => lock.check(), { reason: 'released' });
  await (await client.lock('twice', { timeout: 0 })).release();
});

test('an aborted wait leaves the queue', async () => {
  await using client = agent.client();
  await using _held = await client.lock('abort', { ttl });
  const controller = new AbortController();
  const waiting = client.lock('abort', { ttl, signal: controller.signal });
  await server.waitForClaims('abort', 2);
  controller.abort('enough');
  await assert.rejects(waiting, (reason) => reason === 'enough');
  await server.waitForClaims('abort', 1);
});

test('a lock that arrives after the abort is released', async () => {
  const controller = new AbortController();
  const [host, port] = (await freeAddress()).split(':');
  const relay = createServer({ allowHalfOpen: true }, (socket) => {
    const upstream = connect(agent.address.split(':')[1], host).unref();
    socket.unref().pipe(upstream);
    upstream.once('data', () => controller.abort()).pipe(socket);
  });
  await once(relay.listen(port, host).unref(), 'listening');
  await using client = agent.client({ agent: `http://${host}:${port}` });
  await assert.rejects(client.lock('late', { ttl, signal: controller.signal }), { name: 'AbortError' });
  await server.waitForClaims('late', 0);
});

test('a blocked event loop loses the lock, and learns that before any timer', async () => {
  await using client = agent.client();
  const lock = await client.lock('blocked', { ttl: 2000 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
  assert.throws(() => lock.check(), { name: 'LostError', reason: 'deadline' });
  assert.ok(lock.signal.aborted);
  await assert.rejects(lock.release(), LostError);
});

test('a hung agent first puts the lock at risk, and its late answer does not bring it back', async () => {
  const own = await Agent.start(server);
  await using client = own.client();
  const lock = await client.lock('hung', { ttl: 9000 });
  own.child.kill('SIGSTOP');
  await using other = agent.client();
  await using _next = await other.lock('hung', { ttl });
  assert.equal(lock.remaining, 0);
  assert.ok(lock.signal.reason instanceof AtRiskError);
  await assert.rejects(client.lock('hung', { timeout: 10 }), UnavailableError);
  own.child.kill('SIGCONT');
  assert.equal((await lock.lost).reason, 'deadline');
});

test('holders and waiters outlast a restart of the agent', async () => {
  const own = await Agent.start(server);
  await using client = own.client();
  const lock = await client.lock('restart', { ttl });
  await kill(own.child);
  const waiting = client.lock('restart', { ttl });
  await eventually(() => assert.match(own.warnings[0], /still waiting for the lock "restart": cannot reach the agent/));
  await own.restart();
  await server.tenure('lock', 'break', 'restart', '--reason=stuck\nforged line');
  assert.match((await lock.lost).message, /broken: stuck/);
  assert.doesNotMatch(own.warnings.join(), /\n/);
  const next = await waiting;

  await kill(own.child);
  await next.release();
  await own.restart();
  await server.waitForClaims('restart', 0);
});

test('a release reports a loss that the holder has not noticed', async () => {
  const program = agent.program(`
    import { readSync } from 'node:fs';
    const lock = await new Client().lock('unnoticed', { ttl: ${ttl} });
    readSync(0, Buffer.alloc(1));
    await lock.release().catch((error) => console.log(error.reason));`);
  await server.waitForClaims('unnoticed', 1);
  await server.tenure('lock', 'break', 'unnoticed');
  program.stdin.end('x');
  await program.ended;
  assert.match(program.output, /^broken$/m);
});

test('a forgotten lock does not keep the process alive, but a leader loop does', async () => {
  const forgetful = agent.program(`await new Client().lock('forgotten'); await new Promise((done) => setTimeout(done, 300));`);
  assert.deepEqual(await forgetful.ended, [0, null]);

  const leader = agent.program(`
    const client = new Client();
    process.once('SIGTERM', () => client.close());
    await client.lead('alive', ({ signal }) => new Promise((done) => signal.addEventListener('abort', done)), { ttl: ${ttl} });`);
  await server.waitForClaims('alive', 1);
  leader.kill();
  assert.deepEqual(await leader.ended, [0, null]);
  await server.waitForClaims('alive', 0);
});

test('a leader loop campaigns again after a loss, and ends when its work does', async () => {
  await using client = agent.client();
  await using leaders = await client.followLeader('leader');
  assert.equal(leaders.value, null);
  const tokens = [];
  const work = async ({ token, signal }) => {
    await eventually(() => assert.equal(leaders.value?.token, token));
    assert.equal(leaders.value.value, 'me');
    if (tokens.push(token) === 2) return;
    await server.tenure('lock', 'break', 'leader');
    await sleep(HOUR, null, { signal });
  };
  await client.lead('leader', work, { ttl, value: 'me' });
  assert.ok(tokens[0] < tokens[1]);
  await assert.rejects(
    client.lead('leader', () => Promise.reject(new RangeError()), { ttl }),
    RangeError,
  );
  await client.lead('leader', (leadership) => leadership.release(), { ttl });
  await server.waitForClaims('leader', 0);
});

test('closing waits for releases, also if the work of a leader has started it', async () => {
  const client = agent.client({ closeTimeout: HOUR });
  const lock = await client.lock('close', { ttl });
  lock.signal.addEventListener('abort', () => setImmediate(() => lock.release()));
  const waiting = assert.rejects(client.lock('close', { ttl }), ClosedError);
  const steps = [];
  let closed;
  const work = async () => {
    closed = client.close().then(() => steps.push('closed'));
    await sleep(200);
    steps.push('worked');
  };
  await client.lead('closer', work, { ttl });
  await closed;
  assert.deepEqual(steps, ['worked', 'closed']);
  await waiting;
  assert.ok(lock.signal.reason instanceof ClosedError);
  await assert.rejects(client.lock('close'), ClosedError);
  await server.waitForClaims('close', 0);
  await server.waitForClaims('closer', 0);
});

test('closing releases a lock whose response is on its way', async () => {
  const program = agent.program(`
    import { readSync } from 'node:fs';
    const client = new Client({ requestTimeout: ${ttl}, closeTimeout: ${ttl} });
    await (await client.lock('connects')).release();
    client.lock('on-its-way', { ttl: ${ttl} }).catch(() => {});
    await new Promise((done) => process.nextTick(done));
    readSync(0, Buffer.alloc(1));
    await client.close();
    process.exit();`);
  await server.waitForClaims('on-its-way', 1);
  program.stdin.end('x');
  await program.ended;
  await server.waitForClaims('on-its-way', 0);
});

test('many locks take few connections', async () => {
  const own = await Agent.start(server);
  await using client = own.client();
  for (let count = 0; count < 100; count += 1) await client.lock(`many/${count}`, { ttl });
  const waitCount = async () =>
    Number((await (await fetch(`${own.url}/metrics?problems=false`)).text()).match(/^tenure_agent_waiting_requests (\d+)/m)[1]);
  await eventually(async () => (await waitCount()) > 50);
  await sleep(200);
  assert.ok((await waitCount()) <= 64);
});

test('wrong arguments are refused, also those that redlock takes', async () => {
  await using client = agent.client();
  const wrong = [[['a']], [''], ['a', 5000], ['a', { duration: 5000 }], ['a', { ttl: 30 }], ['a', { ttl: '30s' }], ['a', { ttl: NaN }]];
  for (const call of [
    ...wrong,
    ['a', { timeout: -1 }],
    ['a', { permits: 0 }],
    ['a', { permits: Infinity }],
    ['a', { shared: 'yes' }],
    ['a', { signal: new AbortController() }],
  ]) {
    await assert.rejects(client.lock(...call), InvalidArgumentError, JSON.stringify(call));
  }
  for (const options of [
    { agent: 'localhost:8500' },
    { agent: 'http://a:b@c' },
    { agentToken: 'a\nb' },
    { login: { user: 'a' } },
    { url: '' },
    { logger: false },
  ]) {
    assert.throws(() => agent.client(options), InvalidArgumentError, JSON.stringify(options));
  }
  await assert.rejects(agent.client({ agent: `http://${server.address}` }).lock('a'), /is no agent of Tenure/);
});

test(
  'no token goes to the socket of another user in a public directory',
  { skip: process.geteuid() !== 0 && 'it needs root' },
  async () => {
    const path = join(directory, 'public', 'witness.sock');
    mkdirSync(join(path, '..'));
    chmodSync(join(path, '..'), 0o1777);
    let connectionCount = 0;
    await using listener = createServer((socket) => socket.destroy(void connectionCount++)).listen(path);
    await once(listener, 'listening');
    chownSync(path, 1, 1);
    const program = agent.program(`await new Client({ releaseOnExit: true }).lock('public');`, { TENURE_AGENT_SOCKET: path });
    await program.ended;
    assert.match(program.output, /another user could have created/);
    assert.equal(connectionCount, 0);
  },
);
