//! A state of the newest format with the clock of a leader, and short ways to write to it.

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Applied, EndCause, Granted, Renewed, Reply};
use tenure_state::command::{
    Access, AuthChange, Command, Entry, LeaseDetails, LeaseStep, LeaseTerms, NewLease, Put, PutLease,
    STRICT_FORMAT, Stamp, Write,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

pub struct Store {
    pub state: State,
    /// The stamp of the next entries.
    pub now_ms: u64,
    /// The user of the next entries.
    pub user: Option<&'static str>,
}

impl Store {
    pub fn new() -> Store {
        Store::of_format(STRICT_FORMAT)
    }

    pub fn of_format(format: u32) -> Store {
        let mut store = Store { state: State::new(), now_ms: 0, user: None };
        // Entries take as many turns as possible.
        store.state.set_slice_max(1);
        store.done(Command::UseFormat { format, history_id: None });
        store
    }

    /// Users must log in, and `ann` has these permissions for prefixes. The next entries are from `root`.
    pub fn with_ann(permissions: &[(&'static str, Access)]) -> Store {
        let mut store = Store::new();
        let add_user = |name: &str| AuthChange::AddUser { name: name.into(), password: None };
        let grant_role =
            |user: &str, role: &str| AuthChange::GrantRole { user: user.into(), role: role.into() };
        let staff = AuthChange::AddRole { name: "staff".into() };
        let users = [
            add_user("root"),
            grant_role("root", "root"),
            add_user("ann"),
            staff,
            grant_role("ann", "staff"),
        ];
        let permissions = permissions.iter().map(|&(prefix, access)| AuthChange::GrantPermission {
            role: "staff".into(),
            range: KeyRange::prefix(prefix.into()),
            access,
        });
        for change in users.into_iter().chain(permissions).chain([AuthChange::Enable]) {
            store.done(Write::Auth(change));
        }
        Store { user: Some("root"), ..store }
    }

    pub fn apply(&mut self, command: impl Into<Command>) -> Applied {
        let stamp = Some(Stamp { term: 1, clock: Nanos::from_millis(self.now_ms) });
        let entry = Entry::new(self.state.applied() + 1, 1, command);
        let applied = self.state.apply_whole(&Entry { stamp, user: self.user.map(Into::into), ..entry });
        self.state.assert_invariants();
        applied
    }

    #[track_caller]
    pub fn done(&mut self, command: impl Into<Command>) -> Reply {
        self.apply(command).reply.expect("it is not refused")
    }

    #[track_caller]
    pub fn refused(&mut self, write: Write) -> Refusal {
        self.apply(write).reply.expect_err("it is refused")
    }

    pub fn try_grant(&mut self, lease: NewLease) -> Result<Granted, Refusal> {
        let Reply::GrantAll { mut results, .. } = self.apply(Write::grant_all(vec![lease])).reply? else {
            panic!("it is a grant")
        };
        results.remove(0)
    }

    #[track_caller]
    pub fn grant(&mut self, lease: NewLease) {
        self.try_grant(lease).expect("it is granted");
    }

    /// Renews these leases, and ends those that are due.
    pub fn step(&mut self, renew: &[i64]) -> Vec<Renewed> {
        let step = LeaseStep { renew: ids(renew), limit: 100, may_expire: true };
        let Reply::LeaseStep(reply) = self.done(Command::LeaseStep(step)) else { panic!("it is a step") };
        reply.renewed
    }

    /// The TTL and the deadline of a lease in milliseconds.
    pub fn times(&self, id: i64) -> Option<(u64, u64)> {
        self.state.lease(LeaseId(id)).map(|row| (row.terms.ttl.as_millis(), row.deadline.as_millis()))
    }

    /// Why the leases end that a write ends.
    pub fn causes(&mut self, write: Write) -> Vec<EndCause> {
        self.apply(write).ended.iter().map(|lease| lease.cause.clone()).collect()
    }
}

pub fn ids(ids: &[i64]) -> Vec<LeaseId> {
    ids.iter().copied().map(LeaseId).collect()
}

/// A lease for 2 s.
pub fn lease(id: i64, details: LeaseDetails) -> NewLease {
    NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(2)).with(details))
}

pub fn plain(id: i64) -> NewLease {
    lease(id, LeaseDetails::default())
}

/// Its renewal ID is the negative of its ID.
pub fn holder_only(id: i64) -> NewLease {
    lease(id, LeaseDetails { renewal_id: LeaseId(-id), ..LeaseDetails::default() })
}

pub fn claiming(id: i64, resource: &'static str) -> NewLease {
    lease(id, LeaseDetails { resource: resource.into(), ..LeaseDetails::default() })
}

pub fn below(parent: i64, lease: NewLease) -> NewLease {
    NewLease { terms: LeaseTerms { parent: LeaseId(parent), ..lease.terms }, ..lease }
}

pub fn put(key: &'static str, lease: i64) -> Put {
    Put { key: key.into(), value: Some(Bytes::new()), lease: PutLease::Set(LeaseId(lease)), prev: false }
}

pub fn release(leases: &[i64], renewal_ids: &[i64]) -> Write {
    Write::Release { ids: ids(leases), reason: "done".into(), renewal_ids: ids(renewal_ids) }
}
