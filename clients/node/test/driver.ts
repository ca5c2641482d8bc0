// The driver for the shared scenarios. clients/scenarios/README.md has the protocol.
//
// This package has no sessions and no calls for keys. So `session` only sets the TTL and the holder of later locks, and guarded writes go to
// the cluster's JSON gateway, as those of a program would.

import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';

import * as tenure from '../src/index.ts';

// oxlint-disable-next-line no-explicit-any -- Commands are JSON.
type Command = Record<string, any>;

const text = { type: 'string' } as const;
const flags = parseArgs({ options: { agent: text, endpoints: text, 'close-timeout-ms': text, 'release-on-exit': text } }).values;
const gateways = flags.endpoints!.split(',');

const KINDS = [
  [tenure.LockTimeoutError, 'timeout'],
  [tenure.LostError, 'lost'],
  [tenure.InvalidArgumentError, 'invalid'],
  [tenure.UnavailableError, 'unavailable'],
  [tenure.PermissionError, 'permission'],
] as const;

let client = connect();
let ttl: number | undefined;
const stacks = new Map<string, tenure.Lock[]>();
const registrations = new Map<string, tenure.Registration>();
const lists = new Map<string, tenure.Follower<readonly tenure.Instance[]>>();
const pools = new Map<string, tenure.Follower<readonly (tenure.SlotHolder | null)[]>>();
const slotFinish = Promise.withResolvers<void>();

function connect(holder?: string): tenure.Client {
  const closeTimeout = Number(flags['close-timeout-ms'] ?? 10_000);
  return new tenure.Client({ agent: flags.agent, holder, closeTimeout, releaseOnExit: flags['release-on-exit'] === 'true' });
}

function now(): bigint {
  return process.hrtime.bigint() + BigInt(process.env.BOOTTIME_OFFSET_NS ?? 0);
}

function print(event: string, fields: object = {}): void {
  const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };
  console.log(JSON.stringify({ event, ...fields }, (_, value) => (typeof value === 'bigint' ? rawJSON(String(value)) : value)));
}

function top(name: string): tenure.Lock {
  return stacks.get(name)!.at(-1)!;
}

async function lock({ name, timeout_ms: timeout, shared, permits, ephemeral, value }: Command): Promise<{ token: number }> {
  const held = await client.lock(name, { ttl, timeout, shared, permits, ephemeral, value });
  stacks.set(name, [...(stacks.get(name) ?? []), held]);
  held.signal.addEventListener('abort', () => held.signal.reason instanceof tenure.AtRiskError && print('risk'));
  void held.lost.then(({ reason: cause, message }) => {
    if (cause === 'released') return;
    print('lock_lost', { name, at_ns: now() });
    if (cause !== 'broken') print('lost', { cause, reason: message.split('revoked: ')[1] ?? '' });
  });
  return { token: held.token };
}

async function unlock({ name }: Command): Promise<void> {
  await stacks.get(name)!.pop()!.release();
}

/** After a failure, the next request goes to another member. */
async function post(path: string, body: object): Promise<Command> {
  try {
    const request = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(2000) };
    const response = await fetch(`http://${gateways[0]}/v3/kv/${path}`, request);
    if (!response.ok) throw new Error(await response.text());
    return (await response.json()) as Command;
  } catch (error) {
    gateways.push(gateways.shift()!);
    throw error;
  }
}

async function get(key: string): Promise<string | null> {
  const { kvs } = await post('range', { key: btoa(key) });
  return kvs ? atob(kvs[0].value) : null;
}

async function putGuarded(held: tenure.Lock, key: string, value: string): Promise<void> {
  held.check();
  const compare = [{ key: btoa(held.key), target: 'CREATE', create_revision: held.token }];
  const { succeeded } = await post('txn', { compare, success: [{ request_put: { key: btoa(key), value: btoa(value) } }] });
  if (!succeeded) throw new tenure.LostError('the guard has failed', 'unknown');
}

/** A write is not safe to repeat, so this first finds a member that answers. */
async function findGateway(): Promise<void> {
  while (!(await post('range', { key: btoa('any') }).catch(() => sleep(50))));
}

async function increment(held: tenure.Lock, key: string): Promise<void> {
  const { token } = held;
  const from_ns = now();
  for (let count = 0; count < 3; count += 1) {
    const at_ns = now();
    const left = held.remaining;
    if (left === 0) break;
    print('held', { token, from_ns, at_ns, until_ns: at_ns + BigInt(Math.floor(left * 1e6)) });
    const value = Number(await get(key)) + 1;
    await sleep(10);
    const outcome = await putGuarded(held, key, String(value)).then(
      () => 'applied',
      (error) => (error instanceof tenure.LostError ? 'refused' : 'unknown'),
    );
    print('increment', { token, value, outcome });
  }
}

async function work({ name, key, ttl_ms, holder }: Command): Promise<never> {
  const worker = connect(holder);
  for (;;) {
    try {
      await using held = await worker.lock(name, { ttl: ttl_ms });
      await increment(held, key).finally(() => print('released', { token: held.token, at_ns: now() }));
    } catch {
      await sleep(50);
    }
  }
}

async function lead({ name, ttl_ms, linger_ms }: Command): Promise<void> {
  const serve = async ({ signal }: tenure.Lock): Promise<void> => {
    print('leading', { name, at_ns: now() });
    await once(signal, 'abort');
    print('stopping', { name, at_ns: now() });
    await sleep(linger_ms);
    print('stopped', { name, at_ns: now() });
  };
  await client.lead(name, serve, { ttl: ttl_ms });
}

async function workInPool({ pool, ttl_ms, slots, name, address, one, hangs }: Command): Promise<void> {
  const serve = async ({ number: slot, token, signal }: tenure.Slot): Promise<void> => {
    print('slot_started', { slot, token, at_ns: now() });
    if (!signal.aborted) await once(signal, 'abort');
    print('slot_stopping', { slot, token, at_ns: now() });
    if (hangs) await slotFinish.promise;
    print('slot_ended', { slot, token, at_ns: now() });
  };
  await client.work(pool, serve, { ttl: ttl_ms, slots, name, address, one }).catch(({ message }) => print('pool_failed', { message }));
}

async function observe({ name }: Command): Promise<void> {
  const leaders = await client.followLeader(name);
  void (async () => {
    for await (const leader of leaders) print('leader', { name, value: leader?.value ?? null });
  })();
}

const COMMANDS: Record<string, (command: Command) => unknown> = {
  lock,
  unlock,
  observe,
  campaign: lock,
  resign: unlock,
  session({ ttl_ms, holder }) {
    client = connect(holder);
    ttl = ttl_ms;
  },
  enqueue(command) {
    const { name } = command;
    lock(command).then(
      ({ token }) => print('locked', { name, token }),
      ({ message }) => print('locked', { name, message }),
    );
  },
  async readers({ name, count }) {
    await Promise.all(Array.from({ length: count }, () => lock({ name, shared: true })));
  },
  held: ({ name }) => ({ held: top(name).remaining > 0 }),
  get: async ({ key }) => ({ value: await get(key) }),
  async put({ name, key, value }) {
    await findGateway();
    await putGuarded(top(name), key, value);
  },
  work: (command) => void work(command),
  lead: (command) => void lead(command),
  pool_work: (command) => void workInPool(command),
  slot_finish: () => slotFinish.resolve(),
  pool_set: ({ pool, slots }) => client.setPool(pool, { slots }),
  async pool_holders({ pool }) {
    const holders = pools.get(pool) ?? (await client.followPool(pool));
    pools.set(pool, holders);
    return { addresses: holders.value.map((holder) => holder?.address ?? null) };
  },
  shutdown: () => client.close(),
  async register({ service, id }) {
    registrations.set(service, await client.register(service, { id, address: '127.0.0.1', port: 80 }));
  },
  report: ({ service, healthy }) => registrations.get(service)!.report(healthy ? 'passing' : 'critical'),
  deregister: ({ service }) => registrations.get(service)!.deregister(),
  async discover({ service }) {
    const list = lists.get(service) ?? (await client.followService(service));
    lists.set(service, list);
    return { age_ms: await list.age(), ids: list.value.map(({ id }) => id) };
  },
};

const input = createInterface(process.stdin).once('close', () => process.exit(0));
for await (const line of input) {
  const command = JSON.parse(line);
  try {
    print('ok', (await COMMANDS[command.op]!(command)) as object);
  } catch (error) {
    print('error', { kind: KINDS.find(([kind]) => error instanceof kind)?.[1] ?? 'other', message: String(error) });
  }
}
