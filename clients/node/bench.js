// Compares the locks of this package with those of redlock, in alternating rounds. scripts/bench-node.sh starts the servers, and runs it.

import { createRequire } from 'node:module';

import { Client } from './src/index.ts';

const ROUNDS = 5;
const ROUND_MS = 2000;

const [agent, redisPort, peerDirectory] = process.argv.slice(2);
const require = createRequire(`${peerDirectory}/`);
const Redis = require('ioredis');
const Redlock = require('redlock');

function tenure() {
  const client = new Client({ agent });
  return async (name) => {
    const lock = await client.lock(name);
    return () => lock.release();
  };
}

function redlock(settings) {
  const client = new Redlock([new Redis(Number(redisPort))], { retryCount: -1, ...settings });
  return async (name) => {
    const lock = await client.lock(name, 10_000);
    return () => lock.unlock();
  };
}

/** Each taker locks and releases in a loop. Only a change of the holder is a handover. */
async function measure(takers, nameOf) {
  const began = performance.now();
  const counts = { locks: 0, handovers: 0 };
  let last;
  const loop = async (take, index) => {
    while (performance.now() - began < ROUND_MS) {
      const release = await take(nameOf(index));
      counts.locks += 1;
      counts.handovers += Number(last !== index);
      last = index;
      await release();
    }
  };
  await Promise.all(takers.map(loop));
  const seconds = (performance.now() - began) / 1000;
  return { locks: counts.locks / seconds, handovers: counts.handovers / seconds };
}

const PEERS = { Tenure: tenure, redlock, 'redlock, retry after 1 ms': () => redlock({ retryDelay: 1, retryJitter: 1 }) };
const CASES = [
  ['locks a second, 1 client', 1, (index) => `own/${index}`, 'locks'],
  ['locks a second, 16 clients on their own names', 16, (index) => `own/${index}`, 'locks'],
  ['handovers a second, 16 clients on one name', 16, () => 'shared', 'handovers'],
];

const table = {};
for (const [title, count, nameOf, figure] of CASES) {
  const peers = Object.entries(PEERS).map(([name, connect]) => ({
    name,
    takers: Array.from({ length: count }, () => connect()),
    rates: [],
  }));
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const { takers, rates } of peers) rates.push((await measure(takers, nameOf))[figure]);
  }
  table[title] = Object.fromEntries(peers.map(({ name, rates }) => [name, Math.round(rates.toSorted((a, b) => a - b)[ROUNDS >> 1])]));
}
console.table(table);
process.exit();
