//! Defines the sections, rows and columns of the benchmarks page, and the known reasons for etcd's leads. The names and sizes of the
//! workloads must match those in `scripts/bench.sh`.

pub struct Section {
    pub title: &'static str,
    pub text: &'static str,
    pub table: Table,
}

pub enum Table {
    /// A row for each load, with the same figures.
    Loads { columns: &'static [Column], loads: &'static [Load] },
    /// A row for each figure.
    Figures(&'static [Figure]),
}

pub struct Column {
    pub metric: &'static str,
    pub name: &'static str,
    pub unit: &'static str,
}

pub struct Load {
    pub workload: &'static str,
    pub label: &'static str,
    pub is_in_chart: bool,
}

pub struct Figure {
    pub workload: &'static str,
    pub metric: &'static str,
    pub label: &'static str,
    pub unit: &'static str,
}

const fn load(workload: &'static str, label: &'static str) -> Load {
    Load { workload, label, is_in_chart: false }
}

const fn charted(workload: &'static str, label: &'static str) -> Load {
    Load { workload, label, is_in_chart: true }
}

const fn figure(
    workload: &'static str,
    metric: &'static str,
    label: &'static str,
    unit: &'static str,
) -> Figure {
    Figure { workload, metric, label, unit }
}

pub const CPU: Column = Column { metric: "cpu_us_per_op", name: "CPU time", unit: "µs" };
/// The only metric for which more is better.
pub const THROUGHPUT: Column = Column { metric: "throughput_per_s", name: "throughput", unit: "1/s" };
const MEDIAN: Column = Column { metric: "latency_p50_ms", name: "median latency", unit: "ms" };
const P99: Column = Column { metric: "latency_p99_ms", name: "p99 latency", unit: "ms" };
const DISK: Column = Column { metric: "disk_gb_per_day", name: "writes per member", unit: "GB a day" };
const RESIDENT: Column = Column { metric: "rss_mib", name: "memory", unit: "MiB" };
const UNMAPPED: Column = Column { metric: "anon_mib", name: "memory without mapped files", unit: "MiB" };

const EVERYDAY: &[Load] = &[
    charted("clients", "1,000 clients"),
    charted("three-clients", "1,000 clients, three members"),
    load("tls-clients", "1,000 clients, TLS"),
    charted("clients-once", "1,000 clients, a stream per renewal"),
    charted("three-clients-once", "1,000 clients, a stream per renewal, three members"),
    load("three-clients-http", "1,000 clients, HTTP, three members"),
    load("three-clients-connect", "1,000 clients, HTTP, a connection per renewal, three members"),
    charted("put-rate", "50 puts a second"),
    charted("three-put-rate", "50 puts a second, three members"),
    charted("get-rate", "200 gets a second"),
    charted("three-get-rate", "200 gets a second, three members"),
];

const LONE: &[Load] = &[
    load("lone-put", "put"),
    load("lone-keepalive", "renewal of one lease"),
    load("lone-keepalive-many", "renewal of 1,000 leases, one by one"),
    load("lone-keepalive-once", "renewal on a new stream"),
    load("three-lone-put", "put through a follower"),
    load("three-lone-keepalive", "renewal through a follower"),
];

const FULL: &[Load] = &[
    charted("put", "put"),
    charted("put-8k", "put of 8 KiB"),
    charted("txn", "txn"),
    charted("get", "linearizable get"),
    load("range", "range of 100 keys"),
    charted("grant", "grant"),
    load("revoke", "revoke"),
    load("revoke-key", "revoke with a key"),
    charted("keepalive-64", "renewal, 64 clients"),
    load("keepalive", "renewal, 16 streams"),
    charted("keepalive-1024", "renewal, 1,024 in flight"),
    load("lock", "lock and unlock"),
    charted("watch", "watch event, 1,000 watchers"),
    load("tls-put", "put, TLS"),
    load("tls-get", "linearizable get, TLS"),
    load("tls-keepalive-1024", "renewal, 1,024 in flight, TLS"),
    charted("three-put", "put, three members"),
    load("three-grant", "grant, three members"),
    load("three-keepalive", "renewal through a follower, 16 streams"),
    load("three-keepalive-1024", "renewal through a follower, 1,024 in flight"),
];

const LIBRARY: &[Load] = &[
    charted("library-put", "put"),
    charted("library-txn", "txn"),
    charted("library-get", "linearizable get"),
    charted("library-lock", "lock and unlock"),
    load("library-three-put", "put, three members"),
    load("library-lone-put", "one put at a time"),
    load("library-lone-lock", "one lock and unlock at a time"),
    load("library-clients", "1,000 clients"),
    load("library-three-clients", "1,000 clients, three members"),
];

const FAR: &[Load] = &[
    load("far-lone-put", "one put at a time, through a follower"),
    load("far-lone-get", "one get at a time, through a follower"),
    load("far-lone-keepalive", "one renewal at a time, through a follower"),
    load("far-put", "64 puts in flight, three members"),
    load("far-get", "64 gets in flight, three members"),
    load("far-clients", "1,000 clients, three members"),
];

const SLOW_DISK: &[Load] = &[
    load("slow-lone-put", "one put at a time, through a follower"),
    load("slow-lone-keepalive", "one renewal at a time, through a follower"),
    load("slow-put", "64 puts in flight, three members"),
    load("slow-clients", "1,000 clients, three members"),
];

const CONNECTIONS: &[Figure] = &[
    figure("connections", "cpu_us_per_op", "CPU time per renewal", "µs"),
    figure("connections", "cores", "CPU in use", "cores"),
    figure("connections", "throughput_per_s", "renewals", "a second"),
    figure("connections", "latency_p50_ms", "median latency", "ms"),
    figure("connections", "latency_p99_ms", "p99 latency", "ms"),
    figure("connections", "rss_mib", "memory", "MiB"),
    figure("connections", "kib_per_client", "memory per connected client", "KiB"),
    figure("connections", "disk_gb_per_day", "disk writes", "GB a day"),
];

const STORE: &[Load] = &[load("store-put", "puts that fill it"), load("store-get", "gets of random keys")];

const STORE_RESTART: &[Figure] = &[
    figure("store-restart", "restart_ms", "time until the first read", "ms"),
    figure("store-restart", "restart_cpu_ms", "CPU time", "ms"),
    figure("store-restart", "rss_mib", "memory", "MiB"),
    figure("store-restart", "anon_mib", "memory without mapped files", "MiB"),
    figure("store-restart", "data_mib", "size of the data directory", "MiB"),
];

const LEASES: &[Figure] = &[
    figure("hold", "cpu_us_per_op", "CPU time per renewal, 100,000 leases with a TTL of 10 s", "µs"),
    figure("leases-renew", "cpu_us_per_op", "CPU time per renewal, in lists of 1,000 (`tenure.v1`)", "µs"),
    figure("expire-single", "granted_ttl_s", "TTL granted for 1 s", "s"),
    figure("expire-single", "late_p99_ms", "delay of single expiries, p99", "ms"),
    figure("expire-10000", "last_late_ms", "delay of the last of 10,000 leases that are due together", "ms"),
    figure("expire-10000", "put_p99_ms", "latency of puts while they expire, p99", "ms"),
    figure("expire-10000", "cpu_us_per_end", "CPU time per expiry", "µs"),
    figure("lock-waiters", "latency_p99_ms", "time until the next of 1,000 waiters has a lock, p99", "ms"),
    figure("three-cache", "read_ns", "read from a strict cache", "ns"),
    figure("three-cache", "latency_p50_ms", "put below 100 strict caches, three members, median", "ms"),
    figure(
        "three-cache",
        "last_watcher_p50_ms",
        "time until the last of 100 watchers has a put, median",
        "ms",
    ),
];

const MEMORY: &[Figure] = &[
    figure("hold", "bytes_per_lease", "memory per lease", "bytes"),
    figure("hold", "bytes_per_key", "memory per key with a value of 16 bytes", "bytes"),
    figure("clients", "rss_mib", "memory with 1,000 clients", "MiB"),
    figure("clients", "kib_per_client", "memory per connected client, with 1,000 clients", "KiB"),
    figure("history", "rss_mib", "memory after 50,000 puts", "MiB"),
    figure("history", "anon_mib", "memory after 50,000 puts, without mapped files", "MiB"),
    figure("restart-small", "restart_ms", "restart with 200,000 keys and 20,000 leases", "ms"),
    figure("restart-small", "restart_cpu_ms", "CPU time of the restart", "ms"),
];

pub const SECTIONS: &[Section] = &[
    Section {
        title: "Everyday load",
        text: "Each of the 1,000 clients has its own connection, and renews one lease with a TTL of 10 s. Tenure may delay a \
               renewal that has time left, so that many renewals share one fsync.",
        table: Table::Loads { columns: &[CPU, MEDIAN, P99], loads: EVERYDAY },
    },
    Section {
        title: "Disk writes",
        text: "Tenure commits and fsyncs a renewal before it answers. etcd keeps renewals only in the memory of its leader.",
        table: Table::Loads { columns: &[DISK], loads: EVERYDAY },
    },
    Section {
        title: "One request at a time",
        text: "One client sends its next request when the previous one is answered.",
        table: Table::Loads { columns: &[CPU, MEDIAN, P99], loads: LONE },
    },
    Section {
        title: "Full load",
        text: "Both servers get calls of etcd's API. 64 requests are in flight, unless the row says otherwise. \
               Watch events have a constant rate.",
        table: Table::Loads { columns: &[CPU, THROUGHPUT, MEDIAN, P99], loads: FULL },
    },
    Section {
        title: "Tenure's own client",
        text: "Tenure gets these requests from its Rust library, which [multiplexes](../libraries/README.md#multiplexing) them. \
               etcd gets calls of its API, on as many connections. 64 requests are in flight, unless the row says otherwise. The \
               1,000 clients renew in the background, where the library does not report a latency.",
        table: Table::Loads { columns: &[CPU, THROUGHPUT, MEDIAN, P99], loads: LIBRARY },
    },
    Section {
        title: "20 ms between members",
        text: "A round trip between any two of the three members takes 20 ms. Clients reach each member without a delay.",
        table: Table::Loads { columns: &[CPU, THROUGHPUT, MEDIAN, P99], loads: FAR },
    },
    Section {
        title: "Slow disk",
        text: "Each fsync takes 5 ms longer.",
        table: Table::Loads { columns: &[CPU, THROUGHPUT, MEDIAN, P99], loads: SLOW_DISK },
    },
    Section {
        title: "15,000 connections",
        text: "Each client has its own connection, and renews one lease with a TTL of 10 s.",
        table: Table::Figures(CONNECTIONS),
    },
    Section {
        title: "Large store",
        text: "The store has 100,000 values of 4 KiB, which are 391 MiB. 64 requests are in flight.",
        table: Table::Loads { columns: &[CPU, THROUGHPUT, P99, RESIDENT, UNMAPPED], loads: STORE },
    },
    Section { title: "Restart with the large store", text: "", table: Table::Figures(STORE_RESTART) },
    Section { title: "Leases", text: "", table: Table::Figures(LEASES) },
    Section {
        title: "Memory and restart",
        text: "Tenure keeps keys and small values in memory until they are compacted.",
        table: Table::Figures(MEMORY),
    },
];

/// A row of the table "Where etcd is ahead". It explains etcd's lead in these metrics of these workloads.
pub struct Tradeoff {
    pub what: &'static str,
    pub why: &'static str,
    pub workloads: &'static [&'static str],
    pub metrics: &'static [&'static str],
}

const RENEWING_CLIENTS: &[&str] = &[
    "clients",
    "three-clients",
    "tls-clients",
    "clients-once",
    "three-clients-once",
    "three-clients-http",
    "three-clients-connect",
    "far-clients",
    "slow-clients",
    "connections",
];

const SPEED: &[&str] = &[CPU.metric, THROUGHPUT.metric, MEDIAN.metric, P99.metric];

pub const TRADEOFFS: &[Tradeoff] = &[
    Tradeoff {
        what: "latency of periodic renewals",
        why: "Tenure delays a renewal that has time left, so that many renewals share one fsync.",
        workloads: RENEWING_CLIENTS,
        metrics: &[MEDIAN.metric, P99.metric],
    },
    Tradeoff {
        what: "disk writes for renewals",
        why: "Tenure writes renewals to disk, so that leases keep their remaining TTL after a failover. \
              etcd keeps them in memory.",
        workloads: RENEWING_CLIENTS,
        metrics: &[DISK.metric],
    },
    Tradeoff {
        what: "one renewal at a time",
        why: "Each renewal needs its own commit and fsync. etcd's leader answers from memory.",
        workloads: &["lone-keepalive", "lone-keepalive-many", "lone-keepalive-once", "three-lone-keepalive"],
        metrics: SPEED,
    },
    Tradeoff {
        what: "one renewal at a time, with distant members or a slow disk",
        why: "The commit waits for another round trip between members, and for the disk.",
        workloads: &["far-lone-keepalive", "slow-lone-keepalive"],
        metrics: SPEED,
    },
    Tradeoff {
        what: "memory for values and their history",
        why: "Tenure keeps values in memory while they fit. etcd reads them from a mapped file.",
        workloads: &["store-put", "store-get", "store-restart", "history"],
        metrics: &[RESIDENT.metric, UNMAPPED.metric],
    },
];
