//! The command line of `tenure bench`. With default arguments, every workload ends after a limited time and a limited number of keys.

mod fleet;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueEnum};
use tenure_text::{duration_argument, positive_duration_argument};

pub use self::fleet::Fleet;
use crate::goal::Goal;

/// Measure throughput, latency, CPU time, memory and disk writes of a server, also compared with another server
///
/// Works with any server that speaks etcd's v3 API. With --against, one run measures both servers in turns, so that other load on the
/// machine affects both equally. CPU time, memory and disk writes are measured only if the server runs on this machine. Its process is
/// found by the port, or set with --pid.
///
/// All keys have tenure-bench in their names, and are deleted afterwards. Do not run it against a server in production.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure bench put                                      # 64 concurrent requests for 10 s
  tenure bench put --against 127.0.0.1:22379            # compared with a second server
  tenure bench put --library --against 127.0.0.1:22379  # the first one through Tenure's library
  tenure bench clients                                  # 1,000 clients renew one lease each
  tenure bench hold --leases 100000 --ttl 10s -o json
  tenure bench expire --leases 10000                    # all expire at once
  tenure bench leases                                   # does tenure.v1 meet its targets?
  tenure bench put --against :22379 --goal 'cpu_us_per_op.ratio<=0.35'")]
pub enum Bench {
    Put(Put),
    Get(Get),
    Range(Range),
    Txn(Txn),
    Grant(Grant),
    Revoke(Revoke),
    #[command(name = "keepalive")]
    KeepAlive(KeepAlive),
    Lock(Lock),
    Login(Login),
    Clients(Clients),
    Hold(Hold),
    Expire(Expire),
    Leases(Leases),
    Failover(Failover),
    Watch(Watch),
    Cache(Cache),
    Fleet(Fleet),
    Report(Report),
}

/// Options of all workloads.
#[derive(Debug, Clone, Args)]
pub struct Shared {
    /// A second server, or the members of a second cluster, to compare with the first
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub against: Vec<String>,
    /// Process IDs of the server, if they cannot be found by the port
    #[arg(long, value_name = "PID", value_delimiter = ',')]
    pub pid: Vec<u32>,
    /// Process IDs of the second server
    #[arg(long, value_name = "PID", value_delimiter = ',', requires = "against")]
    pub against_pid: Vec<u32>,
    /// Connections to each server
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub connections: u16,
    /// Do not delete the keys and leases afterwards
    #[arg(long)]
    pub keep: bool,
    /// Fail with exit code 1 unless METRIC<=VALUE or METRIC>=VALUE holds. METRIC.ratio is first server / second server
    #[arg(long, value_name = "GOAL")]
    pub goal: Vec<Goal>,
    /// Also write the results to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
}

/// Options of workloads that keep a constant number of requests in flight.
#[derive(Debug, Clone, Args)]
pub struct Load {
    #[command(flatten)]
    pub shared: Shared,
    /// Concurrent requests
    #[arg(long, alias = "clients", value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub in_flight: u32,
    /// How long to measure each server, over all rounds
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive_duration_argument)]
    pub duration: Duration,
    /// Stop earlier, after this many operations on each server
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub total: Option<u64>,
    /// Number of turns of each server
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
}

/// The option that chooses how requests are sent.
#[derive(Debug, Clone, Args)]
pub struct Api {
    /// Use Tenure's Rust library for the first server. The server of --against still gets plain calls of etcd's API
    #[arg(id = "library", long = "library")]
    pub uses_library: bool,
}

/// The option for a constant rate of requests.
#[derive(Debug, Clone, Args)]
pub struct Pace {
    /// Send this many requests per second, with at most --in-flight at once. Both servers are measured at the same time, after a
    /// warm-up of up to 6 s
    #[arg(long, value_name = "N", conflicts_with = "rounds", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: Option<u32>,
}

/// The number of keys and the size of their values.
#[derive(Debug, Clone, Args)]
pub struct Data {
    /// Number of different keys
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub keys: u64,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = clap::value_parser!(u32).range(0..=1_048_576))]
    pub value_size: u32,
}

/// Write keys, in order and repeatedly
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench put --in-flight 256 --value-size 1024
  tenure bench put --rate 50                               # 50 puts per second
  tenure bench put --in-flight 1                           # the latency of a single put
  tenure bench put --value-size 8192 --total 20000         # large values
  tenure bench put --total 1000000 --keys 1000000 --keep   # fills a server")]
pub struct Put {
    #[command(flatten)]
    pub load: Load,
    #[command(flatten)]
    pub api: Api,
    #[command(flatten)]
    pub pace: Pace,
    #[command(flatten)]
    pub data: Data,
}

/// Read single keys at random
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench get
  tenure bench get --rate 200   # 200 gets per second
  tenure bench get --serializable")]
pub struct Get {
    #[command(flatten)]
    pub load: Load,
    #[command(flatten)]
    pub api: Api,
    #[command(flatten)]
    pub pace: Pace,
    #[command(flatten)]
    pub data: Data,
    /// Read the data of the connected member, which may be out of date
    #[arg(long)]
    pub serializable: bool,
}

/// Read ranges of keys at random
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench range --span 1000 --in-flight 8")]
pub struct Range {
    #[command(flatten)]
    pub load: Load,
    #[command(flatten)]
    pub data: Data,
    /// Keys per range
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub span: u64,
    /// Read the data of the connected member, which may be out of date
    #[arg(long)]
    pub serializable: bool,
}

/// Compare a key's revision, then write the key
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench txn --in-flight 64")]
pub struct Txn {
    #[command(flatten)]
    pub load: Load,
    #[command(flatten)]
    pub api: Api,
    #[command(flatten)]
    pub data: Data,
}

/// Grant leases
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench grant --total 100000 --ttl 1h --keep   # fills a server")]
pub struct Grant {
    #[command(flatten)]
    pub load: Load,
    /// TTL of each lease
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = positive_duration_argument)]
    pub ttl: Duration,
}

/// Revoke leases, which are granted between the turns
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench revoke --attached-keys 1")]
pub struct Revoke {
    #[command(flatten)]
    pub load: Load,
    /// Keys attached to each lease
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100))]
    pub attached_keys: u32,
}

/// Renew leases as fast as the server answers
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench keepalive --streams 16 --in-flight 64
  tenure bench keepalive --streams 1 --in-flight 1 --leases 1        # one client renews and waits
  tenure bench keepalive --streams 64 --connections 64 --leases 64   # 64 such clients
  tenure bench keepalive --streams 1 --in-flight 1                   # one client renews many leases one by one
  tenure bench keepalive --stream-per-renewal --in-flight 1          # like KeepAliveOnce of etcd's client")]
pub struct KeepAlive {
    #[command(flatten)]
    pub load: Load,
    /// Number of streams, which share the concurrent renewals
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub streams: u16,
    /// Number of leases
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub leases: u32,
    /// Open a new stream for each renewal
    #[arg(long, conflicts_with = "streams")]
    pub stream_per_renewal: bool,
}

/// Acquire and release free locks through the gRPC service for locks
///
/// With --waiters, all clients use the same lock, and the latency is the time from a release until the next client has the lock.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench lock --in-flight 64
  tenure bench lock --waiters 1000")]
pub struct Lock {
    #[command(flatten)]
    pub load: Load,
    #[command(flatten)]
    pub api: Api,
    /// Number of clients that wait for one lock
    #[arg(long, value_name = "N", conflicts_with = "library", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub waiters: Option<u32>,
}

/// Connect and log in with a password
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench login --user root:secret --in-flight 1000 --total 1000 --rounds 1   # a thousand clients at once")]
pub struct Login {
    #[command(flatten)]
    pub load: Load,
}

/// Run many clients that each renew one lease after a third of its TTL
///
/// This is the everyday load of a cluster. Each client has its own connection and stream, and starts at a random time. The clients are
/// spread over all endpoints. The measurement starts after one TTL, when each client has renewed its lease three times. With --against,
/// both servers are measured at the same time, unless there are more than 5,000 clients.
///
/// Tenure delays such renewals by up to 2 % of the TTL, so that they share an fsync. This shows in their latency. `tenure bench keepalive`
/// measures clients that wait for each response. With --library, renewals and their retries run in the background, so their latency and
/// errors are not measured.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench clients --against 127.0.0.1:22379
  tenure bench clients --stream-per-renewal                  # like KeepAliveOnce of etcd's client
  tenure bench clients --http                                # like Patroni and APISIX
  tenure bench clients --clients 10 --leases-per-client 100  # each renews its leases one by one")]
pub struct Clients {
    #[command(flatten)]
    pub shared: Shared,
    #[command(flatten)]
    pub api: Api,
    /// Number of clients
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub clients: u32,
    /// Number of leases per client. A client renews them one at a time, unless --pipeline or --library is set
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub leases_per_client: u32,
    /// TTL of each lease
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive_duration_argument)]
    pub ttl: Duration,
    /// How long to measure
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = positive_duration_argument)]
    pub duration: Duration,
    /// Open a new stream for each renewal
    #[arg(long, conflicts_with = "library")]
    pub stream_per_renewal: bool,
    /// Send the renewals of all leases of a client before reading the responses, as etcd's client does
    #[arg(long, conflicts_with_all = ["stream_per_renewal", "http", "library"])]
    pub pipeline: bool,
    /// Share --connections connections among all clients, instead of one per client
    #[arg(long)]
    pub share_connections: bool,
    /// Send each renewal as an HTTP request with JSON. Not with TLS or a login
    #[arg(long, conflicts_with_all = ["stream_per_renewal", "share_connections", "library"])]
    pub http: bool,
    /// Open a new connection for each of these requests. On loopback, each client uses an address of its own
    #[arg(long, requires = "http")]
    pub connection_per_renewal: bool,
}

/// Write keys below a prefix that many strict caches follow, and read from these caches
///
/// The latency is that of the writes. For comparison, each is followed by a write that as many watchers follow, and by one that nobody
/// follows. Each cache and watcher has its own connection. After each write, all caches are read, to count stale values. A server without
/// strict caches, such as etcd, gets only the other writes.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench cache --caches 100 --goal 'write_per_watch<=3' --goal 'read_ns<=1000'")]
pub struct Cache {
    #[command(flatten)]
    pub shared: Shared,
    /// Number of caches, and of watchers
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub caches: u16,
    /// How long to measure each server
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive_duration_argument)]
    pub duration: Duration,
}

/// Hold leases with one key each: renew each after a third of its TTL, and count the lost ones
///
/// The renewals are spread evenly. After --duration, they stop, and the command measures how late each lease expires: the delay from
/// the end of its TTL, counted from the answer to its last renewal, to the event that deletes its key.
///
/// Memory per lease is the memory for leases and keys, minus the memory for the same keys without leases. To measure it, each server
/// idles for 6 s and is then observed for 10 s: twice before the leases are granted, and once while they are held. So a run takes about
/// 30 s longer than --duration.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench hold --leases 100000 --ttl 10s --against 127.0.0.1:22379")]
pub struct Hold {
    #[command(flatten)]
    pub shared: Shared,
    /// Number of leases
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub leases: u32,
    /// TTL of each lease
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive_duration_argument)]
    pub ttl: Duration,
    /// How long to hold them: at least three times the TTL
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration_argument)]
    pub duration: Duration,
    /// Number of streams, which share the leases
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub streams: u16,
    /// Maximum time to wait for the last lease to expire
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = duration_argument)]
    pub wait: Duration,
}

/// Let leases with one key each expire, and measure how late that happens
///
/// Each lease is renewed once more, so that all expire together. With --apart, they expire one after the other. Meanwhile, another
/// client writes keys.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench expire --leases 10000                   # all expire at once
  tenure bench expire --leases 200 --apart 25ms --ttl 1s   # one at a time")]
pub struct Expire {
    #[command(flatten)]
    pub shared: Shared,
    /// Leases on each server
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub leases: u32,
    /// TTL of each lease
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = positive_duration_argument)]
    pub ttl: Duration,
    /// Grant one lease per this interval, and renew none
    #[arg(long, value_name = "TIME", value_parser = positive_duration_argument)]
    pub apart: Option<Duration>,
    /// Puts per second by the other client
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(0..=10_000))]
    pub puts: u32,
    /// Number of streams for the last renewal
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub streams: u16,
    /// Maximum time to wait for the last lease to expire
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = duration_argument)]
    pub wait: Duration,
}

/// Check the performance targets for leases of tenure.v1
///
/// The parts run one after the other and take a quarter of an hour. Each has goals. If one is missed, the exit code is 1. The targets are
/// for a new server that shares 2 cores with this command, and for the default options.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench leases -o json
  tenure bench leases --only renew
  tenure bench leases --leases 20000 --duration 10s   # a trial of three minutes")]
pub struct Leases {
    #[command(flatten)]
    pub shared: Shared,
    /// Run only this part
    #[arg(long, value_name = "PART")]
    pub only: Option<Part>,
    /// Number of leases in `hold` and `expire`
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub leases: u32,
    /// How long `short` renews its lease
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = positive_duration_argument)]
    pub duration: Duration,
}

/// The parts of `leases`, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Hold all leases for a minute. Their TTL is 20 s, and each message renews 10,000. Measures CPU time (cores) and memory
    Hold,
    /// Renew 10,000 leases as fast as the server answers, 1,000 in a message. Measures throughput and CPU time of each renewal
    Renew,
    /// Keep 10,000 leases without a TTL by renewing only their parent
    Tree,
    /// Let all leases expire at the same time, while another client writes keys
    Expire,
    /// Renew a lease with a TTL of 100 ms every 30 ms. Measures latency and stalls of the machine
    Short,
}

impl Leases {
    pub fn parts(&self) -> impl Iterator<Item = Part> {
        let only = self.only;
        Part::value_variants().iter().copied().filter(move |part| only.is_none_or(|only| only == *part))
    }

    /// The goals of all parts that run.
    pub fn goals(&self) -> Vec<Goal> {
        let goals = self.parts().flat_map(Part::goals);
        goals.map(|goal| goal.parse().expect("a test parses the goals of all parts")).collect()
    }
}

impl Part {
    fn goals(self) -> &'static [&'static str] {
        match self {
            Part::Hold => &["lost<=0", "cores<=0.3", "bytes_per_lease<=200"],
            Part::Renew => &["cpu_us_per_op<=0.25"],
            Part::Tree => &["children_lost<=0"],
            Part::Expire => &["not_ended<=0", "seconds_to_end<=7", "put_p99_ms<=50"],
            Part::Short => &["short_lost<=0"],
        }
    }
}

/// Hold many leases while you stop and restart members, then let them expire, and check each lease
///
/// Give the endpoints of all members. This command stops none of them. It renews the leases in batches through tenure.v1, evenly spread
/// over a third of the TTL. The latency is that of a batch, with its retries. Two other clients write a key and renew a lease, 50 times a
/// second each.
///
/// The exit code is 1 if a lease is lost, ends early, or is not seen to end. A lease ends early if a watch reports its end less than a TTL
/// after its last acknowledged renewal was sent.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench failover --endpoints n1:2379,n2:2379,n3:2379 --leases 1000000")]
pub struct Failover {
    #[command(flatten)]
    pub shared: Shared,
    /// Number of leases
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub leases: u32,
    /// Leases per message. Each batch has its own stream
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub batch: u32,
    /// TTL of each lease
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = positive_duration_argument)]
    pub ttl: Duration,
    /// How long to hold the leases after the last grant
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = positive_duration_argument)]
    pub duration: Duration,
    /// Maximum time to wait for the last lease to expire
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = positive_duration_argument)]
    pub wait: Duration,
}

impl Failover {
    pub fn goals() -> Vec<Goal> {
        ["lost<=0", "early<=0", "unseen<=0", "not_ended<=0"]
            .map(|goal| goal.parse().expect("these metrics exist"))
            .into()
    }
}

/// Watch a prefix with many watchers while keys are written at a constant rate
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench watch --watchers 1000 --events 100000")]
pub struct Watch {
    #[command(flatten)]
    pub shared: Shared,
    /// Number of watchers
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub watchers: u32,
    /// Number of streams, which share the watchers
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub streams: u16,
    /// Events per second to all watchers together. Each put causes one event per watcher
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub events: u32,
    /// How long to measure each server, over all rounds
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive_duration_argument)]
    pub duration: Duration,
    /// Number of turns of each server
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = clap::value_parser!(u32).range(8..=1_048_576))]
    pub value_size: u32,
}

/// Convert the JSON results of earlier runs to Markdown tables
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench report results/*.json > results.md")]
pub struct Report {
    /// Files written by --json or -o json
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        bench: Bench,
    }

    fn parse(line: &str) -> Result<Bench, clap::Error> {
        Line::try_parse_from(format!("bench {line}").split(' ')).map(|line| line.bench)
    }

    #[test]
    fn every_workload_runs_without_an_option_and_ends_by_itself() {
        for name in [
            "put",
            "get",
            "range",
            "txn",
            "grant",
            "revoke",
            "keepalive",
            "clients",
            "hold",
            "expire",
            "leases",
            "failover",
            "watch",
        ] {
            parse(name).expect(name);
        }
        let Bench::Put(put) = parse("put").expect("defaults") else { panic!("not put") };
        assert_eq!((put.load.in_flight, put.load.rounds), (64, 5));
        assert_eq!(put.load.duration, Duration::from_secs(10));
        assert!(put.load.shared.against.is_empty());
    }

    #[test]
    fn etcds_word_for_what_is_in_flight_is_understood() {
        let Bench::Txn(txn) = parse("txn --clients 8").expect("an alias") else { panic!("not txn") };
        assert_eq!(txn.load.in_flight, 8);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for line in [
            "put --in-flight 0",
            "put --rounds 0",
            "put --duration 0s",
            "put --total 0",
            "put --rate 0",
            "get --rate 200 --rounds 2",
            "clients --clients 0",
            "keepalive --stream-per-renewal --streams 2",
            "put --against-pid 1",
            "put --connections 0",
            "watch --value-size 4",
            "leases --only all",
            "put --goal nonsense",
            "put --goal unknown<=1",
            "put --goal cpu_us_per_op<=much",
            "grant --library",
            "lock --library --waiters 2",
            "clients --library --http",
            "clients --pipeline --stream-per-renewal",
            "failover --batch 10001",
            "report",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_goals_of_leases_are_those_of_the_parts_that_run() {
        let goals = |line: &str| {
            let Bench::Leases(leases) = parse(line).expect(line) else { panic!("not leases") };
            leases.goals().iter().map(Goal::text).collect::<Vec<_>>()
        };
        assert_eq!(goals("leases --only renew"), ["cpu_us_per_op<=0.25"]);
        assert_eq!(goals("leases").len(), 9);
        assert_eq!(goals("leases").last().map(String::as_str), Some("short_lost<=0"));
    }
}
