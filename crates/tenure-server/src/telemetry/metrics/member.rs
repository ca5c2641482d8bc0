//! The metrics from the status of the replica.

use std::collections::BTreeSet;

use tenure_replica::effect::{Failure, LATENESS_BOUNDS_MS, Status, TTL_BOUNDS_S};
use tenure_state::command::Alarm;
use tenure_state::ids::MemberId;
use tenure_state::refusal::Refusal;

use super::exposition::Exposition;
use super::peer::label;
use crate::config::identity::{ETCD_CLUSTER_MINOR, ETCD_VERSION};

/// Metrics of etcd that are always 0 on Tenure, because what they count cannot happen here.
const ZERO_COUNTERS: [(&str, &str); 3] = [
    ("etcd_debugging_store_expires_total", "Always 0: Tenure has no v2 store."),
    ("etcd_debugging_store_watch_requests_total", "Always 0: Tenure has no v2 store."),
    ("etcd_grpc_proxy_events_coalescing_total", "Always 0: Tenure has no gRPC proxy."),
];
const ZERO_GAUGES: [(&str, &str); 5] = [
    ("etcd_debugging_store_watchers", "Always 0: Tenure has no v2 store."),
    ("etcd_grpc_proxy_cache_hits_total", "Always 0: Tenure has no gRPC proxy."),
    ("etcd_grpc_proxy_cache_keys_total", "Always 0: Tenure has no gRPC proxy."),
    ("etcd_grpc_proxy_cache_misses_total", "Always 0: Tenure has no gRPC proxy."),
    ("etcd_grpc_proxy_watchers_coalescing_total", "Always 0: Tenure has no gRPC proxy."),
];

/// etcd's feature gates. Tenure has none of these features, so all are off.
const FEATURE_GATES: [(&str, &str); 11] = [
    ("AllAlpha", "ALPHA"),
    ("AllBeta", "BETA"),
    ("StopGRPCServiceOnDefrag", "ALPHA"),
    ("InitialCorruptCheck", "ALPHA"),
    ("CompactHashCheck", "ALPHA"),
    ("TxnModeWriteWithSharedBuffer", "BETA"),
    ("LeaseCheckpoint", "ALPHA"),
    ("LeaseCheckpointPersist", "ALPHA"),
    ("SetMemberLocalAddr", "ALPHA"),
    ("FastLeaseKeepAlive", "BETA"),
    ("PriorityRequest", "ALPHA"),
];

/// `quota_bytes` is the limit that applies: the quota, or what fits into memory.
pub(super) fn expose_quota(out: &mut Exposition, quota_bytes: u64) {
    out.gauge(
        "etcd_server_quota_backend_bytes",
        "Maximum logical bytes in the store, +Inf if unlimited.",
        if quota_bytes == 0 { f64::INFINITY } else { quota_bytes as f64 },
    );
}

/// Metrics that do not change while the process runs.
pub(super) fn expose_constants(out: &mut Exposition, member: MemberId) {
    let member = label(member);
    out.gauges(
        "etcd_server_version",
        "Version of etcd whose API is served.",
        [(&[("server_version", ETCD_VERSION)][..], 1.0)],
    );
    out.gauges(
        "etcd_cluster_version",
        "Version of etcd that the cluster reports.",
        [(&[("cluster_version", ETCD_CLUSTER_MINOR)][..], 1.0)],
    );
    out.gauges(
        "tenure_build_info",
        "Version of Tenure.",
        [(&[("version", env!("CARGO_PKG_VERSION"))][..], 1.0)],
    );
    out.gauges("etcd_server_id", "ID of this member.", [(&[("server_id", member.as_str())][..], 1.0)]);
    let gates: Vec<_> =
        FEATURE_GATES.iter().map(|(name, stage)| [("name", *name), ("stage", *stage)]).collect();
    out.gauges(
        "etcd_server_feature_enabled",
        "Whether a feature gate of etcd is enabled.",
        gates.iter().map(|labels| (&labels[..], 0.0)),
    );
    out.counter(
        "tenure_log_lines_dropped_total",
        "Log lines dropped because their reader was too slow.",
        crate::telemetry::logging::lines_dropped(),
    );
    for (name, help) in ZERO_COUNTERS {
        out.counter(name, help, 0);
    }
    for (name, help) in ZERO_GAUGES {
        out.gauge(name, help, 0.0);
    }
}

pub(super) fn expose(out: &mut Exposition, status: &Status) {
    out.gauge(
        "tenure_store_fixed_memory_bytes",
        "Approximate memory for keys, leases and small values, which cannot be evicted.",
        status.stats.fixed_memory_bytes() as f64,
    );
    out.gauge(
        "tenure_store_evicted_bytes",
        "Size of the values that are only on disk.",
        status.stats.evictable_bytes.saturating_sub(status.resident_bytes) as f64,
    );
    consensus(out, status);
    store(out, status);
    watches(out, status);
    leases(out, status);
}

fn consensus(out: &mut Exposition, status: &Status) {
    let counters = &status.counters;
    let flag = |yes: bool| f64::from(u8::from(yes));
    out.gauge("etcd_server_has_leader", "Whether there is a leader.", flag(status.leader != 0));
    out.gauge("etcd_server_is_leader", "Whether this member is the leader.", flag(status.is_leader));
    out.gauge("etcd_server_is_learner", "Whether this member is a learner.", flag(status.is_learner));
    out.counter(
        "etcd_server_leader_changes_seen_total",
        "Leader changes seen by this member.",
        counters.leader_changes,
    );
    out.counter(
        "etcd_server_learner_promote_successes",
        "Learners promoted while this member was the leader.",
        counters.learners_promoted,
    );
    let refused: Vec<_> = counters
        .promotions_refused
        .iter()
        .map(|(why, count)| ([("Reason", why_not_promoted(*why))], *count))
        .collect();
    out.counters(
        "etcd_server_learner_promote_failures",
        "Promotions refused while this member was the leader, by reason.",
        refused.iter().map(|(labels, count)| (&labels[..], *count)),
    );
    out.gauge(
        "etcd_server_proposals_committed_total",
        "Index of the last committed entry.",
        status.committed as f64,
    );
    out.gauge(
        "etcd_server_proposals_applied_total",
        "Index of the last applied entry.",
        status.applied as f64,
    );
    out.gauge(
        "etcd_server_proposals_pending",
        "Proposals that are not committed yet.",
        status.proposals_pending as f64,
    );
    out.counter("etcd_server_proposals_failed_total", "Failed proposals.", counters.proposals_failed);
    out.counter(
        "etcd_server_read_indexes_failed_total",
        "Reads that failed because no leader was confirmed.",
        counters.read_indexes_failed,
    );
    out.counter(
        "etcd_server_slow_read_indexes_total",
        "Repeated requests to confirm the leader.",
        counters.read_index_batches_again,
    );
    let formats: Vec<_> =
        status.entry_formats.iter().map(|(member, format)| (label(*member), f64::from(*format))).collect();
    let formats = if status.is_leader { formats } else { Vec::new() };
    let formats: Vec<_> = formats.iter().map(|(member, format)| ([("Member", &**member)], *format)).collect();
    out.gauges(
        "tenure_entry_format",
        "On the leader: newest log entry format that each member supports, 11 for members that are not connected.",
        formats.iter().map(|(labels, format)| (&labels[..], *format)),
    );
    out.gauge(
        "tenure_formats_held",
        "Whether the cluster keeps the formats of the previous version until `tenure upgrade finish`.",
        flag(status.are_formats_held),
    );
    out.gauge("tenure_raft_term", "Raft term.", status.term as f64);
    out.gauge(
        "tenure_proposals_stalled",
        "Whether the oldest proposal has waited for longer than an election timeout.",
        flag(status.stalled),
    );
    out.counter(
        "tenure_read_index_batches_total",
        "Times that the leader confirmed its leadership, each for all waiting reads.",
        counters.read_index_batches,
    );
    out.gauge(
        "tenure_agreed_index",
        "Last applied index at which this member's state was compared and equal to the majority's.",
        status.agreed as f64,
    );
    let own = [Alarm::NoSpace, Alarm::Corrupt].map(|alarm| (status.member, alarm));
    let shown: BTreeSet<_> = status.alarms.iter().copied().chain(own).collect();
    let shown: Vec<_> = shown
        .into_iter()
        .map(|(member, alarm)| (label(member), alarm.name(), flag(status.alarms.contains(&(member, alarm)))))
        .collect();
    let labels: Vec<_> = shown
        .iter()
        .map(|(member, name, _)| [("alarm_type", *name), ("server_id", member.as_str())])
        .collect();
    out.gauges(
        "etcd_debugging_server_alarms",
        "Whether an alarm is raised, by member.",
        labels.iter().zip(&shown).map(|(labels, (_, _, value))| (&labels[..], *value)),
    );
    out.gauge(
        "etcd_debugging_auth_revision",
        "Grows with each change of users and roles.",
        status.auth.revision as f64,
    );
    out.gauge("tenure_alarms", "Raised alarms.", status.alarms.len() as f64);
}

/// etcd's texts.
fn why_not_promoted(why: Failure) -> &'static str {
    match why {
        Failure::Refused(Refusal::MemberNotFound) => "membership: ID not found",
        Failure::Refused(Refusal::MemberRemoved) => "membership: ID removed",
        Failure::Refused(Refusal::NotALearner) => "membership: can only promote a learner member",
        Failure::LearnerNotReady => {
            "etcdserver: can only promote a learner member which is in sync with leader"
        }
        Failure::NotEnoughStarted => "etcdserver: re-configuration failed due to not enough started members",
        _ => "etcdserver: unhealthy cluster",
    }
}

fn store(out: &mut Exposition, status: &Status) {
    let counters = &status.counters;
    let stats = &status.stats;
    // etcd's alerts compare the first one with the quota. On etcd, it is the file size, to which the quota applies.
    for name in ["etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"] {
        let help = "Logical bytes in the store, which the quota limits.";
        out.gauge(name, help, stats.bytes_in_use() as f64);
    }
    out.counter("etcd_mvcc_put_total", "Puts, including those in transactions.", counters.puts);
    out.counter("etcd_mvcc_delete_total", "Deletes, including those in transactions.", counters.deletes);
    out.counter("etcd_mvcc_range_total", "Range reads.", counters.ranges);
    out.counter("etcd_mvcc_txn_total", "Transactions.", counters.txns);
    out.gauge("etcd_debugging_mvcc_keys_total", "Current keys.", stats.keys as f64);
    out.gauge(
        "tenure_store_history_bytes",
        "Logical bytes of old versions, which a compaction can free.",
        stats.history_bytes() as f64,
    );
    out.gauge("tenure_store_records", "Records in history, including superseded ones.", stats.records as f64);
    out.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Bytes of keys and values put since the start.",
        counters.put_bytes as f64,
    );
    out.gauge("etcd_debugging_mvcc_current_revision", "Current revision.", status.revision.0 as f64);
    out.gauge("etcd_debugging_mvcc_compact_revision", "Last compacted revision.", status.compacted.0 as f64);
    out.counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Records deleted by compactions.",
        counters.compacted_keys,
    );
}

fn watches(out: &mut Exposition, status: &Status) {
    let watch = &status.watch;
    out.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", watch.streams as f64);
    out.gauge("etcd_debugging_mvcc_watcher_total", "Watches.", watch.watchers as f64);
    out.gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Watches that are behind and read from history.",
        watch.slow_watchers as f64,
    );
    out.counter("etcd_debugging_mvcc_events_total", "Events sent to watches.", watch.events);
    out.gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Events sent but not read yet.",
        watch.pending_events as f64,
    );
}

fn leases(out: &mut Exposition, status: &Status) {
    let counters = &status.counters;
    out.counter("etcd_debugging_lease_granted_total", "Granted leases.", counters.leases_granted);
    out.counter("etcd_debugging_lease_renewed_total", "Lease renewals.", counters.leases_renewed);
    // etcd revokes expired leases, and counts them as both.
    out.counter(
        "etcd_debugging_lease_revoked_total",
        "Revoked and expired leases.",
        counters.leases_revoked + counters.leases_expired,
    );
    out.counter("etcd_debugging_server_lease_expired_total", "Expired leases.", counters.leases_expired);
    out.histogram(
        "etcd_debugging_lease_ttl_total",
        "TTLs of granted leases, in seconds.",
        &TTL_BOUNDS_S.map(|bound| bound as f64),
        &counters.ttls.counts,
        counters.ttls.sum as f64,
    );
    out.gauge("tenure_lease_live", "Live leases.", status.stats.leases as f64);
    out.counter("tenure_lease_grants_total", "Granted leases.", counters.leases_granted);
    out.counter("tenure_lease_renewals_total", "Lease renewals.", counters.leases_renewed);
    out.counter(
        "tenure_lease_revocations_total",
        "Revoked leases, without expired ones.",
        counters.leases_revoked,
    );
    out.counter("tenure_lease_expiries_total", "Expired leases.", counters.leases_expired);
    out.counter("tenure_lease_steps_total", "Log entries with renewals and expiries.", counters.lease_steps);
    out.counter_seconds(
        "tenure_lease_clock_lag_seconds_total",
        "Time by which pauses and stalls of more than 250 ms extended live leases while this member led.",
        status.clock_lag.0 as f64 / 1e9,
    );
    out.counter(
        "tenure_lease_take_overs_total",
        "Times that a new leader gave all leases time to renew.",
        counters.take_overs,
    );
    out.histogram(
        "tenure_lease_lateness_seconds",
        "Delay of expiries. On the leader, it includes the time for which pauses and stalls stopped the lease clock.",
        &LATENESS_BOUNDS_MS.map(|bound| bound as f64 / 1000.0),
        &counters.lateness.counts,
        counters.lateness.sum as f64 / 1000.0,
    );
    out.gauge(
        "tenure_lease_oldest_overdue_seconds",
        "How long the oldest overdue lease has waited to expire.",
        status.overdue_oldest.0 as f64 / 1e9,
    );
    out.gauge(
        "tenure_lease_clock_seconds",
        "Lease clock, as this member knows it.",
        status.clock.0 as f64 / 1e9,
    );
}
