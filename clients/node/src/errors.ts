// The errors of this package. A call that its own `signal` aborts rejects with the signal's reason instead.

/** The base of all errors. */
export class TenureError extends Error {
  override name = 'TenureError';
}

/** An argument is invalid. */
export class InvalidArgumentError extends TenureError {
  override name = 'InvalidArgumentError';
}

/** The agent or the cluster did not answer in time, or is overloaded. The same call can succeed later. */
export class UnavailableError extends TenureError {
  override name = 'UnavailableError';
}

/** The agent's token or the login is missing or wrong, or the user lacks a permission. */
export class PermissionError extends TenureError {
  override name = 'PermissionError';
}

/** The cluster accepts no new data. Renewals and releases still work. */
export class StoreFullError extends TenureError {
  override name = 'StoreFullError';
}

/** The configuration set or the pool does not exist. */
export class NotFoundError extends TenureError {
  override name = 'NotFoundError';
}

/** Another holder kept the lock for the whole `timeout`. */
export class LockTimeoutError extends TenureError {
  override name = 'LockTimeoutError';
}

/** No renewal was answered for two thirds of the TTL. The lock is still held, so there is time to stop the work. */
export class AtRiskError extends TenureError {
  override name = 'AtRiskError';
}

/** A slot must move to another worker, or its pool has shrunk. It stays held until its work has ended. */
export class MovedError extends TenureError {
  override name = 'MovedError';
}

/** The client or the follower is closed. */
export class ClosedError extends TenureError {
  override name = 'ClosedError';
}

/** `deadline` means that no renewal was answered in time. `replaced` and `deregistered` apply only to instances. */
export type LossReason = 'deadline' | 'expired' | 'revoked' | 'broken' | 'released' | 'replaced' | 'deregistered' | 'unknown';

/** A lock, a slot or a registration has ended. Another process may have it now. */
export class LostError extends TenureError {
  override name = 'LostError';
  readonly reason: LossReason;

  constructor(message: string, reason: LossReason) {
    super(message);
    this.reason = reason;
  }
}
