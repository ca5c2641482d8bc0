// Checks the arguments that the agent cannot check, because they would not reach it, or would arrive as `null`.

import { InvalidArgumentError } from './errors.ts';

/** Refuses misspelled options, which would silently get their defaults. */
export function checkOptions(options: object, names: readonly string[]): void {
  if (typeof options !== 'object' || options === null) {
    throw new InvalidArgumentError(`the options must be an object with any of ${names.join(', ')}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (!names.includes(name)) throw new InvalidArgumentError(`the option ${JSON.stringify(name)} is unknown; use ${names.join(', ')}`);
    if (name === 'signal' && value && !(value instanceof AbortSignal))
      throw new InvalidArgumentError('the option signal must be an AbortSignal');
    const isEndless = name === 'timeout' && value === Infinity;
    if (typeof value === 'number' && !Number.isFinite(value) && !isEndless)
      throw new InvalidArgumentError(`the option ${name} is ${value}`);
  }
}

export function checkName(name: string): string {
  if (typeof name !== 'string' || !name || !name.isWellFormed()) throw new InvalidArgumentError('the name must be a non-empty string');
  return name;
}

/** For a URL. */
export function encodeName(name: string): string {
  return encodeURIComponent(checkName(name));
}

/** Whole milliseconds. `Infinity` is valid only if it is the default. */
export function duration(name: string, value: number | undefined, byDefault: number): number {
  if (value === undefined || value === byDefault) return byDefault;
  if (!Number.isFinite(value) || value < 0) throw new InvalidArgumentError(`the option ${name} must be a number of milliseconds`);
  return Math.ceil(value);
}
