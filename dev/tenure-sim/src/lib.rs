//! Runs Tenure clusters in one thread with simulated time and disks. The same seed always gives the same run. After the run, oracles check
//! its history.
//!
//! The replica, log, checkpoint format and recovery are the real ones. Clocks, disks, connections and clients are simulated. `oracle` has
//! one file for each guarantee. `tenure-server` is not used, because it only handles files and sockets and decides nothing.
//!
//! # Terms
//!
//! - A *run* is the simulation of one seed. Its *workload* chooses the clients and the faults. Each client has a *role*, such as lock
//!   holder.
//! - The *history* records all requests and responses. It also has *white box* data, which only the simulator can know.
//! - An *oracle* checks the history against one guarantee. Codes such as L1 and K2 refer to `docs/reference/guarantees.md`.
//! - *H*, or `h`, is the true time in nanoseconds since the start of the run. Members and clients see only their own inexact clocks.
//! - A *life* of a member is one run of its process. A *life* of a lease ID lasts from one grant to its end, because IDs can be reused.
//! - An *outage* is a time in which faults keep a member or the cluster from working. Checks of time limits allow for it.
//! - A *planted bug* is a deliberate one, which proves that an oracle can find it.
//!
//! The crates `tenure_state` and `tenure_replica` define the other terms, such as *turn*, *lease step* and *take-over*.

pub mod clock;
pub mod disk;
mod divergence;
pub mod history;
mod journal;
mod member;
pub mod oracle;
mod rng;
pub mod store;
mod trace;
mod world;

use std::collections::BTreeSet;

use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;
use tenure_replica::watch::WatchConfig;
use tenure_replica::{Config, formats};
use tenure_state::applied::{AuthRow, AuthSettings, Change, User};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::command::{AUTH_FORMAT, PasswordHash};
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::jump::Jump;
use tenure_state::members::Member as MemberRow;

use crate::clock::{Clock, HOLDER_PPM, MS, SEC};
use crate::disk::Disk;
use crate::history::History;
use crate::member::{Member, Shape};
use crate::rng::Rng;
use crate::world::World;
use crate::world::faults::{Fault, Faults, OF_CLIENTS};
use crate::world::pairs::Pair;
use crate::world::workload::{
    Admin, Author, Cache, CacheWriter, Compactor, Filler, Fleet, Holder, Keyholder, Kv, LeaseWatcher,
    LockHolder, MassHolder, Operator, Renewer, Role, USERS, Visitor, Watcher,
};

/// The clients of a run, and the faults that affect them. The same seed gives a different run in each workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Clients with all kinds of requests.
    Mixed,
    /// Clients that compete for a lock.
    Locks,
    /// Users whose permissions change while they read and write.
    Users,
    /// Clients that fill the quota or the memory with history.
    Full,
    /// Two kinds of faults that strike together, with the clients of [`Workload::Mixed`] or [`Workload::Locks`].
    Pairs,
    /// Strict caches and their writers, and holders of holder-only leases.
    Caches,
    /// The clients of [`Workload::Mixed`], while members are upgraded and downgraded.
    Upgrades,
    /// The clients of [`Workload::Mixed`] with large values, which members evict.
    Values,
    /// A majority of the members loses its disks, and starts again with the flags of a new cluster.
    EmptyDisks,
}

/// The result of a run.
pub struct Run {
    pub workload: Workload,
    pub seed: u64,
    pub history: History,
    /// Depends only on the seed.
    pub hash: u64,
    pub event_count: u64,
    /// Violated guarantees. Empty if the run found no bug.
    pub violations: Vec<oracle::Violation>,
}

/// How long the run continues after the last fault. Everything must work then.
const HEALED: u64 = 16 * SEC;
const FIRST_MEMBER: u64 = 0x8e9e_05c5_2164_694d;
const CLUSTER: u64 = 7;
const LOCK_HOLDERS: u64 = 10;

/// The members and faults of a run, without its clients.
struct Setup {
    world: World,
    rng: Rng,
    /// Whose clients the run has.
    clients: Workload,
    /// An operator changes the members.
    changing: bool,
}

impl Setup {
    fn new(workload: Workload, seed: u64, bug: Option<Bug>) -> Setup {
        let mut rng = Rng::new(seed);
        let mut shape = shape(&mut rng, bug);
        if workload == Workload::Values {
            (shape.evicts, shape.checkpoint_interval) = (true, shape.checkpoint_interval.min(500 * MS));
        }
        if workload == Workload::Full {
            (shape.config.quota_bytes, shape.config.memory_bytes) = *rng.pick(&[(60_000, 0), (0, 150_000)]);
        }
        if workload == Workload::Pairs {
            return Setup::of_pair(rng, shape, Pair::of(seed));
        }
        if workload == Workload::EmptyDisks {
            return Setup::of_empty_disks(rng, shape);
        }
        if workload == Workload::Upgrades {
            shape.config.peer_format_min = world::upgrade::OLD_FORMAT;
        }
        let count = *rng.pick(&[1, 1, 1, 3, 3, 3, 3, 5]);
        let changing = rng.chance(if count > 1 { 500 } else { 300 });
        // Uses a separate generator, so that the other runs stay the same.
        let is_restored = workload == Workload::Locks && rng.clone().fork().chance(400);
        let members = members(&mut rng, &shape, count, workload, is_restored);
        let mut faults = Faults::choose(&mut rng, count > 1 || changing, changing);
        if matches!(workload, Workload::Locks | Workload::Caches) {
            faults.of_clients(&mut rng);
        }
        if workload == Workload::Upgrades {
            // Members restart in each such run, so the checks must not expect a run without faults.
            faults.kinds.push((Fault::Kill, 20 * SEC));
        }
        let heal_at = rng.between(12 * SEC, 50 * SEC);
        let mut world = World::new(rng.fork(), members, faults, heal_at, heal_at + HEALED);
        if is_restored {
            world.begin_restored();
        }
        if workload == Workload::Upgrades {
            world.begin_upgrade();
        }
        Setup { world, rng, clients: workload, changing }
    }

    fn of_empty_disks(mut rng: Rng, mut shape: Shape) -> Setup {
        shape.config.forms_with_majority = rng.chance(500);
        let count = *rng.pick(&[3, 3, 5]);
        let members = members(&mut rng, &shape, count, Workload::EmptyDisks, false);
        let mut faults = Faults::choose(&mut rng, true, false);
        faults.kinds.retain(|(fault, _)| *fault != Fault::LoseDisk);
        let heal_at = rng.between(12 * SEC, 20 * SEC);
        let mut world = World::new(rng.fork(), members, faults, heal_at, heal_at + HEALED);
        world.begin_empty_disks();
        Setup { world, rng, clients: Workload::EmptyDisks, changing: false }
    }

    fn of_pair(mut rng: Rng, mut shape: Shape, pair: Pair) -> Setup {
        if pair.has(Fault::SlowDisk) {
            // The fault multiplies this. A fast disk would still be fast.
            shape.sync_ns = 5 * MS;
        }
        let count = if pair.is_alone { 1 } else { *rng.pick(&[3, 3, 3, 5]) };
        // Only the operator replaces a member that lost its disk.
        let changing = pair.has(Fault::LoseDisk) || (!pair.is_alone && rng.chance(200));
        let has_locks = OF_CLIENTS.into_iter().any(|fault| pair.has(fault)) || rng.chance(400);
        let clients = if has_locks { Workload::Locks } else { Workload::Mixed };
        let members = members(&mut rng, &shape, count, clients, false);
        let faults = Faults::of_pair(&mut rng, pair.faults, !pair.is_alone);
        let heal_at = rng.between(12 * SEC, 16 * SEC);
        let world = World::new(rng.fork(), members, faults, heal_at, heal_at + HEALED);
        Setup { world, rng, clients, changing }
    }
}

/// Runs a seed, with a deliberate bug if `bug` is set.
pub fn run(workload: Workload, seed: u64, bug: Option<Bug>, verbose: bool) -> Run {
    let Setup { mut world, mut rng, clients, changing } = Setup::new(workload, seed, bug);
    world.has_stated_delays = seed % 2 == 1;
    world.trace.verbose = verbose;
    let mut roles = match clients {
        Workload::Mixed | Workload::Pairs | Workload::Upgrades | Workload::Values => cast(&mut rng, changing),
        Workload::Locks => Vec::new(),
        Workload::EmptyDisks => (0..3).map(|_| Role::Kv(Kv::new(30 * MS))).collect(),
        Workload::Caches => {
            let pace = *rng.pick(&[10 * MS, 100 * MS, SEC]);
            let mut roles: Vec<_> = (0..3).map(|_| Role::CacheWriter(CacheWriter::new(pace))).collect();
            roles.push(Role::Keyholder(Keyholder::new(*rng.pick(&[300 * MS, 2 * SEC]))));
            roles
        }
        Workload::Full => vec![
            Role::Filler(Filler::default()),
            Role::Kv(Kv::new(100 * MS)),
            Role::Holder(Box::new(Holder::new((500 * MS, 3 * SEC), false))),
        ],
        // All clients except those with the role `Author` act as `root`.
        Workload::Users => {
            let pace = *rng.pick(&[3 * MS, 30 * MS, 300 * MS]);
            let ttl = (500 * MS, 3 * SEC);
            vec![
                Role::Admin(Admin::default()),
                Role::Kv(Kv::new(pace)),
                Role::Holder(Box::new(Holder::new(ttl, false))),
                Role::Visitor(Visitor::default()),
            ]
        }
    };
    if workload == Workload::Pairs {
        roles.push(Role::Renewer(Renewer::default()));
    }
    if changing {
        roles.push(Role::Operator(Operator::new(*rng.pick(&[30 * MS, 100 * MS, 3 * SEC]))));
    }
    for role in roles {
        let fast_ppm = rng.between(0, 1000) as i64 - 500;
        world.add_client(role, Clock::new(rng.below(1 << 50), fast_ppm), None);
    }
    if clients == Workload::Users {
        add_authors(&mut rng, &mut world);
    }
    if clients == Workload::Locks {
        add_lock_holders(&mut rng, &mut world, Bugs::plant(bug));
    }
    if clients == Workload::Caches {
        add_caches(&mut rng, &mut world, Bugs::plant(bug));
    }
    let (history, trace) = world.run();
    let violations = if workload == Workload::EmptyDisks {
        oracle::check_after_data_loss(&history)
    } else {
        oracle::check(&history)
    };
    Run { workload, seed, hash: trace.hash(), event_count: trace.event_count, history, violations }
}

/// The members of a new cluster, each with the first checkpoint on its disk.
fn members(rng: &mut Rng, shape: &Shape, count: u64, workload: Workload, is_restored: bool) -> Vec<Member> {
    let rows: Vec<MemberRow> = (0..count).map(|number| first_row(FIRST_MEMBER + number)).collect();
    let mut checkpoint = Checkpoint::first(rows.clone());
    if is_restored {
        checkpoint.meta.pending_jump = Some(Jump { compact: true });
        checkpoint.meta.locks_wait_until = Some(Nanos(history::LOCK_WAIT));
        checkpoint.meta.format = formats::NEWEST;
        checkpoint.meta.history_id = Some(history::LOST_HISTORY_ID);
    }
    if workload == Workload::Upgrades {
        checkpoint.meta.format = world::upgrade::OLD_FORMAT;
    }
    if workload == Workload::Users {
        require_login(&mut checkpoint);
    }
    rows.iter()
        .map(|row| {
            let origin = Origin { cluster: CLUSTER, member: row.id.0 };
            let mut disk = Disk::new(origin, shape.segment_bytes, shape.spare_count);
            let mut first = MergedCheckpoint::default();
            first.add(checkpoint.clone());
            store::commit(&first, origin, &mut disk.rows);
            let mut shape = shape.clone();
            shape.config.member = row.id;
            if row.id.0 % 2 == 0 {
                // Members may split large entries differently.
                shape.slice_max = 0;
            }
            let first = disk.rows.clone();
            Member { first, ..Member::new(row.id, shape, Clock::new(0, 0), disk, rng.fork()) }
        })
        .collect()
}

/// Adds `root` and the other users, who must log in from the start.
fn require_login(checkpoint: &mut Checkpoint) {
    let names = ["root"].into_iter().chain(USERS);
    let users = (2..).zip(names).map(|(id, name)| {
        let roles = if name == "root" { [name.to_owned()].into() } else { BTreeSet::new() };
        let password = Some(PasswordHash(name.into()));
        Change::Auth(AuthRow::User(User { id, name: name.to_owned(), password, roles }))
    });
    checkpoint.changes.extend(users);
    checkpoint.meta.format = AUTH_FORMAT;
    checkpoint.meta.auth = AuthSettings { enabled: true, revision: 10 };
}

/// The data of a member in a new cluster.
fn first_row(id: u64) -> MemberRow {
    let number = id - FIRST_MEMBER;
    MemberRow {
        id: MemberId(id),
        name: format!("n{number}"),
        peer_urls: vec![format!("http://n{number}:2380")],
        client_urls: Vec::new(),
        is_learner: false,
    }
}

fn shape(rng: &mut Rng, bug: Option<Bug>) -> Shape {
    let small_credit = rng.chance(400);
    let watch = WatchConfig {
        credit_bytes: if small_credit { 400 } else { 1 << 20 },
        credit_floor: if small_credit { 200 } else { 64 << 10 },
        progress_interval: Nanos(*rng.pick(&[200 * MS, SEC, 600 * SEC])),
        replay_limit: *rng.pick(&[1, 7, 1000]),
        ..WatchConfig::default()
    };
    let election_timeout = *rng.pick(&[250 * MS, SEC]);
    let config = Config {
        member: MemberId(FIRST_MEMBER),
        life: 0,
        seed: rng.next(),
        election_timeout: Nanos(election_timeout),
        heartbeat: Nanos(election_timeout / *rng.pick(&[4, 10])),
        strict_reconfig: rng.chance(800),
        request_timeout: Nanos(*rng.pick(&[3 * SEC, 7 * SEC])),
        grace: Nanos(750 * MS),
        quota_bytes: 0,
        memory_bytes: 0,
        entry_format: formats::NEWEST,
        peer_format_min: formats::PEER_MIN,
        forms_with_majority: false,
        holds_formats: false,
        watch,
    };
    Shape {
        config,
        segment_bytes: *rng.pick(&[2 << 10, 8 << 10, 64 << 10]),
        spare_count: rng.below(3) as usize,
        slice_max: if rng.chance(300) { rng.between(1, 4) as usize } else { 0 },
        sync_ns: *rng.pick(&[80_000, 600_000, 5 * MS]),
        checkpoint_interval: *rng.pick(&[50 * MS, 500 * MS, 5 * SEC, 5 * SEC, 30 * SEC]),
        checkpoint_rows: *rng.pick(&[10, 1000, 1000]),
        evicts: false,
        bug,
    }
}

/// Chooses the clients. Some runs are busy and others almost idle, because each kind finds other bugs.
fn cast(rng: &mut Rng, changing: bool) -> Vec<Role> {
    let mut roles = Vec::new();
    // With few requests, members forget other things than with many. This also applies to membership changes.
    let busy = rng.chance(if changing { 400 } else { 650 });
    if busy {
        let pace = *rng.pick(&[3 * MS, 30 * MS, 300 * MS]);
        for _ in 0..rng.between(1, 5) {
            roles.push(Role::Kv(Kv::new(pace)));
        }
        for _ in 0..rng.below(4) {
            let slow = *rng.pick(&[0, 0, 200 * MS, 3 * SEC]);
            roles.push(Role::Watcher(Watcher::new(slow)));
        }
        if rng.chance(600) {
            let pace = *rng.pick(&[100 * MS, SEC, 5 * SEC]);
            roles.push(Role::Compactor(Compactor { pace }));
        }
    }
    let holders = if busy { rng.below(12) } else { rng.between(1, 4) };
    let ttl = *rng.pick(&[(100 * MS, 600 * MS), (500 * MS, 3 * SEC), (2 * SEC, 9 * SEC)]);
    for _ in 0..holders {
        roles.push(Role::Holder(Box::new(Holder::new(ttl, rng.chance(300)))));
    }
    if rng.chance(150) {
        roles.push(Role::Mass(MassHolder::new(rng.between(20, 1500), rng.between(SEC, 3 * SEC))));
    }
    if roles.is_empty() {
        roles.push(Role::Kv(Kv::new(SEC)));
    }
    // Uses a separate generator, so that runs without these clients stay the same.
    let mut beside = rng.clone().fork();
    if beside.chance(400) {
        for _ in 0..beside.between(1, 3) {
            roles.push(Role::Fleet(Fleet::new(ttl)));
        }
        for _ in 0..beside.below(3) {
            roles.push(Role::LeaseWatcher(LeaseWatcher::default()));
        }
    }
    roles
}

fn add_authors(rng: &mut Rng, world: &mut World) {
    for user in USERS.into_iter().cycle().take(4) {
        world.history.users.insert(world.clients.len(), user);
        let pace = *rng.pick(&[3 * MS, 30 * MS, 100 * MS]);
        world.add_client(Role::Author(Author::new(pace)), Clock::new(0, 0), None);
    }
}

fn add_lock_holders(rng: &mut Rng, world: &mut World, bugs: Bugs) {
    let ttl = *rng.pick(&[500 * MS, SEC, 3 * SEC]);
    for _ in 0..LOCK_HOLDERS {
        world.add_client(Role::LockHolder(Box::new(LockHolder::new(ttl, bugs))), holder_clock(rng), None);
    }
}

fn add_caches(rng: &mut Rng, world: &mut World, bugs: Bugs) {
    let ttl = *rng.pick(&[300 * MS, SEC, 2 * SEC, 4 * SEC]);
    for _ in 0..rng.between(1, 4) {
        let lag = *rng.pick(&[MS, MS, 50 * MS, 3 * ttl]);
        world.add_client(Role::Cache(Box::new(Cache::new(ttl, lag, bugs))), holder_clock(rng), None);
    }
}

/// A clock that may be as wrong as tenure-client allows for.
fn holder_clock(rng: &mut Rng) -> Clock {
    let fast_ppm = rng.below(2 * HOLDER_PPM as u64 + 1) as i64 - HOLDER_PPM;
    Clock::of_holder(rng.below(1 << 50), fast_ppm)
}

/// The seeds of `seeds.txt`, which failed once. Those of other workloads than the mixed one are marked.
pub fn failed_seeds() -> impl Iterator<Item = (Workload, u64)> {
    include_str!("../seeds.txt").lines().filter_map(|line| {
        let (workload, line) = match line.split_once(' ') {
            Some(("locks", rest)) => (Workload::Locks, rest),
            Some(("users", rest)) => (Workload::Users, rest),
            Some(("values", rest)) => (Workload::Values, rest),
            Some(("full", rest)) => (Workload::Full, rest),
            Some(("pairs", rest)) => (Workload::Pairs, rest),
            Some(("caches", rest)) => (Workload::Caches, rest),
            Some(("empty-disks", rest)) => (Workload::EmptyDisks, rest),
            Some(("upgrades", rest)) => (Workload::Upgrades, rest),
            _ => (Workload::Mixed, line),
        };
        Some((workload, line.split_whitespace().next()?.parse().ok()?))
    })
}

/// The command that repeats a run.
pub fn command(workload: Workload, seed: u64, bug: Option<Bug>) -> String {
    let clients = match workload {
        Workload::Mixed => "",
        Workload::Locks => " --locks",
        Workload::Users => " --users",
        Workload::Full => " --full",
        Workload::Values => " --values",
        Workload::Pairs => " --pairs",
        Workload::Caches => " --caches",
        Workload::Upgrades => " --upgrades",
        Workload::EmptyDisks => " --empty-disks",
    };
    let bug = bug.map_or(String::new(), |bug| format!(" --bug {bug:?}"));
    format!("cargo run -p tenure-sim --release -- --seed {seed}{clients}{bug}")
}

/// The bug with this name, for `--bug`.
pub fn bug_named(name: &str) -> Option<Bug> {
    Bug::ALL.into_iter().find(|bug| format!("{bug:?}").eq_ignore_ascii_case(name))
}
