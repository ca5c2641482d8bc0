// Keeps an instance of a service registered. The agent decides which process is listed if several use the same ID.

import { hostname } from 'node:os';

import { checkName, checkOptions, duration } from './arguments.ts';
import { type Context, keepOpen, messageOf, warn } from './context.ts';
import { InvalidArgumentError, LockTimeoutError, LostError, StoreFullError, UnavailableError } from './errors.ts';
import { Hold } from './hold.ts';
import { TTL } from './lock.ts';
import { Backoff, TIMER_MAX } from './time.ts';

const GRACE = 30_000;

/** An instance with a warning still gets requests. */
export type Status = 'passing' | 'warning' | 'critical';

export interface RegisterOptions {
  port?: number | undefined;
  /** Where clients reach it. The default is the agent's address, if the agent listens only on this machine. */
  address?: string | undefined;
  /** The default is `HOST-PORT`, so a process that restarts replaces the earlier one. */
  id?: string | undefined;
  tags?: string[] | undefined;
  meta?: Record<string, string> | undefined;
  /** The status until the first report. The default is `passing`. */
  status?: Status | undefined;
  /** How long the instance stays healthy without a renewal, in milliseconds. The default is 10,000. */
  ttl?: number | undefined;
  /** How long it is listed as late after that, in milliseconds. The default is 30,000. */
  grace?: number | undefined;
}

/** An instance that is registered again whenever that is needed. It keeps the process alive. */
export class Registration implements AsyncDisposable {
  readonly service: string;
  readonly id: string;

  readonly #context: Context;
  readonly #definition: object;
  readonly #stopping = new AbortController();
  #report: { status: Status; output?: string };
  /** Ends the current attempt to register, whose status is out of date. */
  #reported = new AbortController();
  #hold: Hold | undefined;
  #problem: Error | undefined;
  /** A newer process has replaced this one. */
  #isStandIn = false;
  #ended = Promise.resolve();

  private constructor(context: Context, service: string, options: RegisterOptions) {
    checkOptions(options, ['port', 'address', 'id', 'tags', 'meta', 'status', 'ttl', 'grace']);
    const { port, address, tags, meta, status = 'passing' } = options;
    if (port === 0) throw new InvalidArgumentError('the port must not be 0; register once the server listens, with its real port');
    this.service = checkName(service);
    this.id = options.id ?? (port ? `${hostname()}-${port}` : hostname());
    this.#context = context;
    this.#report = { status: checkStatus(status) };
    const times = { ttl_ms: duration('ttl', options.ttl, TTL), grace_ms: duration('grace', options.grace, GRACE) };
    this.#definition = structuredClone({ service, id: checkName(this.id), port, address, tags, meta, ...times });
  }

  /** @internal */
  static async start(context: Context, service: string, options: RegisterOptions): Promise<Registration> {
    const registration = new Registration(context, service, options);
    try {
      registration.#hold = await registration.#take({ wait_ms: 0 }, context.requestTimeout, context.closing);
    } catch (error) {
      if (![UnavailableError, StoreFullError, LockTimeoutError].some((kind) => error instanceof kind)) throw error;
      registration.#note(error);
    }
    registration.#ended = registration.#run();
    keepOpen(context, { ended: registration.#ended, stop: () => registration.#stopping.abort() });
    return registration;
  }

  /** Why the instance may not be listed now. It is undefined while all is well. */
  get problem(): Error | undefined {
    return this.#problem;
  }

  /** Changes the health. It is sent in the background. Lists show the output. */
  report(status: Status, output = ''): void {
    checkStatus(status);
    // The agent keeps only 4,096 bytes.
    const text = String(output).slice(0, 4097).toWellFormed();
    const old = this.#report;
    this.#report = { status, output: text };
    if (status !== old.status) this.#reported.abort();
    if (status !== old.status || text !== (old.output ?? '')) this.#hold?.renewNow();
  }

  /** Removes the instance from the list. If the cluster does not answer, the instance leaves when its lease expires. */
  async deregister(): Promise<void> {
    this.#stopping.abort();
    await this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.deregister();
  }

  async #run(): Promise<void> {
    const stopping = this.#stopping.signal;
    const backoff = new Backoff();
    const keepAlive = setInterval(() => {}, TIMER_MAX);
    while (!stopping.aborted) {
      this.#reported = new AbortController();
      const outdated = AbortSignal.any([stopping, this.#reported.signal]);
      try {
        this.#hold ??= await this.#take({}, Infinity, outdated);
        await this.#keep(this.#hold, backoff);
      } catch (error) {
        if (error === outdated.reason) continue;
        this.#note(error);
        if (error instanceof LostError && error.reason === 'deregistered') break;
        this.#isStandIn ||= error instanceof LostError && error.reason === 'replaced';
        await backoff.wait(stopping);
      }
    }
    clearInterval(keepAlive);
  }

  #take(more: object, timeout: number, signal: AbortSignal): Promise<Hold> {
    return Hold.take(this.#context, { ...this.#definition, ...this.#report, stand_in: this.#isStandIn, ...more }, timeout, signal);
  }

  /** Returns when the registration stops, and throws when it is lost. The lease has a grace period, so its deadline does not matter. */
  async #keep(hold: Hold, backoff: Backoff): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const stopping = this.#stopping.signal;
    const attempted = (error: unknown): void => {
      this.#note(error);
      backoff.reset();
    };
    this.#note(undefined);
    hold.keep({ report: () => this.#report, attempted, lost: reject });
    // The output can have changed during the wait.
    if (this.#report.output) hold.renewNow();
    stopping.addEventListener('abort', resolve);
    try {
      await promise;
    } finally {
      stopping.removeEventListener('abort', resolve);
      this.#hold = undefined;
      await hold.release().catch(() => {});
    }
  }

  #note(error: unknown): void {
    const isNews = !this.#problem || (error instanceof LostError && error.message !== this.#problem.message);
    if (error && isNews) warn(this.#context, `the instance ${this.service}/${this.id} may not be listed: ${messageOf(error)}`);
    this.#problem = error as Error | undefined;
  }
}

function checkStatus(status: Status): Status {
  if (['passing', 'warning', 'critical'].includes(status)) return status;
  throw new InvalidArgumentError("the status must be 'passing', 'warning' or 'critical'");
}
