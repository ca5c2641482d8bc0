// Changes the settings of a pool, and keeps a worker in a pool. After a risk or a loss, the worker joins again with a new hold.

import { checkName, checkOptions, duration, encodeName } from './arguments.ts';
import { type Context, finishBeforeClose, messageOf, untilClosing, warn } from './context.ts';
import { AtRiskError, InvalidArgumentError, LostError, StoreFullError, UnavailableError } from './errors.ts';
import { Hold } from './hold.ts';
import { TTL } from './lock.ts';
import { type SlotWork, Term } from './term.ts';
import { Backoff } from './time.ts';

export interface PoolSettings {
  /** The number of slots. A new pool needs it. */
  slots?: number | undefined;
  /** How long the slots of a worker with a name are reserved after it has left, in milliseconds. */
  returnDelay?: number | undefined;
}

export interface WorkOptions {
  /** Creates the pool with this number of slots. If it exists with another number, the worker fails. Without this, the pool must exist. */
  slots?: number | undefined;
  /** The name under which the worker gets its slots back, within the pool's return delay. */
  name?: string | undefined;
  /** Where others reach this worker; see `followPool`. */
  address?: string | undefined;
  /** Asks for exactly one slot, such as a worker ID, instead of a share. The worker waits while all slots are taken. */
  one?: boolean | undefined;
  /** How long the slots outlast the last renewal, in milliseconds. The default is 10,000. */
  ttl?: number | undefined;
  /** Ends the worker. Its work is told to stop first. */
  signal?: AbortSignal | undefined;
}

export async function setPool(context: Context, pool: string, settings: PoolSettings): Promise<void> {
  checkOptions(settings, ['slots', 'returnDelay']);
  const { slots, returnDelay } = settings;
  const body = { slots, return_delay_ms: returnDelay === undefined ? undefined : duration('returnDelay', returnDelay, 0) };
  const { transport, requestTimeout: timeout, closing: signal } = context;
  const path = `/api/v1/pools/${encodeName(pool)}`;
  await transport.call({ method: 'PATCH', path, body, needsLogin: true, canBeMissing: true, timeout, signal });
}

export async function runWorker(context: Context, pool: string, work: SlotWork, options: WorkOptions): Promise<void> {
  checkOptions(options, ['slots', 'name', 'address', 'one', 'ttl', 'signal']);
  if (typeof work !== 'function') throw new InvalidArgumentError('the second argument of work must be an async function');
  const { slots, name, address, one } = options;
  const { holder, releaseOnExit: release_on_exit } = context;
  const body = { pool: checkName(pool), slots, name, address, one, ttl_ms: duration('ttl', options.ttl, TTL), holder, release_on_exit };
  context.closing.throwIfAborted();
  const signal = untilClosing(context, options.signal);
  const backoff = new Backoff();
  let rejoin = false;
  let problem: string | undefined;

  /** Throws if a retry is useless. */
  const pauseAfter = async (error: unknown): Promise<void> => {
    if (signal.aborted) return;
    if (![UnavailableError, StoreFullError, AtRiskError, LostError].some((kind) => error instanceof kind)) throw error;
    if (problem !== messageOf(error)) warn(context, `trying to join the pool ${JSON.stringify(pool)} again: ${messageOf(error)}`);
    problem = messageOf(error);
    await backoff.wait(signal);
  };

  while (!signal.aborted) {
    const hold = await Hold.take(context, { ...body, rejoin }, context.requestTimeout, signal).catch(pauseAfter);
    if (!hold) continue;
    rejoin = true;
    problem = undefined;
    backoff.reset();
    const term = new Term(context, pool, hold, work, signal).run();
    // The client does not wait for a hold that is lost, but its work may still run.
    finishBeforeClose(context, term);
    await pauseAfter(await term);
  }
}
