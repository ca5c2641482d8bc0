//! Merges the changed rows of many turns, so that the storage can write them to the checkpoint in one transaction. A row that changes a
//! thousand times between two such commits is written once.

mod leases;

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::applied::{Change, EndedLease, LeaseRow, Meta};
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{MemberId, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;

use self::leases::MergedLeases;
use crate::disk::row::{self, Head, KeyBytes, RowKey};
use crate::disk::wal::Origin;
use crate::effect::Checkpoint;
use crate::membership::Membership;

/// Changes to commit in one transaction. Only the last change of each row is kept.
#[derive(Default)]
pub struct MergedCheckpoint {
    head: Option<(Meta, u64, Membership)>,
    records: BTreeMap<RevisionAt, Option<Arc<Record>>>,
    leases: MergedLeases,
    members: BTreeMap<MemberId, Option<Member>>,
    /// Ended leases, by their slots in the ring of rows. `None` deletes a row.
    ended: BTreeMap<u32, Option<Arc<EndedLease>>>,
    /// The kinds of rows that come after the ended leases.
    others: BTreeMap<RowKey, Change>,
    bytes: u64,
}

impl MergedCheckpoint {
    pub fn add(&mut self, checkpoint: Checkpoint) {
        let Checkpoint { meta, term, membership, changes } = checkpoint;
        self.head = Some((meta, term, membership));
        changes.into_iter().for_each(|change| self.change(change));
    }

    pub fn is_empty(&self) -> bool {
        self.head.is_none()
    }

    /// The applied index of the last checkpoint, or 0 if this is empty.
    pub fn applied(&self) -> u64 {
        self.head.as_ref().map_or(0, |(meta, ..)| meta.applied)
    }

    /// The approximate number of changed rows.
    pub fn row_count(&self) -> usize {
        self.records.len() + self.leases.len() + self.members.len() + self.ended.len() + self.others.len()
    }

    /// The approximate size in memory and on disk.
    pub fn bytes(&self) -> u64 {
        self.bytes + self.leases.bytes()
    }

    /// The part of this size that belongs to leases.
    pub fn lease_bytes(&self) -> u64 {
        self.leases.bytes()
    }

    /// The rows to write in one transaction, and the keys of rows to delete. The row of [`MergedCheckpoint::head`] comes after them.
    pub fn rows(&self, origin: Origin) -> impl Iterator<Item = (KeyBytes, Option<Vec<u8>>)> {
        let about = self.head.iter().flat_map(move |(meta, _, membership)| {
            [
                (RowKey::Format, Some(row::encode_format(origin, row::format_of(meta)))),
                (RowKey::Membership, Some(row::encode_membership(membership))),
                // If the other rows came from a snapshot, the log now starts after it.
                (RowKey::Installed, None),
            ]
        });
        let changes = self.changes().map(|change| (RowKey::of(&change), row::encode_change(&change)));
        changes.chain(about).map(|(key, value)| (key.encode(), value))
    }

    /// The row that describes the others. `row_count` is the number of all rows, including this one.
    ///
    /// # Panics
    ///
    /// If this is empty.
    pub fn head(&self, row_count: u64) -> Vec<u8> {
        let (meta, term, _) = self.head.as_ref().expect("a checkpoint was added");
        row::encode_head(&Head { meta: meta.clone(), term: *term, row_count })
    }

    /// In the order of the keys of rows.
    fn changes(&self) -> impl Iterator<Item = Change> {
        let records = self.records.iter().map(|(at, record)| match record {
            Some(record) => Change::Record(Arc::clone(record)),
            None => Change::RecordGone(*at),
        });
        let members = self.members.iter().map(|(id, member)| match member {
            Some(member) => Change::Member(member.clone()),
            None => Change::MemberGone(*id),
        });
        let ended = self.ended.iter().map(|(place, lease)| match lease {
            Some(lease) => Change::LeaseEnded(Arc::clone(lease)),
            None => Change::EndedGone(u64::from(*place)),
        });
        records.chain(self.leases.changes()).chain(members).chain(ended).chain(self.others.values().cloned())
    }

    fn change(&mut self, change: Change) {
        let of_record = |before: Option<Option<Arc<Record>>>| match before {
            Some(Some(record)) => record_weight(&record),
            Some(None) => ROW_BYTES,
            None => 0,
        };
        let of_member = |before: Option<Option<Member>>| before.map_or(0, |_| ROW_BYTES);
        let of_ended = |before: Option<Option<Arc<EndedLease>>>| {
            before.map_or(0, |before| before.as_deref().map_or(ROW_BYTES, ended_weight))
        };
        let weight = weight(&change);
        let replaced = match change {
            // These count their own weight.
            Change::Lease(row) => return self.leases.change(row),
            Change::LeaseGone(id) => return self.leases.gone(id),
            Change::Record(record) => of_record(self.records.insert(record.at, Some(record))),
            Change::RecordGone(at) => of_record(self.records.insert(at, None)),
            Change::LeaseEnded(lease) => {
                of_ended(self.ended.insert(RowKey::ended_place(lease.number), Some(lease)))
            }
            Change::EndedGone(number) => of_ended(self.ended.insert(RowKey::ended_place(number), None)),
            Change::Member(member) => of_member(self.members.insert(member.id, Some(member))),
            Change::MemberGone(id) => of_member(self.members.insert(id, None)),
            Change::Auth(_)
            | Change::Archived(_)
            | Change::ArchivedGone(_)
            | Change::Event(_)
            | Change::EventGone(_)
            | Change::Receipt(_) => {
                self.others.insert(RowKey::of(&change), change).as_ref().map_or(0, self::weight)
            }
        };
        self.bytes += weight;
        self.bytes -= replaced;
    }
}

impl Checkpoint {
    /// The approximate size in memory and on disk. The main loop needs it, so of very many changes, only a sample is weighed.
    pub fn bytes(&self) -> u64 {
        let step = 1 + self.changes.len() / WEIGHED_MAX;
        self.changes.iter().step_by(step).map(weight).sum::<u64>() * step as u64
    }
}

/// The most changes that [`Checkpoint::bytes`] looks at.
const WEIGHED_MAX: usize = 50_000;

/// The weight of a row without its keys and values.
const ROW_BYTES: u64 = 64;

fn weight(change: &Change) -> u64 {
    match change {
        Change::Record(record) => record_weight(record),
        Change::Lease(row) => lease_weight(row),
        Change::LeaseEnded(lease) | Change::Archived(lease) => ended_weight(lease),
        Change::RecordGone(_)
        | Change::LeaseGone(_)
        | Change::EndedGone(_)
        | Change::ArchivedGone(_)
        | Change::EventGone(_)
        | Change::Receipt(_) => ROW_BYTES,
        Change::Event(event) => event.bytes(),
        // Members are few and rarely change, so their exact weight does not matter.
        Change::Member(_) | Change::MemberGone(_) => ROW_BYTES,
        Change::Auth(row) => row.bytes(),
    }
}

fn lease_weight(row: &LeaseRow) -> u64 {
    ROW_BYTES + terms_weight(&row.terms)
}

fn terms_weight(terms: &LeaseTerms) -> u64 {
    let LeaseTerms { id: _, ttl: _, parent: _, details } = terms;
    details.as_deref().map_or(0, |details| ROW_BYTES + details.text_bytes() as u64)
}

fn ended_weight(lease: &EndedLease) -> u64 {
    let names: usize = lease.keys.iter().map(|key| key.key.len()).sum();
    2 * ROW_BYTES + terms_weight(&lease.terms) + names as u64
}

fn record_weight(record: &Record) -> u64 {
    ROW_BYTES + (record.key.len() + record.value.len()) as u64
}
