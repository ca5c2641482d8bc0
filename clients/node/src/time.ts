// Deadlines that a pause of the process or the machine cannot extend, and the pauses between retries.

import { uptime } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

/** Node runs longer timers at once. */
export const TIMER_MAX = 2 ** 31 - 1;

/** Some systems count the uptime in whole seconds. */
const UPTIME_STEP = 1000;

const PAUSE_MIN = 50;
const PAUSE_MAX = 1000;

/** A point in time. `performance.now` is exact, but only the uptime goes on while the machine is suspended. */
export class Moment {
  readonly #exact = performance.now();
  readonly #uptime = uptime();

  get elapsed(): number {
    return Math.max(performance.now() - this.#exact, (uptime() - this.#uptime) * 1000 - UPTIME_STEP);
  }
}

export class Deadline {
  readonly #start: Moment;
  readonly #length: number;

  constructor(length: number, start = new Moment()) {
    this.#start = start;
    this.#length = length;
  }

  get remaining(): number {
    return Math.max(0, this.#length - this.#start.elapsed);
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
