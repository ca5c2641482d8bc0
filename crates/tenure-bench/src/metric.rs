//! The names of all figures that `tenure bench` measures. Goals, JSON and tables use the same names.

/// A metric.
#[derive(Debug)]
pub struct Metric {
    pub name: &'static str,
    pub label: &'static str,
    pub decimals: usize,
    /// Whether a ratio of both servers is useful.
    pub compared: bool,
}

const fn metric(name: &'static str, label: &'static str, decimals: usize, compared: bool) -> Metric {
    Metric { name, label, decimals, compared }
}

/// In the order of the table.
pub const METRICS: &[Metric] = &[
    metric("ops", "operations", 0, false),
    metric("errors", "errors", 0, false),
    metric("throughput_per_s", "throughput, 1/s", 0, true),
    metric("latency_p50_ms", "latency p50, ms", 3, true),
    metric("latency_p90_ms", "latency p90, ms", 3, true),
    metric("latency_p99_ms", "latency p99, ms", 3, true),
    metric("latency_p999_ms", "latency p99.9, ms", 3, true),
    metric("latency_max_ms", "latency max, ms", 3, true),
    metric("granted_ttl_s", "time to live granted, s", 0, false),
    metric("leases", "leases", 0, false),
    metric("renewals", "renewals", 0, false),
    metric("lost", "lost leases", 0, false),
    metric("unanswered", "renewals not answered in time", 0, false),
    metric("retries", "renewals retried", 0, false),
    metric("behind_max_ms", "renewals sent late at most, ms", 1, false),
    metric("children", "children", 0, false),
    metric("children_lost", "lost children", 0, false),
    metric("short_lost", "short leases lost without a stall", 0, false),
    metric("short_lost_in_stalls", "short leases lost in stalls", 0, false),
    metric("stalls", "stalls of the machine over 50 ms", 0, false),
    metric("stall_max_ms", "longest stall of the machine, ms", 1, false),
    metric("ended", "leases ended", 0, false),
    metric("seconds_to_end", "seconds until all had ended", 1, true),
    metric("not_ended", "leases not ended in time", 0, false),
    metric("unseen", "leases whose end was not seen", 0, false),
    metric("early", "leases ended early", 0, false),
    metric("revisions", "revisions of the ends", 0, false),
    metric("due_spread_ms", "due within, ms", 1, false),
    metric("late_p50_ms", "lateness p50, ms", 1, true),
    metric("late_p99_ms", "lateness p99, ms", 1, true),
    metric("late_max_ms", "lateness max, ms", 1, true),
    metric("last_late_ms", "last key late, ms", 1, true),
    metric("put_p99_ms", "puts meanwhile p99, ms", 3, true),
    metric("put_max_ms", "puts meanwhile max, ms", 3, true),
    metric("puts", "puts meanwhile", 0, false),
    metric("renewal_p99_ms", "renewals meanwhile p99, ms", 3, true),
    metric("renewal_max_ms", "renewals meanwhile max, ms", 3, true),
    metric("hold_put_p99_ms", "puts while leases are held p99, ms", 3, true),
    metric("hold_put_max_ms", "puts while leases are held max, ms", 3, true),
    metric("hold_renewal_p99_ms", "renewals while leases are held p99, ms", 3, true),
    metric("hold_renewal_max_ms", "renewals while leases are held max, ms", 3, true),
    metric("stale", "stale reads", 0, false),
    metric("read_ns", "read from a cache, ns", 0, false),
    metric("last_watcher_p50_ms", "until the last watcher p50, ms", 3, true),
    metric("write_per_watch", "latency p50 / until the last watcher", 2, false),
    metric("uncached_p50_ms", "other writes p50, ms", 3, true),
    metric("agents", "agents", 0, false),
    metric("start_s", "until all agents had their services, s", 1, false),
    metric("idle_requests_per_s", "requests of an idle agent, 1/s", 2, true),
    metric("idle_cpu_us_per_s", "server CPU per idle agent, µs/s", 1, true),
    metric("agent_kib", "memory of this process per agent, KiB", 0, false),
    metric("connections_max_share", "share of the connections on the busiest member", 2, false),
    metric("failover_s", "until all agents were current after a failover, s", 1, false),
    metric("restart_s", "until all agents were current after a restart, s", 1, false),
    metric("missed", "changes that an agent did not show", 0, false),
    metric("cpu_us_per_op", "server CPU each, µs", 2, true),
    metric("cpu_us_per_op_with_idle", "server CPU each, with idle time, µs", 2, true),
    metric("cpu_us_per_end", "server CPU per ended lease, µs", 2, true),
    metric("cores", "server CPU, cores", 3, true),
    metric("disk_bytes_per_op", "disk writes each, bytes", 0, true),
    metric("disk_gb_per_day", "disk writes per member, GB a day", 2, true),
    metric("bytes_per_lease", "memory a lease, bytes", 0, true),
    metric("anon_bytes_per_lease", "memory a lease without mapped files, bytes", 0, true),
    metric("bytes_per_key", "memory a key, bytes", 0, true),
    metric("kib_per_client", "memory per client, KiB", 1, true),
    metric("rss_mib", "memory, MiB", 1, true),
    metric("anon_mib", "memory without mapped files, MiB", 1, true),
    metric("data_mib", "size of the data directory, MiB", 0, true),
    metric("restart_ms", "first linearizable read after a restart, ms", 0, true),
    metric("restart_cpu_ms", "server CPU until then, ms", 0, true),
    metric("client_cpu_us_per_op", "CPU of the bench itself each, µs", 2, false),
];

impl Metric {
    pub fn find(name: &str) -> Option<&'static Metric> {
        METRICS.iter().find(|metric| metric.name == name)
    }

    pub fn names() -> String {
        METRICS.iter().map(|metric| metric.name).collect::<Vec<_>>().join(", ")
    }
}
