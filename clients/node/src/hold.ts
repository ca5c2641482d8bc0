// A *hold* is the agent's name for a lock, a registration or a worker of a pool, with its lease. This file takes one, renews it, watches it
// and releases it. The program itself sends each renewal, so the lease expires if the program hangs.

import { type Context, finishBeforeClose, messageOf, warn } from './context.ts';
import { LostError, TenureError, UnavailableError } from './errors.ts';
import { Backoff, Deadline, now, TIMER_MAX } from './time.ts';
import type { Request } from './transport.ts';
import { Witness } from './witness.ts';

/** Most locks are released before this time, and need no watch. */
const WATCH_DELAY = 100;
const WATCH_LENGTH = 60_000;

/** Each watch takes a connection, and those must not run out for renewals. Further holds learn of a loss at their next renewal. */
const WATCHES_MAX = 64;

let watchCount = 0;

/** The agent's response. */
export interface Grant {
  hold: string;
  valid_ms: number;
  ttl_ms: number;
  lease: string;
  key: string;
  token: number;
  /** Only for a worker. */
  pool?: string;
  witness: string | null;
}

interface Renewal {
  deadline: Deadline;
  /** Why the cluster has refused the report. */
  refusal: TenureError | undefined;
}

export interface Owner {
  /** The body of the next renewal. */
  report?(): object;
  /** Called after each attempt to renew, before the deadline moves. */
  attempted(error?: unknown): void;
  lost(error: LostError): void;
}

export class Hold {
  readonly grant: Grant;
  readonly #context: Context;
  readonly #stopped = new AbortController();
  readonly #backoff = new Backoff();
  #deadline: Deadline;
  #witness: Witness | undefined;
  #owner: Owner | undefined;
  #watchTimer: NodeJS.Timeout | undefined;
  /** Undefined while a renewal runs. */
  #renewalTimer: NodeJS.Timeout | undefined;
  #isRenewalDue = false;

  private constructor(context: Context, grant: Grant, sentAt: number) {
    this.#context = context;
    this.grant = grant;
    this.#deadline = new Deadline(grant.valid_ms, sentAt);
  }

  /** One attempt. The result is not at risk. */
  static take(context: Context, body: object, timeout: number, signal: AbortSignal): Promise<Hold> {
    const taken = Hold.#take(context, body, timeout, signal);
    finishBeforeClose(context, taken);
    return taken;
  }

  static async #take(context: Context, body: object, timeout: number, signal: AbortSignal): Promise<Hold> {
    const sentAt = now();
    const release = (late: unknown): Promise<void> => new Hold(context, late as Grant, sentAt).release();
    const undo = (answer: Promise<unknown>): void => finishBeforeClose(context, answer.then(release));
    const request = { method: 'POST', path: '/api/v1/holds', body, needsLogin: true, canBeMissing: 'pool' in body, timeout, signal, undo };
    const hold = new Hold(context, await context.transport.call<Grant>(request), sentAt);
    try {
      if (hold.grant.witness) hold.#witness = await Witness.open(context, hold.grant.witness);
      // After a long wait, the margin for the drift of clocks can exceed the TTL.
      if (hold.remaining < hold.grant.ttl_ms / 2) hold.#deadline = (await hold.#sendRenewal({ signal, ref: true })).deadline;
      if (hold.isAtRisk) throw new UnavailableError(`the answers take too long for a TTL of ${hold.grant.ttl_ms} ms`);
      signal.throwIfAborted();
      return hold;
    } catch (error) {
      hold.discard();
      throw error instanceof LostError && error.reason === 'expired' ? new UnavailableError(error.message) : error;
    }
  }

  /** It contains the hold's secret. */
  get path(): string {
    return `/api/v1/holds/${this.grant.hold}`;
  }

  get remaining(): number {
    return this.#deadline.remaining;
  }

  get isAtRisk(): boolean {
    return this.remaining <= this.grant.ttl_ms / 3;
  }

  keep(owner: Owner): void {
    this.#owner = owner;
    this.#scheduleRenewal(this.#untilRenewal());
    // A worker learns of a loss from the stream of its slots.
    if (!this.grant.pool) this.#watchTimer = setTimeout(() => void this.#watch(), WATCH_DELAY).unref();
  }

  renewNow(): void {
    if (this.#renewalTimer) this.#scheduleRenewal(0);
    else this.#isRenewalDue = true;
  }

  /** Sends no more renewals. */
  stop(): void {
    this.#owner = undefined;
    clearTimeout(this.#renewalTimer);
    clearTimeout(this.#watchTimer);
    this.#stopped.abort(null);
  }

  /** Leaves the lease to expire, even if the process exits. */
  abandon(): void {
    this.stop();
    this.#witness?.cancel();
  }

  /** Throws only if the hold was lost before. If the first attempt fails, the others run in the background. */
  async release(): Promise<void> {
    this.stop();
    try {
      await this.#send({ method: 'DELETE', ref: true });
    } catch (error) {
      if (!(error instanceof LostError)) return void this.#keepReleasing();
      this.#witness?.cancel();
      throw error;
    }
    this.#witness?.cancel();
  }

  /** Releases it in the background. */
  discard(): void {
    finishBeforeClose(this.#context, this.release());
  }

  async #keepReleasing(): Promise<void> {
    const end = new Deadline(this.grant.ttl_ms);
    const { closing } = this.#context;
    for (;;) {
      await this.#backoff.wait(closing, { ref: false });
      try {
        await this.#send({ method: 'DELETE' });
      } catch (error) {
        if (!(error instanceof LostError)) {
          if (end.remaining > 0 && !closing.aborted) continue;
          warn(this.#context, `cannot release ${this.grant.key}, so it will expire: ${messageOf(error)}`);
        }
      }
      return this.#witness?.cancel();
    }
  }

  /** A renewal is due when a third of the TTL has passed, or up to 15 % earlier. */
  #untilRenewal(): number {
    const ttl = this.grant.ttl_ms;
    return Math.max(0, this.remaining - ttl + (ttl / 3) * (1 - 0.15 * Math.random()));
  }

  #scheduleRenewal(delay: number): void {
    clearTimeout(this.#renewalTimer);
    this.#renewalTimer = setTimeout(() => void this.#renew(), Math.min(delay, TIMER_MAX)).unref();
  }

  async #renew(): Promise<void> {
    this.#renewalTimer = undefined;
    this.#isRenewalDue = false;
    let delay: number;
    try {
      const { deadline, refusal } = await this.#sendRenewal({ body: this.#owner?.report?.(), signal: this.#stopped.signal });
      this.#owner?.attempted(refusal);
      if (deadline.remaining > this.remaining) this.#deadline = deadline;
      this.#backoff.reset();
      delay = this.#untilRenewal();
    } catch (error) {
      if (error instanceof LostError) return this.#owner?.lost(error);
      this.#owner?.attempted(error);
      delay = Math.min(this.#backoff.next(), this.grant.ttl_ms / 20);
    }
    if (this.#owner) this.#scheduleRenewal(this.#isRenewalDue ? 0 : delay);
  }

  async #sendRenewal(request: Partial<Request>): Promise<Renewal> {
    const sentAt = now();
    const { valid_ms, report_error } = await this.#send<{ valid_ms: number; report_error?: string }>({ method: 'PUT', ...request });
    const refusal = report_error ? new TenureError(`its health is not updated: ${report_error}`) : undefined;
    return { deadline: new Deadline(valid_ms, sentAt), refusal };
  }

  /** Without this, only the next renewal would notice that the lock was broken. */
  async #watch(): Promise<void> {
    if (watchCount >= WATCHES_MAX) {
      this.#watchTimer = setTimeout(() => void this.#watch(), WATCH_LENGTH).unref();
      return;
    }
    watchCount += 1;
    const { signal } = this.#stopped;
    const backoff = new Backoff();
    const timeout = WATCH_LENGTH + this.#context.requestTimeout;
    while (!signal.aborted) {
      try {
        await this.#send({ method: 'GET', timeout, signal }, `?wait=${WATCH_LENGTH}ms`);
        backoff.reset();
      } catch (error) {
        if (error instanceof LostError) this.#owner?.lost(error);
        await backoff.wait(signal, { ref: false });
      }
    }
    watchCount -= 1;
  }

  #send<T>(request: Partial<Request> & { method: string }, query = ''): Promise<T> {
    const { transport, requestTimeout: timeout } = this.#context;
    return transport.call<T>({ path: this.path + query, needsLogin: true, timeout, ref: false, ...request });
  }
}
