// The client, with which a program makes all its calls.

import type { AgentOptions } from 'node:https';
import { hostname } from 'node:os';
import { basename } from 'node:path';

import { checkOptions, duration } from './arguments.ts';
import type { Context, Logger } from './context.ts';
import { ClosedError, InvalidArgumentError } from './errors.ts';
import { Follower } from './follower.ts';
import { lead, type LeadOptions, type Work } from './leader_loop.ts';
import { acquire, type Lock, type LockOptions } from './lock.ts';
import { type PoolSettings, runWorker, setPool, type WorkOptions } from './pool.ts';
import { type RegisterOptions, Registration } from './registration.ts';
import * as sources from './sources.ts';
import type { SlotWork } from './term.ts';
import { TIMER_MAX } from './time.ts';
import { Transport } from './transport.ts';

/** The agent gives the cluster 5 s, and its error says more than a timeout here. */
const REQUEST_TIMEOUT = 6000;
const CLOSE_TIMEOUT = 10_000;

export interface ClientOptions {
  /** `http://HOST:PORT`, `https://HOST:PORT` or `unix:PATH`. The default is `TENURE_AGENT_URL`, or else `http://127.0.0.1:8500`. */
  agent?: string | undefined;
  /** The agent's `app` token, if it requires one. The default is `TENURE_AGENT_TOKEN`. */
  agentToken?: string | undefined;
  /** The program's own login, if the cluster uses authentication. A function is called for each request, so it can renew a token. */
  login?: { user: string; password: string } | { token: string | (() => string) } | undefined;
  /** For an agent with `https://`, such as `{ ca }`. */
  tls?: AgentOptions | undefined;
  /** The name that lists show for the holder of a lock. The default is `PROGRAM@HOST`. */
  holder?: string | undefined;
  /** Locks pass on at once if the process dies. Set it only if their work ends with the process, or uses fencing tokens. */
  releaseOnExit?: boolean | undefined;
  /** The limit for one request, in milliseconds. It does not limit the wait for a lock. The default is 6,000. */
  requestTimeout?: number | undefined;
  /** How long `close` waits for the release of locks and for the work on slots, in milliseconds. The default is 10,000. */
  closeTimeout?: number | undefined;
  /** The default is `console`. */
  logger?: Logger | undefined;
}

/** Create one client, and share it. It connects at its first call. */
export class Client implements AsyncDisposable {
  readonly #context: Context;
  readonly #closing = new AbortController();

  constructor(options: ClientOptions = {}) {
    checkOptions(options, ['agent', 'agentToken', 'login', 'tls', 'holder', 'releaseOnExit', 'requestTimeout', 'closeTimeout', 'logger']);
    const agent = options.agent || process.env.TENURE_AGENT_URL || 'http://127.0.0.1:8500';
    const agentToken = (options.agentToken ?? process.env.TENURE_AGENT_TOKEN)?.toString().trim();
    const program = basename(process.argv[1] ?? 'node').slice(0, 30);
    if (typeof (options.releaseOnExit ?? false) !== 'boolean') throw new InvalidArgumentError('the option releaseOnExit must be a boolean');
    const logger = options.logger ?? console;
    if (typeof logger.warn !== 'function') throw new InvalidArgumentError('the option logger must have the method warn');
    this.#context = {
      transport: new Transport(agent, options.tls, agentToken, options.login && authorization(options.login)),
      holder: options.holder ?? `${program}@${hostname()}`.toWellFormed(),
      releaseOnExit: options.releaseOnExit ?? false,
      requestTimeout: duration('requestTimeout', options.requestTimeout, REQUEST_TIMEOUT),
      closeTimeout: Math.min(duration('closeTimeout', options.closeTimeout, CLOSE_TIMEOUT), TIMER_MAX),
      logger,
      closing: this.#closing.signal,
      open: new Set(),
    };
  }

  /** Waits for a lock. Each call has its own place in the queue, so a call under the same lock waits for itself. */
  lock(name: string, options: LockOptions = {}): Promise<Lock> {
    return acquire(this.#context, name, options);
  }

  /**
   * Runs the work whenever this process leads. After `leadership.signal` has aborted, it waits for the work, and campaigns again.
   * It ends if the work returns or throws by itself, if `signal` aborts, or if the client closes.
   */
  lead(name: string, work: Work, options: LeadOptions = {}): Promise<void> {
    return lead(this.#context, name, work, options);
  }

  /** Follows the leader of an election. The value is `null` while there is none. */
  async followLeader(name: string, options: sources.FollowOptions = {}): Promise<Follower<sources.Leader | null>> {
    checkOptions(options, ['signal']);
    return await Follower.start(this.#context, sources.leader(name), options.signal);
  }

  /**
   * Joins a pool, and runs the work for each slot that this worker gets. A slot passes on after `slot.signal` has aborted and its work has
   * ended. Work that ends before that starts again. The worker ends if `signal` aborts, if the client closes, or if it cannot join.
   */
  work(pool: string, work: SlotWork, options: WorkOptions = {}): Promise<void> {
    return runWorker(this.#context, pool, work, options);
  }

  /** Follows the holder of each slot of a pool, which is `null` while there is none. The list is empty if the pool does not exist. */
  async followPool(pool: string, options: sources.FollowOptions = {}): Promise<Follower<readonly (sources.SlotHolder | null)[]>> {
    checkOptions(options, ['signal']);
    return await Follower.start(this.#context, sources.holders(pool), options.signal);
  }

  /** Creates or changes a pool. Settings that are left out stay as they are. */
  setPool(pool: string, settings: PoolSettings): Promise<void> {
    return setPool(this.#context, pool, settings);
  }

  /** Registers an instance. During an outage, it returns after the first attempt, and goes on in the background. */
  register(service: string, options: RegisterOptions = {}): Promise<Registration> {
    return Registration.start(this.#context, service, options);
  }

  /** Follows the healthy instances of a service that have all these tags. They are sorted by ID. */
  async followService(
    service: string,
    options: sources.FollowOptions & { tags?: readonly string[] | undefined } = {},
  ): Promise<Follower<readonly sources.Instance[]>> {
    checkOptions(options, ['tags', 'signal']);
    return await Follower.start(this.#context, sources.instances(service, options.tags ?? []), options.signal);
  }

  /** Follows the items of a configuration set, with its overrides. `T` is not checked. Integers that are not safe have the type `bigint`. */
  async followConfig<T = Record<string, unknown>>(set: string, options: sources.FollowOptions = {}): Promise<Follower<T>> {
    checkOptions(options, ['signal']);
    return await Follower.start(this.#context, sources.config<T>(set), options.signal);
  }

  /** Ends all waits, followers, workers and registrations, and aborts all signals. Locks and slots that are not released in time expire. */
  async close(): Promise<void> {
    this.#closing.abort(new ClosedError('the client is closed'));
    const { open, closeTimeout } = this.#context;
    for (const one of open) one.stop?.(this.#closing.signal.reason);
    const { promise: timeout, resolve } = Promise.withResolvers<true>();
    const timer = setTimeout(resolve, closeTimeout, true);
    // A lock that arrives now adds its release.
    while (open.size > 0) {
      if ((await Promise.race([Promise.all(Array.from(open, (one) => one.ended)), timeout])) === true) break;
    }
    clearTimeout(timer);
    for (const one of open) one.abandon?.();
    this.#context.transport.closeIdle();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

function authorization(login: NonNullable<ClientOptions['login']>): () => string {
  const { user, password, token } = login as Record<string, unknown>;
  if (typeof token === 'function') return () => `Bearer ${String(token()).trim()}`;
  if (typeof token === 'string') return () => `Bearer ${token.trim()}`;
  if (typeof user === 'string' && typeof password === 'string' && !user.includes(':')) {
    return () => `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
  }
  throw new InvalidArgumentError('the option login needs a token, or a user without a colon and a password');
}
