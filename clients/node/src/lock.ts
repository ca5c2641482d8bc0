// Waits for a lock, and tells its holder when to stop working.

import { checkName, checkOptions, duration } from './arguments.ts';
import { type Context, keepOpen, messageOf, untilClosing, warn } from './context.ts';
import { AtRiskError, LockTimeoutError, LostError, UnavailableError } from './errors.ts';
import { Hold } from './hold.ts';
import { Backoff, Deadline } from './time.ts';

export const TTL = 10_000;

/** How much longer than its timeout a call waits for the agent's answer. */
const ANSWER_TIME = 1000;

/** Timers stop while the machine is suspended, so the deadline is checked at least this often. */
const REVIEW_INTERVAL = 500;

export interface LockOptions {
  /** How long the lock outlasts the last renewal, in milliseconds. It does not limit the work. The default is 10,000. */
  ttl?: number | undefined;
  /** How long to wait, in milliseconds. With 0, the call takes only a free lock. By default, it waits even through outages. */
  timeout?: number | undefined;
  /** Ends the wait. It has no effect once the lock is held. */
  signal?: AbortSignal | undefined;
  /** Shares the lock with other callers that set this. */
  shared?: boolean | undefined;
  /** Makes the lock a semaphore with this many holders. All callers must use the same number. */
  permits?: number | undefined;
  /** The semaphore leaves no key when it is idle, and cannot be resized. Use it for many names. */
  ephemeral?: boolean | undefined;
  /** What observers of an election see, such as the holder's address. Only for exclusive locks. */
  value?: string | undefined;
}

export async function acquire(context: Context, name: string, options: LockOptions): Promise<Lock> {
  checkOptions(options, ['ttl', 'timeout', 'signal', 'shared', 'permits', 'ephemeral', 'value']);
  const { shared, permits, ephemeral, value } = options;
  const { holder, releaseOnExit } = context;
  const body = { lock: checkName(name), ttl_ms: duration('ttl', options.ttl, TTL), shared, permits, ephemeral, value, holder };
  const timeout = duration('timeout', options.timeout, Infinity);
  const end = new Deadline(timeout);
  const signal = untilClosing(context, options.signal);
  const backoff = new Backoff();
  for (let attempt = 1; ; attempt += 1) {
    const wait = Math.ceil(end.remaining);
    const request = { ...body, release_on_exit: releaseOnExit, wait_ms: wait < Infinity ? wait : undefined };
    try {
      return new Lock(context, name, await Hold.take(context, request, timeout ? wait + ANSWER_TIME : context.requestTimeout, signal));
    } catch (error) {
      signal.throwIfAborted();
      if (error instanceof LockTimeoutError) throw new LockTimeoutError(`lock ${JSON.stringify(name)}: ${error.message}`);
      if (!(error instanceof UnavailableError) || end.remaining === 0) throw error;
      if (attempt === 2) warn(context, `still waiting for the lock ${JSON.stringify(name)}: ${error.message}`);
      await backoff.wait(signal, { max: end.remaining });
    }
  }
}

/** A held lock. It is renewed in the background, but does not keep the process alive. */
export class Lock implements AsyncDisposable {
  readonly name: string;
  /** The fencing token. It is higher than that of each earlier holder. */
  readonly token: number;
  /** The key of this holder in the cluster. Its create revision is the token. */
  readonly key: string;
  /** The ID of the lease, for `tenure explain`. */
  readonly lease: string;
  /** Resolves when the lock is lost or released. It never rejects. */
  readonly lost: Promise<LostError>;

  readonly #context: Context;
  readonly #hold: Hold;
  readonly #title: string;
  readonly #stopping = new AbortController();
  readonly #reportLoss: (loss: LostError) => void;
  readonly #end: () => void;
  #loss: LostError | undefined;
  #lastError: unknown;
  #timer: NodeJS.Timeout | undefined;
  #release: Promise<void> | undefined;

  /** @internal */
  constructor(context: Context, name: string, hold: Hold, title = `the lock ${JSON.stringify(name)}`) {
    const loss = Promise.withResolvers<LostError>();
    const end = Promise.withResolvers<void>();
    this.name = name;
    this.token = hold.grant.token;
    this.key = hold.grant.key;
    this.lease = hold.grant.lease;
    this.lost = loss.promise;
    this.#context = context;
    this.#hold = hold;
    this.#title = title;
    this.#reportLoss = loss.resolve;
    this.#end = end.resolve;
    hold.keep({ attempted: (error) => this.#noteAttempt(error), lost: (error) => this.lose(error.message, error.reason) });
    this.#review();
    keepOpen(context, { ended: end.promise, stop: (reason) => this.stop(reason), abandon: () => this.#abandon() });
  }

  /** Aborts when the work must stop: the lock is at risk, lost or released, or the client closes. Pass it to your calls. */
  get signal(): AbortSignal {
    this.#review();
    return this.#stopping.signal;
  }

  /** For how many milliseconds the lock is held without another renewal. This is correct even after a pause of the process. */
  get remaining(): number {
    this.#review();
    return this.#loss ? 0 : this.#hold.remaining;
  }

  /** Throws `LostError` unless the lock is held. Call it in long synchronous work, during which no signal can abort. */
  check(): void {
    this.#review();
    if (this.#loss) throw this.#loss;
  }

  /** Stop the work first. It throws `LostError` if the lock was lost before. Later calls do nothing. */
  async release(): Promise<void> {
    if (this.#release) return await this.#release.catch(() => {});
    this.#review();
    const loss = this.#loss;
    // The listeners of the signal can call this method again.
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#release = promise;
    this.#finish(new LostError(`${this.#title} was released`, 'released'));
    resolve(this.#releaseHold(loss).finally(this.#end));
    await promise;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  /** @internal Tells the work to stop. The lock stays held. */
  stop(reason: unknown): void {
    this.#stopping.abort(reason);
  }

  /** @internal Leaves the lease to expire. */
  lose(why: string, reason: LostError['reason']): void {
    if (this.#loss) return;
    const loss = new LostError(`${this.#title} is lost: ${why}`, reason);
    this.#finish(loss);
    // The work may still run, so only `release` ends the lease. But a program need not call it after a loss.
    this.#hold.abandon();
    this.#end();
    warn(this.#context, loss.message);
  }

  async #releaseHold(loss: LostError | undefined): Promise<void> {
    if (loss) {
      this.#hold.discard();
      throw loss;
    }
    await this.#hold.release().catch((error: LostError) => {
      throw new LostError(`${this.#title} was lost: ${error.message}`, error.reason);
    });
  }

  #noteAttempt(error: unknown): void {
    // An answer after the deadline must not bring the lock back.
    this.#review();
    this.#lastError = error;
  }

  #review(): void {
    if (this.#loss) return;
    const left = this.#hold.remaining;
    const untilRisk = left - this.#hold.grant.ttl_ms / 3;
    const why = this.#lastError ? ` (${messageOf(this.#lastError)})` : '';
    if (left === 0) return this.lose(`no renewal was answered in time${why}`, 'deadline');
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#review(), Math.min(untilRisk > 0 ? untilRisk : left, REVIEW_INTERVAL)).unref();
    if (untilRisk > 0 || this.#stopping.signal.aborted) return;
    const risk = new AtRiskError(`${this.#title} is at risk, because it was not renewed in time${why}`);
    this.stop(risk);
    warn(this.#context, risk.message);
  }

  /** A release would start the next holder while the work still runs. */
  #abandon(): void {
    this.lose('the client was closed before its release, so it is left to expire', 'unknown');
  }

  #finish(loss: LostError): void {
    this.#loss ??= loss;
    clearTimeout(this.#timer);
    this.#reportLoss(loss);
    this.stop(loss);
  }
}
