//! The clients of a run. Each has a role, a clock and one connection, and records its requests and responses in the history.

mod admin;
mod cache;
mod cache_writer;
mod filler;
mod fleet;
mod holder;
mod keyholder;
mod kv;
mod lease_watcher;
mod lock_holder;
mod mass;
mod operator;
mod prober;
mod renewer;
mod visitor;
mod watcher;

use tenure_replica::effect::{Answer, WatchOutput};
use tenure_state::applied::Reply;
use tenure_state::command::{Exit, LeaseDetails, LeaseTerms, NewLease, Write};
use tenure_state::ids::{LeaseId, Nanos, ReleaseHash};

use crate::clock::{Clock, MS, SEC};
use crate::history::{Ask, Op, renewal_id};
use crate::rng::Rng;
use crate::world::{Event, World};

pub use admin::{Admin, Author, USERS};
pub use cache::Cache;
pub use cache_writer::CacheWriter;
pub use filler::Filler;
pub use fleet::Fleet;
pub use holder::Holder;
pub use keyholder::Keyholder;
pub use kv::{Compactor, Kv};
pub use lease_watcher::LeaseWatcher;
pub use lock_holder::LockHolder;
pub use mass::MassHolder;
pub use operator::Operator;
pub use prober::Prober;
pub use renewer::Renewer;
pub use visitor::Visitor;
pub use watcher::Watcher;

/// How long a client without a connection waits before it tries again.
const RETRY: u64 = 20 * MS;

pub enum Role {
    Admin(Admin),
    Author(Author),
    Cache(Box<Cache>),
    CacheWriter(CacheWriter),
    Keyholder(Keyholder),
    Kv(Kv),
    Compactor(Compactor),
    Holder(Box<Holder>),
    Mass(MassHolder),
    Filler(Filler),
    Fleet(Fleet),
    LeaseWatcher(LeaseWatcher),
    LockHolder(Box<LockHolder>),
    Watcher(Watcher),
    Operator(Operator),
    Prober(Prober),
    Renewer(Renewer),
    Visitor(Visitor),
    /// Temporary value while the role's own code runs.
    Taken,
}

pub struct Client {
    role: Role,
    clock: Clock,
    /// The member to which the client is connected. `pinned`: the client never changes it.
    pub member: u64,
    pub pinned: bool,
    pub connected: bool,
    /// Until then, the client cannot connect again.
    pub cut_off_until: u64,
    /// Until then, the process does nothing. Responses wait in its socket.
    pub paused_until: u64,
    pub connection: u64,
    /// The previous connection, and the time after which its messages do not arrive.
    pub cut: (u64, u64),
    pub sent_until: u64,
    pub told_until: u64,
    pub open_ops: Vec<usize>,
}

impl Client {
    pub fn new(role: Role, clock: Clock, connection: u64, member: u64, pinned: bool) -> Client {
        Client {
            role,
            clock,
            member,
            pinned,
            connected: true,
            cut_off_until: 0,
            paused_until: 0,
            connection,
            cut: (0, 0),
            sent_until: 0,
            told_until: 0,
            open_ops: Vec::new(),
        }
    }
}

/// What a role can use.
pub struct Cx<'a> {
    pub world: &'a mut World,
    pub client: usize,
}

impl Cx<'_> {
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.world.rng
    }

    pub fn clock(&self) -> Clock {
        self.world.clients[self.client].clock
    }

    /// The time on the client's own clock.
    pub fn now(&self) -> Nanos {
        self.clock().at(self.world.h)
    }

    /// Wakes up after `span` on the client's own clock.
    pub fn sleep(&mut self, span: u64) {
        self.sleep_as(span, 0);
    }

    /// Like `sleep`, with a token that identifies the reason.
    pub fn sleep_as(&mut self, span: u64, token: u64) {
        let at = self.world.h + self.clock().span(span);
        self.world.push(at, Event::Wake(self.client, token));
    }

    pub fn ask(&mut self, ask: Ask) -> Option<usize> {
        self.ask_for(ask, 0)
    }

    /// Sends a request about the n-th life of a lease.
    pub fn ask_for(&mut self, ask: Ask, nth: u32) -> Option<usize> {
        let timeout = self.world.rng.between(SEC, 8 * SEC);
        self.world.ask(self.client, ask, nth, timeout)
    }

    pub fn op(&self, op: usize) -> &Op {
        &self.world.history.ops[op]
    }

    pub fn member(&self) -> u64 {
        self.world.clients[self.client].member
    }

    /// A unique value.
    pub fn value(&mut self) -> bytes::Bytes {
        let number = self.world.next_value;
        self.world.next_value += 1;
        let mut value = format!("v{number}").into_bytes();
        let evicts = self.world.evicts();
        let rng = &mut self.world.rng;
        if evicts {
            value.resize(300, b'.');
        }
        if rng.chance(20) {
            value.resize(rng.between(100, 3000) as usize, b'.');
        }
        value.into()
    }

    /// The ID of a new lease.
    pub fn lease_id(&mut self) -> LeaseId {
        LeaseId((self.rng().next() >> 1).max(1) as i64)
    }

    /// The request for a new holder-only lease.
    pub fn grant_holder_only(&mut self, id: LeaseId, ttl: u64, details: LeaseDetails) -> Ask {
        self.world.holder_only.insert(id);
        let details = LeaseDetails { renewal_id: renewal_id(id), release_hash: release_hash(id), ..details };
        let terms = LeaseTerms::new(id, Nanos(ttl)).with(details);
        Ask::Write(Write::grant_all(vec![NewLease::new(terms)]))
    }

    pub fn is_over(&self) -> bool {
        self.world.h >= self.world.heal_at
    }
}

/// A holder counts on less than the server's TTL: one percent, because its clock may be slower, and a fixed margin.
fn deadline(sent: Nanos, remaining: u64) -> Nanos {
    sent + Nanos((remaining - remaining / 100).saturating_sub(5 * MS))
}

/// Every fourth holder-only lease has a witness.
fn release_hash(id: LeaseId) -> Option<ReleaseHash> {
    (id.0 % 4 == 0).then(|| ReleaseHash(i128::from(id.0).to_le_bytes()))
}

/// The request that ends a holder-only lease after its holder has stopped: from its witness, or else from the holder.
fn release(id: LeaseId) -> Ask {
    Ask::Write(match release_hash(id) {
        Some(release_hash) => Write::Exit(Exit { id, release_hash, machine: "sim".to_owned() }),
        None => Write::Release { ids: vec![id], reason: String::new(), renewal_ids: vec![renewal_id(id)] },
    })
}

/// Whether the grant of [`Cx::grant_holder_only`] has succeeded.
fn is_granted(op: &Op) -> bool {
    matches!(op.ok(), Some((_, Answer::Applied(Reply::GrantAll { results, .. }))) if results[0].is_ok())
}

/// Something that a role does.
pub type Call = Box<dyn FnOnce(&mut Role, &mut Cx<'_>)>;

fn with(world: &mut World, client: usize, call: impl FnOnce(&mut Role, &mut Cx<'_>) + 'static) {
    let paused_until = world.clients[client].paused_until;
    if world.h < paused_until {
        return world.push(paused_until, Event::Resume(client, Box::new(call)));
    }
    let mut role = std::mem::replace(&mut world.clients[client].role, Role::Taken);
    call(&mut role, &mut Cx { world, client });
    world.clients[client].role = role;
}

/// Does what a pause delayed.
pub fn resume(world: &mut World, client: usize, call: Call) {
    with(world, client, call);
}

pub fn wake(world: &mut World, client: usize, token: u64) {
    with(world, client, move |role, cx| match role {
        Role::Admin(admin) => admin.wake(cx),
        Role::Author(author) => author.wake(cx),
        Role::Cache(cache) => cache.wake(cx, token),
        Role::CacheWriter(writer) => writer.wake(cx),
        Role::Keyholder(holder) => holder.wake(cx),
        Role::Kv(kv) => kv.wake(cx),
        Role::Compactor(compactor) => compactor.wake(cx),
        Role::Holder(holder) => holder.wake(cx, token),
        Role::Mass(mass) => mass.wake(cx),
        Role::Filler(filler) => filler.wake(cx),
        Role::Fleet(fleet) => fleet.wake(cx),
        Role::LeaseWatcher(watcher) => watcher.wake(cx),
        Role::LockHolder(holder) => holder.wake(cx, token),
        Role::Watcher(watcher) => watcher.wake(cx, token),
        Role::Operator(operator) => operator.wake(cx),
        Role::Prober(prober) => prober.wake(cx),
        Role::Renewer(renewer) => renewer.wake(cx),
        Role::Visitor(visitor) => visitor.wake(cx),
        Role::Taken => unreachable!("a role does not wake itself"),
    });
}

/// A request of this client has ended.
pub fn answered(world: &mut World, client: usize, op: usize) {
    world.clients[client].open_ops.retain(|open| *open != op);
    with(world, client, move |role, cx| match role {
        Role::Admin(admin) => admin.answered(cx, op),
        Role::Cache(cache) => cache.answered(cx, op),
        Role::CacheWriter(writer) => writer.answered(cx, op),
        Role::Keyholder(holder) => holder.answered(cx, op),
        Role::Kv(kv) => kv.answered(cx, op),
        Role::Author(_) | Role::Compactor(_) | Role::Renewer(_) | Role::Watcher(_) => {}
        Role::Holder(holder) => holder.answered(cx, op),
        Role::Mass(mass) => mass.answered(cx, op),
        Role::Filler(filler) => filler.answered(cx, op),
        Role::Fleet(fleet) => fleet.answered(cx, op),
        Role::LeaseWatcher(watcher) => watcher.answered(cx, op),
        Role::LockHolder(holder) => holder.answered(cx, op),
        Role::Operator(operator) => operator.answered(cx, op),
        Role::Prober(prober) => prober.answered(cx, op),
        Role::Visitor(visitor) => visitor.answered(cx, op),
        Role::Taken => unreachable!("a role does not answer itself"),
    });
}

pub fn broken(world: &mut World, client: usize) {
    with(world, client, |role, cx| match role {
        Role::Cache(cache) => cache.broken(cx),
        Role::LockHolder(holder) => holder.broken(cx),
        Role::Watcher(watcher) => watcher.broken(cx),
        Role::Prober(prober) => prober.broken(cx),
        Role::Author(author) => author.broken(cx),
        _ => {}
    });
}

pub fn reconnected(world: &mut World, client: usize) {
    with(world, client, |role, cx| {
        if let Role::Watcher(watcher) = role {
            watcher.reconnected(cx);
        }
    });
}

pub fn watched(world: &mut World, client: usize, watch: usize, output: WatchOutput) {
    with(world, client, move |role, cx| match role {
        Role::Cache(cache) => cache.watched(cx, watch, &output),
        Role::LockHolder(holder) => holder.watched(cx, watch, &output),
        Role::Watcher(watcher) => watcher.watched(cx, watch, output),
        Role::Prober(prober) => prober.watched(cx, output),
        Role::Author(author) => author.watched(cx, watch, output),
        _ => {}
    });
}

/// Adds a client that checks, after all faults, whether everything works through this member.
pub fn add_prober(world: &mut World, member: u64) {
    world.add_client(Role::Prober(Prober::default()), Clock::new(0, 0), Some(member));
}
