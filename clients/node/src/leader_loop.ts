// Runs a function whenever this process leads.

import { checkOptions } from './arguments.ts';
import { type Context, isCausedByStop, messageOf, untilClosing, warn } from './context.ts';
import { InvalidArgumentError, LostError, StoreFullError } from './errors.ts';
import { acquire, type Lock, type LockOptions } from './lock.ts';
import { Backoff } from './time.ts';

export interface LeadOptions extends Pick<LockOptions, 'ttl' | 'value'> {
  /** Ends the loop. If the process leads, its work is told to stop first. */
  signal?: AbortSignal | undefined;
}

export type Work = (leadership: Lock) => PromiseLike<unknown>;

export async function lead(context: Context, name: string, work: Work, options: LeadOptions): Promise<void> {
  checkOptions(options, ['ttl', 'value', 'signal']);
  if (typeof work !== 'function') throw new InvalidArgumentError('the second argument of lead must be an async function');
  context.closing.throwIfAborted();
  const signal = untilClosing(context, options.signal);
  const backoff = new Backoff();
  while (!signal.aborted) {
    let leadership: Lock;
    try {
      leadership = await acquire(context, name, { ttl: options.ttl, value: options.value ?? context.holder, signal });
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof LostError || error instanceof StoreFullError)) throw error;
      warn(context, `cannot campaign for ${JSON.stringify(name)} now: ${error.message}`);
      await backoff.wait(signal);
      continue;
    }
    backoff.reset();
    if (await serveTerm(context, leadership, work, signal)) return;
  }
}

/** Returns whether the work has ended by itself, or has released the lock. */
async function serveTerm(context: Context, leadership: Lock, work: Work, signal: AbortSignal): Promise<boolean> {
  const stop = (): void => leadership.stop(signal.reason);
  signal.addEventListener('abort', stop);
  // A lock does not keep the process alive, but a leader that only waits for its signal must go on.
  const keepAlive = setInterval(() => {}, 60_000);
  const wasStopped = (): boolean => leadership.signal.aborted && leadership.signal.reason?.reason !== 'released';
  try {
    if (signal.aborted) return true;
    await work(leadership);
    return !wasStopped();
  } catch (error) {
    if (!wasStopped()) throw error;
    const isExpected = isCausedByStop(error, leadership.signal);
    if (!isExpected) warn(context, `the work for ${JSON.stringify(leadership.name)} failed while it stopped: ${messageOf(error)}`);
    return false;
  } finally {
    clearInterval(keepAlive);
    signal.removeEventListener('abort', stop);
    await leadership.release().catch(() => {});
  }
}
