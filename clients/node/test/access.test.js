// TLS, the agent's token, and the program's own login.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { PermissionError } from '../src/index.ts';
import { Agent, directory, eventually, HOUR, Server } from './harness.js';

const server = await Server.start();
await server.tenure('cert', 'init', '--dir=certs');
await server.tenure('cert', 'member', 'agent=127.0.0.1', '--dir=certs');
await server.tenure('role', 'allow', 'shop', '--lock=shop', '--service=web', '--pool=orders');
await server.tenure('role', 'allow', 'shop', '--pool=mail', '--read-only');
await server.tenure('user', 'add', 'root:root');
await server.tenure('user', 'add', 'shop:pä:ss', '--role=shop');
await server.tenure('auth', 'enable');
server.flags = ['--user=root:root'];

const socket = join(directory, 'agent.sock');
const flags = ['--user=root:root', '--tls-cert=certs/agent.pem', '--tls-key=certs/agent.key', `--listen=unix:${socket}`];
const agent = await Agent.start(server, ...flags);
const login = { user: 'shop', password: 'pä:ss' };
const tls = { ca: readFileSync(join(directory, 'certs/ca.pem')) };
const access = { agent: `https://${agent.address}`, tls, agentToken: agent.token('app'), login };

test('a program has only the permissions of its own user', async () => {
  for (const options of [access, { ...access, agent: `unix:${socket}`, tls: undefined }]) {
    await using client = agent.client(options);
    await using _lock = await client.lock('shop', { ttl: HOUR, timeout: 0 });
    await using _instance = await client.register('web', { ttl: HOUR });
    await using _list = await client.followService('web');
    await assert.rejects(client.lock('bank'), PermissionError);
    await assert.rejects(client.lead('bank', assert.fail), PermissionError);
    await assert.rejects(client.followLeader('bank'), PermissionError);
    await assert.rejects(client.register('bank'), PermissionError);
  }
});

test('a worker needs only the permission for its pool', async () => {
  await using client = agent.client({ ...access, closeTimeout: HOUR });
  await client.setPool('orders', { slots: 2 });
  await using holders = await client.followPool('orders');
  const worker = client.work('orders', ({ signal }) => sleep(HOUR, null, { signal }), { ttl: HOUR });
  await eventually(() => holders.value.every(Boolean));
  await client.setPool('orders', { slots: 1 });
  await eventually(() => holders.value.length === 1);
  await server.waitForClaims('/pools/orders/slots', 1);

  await using _readable = await client.followPool('mail');
  await assert.rejects(client.work('mail', assert.fail, { slots: 1 }), PermissionError);
  await assert.rejects(client.setPool('mail', { slots: 1 }), PermissionError);
  await assert.rejects(client.followPool('bank'), PermissionError);
  await Promise.all([client.close(), worker]);
});

test('a function can renew the token of a login', async () => {
  const body = JSON.stringify({ name: login.user, password: login.password });
  let token = 'old';
  await using client = agent.client({ ...access, login: { token: () => token } });
  await assert.rejects(client.lock('shop'), PermissionError);
  ({ token } = await (await fetch(`http://${server.address}/v3/auth/authenticate`, { method: 'POST', body })).json());
  await using _lock = await client.lock('shop', { ttl: HOUR });
});

test('a call with missing access fails instead of waiting', async () => {
  for (const [change, message] of [
    [{ login: undefined }, /login of the caller/],
    [{ login: { ...login, password: 'wrong' } }, /invalid user ID or password/],
    [{ agentToken: undefined }, /app or admin token/],
    [{ tls: undefined }, /certificate/],
  ]) {
    await assert.rejects(agent.client({ ...access, ...change }).lock('shop'), message);
  }
});
