// What all parts of a client share.

import { LostError } from './errors.ts';
import type { Transport } from './transport.ts';

/** `console`, and the loggers of pino and winston, have this method. */
export interface Logger {
  warn(message: string): void;
}

export interface Context {
  readonly transport: Transport;
  readonly holder: string;
  readonly releaseOnExit: boolean;
  readonly requestTimeout: number;
  readonly closeTimeout: number;
  readonly logger: Logger;
  /** Aborts when the client starts to close. */
  readonly closing: AbortSignal;
  /** Closing the client waits for these locks, requests, registrations, workers and followers. */
  readonly open: Set<Open>;
}

export interface Open {
  readonly ended: Promise<unknown>;
  /** Asks it to end. */
  stop?(reason: unknown): void;
  /** Called if it has not ended within the close timeout. */
  abandon?(): void;
}

export function keepOpen(context: Context, open: Open): void {
  context.open.add(open);
  void open.ended.then(() => context.open.delete(open));
  if (context.closing.aborted) open.stop?.(context.closing.reason);
}

/** For work whose result does not matter here. */
export function finishBeforeClose(context: Context, work: Promise<unknown>): void {
  keepOpen(context, { ended: work.catch(() => {}) });
}

/** Aborts with the caller's signal, or when the client closes. */
export function untilClosing(context: Context, signal: AbortSignal | undefined): AbortSignal {
  return signal ? AbortSignal.any([signal, context.closing]) : context.closing;
}

/** Names and reasons come from users, and must not start a line of their own. */
export function warn(context: Context, message: string): void {
  context.logger.warn(`tenure: ${message}`.replace(/\p{Cc}/gu, (control) => `\\u{${control.codePointAt(0)!.toString(16)}}`));
}

/** Whether work that was told to stop has thrown this error only for that reason. */
export function isCausedByStop(error: unknown, signal: AbortSignal): boolean {
  return error === signal.reason || error instanceof LostError || (error as Error)?.name === 'AbortError';
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
