// Keeps a copy of something that the agent streams, and reconnects when the stream ends.

import { type Context, keepOpen, messageOf, untilClosing, warn } from './context.ts';
import { ClosedError, TenureError, UnavailableError } from './errors.ts';
import { Backoff, Deadline } from './time.ts';

export interface Source<T> {
  title: string;
  path: string;
  needsLogin?: boolean;
  /** If it returns an error, the copy keeps its last value. */
  parse(data: string): T | TenureError;
}

/** A copy that is kept up to date. It keeps the process alive until it is closed. */
export class Follower<T> implements AsyncIterable<T>, AsyncDisposable {
  readonly #context: Context;
  readonly #source: Source<T>;
  readonly #closing = new AbortController();
  #value!: T;
  /** The text of the value. Undefined until the first one has arrived. */
  #data: string | undefined;
  #problem: Error | undefined;
  #change = Promise.withResolvers<void>();
  #ended = Promise.resolve();

  private constructor(context: Context, source: Source<T>) {
    this.#context = context;
    this.#source = source;
  }

  /** @internal Returns when the first value has arrived. */
  static async start<T>(context: Context, source: Source<T>, signal: AbortSignal | undefined): Promise<Follower<T>> {
    const follower = new Follower(context, source);
    const stopping = untilClosing(context, signal);
    stopping.throwIfAborted();
    const first = follower.#change.promise;
    follower.#ended = follower.#run(AbortSignal.any([stopping, follower.#closing.signal]));
    keepOpen(context, { ended: follower.#ended });
    await first;
    if (follower.#data === undefined) throw stopping.aborted ? stopping.reason : follower.#problem;
    return follower;
  }

  /** The latest value. During an outage, it stays as it was. */
  get value(): T {
    return this.#value;
  }

  /** Why the value may be out of date. It is undefined while the agent streams it, even if the agent has lost the cluster: see `age`. */
  get problem(): Error | undefined {
    return this.#problem;
  }

  /** Asks the agent for how many milliseconds the cluster may have had a newer value. */
  async age(): Promise<number> {
    const { path, needsLogin } = this.#source;
    const { transport, requestTimeout: timeout } = this.#context;
    return Number((await transport.header({ method: 'GET', path, needsLogin, timeout }, 'tenure-age-ms')) ?? 0);
  }

  /** Yields the value now, and after each change. A slow reader gets only the latest. It ends when the follower is closed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<T, void> {
    while (!this.#closing.signal.aborted) {
      const change = this.#change.promise;
      yield this.#value;
      await change;
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { path, needsLogin } = this.#source;
    const { transport, requestTimeout: timeout } = this.#context;
    const startEnd = new Deadline(timeout);
    const backoff = new Backoff();
    while (!signal.aborted) {
      try {
        for await (const data of transport.events({ method: 'GET', path, needsLogin, timeout, signal })) {
          this.#accept(data);
          backoff.reset();
        }
      } catch (error) {
        if (signal.aborted) break;
        this.#note(error as Error);
        if (this.#data === undefined && !(error instanceof UnavailableError && startEnd.remaining > 0)) break;
        await backoff.wait(signal);
      }
    }
    if (signal.aborted) this.#problem = new ClosedError(`${this.#source.title} is no longer followed`);
    this.#closing.abort();
    this.#change.resolve();
  }

  #accept(data: string): void {
    const value = this.#source.parse(data);
    if (value instanceof TenureError) {
      if (this.#data === undefined) throw value;
      return this.#note(value);
    }
    this.#problem = undefined;
    if (data === this.#data) return;
    this.#data = data;
    this.#value = value;
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }

  #note(error: Error): void {
    if (!this.#problem && this.#data !== undefined) warn(this.#context, `${this.#source.title} may be out of date: ${messageOf(error)}`);
    this.#problem = error;
  }
}
