// The JSON of the agent's routes, as far as the console uses it. Fields that only Tenure has are optional, because they are missing on etcd.

/** @import { Text } from './bytes.js' */
/** @import { Json, JsonObject } from './json.js' */

/** @typedef {{cause: string, reason?: string, revoked_by?: string, exited_on?: string, released?: boolean, at: string}} End */
/** @typedef {{resource: Text, token: number, reason?: string, by?: string, at: string}} Broken */
/** @typedef {{resource: Text, token: number, ahead?: number}} Claim */
/**
 * @typedef {{id: string, ttl: number, left: number, keys?: Text[], state?: string, ttl_ms?: number, left_ms?: number, late_ms?: number,
 *   grace_ms?: number, lifetime_ms?: number, holder?: string, parent?: string, claims?: Claim[], key_count?: number, granted_at?: string,
 *   renewed_from?: string, reserved_for?: string, end?: End, waiting?: boolean, holder_only?: boolean, cache_prefix?: Text,
 *   broken?: Broken, first_key?: Text}} Lease
 */
/** @typedef {{kind: string, [parameter: string]: any}} Fact A cause, an event or a state, with its parameters. */
/**
 * @typedef {{explanation: string, cause?: Fact, outlook?: Fact, timeline: (Fact & {at: string, event: string})[], unknown: string[],
 *   unknown_details: Fact[], lease: Lease, released?: boolean, released_above?: boolean}} Explanation
 */
/** @typedef {Fact & {key: Text, text: string, lease?: Explanation, unknown: string[], unknown_details: Fact[]}} KeyExplanation */
/** @typedef {Fact & {text: string, count: number, leases: {id: string, name: Text, end?: End}[], shared: Fact[]}} Entry */
/** @typedef {{cause: string, kinds: string[], since_unix_ms: number, until_unix_ms: number}} Gap */
/** @typedef {{entries: Entry[], gaps: Gap[], next_page?: string, position: string}} Timeline */
/** @typedef {{problems: Fact[], total: number, total_is_exact: boolean, unchecked: Fact[]}} Problems */
/**
 * @typedef {{name: Text, lease: string, holder?: string, token: number, holders: number, waiting: number, since?: string,
 *   or_earlier?: boolean}} Lock
 */
/**
 * @typedef {{token: number, lease: string, holder?: string, until_revision: ?number, from: ?string, until: ?string, end: ?End,
 *   broken?: Broken}} Held
 */
/**
 * @typedef {{name: string, slot_count: number, held_count: number, reserved_count: number, worker_count: number, return_delay_ms: number,
 *   is_for_ids: boolean}} PoolSummary
 */
/** @typedef {PoolSummary & {workers: PoolWorker[], slots: Slot[]}} Pool */
/** @typedef {{lease: string, holder: string, name: ?string, address: string, state: string, slot_count: number}} PoolWorker */
/** @typedef {'held' | 'stopping' | 'locked' | 'reserved' | 'free'} SlotState */
/** @typedef {{slot: number, state: SlotState, lease?: string, token?: number, reserved_for?: string}} Slot */
/** @typedef {{service: string, healthy: number, critical: number, late: number, maintenance: number}} Service */
/**
 * @typedef {{service: string, id: string, state: string, address: string, port?: number, tags: string[], meta: Record<string, string>,
 *   output: string, maintenance?: string, checks?: Check[], since?: string, unconfirmed?: boolean}} Instance
 */
/** @typedef {{id: string, name: string, kind: string, notes: string, status: string, output: string, is_of_node: boolean}} Check */
/** @typedef {{service: string, id: string, why: string, lease: string, end: End}} Removed */
/** @typedef {{service: string, instances: number, at: string}} LostService */
/** @typedef {{name: string, address: string, version: string, lease: string, state: string, status: string, checks: Check[]}} AgentNode */
/**
 * @typedef {{name: string, node: string, lease: string, lease_ttl_ms: number, left_ms: number, lock_delay_ms: number, behavior: string,
 *   checks: string[], id?: string, keys?: string[], key_count?: number}} ConsulSession
 */
/** @typedef {{prefix: Text, caches: number, revision: number}} CachePrefix */
/**
 * @typedef {{member: string, address: ?string, user: ?string, program: string, connections: number, requests_per_second: Json,
 *   limited_per_second: Json, received_bytes_per_second: Json, sent_bytes_per_second: Json, watches: number,
 *   leases: number}} ClientLoad
 */
/** @typedef {{clients: ClientLoad[], more: number, missing: {member: string, error: string}[]}} Clients */
/** @typedef {{set: string, version: number, overrides: number}} ConfigSet */
/** @typedef {{version: number, published_at_unix_ms: number, author: string, user?: string, note: string, items: ?JsonObject}} Version */
/** @typedef {{set: string, item: string, value: Json, lease: string, by: ?string, ttl_ms: ?number, remaining_ms: ?number}} Override */
/** @typedef {{kind: string, code?: number}} Outcome */
/**
 * @typedef {{job: string, every: string, zone: string, next: ?number, runners: ?{host: string}[], missed_count: number,
 *   last_run: ?{scheduled: number, host: string}, last_result: ?Outcome, previous_result?: Outcome}} Job
 */
/**
 * @typedef {{kind: 'run', scheduled: number, host: string, result: Outcome, took_ms: ?number}
 *   | {kind: 'missed', first: number, last: number, count: number}} JobEntry
 */
/** @typedef {{id: string, user: string, data: JsonObject, idle_ms: number, left_ms: number, created_at: string, lease: string}} Session */
/** @typedef {{name: string, session_count: number}} SessionNamespace */
/** @typedef {{key: Text, value?: Text, create_revision: number, mod_revision: number, version: number, lease?: string}} Key */
/** @typedef {{prefix: Text, count: number}} Folder */
/** @typedef {{used_percent: number, remedy: string}} QuotaWarning */
/**
 * @typedef {{version: string, leader: string, is_leader: boolean, raft_index: number, raft_applied_index: number, db_size: number,
 *   db_size_in_use: number, db_size_quota: number, errors: string[], header: {revision: number, raft_term: number}}} MemberStatus
 */
/**
 * @typedef {{id: string, name: string, is_learner: boolean, endpoint?: string, status?: MemberStatus, error?: string, version?: string,
 *   lag?: number, disk?: {is_hung: boolean, waiting_ms: number}}} Member
 */
/**
 * @typedef {{cluster_id: string, leader: string, voters: number, voters_reached: number, formats_held: boolean, members: Member[]}} Cluster
 */
/**
 * @typedef {{member_id: string, revision: number, is_tenure: boolean, version: string, db_size_in_use: number, db_size_quota: ?number,
 *   quota_warning: ?QuotaWarning, alarms: string[], leases: ?{active: number, pending: number, late: number, waiting: number},
 *   totals: ?{granted: number, expired: number, revoked: number, renewed?: number}}} Summary
 */
/** @typedef {{role: ?string, roles?: string[], node?: string, version?: string}} Agent */

export {};
