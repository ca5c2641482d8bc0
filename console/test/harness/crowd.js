// Much data with long names, written in bulk.

import { consulPut } from './api.js';
import { base64 } from './cluster.js';
import { join } from './pool.js';

export const numbers = (count) => Array.from({ length: count }, (_, number) => number);

/** Grants leases, which last for an hour unless they say otherwise. Returns their IDs in decimal. */
export async function grantAll(cluster, leases) {
  const encoded = leases.map(({ resource = '', ...lease }) => ({ ttl_ms: 3_600_000, resource: base64(resource), ...lease }));
  return (await cluster.gateway('leases/grant', { leases: encoded })).results.map((result) => result.lease.id);
}

export const register = (agent, Name, ID, Status, more = {}) =>
  consulPut(agent, 'agent/service/register', { Name, ID, Address: '127.0.0.1', Port: 8080, Check: { TTL: '1h', Status }, ...more });

const pod = (number) => `checkout-reconciler-7c9f8d6b54-x${number}@ip-10-42-17-${number}.eu-central-1.compute.internal`;
const TEAM = 'payments-settlement-reconciliation';
const LOCK = `locks/production/eu-central-1/${TEAM}/ledger_2026_12`;

/** Returns the views that show this data, each with a text that it shows then. The agent must be `node-1`. */
export async function crowd(cluster, agent) {
  const ids = await grantAll(cluster, [
    ...numbers(70).map((number) => ({ holder: pod(number), resource: number < 8 ? LOCK : `${LOCK}_shard_${number}`, ttl_ms: 7_200_000 })),
    ...numbers(8).map((number) => ({ holder: pod(number), resource: `${LOCK}_export_${number}`, ttl_ms: 100 })),
    { holder: '订单对账服务@上海数据中心三号机房第十七号节点', resource: '锁/生产环境/订单对账/二〇二六年十二月' },
  ]);
  const reason = 'The deployment of the reconciler hangs, and the team in Frankfurt has asked us to free the ledger before the closing';
  await cluster.gateway('leases/revoke', { ids: [ids[0], ids[9]], reason });

  const labels = { Tags: ['production', 'traefik.http.routers.settlement.rule=Host'], Meta: { version: '2026.12.29-rc.1' } };
  await Promise.all([
    ...numbers(13).map((number) => register(agent, `${TEAM}-${number}`, `only-${number}`, 'critical')),
    ...numbers(55).map((number) => register(agent, TEAM, `checkout-reconciler-7c9f8d6b54-x${number}`, 'passing', labels)),
    ...numbers(60).map((number) => cluster.put(`registry/production/${pod(number)}`, '{}')),
  ]);
  await consulPut(agent, 'agent/check/register', {
    Name: 'connections to the ledger',
    ID: 'pool',
    ServiceID: 'checkout-reconciler-7c9f8d6b54-x7',
    TTL: '1h',
  });
  await consulPut(agent, 'agent/service/deregister/only-0');
  const Output =
    'HTTP GET http://ledger.production.svc.cluster.local:8080/actuator/health: 503 Service Unavailable\nThe pool is exhausted.';
  await consulPut(agent, 'agent/check/update/pool', { Status: 'critical', Output });
  const { ID } = await consulPut(agent, 'session/create', { Name: pod(1), TTL: '1h' });
  await consulPut(agent, `kv/service/${TEAM}/leader?acquire=${ID}`, 'x');

  for (const level of ['info', 'debug']) {
    const text = numbers(40).map((number) => `logger_${number}: ${number === 20 ? level : 'warn'}`);
    await cluster.json('config', 'set', TEAM, 'spring.application.logging.configuration', text.join('\n'), '--note', reason);
  }
  await cluster.json('config', 'set', TEAM, 'spring.datasource.password', 'hunter2');
  await cluster.json('config', 'set', `${TEAM}-2025`, 'workers', '4');
  await cluster.json('config', 'rm', `${TEAM}-2025`, '--all', '--note', reason);
  await cluster.json('config', 'set', 'damaged', 'workers', '4');
  await cluster.put('/config/damaged', '{oops');
  await cluster.json('session', 'create', 'zelda', '--namespace', 'CustomerPortalEU'.repeat(4));
  await cluster.json('cache', 'allow', `registry/production/${TEAM}/`);
  await cluster.strictAgent('--node', 'ip-10-42-17-1.eu-central-1.compute.internal');
  await cluster.spawn('cron', 'run', TEAM, '--every', '0,15,30,45 3 1 1 *', '--host', pod(1), '--', 'true').prints(/runs next/);
  const worker = await join(cluster, TEAM, { slots: 65_536, one: true, holder: pod(1), name: pod(2), address: `${pod(3)}:8080` });
  const hex = (id) => BigInt(id).toString(16).padStart(16, '0');
  return [
    ['?all=1', `${TEAM}-9`],
    ['search?q=RECONCIL', 'ledger_2026'],
    ['events?group=revoked', 'Frankfurt'],
    ['search?q=spring', 'datasource'],
    ['search?q=zel', 'zelda'],
    ['leases?state=waiting', 'ledger_2026'],
    [`lease?id=${hex(ids[0])}`, 'Frankfurt'],
    [`lock?name=${LOCK}`, 'Frankfurt'],
    [`pool?name=${TEAM}&slot=65535&worker=${hex(worker)}`, 'checkout'],
    [`service?name=${TEAM}`, 'exhausted'],
    [`set?name=${TEAM}`, 'Frankfurt'],
    [`job?name=${TEAM}`, 'checkout'],
    ['keys?prefix=registry/production/', 'checkout'],
    [`service?name=${TEAM}&instance=checkout-reconciler-7c9f8d6b54-x7@node-1`, 'exhausted'],
    ['services?state=removed', 'Services'],
    ['services?tab=nodes', 'compute.internal'],
    ['sessions?tab=consul', 'checkout'],
    [`key?key=/config/${TEAM}&as=changes`, 'datasource'],
    ['config?prefix=payments', 'Deleted sets'],
    ['set?name=damaged', 'Roll back'],
  ];
}
