//! The keys of rows.

use std::fmt;

use tenure_state::applied::{AuthRow, Change, EndedLease, Receipt, Role, User};
use tenure_state::ids::{LeaseId, MemberId, Revision, RevisionAt};
use tenure_state::receipts::RECEIPTS_MAX;

use super::RowError;

/// Identifies a row. Has the same order as the encoded keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RowKey {
    Format,
    Head,
    Membership,
    Record(RevisionAt),
    Lease(LeaseId),
    Member(MemberId),
    Installed,
    /// The slot of an ended lease. The slots form a ring, so a later lease overwrites it.
    LeaseEnded(u32),
    User(u64),
    Role(u64),
    Token(u64),
    /// With the number of the ended lease.
    Archived(u64),
    /// The slot of a receipt. The slots form a ring, so a later receipt overwrites it.
    Receipt(u64),
    /// With the number of the event in the timeline.
    Event(u64),
}

/// For reports of damage.
impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RowKey::Format => f.write_str("the format"),
            RowKey::Head => f.write_str("the header row"),
            RowKey::Membership => f.write_str("the list of members"),
            RowKey::Record(at) => write!(f, "change {} of revision {}", at.sub, at.main.0),
            RowKey::Lease(id) => write!(f, "lease {id}"),
            RowKey::Member(id) => write!(f, "member {id}"),
            RowKey::Installed => f.write_str("the mark of an installed snapshot"),
            RowKey::LeaseEnded(place) => write!(f, "ended lease {place}"),
            RowKey::User(id) => write!(f, "user {id}"),
            RowKey::Role(id) => write!(f, "role {id}"),
            RowKey::Token(_) => f.write_str("a token"),
            RowKey::Archived(number) => write!(f, "archived lease {number}"),
            RowKey::Receipt(place) => write!(f, "receipt {place}"),
            RowKey::Event(number) => write!(f, "event {number}"),
        }
    }
}

/// The encoded key. It is short, so it needs no allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyBytes {
    bytes: [u8; 13],
    len: usize,
}

impl std::ops::Deref for KeyBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

const KIND_FORMAT: u8 = 0;
const KIND_HEAD: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;
const KIND_RECORD: u8 = 3;
const KIND_LEASE: u8 = 4;
const KIND_MEMBER: u8 = 5;
const KIND_INSTALLED: u8 = 6;
const KIND_LEASE_ENDED: u8 = 7;
const KIND_USER: u8 = 8;
const KIND_ROLE: u8 = 9;
const KIND_TOKEN: u8 = 10;
const KIND_ARCHIVED: u8 = 11;
const KIND_RECEIPT: u8 = 12;
const KIND_EVENT: u8 = 13;

impl RowKey {
    pub(crate) fn of_ended(lease: &EndedLease) -> RowKey {
        RowKey::LeaseEnded(RowKey::ended_place(lease.number))
    }

    /// There are as many places as leases are kept at most, so a row has to be deleted only for the limit in bytes.
    pub(crate) fn ended_place(number: u64) -> u32 {
        (number % tenure_state::KEPT_MAX as u64) as u32
    }

    pub(crate) fn of_receipt(receipt: &Receipt) -> RowKey {
        RowKey::Receipt(receipt.number % RECEIPTS_MAX)
    }

    pub(crate) fn of_auth(row: &AuthRow) -> RowKey {
        match row {
            AuthRow::User(User { id, .. }) | AuthRow::UserGone(id) => RowKey::User(*id),
            AuthRow::Role(Role { id, .. }) | AuthRow::RoleGone(id) => RowKey::Role(*id),
            AuthRow::Token(token) => RowKey::Token(token.id()),
            AuthRow::TokenGone(id) => RowKey::Token(*id),
        }
    }

    pub fn of(change: &Change) -> RowKey {
        match change {
            Change::Record(record) => RowKey::Record(record.at),
            Change::RecordGone(at) => RowKey::Record(*at),
            Change::Lease(row) => RowKey::Lease(row.terms.id),
            Change::LeaseGone(id) => RowKey::Lease(*id),
            Change::LeaseEnded(lease) => RowKey::of_ended(lease),
            Change::EndedGone(number) => RowKey::LeaseEnded(RowKey::ended_place(*number)),
            Change::Member(member) => RowKey::Member(member.id),
            Change::MemberGone(id) => RowKey::Member(*id),
            Change::Auth(row) => RowKey::of_auth(row),
            Change::Archived(lease) => RowKey::Archived(lease.number),
            Change::ArchivedGone(number) => RowKey::Archived(*number),
            Change::Receipt(receipt) => RowKey::of_receipt(receipt),
            Change::Event(event) => RowKey::Event(event.number),
            Change::EventGone(number) => RowKey::Event(*number),
        }
    }

    pub fn encode(self) -> KeyBytes {
        let mut key = KeyBytes { bytes: [0; 13], len: 0 };
        let mut put = |part: &[u8]| {
            key.bytes[key.len..key.len + part.len()].copy_from_slice(part);
            key.len += part.len();
        };
        match self {
            RowKey::Format => put(&[KIND_FORMAT]),
            RowKey::Head => put(&[KIND_HEAD]),
            RowKey::Membership => put(&[KIND_MEMBERSHIP]),
            RowKey::Record(at) => {
                put(&[KIND_RECORD]);
                put(&sortable(at.main.0));
                put(&at.sub.to_be_bytes());
            }
            RowKey::Lease(id) => {
                put(&[KIND_LEASE]);
                put(&sortable(id.0));
            }
            RowKey::Member(id) => {
                put(&[KIND_MEMBER]);
                put(&id.0.to_be_bytes());
            }
            RowKey::Installed => put(&[KIND_INSTALLED]),
            RowKey::LeaseEnded(place) => {
                put(&[KIND_LEASE_ENDED]);
                put(&place.to_be_bytes());
            }
            RowKey::User(id) => {
                put(&[KIND_USER]);
                put(&id.to_be_bytes());
            }
            RowKey::Role(id) => {
                put(&[KIND_ROLE]);
                put(&id.to_be_bytes());
            }
            RowKey::Token(id) => {
                put(&[KIND_TOKEN]);
                put(&id.to_be_bytes());
            }
            RowKey::Receipt(place) => {
                put(&[KIND_RECEIPT]);
                put(&place.to_be_bytes());
            }
            RowKey::Event(number) => {
                put(&[KIND_EVENT]);
                put(&number.to_be_bytes());
            }
            RowKey::Archived(number) => {
                put(&[KIND_ARCHIVED]);
                put(&number.to_be_bytes());
            }
        }
        key
    }

    pub fn decode(key: &[u8]) -> Result<RowKey, RowError> {
        let (kind, rest) = key.split_first().ok_or(RowError::Key)?;
        let number = || u64::from_be_bytes(rest.try_into().expect("eight bytes were matched"));
        Ok(match (*kind, rest.len()) {
            (KIND_FORMAT, 0) => RowKey::Format,
            (KIND_HEAD, 0) => RowKey::Head,
            (KIND_MEMBERSHIP, 0) => RowKey::Membership,
            (KIND_INSTALLED, 0) => RowKey::Installed,
            (KIND_RECORD, 12) => RowKey::Record(RevisionAt {
                main: Revision(unsortable(&rest[..8])),
                sub: u32::from_be_bytes(rest[8..].try_into().expect("twelve bytes were matched")),
            }),
            (KIND_LEASE, 8) => RowKey::Lease(LeaseId(unsortable(rest))),
            (KIND_MEMBER, 8) => RowKey::Member(MemberId(number())),
            (KIND_USER, 8) => RowKey::User(number()),
            (KIND_ROLE, 8) => RowKey::Role(number()),
            (KIND_TOKEN, 8) => RowKey::Token(number()),
            (KIND_ARCHIVED, 8) => RowKey::Archived(number()),
            (KIND_RECEIPT, 8) => RowKey::Receipt(number()),
            (KIND_EVENT, 8) => RowKey::Event(number()),
            (KIND_LEASE_ENDED, 4) => {
                RowKey::LeaseEnded(u32::from_be_bytes(rest.try_into().expect("four bytes were matched")))
            }
            _ => return Err(RowError::Key),
        })
    }
}

/// Big-endian with an inverted sign bit. So the bytes have the order of the numbers, with negative ones first.
fn sortable(number: i64) -> [u8; 8] {
    (number.cast_unsigned() ^ (1 << 63)).to_be_bytes()
}

fn unsortable(bytes: &[u8]) -> i64 {
    let bytes = bytes.try_into().expect("the caller sliced eight bytes");
    (u64::from_be_bytes(bytes) ^ (1 << 63)).cast_signed()
}
