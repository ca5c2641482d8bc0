// Locks, leaders, pools, services and configuration from Tenure. All calls go to the agent, which handles the members and their failures.

/// <reference lib="esnext.disposable" preserve="true" />

export { Client, type ClientOptions } from './client.ts';
export type { Logger } from './context.ts';
export * from './errors.ts';
export type { Follower } from './follower.ts';
export type { LeadOptions } from './leader_loop.ts';
export type { Lock, LockOptions } from './lock.ts';
export type { PoolSettings, WorkOptions } from './pool.ts';
export type { RegisterOptions, Registration, Status } from './registration.ts';
export type { Slot } from './slot.ts';
export type { FollowOptions, Instance, Leader, SlotHolder } from './sources.ts';
