// A *term* is one period in which a worker is in a pool, with one hold for all its slots. This file runs the work on each slot that the
// cluster assigns, and releases the slot when that work has ended. pool.ts starts the terms. clients/spec/formats.md has the rules.

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

import { type Context, isCausedByStop, messageOf, warn } from './context.ts';
import { LostError, MovedError, UnavailableError } from './errors.ts';
import type { Hold } from './hold.ts';
import { Lock } from './lock.ts';
import { Slot } from './slot.ts';
import { Backoff } from './time.ts';

/** Before work that has ended by itself starts again. */
const RESTART_PAUSE = 1000;

/** The agent refuses to release more slots in one request. */
const BATCH_LENGTH_MAX = 256;

export type SlotWork = (slot: Slot) => PromiseLike<unknown>;

/** An event of the agent. */
interface Update {
  /** `slots` has all assignments, and not only the changed ones. */
  is_complete: boolean;
  slots: Assignment[];
  removed: number[];
  has_left: boolean;
}

interface Assignment {
  slot: number;
  token: number;
  key: string;
  order: 'work' | 'stop' | 'lost';
}

interface Run {
  slot: Slot;
  hasEnded: boolean;
  /** It never rejects. */
  ended?: Promise<void>;
}

export class Term {
  readonly #context: Context;
  readonly #title: string;
  readonly #path: string;
  readonly #work: SlotWork;
  /** The worker's hold is at risk and lost by the same rules as a lock. */
  readonly #membership: Lock;
  readonly #shutdown: AbortSignal;
  readonly #leaving: AbortSignal;
  /** Aborts when the hold is lost or released. */
  readonly #left = new AbortController();
  /** The last assignment of each slot that the worker has had. */
  readonly #runs = new Map<number, Run>();
  /** It gets an entry only for an assignment from the agent. */
  readonly #toRelease: { slot: number; token: number }[] = [];
  #wakeReleases: (() => void) | undefined;

  constructor(context: Context, pool: string, hold: Hold, work: SlotWork, shutdown: AbortSignal) {
    this.#context = context;
    this.#title = `the pool ${JSON.stringify(pool)}`;
    this.#path = hold.path;
    this.#work = work;
    this.#membership = new Lock(context, pool, hold, `the membership in ${this.#title}`);
    this.#shutdown = shutdown;
    this.#leaving = AbortSignal.any([shutdown, this.#membership.signal]);
  }

  /** Returns why the worker has left, once all work has ended. At a shutdown, it throws if the work outlasts the close timeout. */
  async run(): Promise<unknown> {
    void this.#membership.lost.then(() => this.#left.abort());
    if (!this.#leaving.aborted) {
      this.#leaving.addEventListener('abort', () => this.#leave(), { once: true });
      void this.#followAssignments();
      void this.#sendReleases();
      await once(this.#leaving, 'abort');
    }
    await this.#waitForWork();
    await this.#membership.release().catch(() => {});
    return this.#leaving.reason;
  }

  #leave(): void {
    for (const { slot } of this.#runs.values()) slot.stop(this.#leaving.reason);
    this.#wakeReleases?.();
  }

  async #waitForWork(): Promise<void> {
    const ended = Promise.all(Array.from(this.#runs.values(), (run) => run.ended));
    const { promise: timeout, resolve } = Promise.withResolvers<false>();
    const timer = setTimeout(resolve, this.#context.closeTimeout, false);
    const hasEnded = await Promise.race([ended, timeout]);
    clearTimeout(timer);
    if (hasEnded) return;
    this.#membership.lose('its work has outlasted the close timeout, so it is left to expire', 'unknown');
    // A new term could start a slot whose old work still runs.
    if (!this.#shutdown.aborted) await Promise.race([ended, once(this.#shutdown, 'abort')]);
    if (this.#shutdown.aborted) throw new LostError(`the work in ${this.#title} has outlasted the close timeout`, 'unknown');
  }

  /** The stream also keeps the process alive. */
  async #followAssignments(): Promise<void> {
    const { transport, requestTimeout: timeout } = this.#context;
    const { signal } = this.#left;
    const backoff = new Backoff();
    while (!signal.aborted) {
      try {
        for await (const data of transport.events({ method: 'GET', path: `${this.#path}/slots`, needsLogin: true, timeout, signal })) {
          this.#apply(JSON.parse(data));
          backoff.reset();
        }
      } catch (error) {
        if (error instanceof LostError) return this.#membership.lose(error.message, error.reason);
        // A worker that gets no orders would never give up a slot.
        if (!(error instanceof UnavailableError)) return this.#membership.stop(error);
        await backoff.wait(signal);
      }
    }
  }

  #apply({ is_complete, slots, removed, has_left }: Update): void {
    if (has_left) this.#membership.stop(new LostError(`the worker is no longer in ${this.#title}`, 'unknown'));
    const tokens = new Map(slots.map(({ slot, token }) => [slot, token]));
    for (const number of is_complete ? this.#runs.keys() : removed) {
      const slot = this.#runs.get(number)?.slot;
      if (slot?.token !== tokens.get(number)) slot?.lose('is lost: it is no longer assigned to this worker', 'unknown');
    }
    for (const assignment of slots) this.#obey(assignment);
  }

  #obey({ slot: number, token, key, order }: Assignment): void {
    let run = this.#runs.get(number);
    if (!run || token > run.slot.token) {
      const earlier = run;
      earlier?.slot.lose('is lost: it was assigned again', 'unknown');
      run = { slot: new Slot(this.#membership, number, token, key), hasEnded: false };
      run.ended = this.#serve(run, earlier?.ended);
      this.#runs.set(number, run);
    }
    // After a restore, the cluster can have an assignment again that the worker has given up.
    if (token !== run.slot.token || run.hasEnded) return this.#release(number, token);
    if (order === 'lost') {
      const loss = run.slot.lose('is lost: its lock was broken', 'broken');
      if (loss) warn(this.#context, loss.message);
    } else if (this.#leaving.aborted) {
      run.slot.stop(this.#leaving.reason);
    } else if (order !== 'work') {
      run.slot.stop(new MovedError(`slot ${number} of ${this.#title} must move`));
    }
  }

  async #serve(run: Run, earlierEnd: Promise<void> | undefined): Promise<void> {
    // Even without earlier work, this lets the caller stop the slot before its work starts.
    await earlierEnd;
    const { slot } = run;
    const title = `the work on slot ${slot.number} of ${this.#title}`;
    while (!slot.signal.aborted) {
      try {
        await this.#work(slot);
        if (!slot.signal.aborted) warn(this.#context, `${title} has returned, and starts again`);
      } catch (error) {
        if (!slot.signal.aborted) warn(this.#context, `${title} has failed, and starts again: ${messageOf(error)}`);
        else if (!isCausedByStop(error, slot.signal)) warn(this.#context, `${title} failed while it stopped: ${messageOf(error)}`);
      }
      if (!slot.signal.aborted) await sleep(RESTART_PAUSE, undefined, { signal: slot.signal }).catch(() => {});
    }
    run.hasEnded = true;
    slot.lose('was released', 'released');
    this.#release(slot.number, slot.token);
  }

  #release(slot: number, token: number): void {
    this.#toRelease.push({ slot, token });
    this.#wakeReleases?.();
  }

  /** Tells the cluster which work has ended, and that the worker is leaving. */
  async #sendReleases(): Promise<void> {
    const { transport, requestTimeout: timeout } = this.#context;
    const { signal } = this.#left;
    const backoff = new Backoff();
    let isDraining = false;
    while (!signal.aborted) {
      const body = { slots: this.#toRelease.slice(0, BATCH_LENGTH_MAX), drain: this.#leaving.aborted };
      if (body.slots.length === 0 && body.drain === isDraining) {
        await new Promise<void>((resolve) => (this.#wakeReleases = resolve));
        continue;
      }
      try {
        await transport.call({ method: 'POST', path: `${this.#path}/release`, body, needsLogin: true, timeout, signal });
        this.#toRelease.splice(0, body.slots.length);
        isDraining = body.drain;
        backoff.reset();
      } catch {
        // If the error lasts, the renewals fail too, which ends the term.
        await backoff.wait(signal);
      }
    }
  }
}
