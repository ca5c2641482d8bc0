// The things that a program can follow: the instances of a service, a configuration set, and the leader of an election.

import { checkName } from './arguments.ts';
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

export function instances(service: string, tags: readonly string[]): Source<readonly Instance[]> {
  if (!Array.isArray(tags)) throw new InvalidArgumentError('the option tags must be an array');
  const query = new URLSearchParams([['state', 'healthy'], ['all', ''], ...tags.map((tag): [string, string] => ['tag', tag])]);
  return { title: `the list of ${JSON.stringify(service)}`, path: `/api/v1/services/${encode(service)}?${query}`, parse: JSON.parse };
}

export function config<T>(set: string): Source<T> {
  const title = `the configuration set ${JSON.stringify(set)}`;
  const parse = (data: string): T | NotFoundError => JSON.parse(data, keepLargeIntegers) ?? new NotFoundError(`${title} does not exist`);
  return { title, path: `/api/v1/config/${encode(set)}`, parse };
}

export function leader(name: string): Source<Leader | null> {
  return {
    title: `the leader of ${JSON.stringify(name)}`,
    path: `/api/v1/leader?name=${encode(name)}`,
    needsLogin: true,
    parse: JSON.parse,
  };
}

function encode(name: string): string {
  return encodeURIComponent(checkName(name));
}

/** As a number, an ID with 19 digits would become another ID. */
function keepLargeIntegers(_name: string, value: unknown, { source = '' } = {}): unknown {
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value;
}
