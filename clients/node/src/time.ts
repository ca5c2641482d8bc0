// Deadlines that a pause of the process or the machine cannot extend, and the pauses between retries.

import { uptime } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

/** Node runs longer timers at once. */
export const TIMER_MAX = 2 ** 31 - 1;

/** Some systems count the uptime in whole seconds. */
const UPTIME_STEP = 1000;

const PAUSE_MIN = 50;
const PAUSE_MAX = 1000;

const bootOffset = uptime() * 1000 - performance.now();
let wallOffset = Date.now() - performance.now();
let suspended = 0;

/**
 * Like `performance.now`, but it goes on while the machine is suspended, as the uptime does. That is slow to read, so it is read only after
 * the wall clock has jumped.
 */
export function now(): number {
  const awake = performance.now();
  if (Math.abs(Date.now() - awake - wallOffset) > UPTIME_STEP) {
    wallOffset = Date.now() - awake;
    const measured = uptime() * 1000 - awake - bootOffset;
    if (measured > suspended + UPTIME_STEP) suspended = measured;
  }
  return awake + suspended;
}

export class Deadline {
  readonly #end: number;

  constructor(length: number, start = now()) {
    this.#end = start + length;
  }

  get remaining(): number {
    return Math.max(0, this.#end - now());
  }
}

/** Pauses that double. Each is shortened at random, because many clients fail at the same moment. */
export class Backoff {
  #pause = PAUSE_MIN;

  reset(): void {
    this.#pause = PAUSE_MIN;
  }

  next(): number {
    const pause = this.#pause * (1 - Math.random() / 2);
    this.#pause = Math.min(2 * this.#pause, PAUSE_MAX);
    return pause;
  }

  /** Returns early if the signal aborts. Without `ref`, the pause does not keep the process alive. */
  async wait(signal: AbortSignal, { max = Infinity, ref = true } = {}): Promise<void> {
    await sleep(Math.min(this.next(), max), undefined, { signal, ref }).catch(() => {});
  }
}
