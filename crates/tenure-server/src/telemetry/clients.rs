//! The clients of this member, and the load that each of them causes. A client is an IP address, a user and a program. It has any number of
//! connections, so a program that connects for each request is one client, too.
//!
//! Only this member knows its clients, and no result of a request depends on them, except through the [`rate`] limit.

pub(crate) mod leases;
mod rate;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus::IntCounter;

use self::leases::NewLeases;
use self::rate::{Bucket, Rate};

/// The table forgets unused clients once it has this many, or twice as many as it kept the last time. Connections and
/// [leases](leases::LeaseOwners) limit the used ones.
const CLIENTS_MAX: usize = 10_000;

/// Further programs of one address and user count as one. Otherwise, a new name for each request would evade the rate limit.
const PROGRAMS_MAX: usize = 16;
const OTHER_PROGRAMS: &str = "(other programs)";

const PROGRAM_BYTES_MAX: usize = 100;

pub(crate) struct Clients {
    table: Mutex<Table>,
    rate: Option<Rate>,
    limited: IntCounter,
    pub(crate) new_leases: NewLeases,
}

#[derive(Default)]
struct Table {
    programs: HashMap<Origin, Vec<Arc<Client>>>,
    client_count: usize,
    kept_count: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    /// `None` on a Unix socket.
    pub(crate) address: Option<IpAddr>,
    pub(crate) user: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) origin: Origin,
    pub(crate) program: String,
    pub(crate) requests: Counter,
    pub(crate) limited: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) connections: Counter,
    pub(crate) watches: Counter,
    pub(crate) leases: Counter,
    bucket: Bucket,
    release_bucket: Bucket,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub(crate) fn subtract(&self, count: u64) {
        self.0.fetch_sub(count, Relaxed);
    }
}

impl Clients {
    /// `rate_max` is in requests per second, and 0 means no limit. `limited` counts the requests above it.
    pub(crate) fn new(rate_max: u32, limited: IntCounter) -> Clients {
        Clients {
            table: Mutex::default(),
            rate: Rate::new(rate_max),
            limited,
            new_leases: NewLeases::default(),
        }
    }

    /// Finds or adds a client. `user_agent` is its header of that name.
    pub(crate) fn find(&self, origin: Origin, user_agent: &[u8]) -> Arc<Client> {
        let mut table = self.table();
        if table.client_count >= CLIENTS_MAX.max(2 * table.kept_count) {
            table.forget_unused();
        }
        let Table { programs, client_count, .. } = &mut *table;
        let known = programs.entry(origin.clone()).or_default();
        let named = |known: &[Arc<Client>], name: &str| known.iter().find(|one| one.program == name).cloned();
        let mut program = String::from_utf8_lossy(&user_agent[..user_agent.len().min(PROGRAM_BYTES_MAX)]);
        if let Some(client) = named(known, &program) {
            return client;
        }
        if known.len() >= PROGRAMS_MAX {
            *client_count -= known.len();
            let is_remembered =
                |one: &Client| self.rate.as_ref().is_some_and(|rate| rate.remembers(&one.bucket));
            known.retain(|one| is_used(one) || is_remembered(one));
            *client_count += known.len();
        }
        if known.len() >= PROGRAMS_MAX {
            program = OTHER_PROGRAMS.into();
        }
        named(known, &program).unwrap_or_else(|| {
            let client = Arc::new(Client { origin, program: program.into_owned(), ..Client::default() });
            known.push(Arc::clone(&client));
            *client_count += 1;
            client
        })
    }

    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.table().programs.values().flatten().cloned().collect()
    }

    /// Whether the rate limit allows one more request of this client.
    pub(crate) fn admits(&self, client: &Client) -> bool {
        self.rate.as_ref().is_none_or(|rate| rate.admits(&client.bucket))
    }

    /// Releases above the limit have the same rate to themselves.
    pub(crate) fn admits_release(&self, client: &Client) -> bool {
        self.rate.as_ref().is_none_or(|rate| rate.admits(&client.release_bucket))
    }

    /// Counts a request that the rate limit has refused.
    pub(crate) fn count_limited(&self, client: &Client) {
        client.limited.add(1);
        self.limited.inc();
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // Each change is complete, even if a thread panicked.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
impl Default for Clients {
    fn default() -> Clients {
        Clients::new(0, IntCounter::new("limited", "-").expect("a valid name"))
    }
}

impl Table {
    fn forget_unused(&mut self) {
        self.programs.retain(|_, known| {
            known.retain(is_used);
            !known.is_empty()
        });
        self.client_count = self.programs.values().map(Vec::len).sum();
        self.kept_count = self.client_count;
    }
}

/// Whether a connection, a call or a lease refers to it.
fn is_used(client: &Arc<Client>) -> bool {
    Arc::strong_count(client) > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(number: u32) -> Origin {
        Origin { address: Some(IpAddr::from(number.to_be_bytes())), user: None }
    }

    #[test]
    fn any_number_of_clients_needs_bounded_memory_and_used_ones_stay() {
        let clients = Clients::default();
        let used = clients.find(origin(0), b"app");
        for number in 1..100_000 {
            clients.find(origin(number), b"curl");
        }
        assert!(clients.all().len() <= CLIENTS_MAX);
        assert!(Arc::ptr_eq(&used, &clients.find(origin(0), b"app")));
    }

    #[test]
    fn new_names_do_not_evade_the_limit_and_other_users_have_their_own() {
        let clients = Clients { rate: Rate::new(1), ..Clients::default() };
        // Their connections keep them, however slowly this test runs.
        let all: Vec<_> = (0..1000).map(|n| clients.find(origin(1), format!("app/{n}").as_bytes())).collect();
        assert_eq!((clients.all().len(), &*all[999].program), (PROGRAMS_MAX + 1, OTHER_PROGRAMS));
        let ann = clients.find(Origin { user: Some("ann".into()), ..origin(1) }, b"app/999");
        assert_eq!(ann.program, "app/999");
    }

    #[test]
    fn unused_programs_make_room_for_new_ones() {
        let clients = Clients::default();
        for number in 0..1000 {
            let name = format!("app/{number}");
            assert_eq!(clients.find(origin(1), name.as_bytes()).program, name);
        }
        let listed_count = clients.all().len();
        assert_eq!(clients.table().client_count, listed_count);
    }
}
