// One slot of a pool, as its work sees it. All slots of a worker share one lease, and so one deadline.

import { LostError } from './errors.ts';
import type { Lock } from './lock.ts';

/** A slot that this worker holds. It passes on when its work has ended. */
export class Slot {
  /** From 0 to one less than the number of slots. */
  readonly number: number;
  /** The fencing token. It is higher than that of each earlier holder of this slot. */
  readonly token: number;
  /** The key of this holder in the cluster. Its create revision is the token. */
  readonly key: string;

  readonly #membership: Lock;
  readonly #stopping = new AbortController();
  #loss: LostError | undefined;

  /** @internal */
  constructor(membership: Lock, number: number, token: number, key: string) {
    this.#membership = membership;
    this.number = number;
    this.token = token;
    this.key = key;
  }

  /** Aborts when the work must stop: the slot must move, is at risk or is lost, or the worker ends. Pass it to your calls. */
  get signal(): AbortSignal {
    // This compares the deadline with the clock. If the worker is at risk, it stops all slots.
    void this.#membership.signal;
    return this.#stopping.signal;
  }

  /** For how many milliseconds the slot is held without another renewal. This is correct even after a pause of the process. */
  get remaining(): number {
    return this.#loss ? 0 : this.#membership.remaining;
  }

  /** Throws `LostError` unless the slot is held. Call it in long synchronous work, during which no signal can abort. */
  check(): void {
    if (this.#loss) throw this.#loss;
    this.#membership.check();
  }

  /** @internal Tells the work to stop. The slot stays held. */
  stop(reason: unknown): void {
    this.#stopping.abort(reason);
  }

  /** @internal Returns the error, unless the slot was lost before. */
  lose(what: string, reason: LostError['reason']): LostError | undefined {
    if (this.#loss) return undefined;
    this.#loss = new LostError(`slot ${this.number} of the pool ${JSON.stringify(this.#membership.name)} ${what}`, reason);
    this.stop(this.#loss);
    return this.#loss;
  }
}
