// What a program can follow: the instances of a service, a configuration set, the leader of an election, and the holders of a pool.

import { encodeName } from './arguments.ts';
import { InvalidArgumentError, NotFoundError } from './errors.ts';
import type { Source } from './follower.ts';

export interface FollowOptions {
  /** Closes the follower. */
  signal?: AbortSignal | undefined;
}

export interface Instance {
  readonly service: string;
  readonly id: string;
  readonly address: string;
  readonly port?: number;
  readonly tags: readonly string[];
  readonly meta: Readonly<Record<string, string>>;
  /** The text of its last report. */
  readonly output: string;
}

export interface Leader {
  readonly value: string;
  /** Its fencing token. */
  readonly token: number;
  readonly lease: string;
}

export interface SlotHolder {
  /** It is empty if the worker has published none. */
  readonly address: string;
  /** Its fencing token. */
  readonly token: number;
}

export function instances(service: string, tags: readonly string[]): Source<readonly Instance[]> {
  if (!Array.isArray(tags)) throw new InvalidArgumentError('the option tags must be an array');
  const query = new URLSearchParams([['state', 'healthy'], ['all', ''], ...tags.map((tag): [string, string] => ['tag', tag])]);
  return { title: `the list of ${JSON.stringify(service)}`, path: `/api/v1/services/${encodeName(service)}?${query}`, parse: JSON.parse };
}

export function config<T>(set: string): Source<T> {
  const title = `the configuration set ${JSON.stringify(set)}`;
  const parse = (data: string): T | NotFoundError => JSON.parse(data, keepLargeIntegers) ?? new NotFoundError(`${title} does not exist`);
  return { title, path: `/api/v1/config/${encodeName(set)}`, parse };
}

export function leader(name: string): Source<Leader | null> {
  return {
    title: `the leader of ${JSON.stringify(name)}`,
    path: `/api/v1/leader?name=${encodeName(name)}`,
    needsLogin: true,
    parse: JSON.parse,
  };
}

export function holders(pool: string): Source<readonly (SlotHolder | null)[]> {
  const title = `the list of holders of the pool ${JSON.stringify(pool)}`;
  return { title, path: `/api/v1/pools/${encodeName(pool)}/holders`, needsLogin: true, parse: JSON.parse };
}

/** As a number, an ID with 19 digits would become another ID. */
function keepLargeIntegers(_name: string, value: unknown, { source = '' } = {}): unknown {
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value;
}
