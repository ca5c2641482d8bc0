// Pools whose workers are bare leases. They never give up a slot, so each state lasts.

import { until } from './processes.js';

/** Returns the worker's lease in decimal. */
export async function join(cluster, pool, { holder, ...request }) {
  const { results } = await cluster.gateway('leases/grant', { leases: [{ ttl_ms: 7_200_000, holder }] });
  const lease = results[0].lease.id;
  await cluster.gateway('pools/join', { pool, lease, ...request });
  return lease;
}

/**
 * A pool of IDs whose slots are locked, held, reserved and free. A resize has removed a fifth one, which is stopping. `text` is part of
 * each holder, name and address.
 */
export async function poolInAllStates(cluster, pool, text) {
  const states = async () => (await cluster.json('pool', 'show', pool)).slots.map(({ state }) => state);
  await cluster.gateway('pools/set', { pool, slots: 5, return_delay_ms: 3_600_000 });
  await cluster.grant('--holder', `operator ${text}`, '--on', `/pools/${pool}/slots/0`);
  const leases = [];
  for (const role of ['steady', 'away', 'unnamed', 'removed']) {
    const name = role === 'unnamed' ? '' : `${role}-name ${text}`;
    leases.push(await join(cluster, pool, { holder: `${role} ${text}`, name, address: `${role}:80 ${text}`, one: true }));
    await until(`the slot of ${role}`, async () => (await states())[leases.length] === 'held');
  }
  await cluster.gateway('pools/set', { pool, slots: 4 });
  await cluster.gateway('leases/revoke', { ids: leases.slice(1, 3) });
  await until('all states', async () => (await states()).join() === 'locked,held,reserved,free,stopping');
}
