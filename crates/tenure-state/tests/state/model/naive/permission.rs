//! Who may do what in the model. Each rule looks at whole keys and ranges, without merged permissions.

use std::collections::BTreeSet;

use bytes::Bytes;
use tenure_state::command::{
    Access, Alarm, AlarmAction, Command, DeleteRange, Entry, LeaseDetails, LeaseTerms, MemberChange, Op, Put,
    PutLease, Txn, Write,
};
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::Model;
use super::caches::prefix_of;
use super::leases::claim_of;

/// What `ann` may do. `root` may do everything, and there are no other users.
pub type Permissions = Vec<(KeyRange, Access)>;

impl Model {
    pub(super) fn authorize(&self, entry: &Entry) -> Result<(), Refusal> {
        let (Some(permissions), Command::Write(write)) = (&self.permissions, &entry.command) else {
            return Ok(());
        };
        match entry.user.as_deref() {
            Some("root") => Ok(()),
            Some("ann") if self.may(permissions, write) => Ok(()),
            Some(_) => Err(Refusal::PermissionDenied),
            None => match write {
                Write::Compact { .. }
                | Write::Exit(_)
                | Write::Member(MemberChange::Publish { .. })
                | Write::Alarm { action: AlarmAction::Activate, .. }
                | Write::Alarm { alarm: Alarm::DiskFull | Alarm::Quota, .. } => Ok(()),
                _ => Err(Refusal::UserEmpty),
            },
        }
    }

    fn may(&self, permissions: &Permissions, write: &Write) -> bool {
        let may_write = |key: &Bytes| covers(permissions, Access::writes, &KeyRange::One(key.clone()));
        let may_write_keys =
            |id: &LeaseId| self.may_use(permissions, *id) && self.lease_keys(*id).iter().all(may_write);
        let may_end = |id: &LeaseId| {
            let is_in_tree = |lease: &&LeaseId| self.above(**lease).iter().any(|above| above.terms.id == *id);
            self.leases.keys().filter(is_in_tree).all(may_write_keys)
        };
        let may_grant = |terms: &LeaseTerms| {
            let parent = self.leases.get(&terms.parent);
            let resource = &terms.details().resource;
            let below = |last: &str| Bytes::from([resource, last.as_bytes()].concat());
            let queue = KeyRange::Span { start: below("/"), end: below("0") };
            parent.is_none_or(|parent| parent.terms.details().user == "ann")
                && may_cache(permissions, terms)
                && (resource.is_empty() || covers(permissions, Access::writes, &queue))
        };
        match write {
            Write::Put(put) => self.may_put(permissions, put),
            Write::DeleteRange(delete) => may_delete(permissions, delete),
            Write::Txn(txn) | Write::Enqueue(txn) => self.may_txn(permissions, txn),
            Write::Grant(terms) => may_grant(terms),
            Write::GrantAll(leases) => leases
                .iter()
                .all(|lease| may_grant(&lease.terms) && lease.keys.iter().all(|(key, _)| may_write(key))),
            Write::Renew(renewal) => renewal.ids.iter().all(|id| may_write_keys(&self.resolve(*id))),
            Write::Revoke { id } => may_end(id),
            Write::RevokeAll { ids, .. } | Write::Release { ids, .. } => ids.iter().all(may_end),
            Write::Exit(_) => true,
            Write::Break(claim) => may_write(&claim_of(claim.lease, &claim.resource)),
            Write::AllowCaches { prefix, .. } => {
                covers(permissions, Access::writes, &KeyRange::prefix(prefix.clone()))
            }
            Write::Compact { .. } | Write::Alarm { .. } | Write::Member(_) | Write::Auth(_) => false,
        }
    }

    fn may_use(&self, permissions: &Permissions, id: LeaseId) -> bool {
        self.leases.get(&id).is_none_or(|row| may_cache(permissions, &row.terms))
    }

    fn may_put(&self, permissions: &Permissions, put: &Put) -> bool {
        let range = KeyRange::One(put.key.clone());
        let lease = match put.lease {
            PutLease::Set(id) => id,
            PutLease::Keep => LeaseId::NONE,
        };
        let mut written: BTreeSet<Bytes> = BTreeSet::from([put.key.clone()]);
        if !lease.is_none() {
            written.extend(self.lease_keys(lease));
        }
        written.into_iter().all(|key| covers(permissions, Access::writes, &KeyRange::One(key)))
            && self.may_use(permissions, lease)
            && (!put.prev || covers(permissions, Access::reads, &range))
    }

    fn may_txn(&self, permissions: &Permissions, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| covers(permissions, Access::reads, &compare.range))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                Op::Range(read) => covers(permissions, Access::reads, &read.range),
                Op::Put(put) => self.may_put(permissions, put),
                Op::DeleteRange(delete) => may_delete(permissions, delete),
                Op::Txn(nested) => self.may_txn(permissions, nested),
            })
    }
}

fn may_cache(permissions: &Permissions, terms: &LeaseTerms) -> bool {
    prefix_of(terms).is_none_or(|prefix| {
        covers(permissions, Access::reads, &KeyRange::prefix(Bytes::copy_from_slice(prefix)))
    })
}

fn may_delete(permissions: &Permissions, delete: &DeleteRange) -> bool {
    covers(permissions, Access::writes, &delete.range)
        && (!delete.prev || covers(permissions, Access::reads, &delete.range))
}

/// The first key of a range that is not covered is its start, or follows the end of a permission. So it is enough to look at these.
fn covers(permissions: &Permissions, allows: fn(Access) -> bool, range: &KeyRange) -> bool {
    let is_covered = |key: &Bytes| {
        permissions.iter().any(|(permitted, access)| allows(*access) && permitted.contains(key))
    };
    let mut suspects = permissions.iter().filter_map(|(permitted, _)| match permitted {
        KeyRange::One(key) => Some(Bytes::from([key, &[0][..]].concat())),
        KeyRange::Span { end, .. } => Some(end.clone()),
        KeyRange::From(_) => None,
    });
    is_covered(range.start()) && suspects.all(|key| !range.contains(&key) || is_covered(&key))
}

/// The terms with the user of the entry.
pub(super) fn owned(terms: &LeaseTerms, entry: &Entry) -> LeaseTerms {
    let Some(user) = &entry.user else { return terms.clone() };
    terms.clone().with(LeaseDetails { user: user.to_string(), ..terms.details().clone() })
}
