//! The rows of the checkpoint, which an ordered key-value store keeps.
//!
//! ```text
//! key   = kind u8 | identifier, big-endian, so that keys have the order of the identifiers
//! value = content, little-endian | CRC32C of key and content
//! ```
//!
//! Identifiers are revisions or IDs, never the keys of users, so a key has at most 13 bytes. The kinds have the order in which a reader
//! needs them: first the owner and the format, then the applied index, then all others.

mod auth;
mod key;
mod lease;
mod parts;
mod timeline;

use std::sync::Arc;

use bytes::Bytes;
use tenure_state::applied::{
    AuthRow, AuthSettings, Change, EndedLease, LeaseRow, Meta, Receipt, Role, TimelineEvent, Token, User,
};
use tenure_state::command::{
    Alarm, BOUNDED_FORMAT, CLAIMS_FORMAT, ENQUEUE_FORMAT, EXIT_FORMAT, HISTORY_FORMAT, LEASES_FORMAT,
    RECEIPTS_FORMAT, RESERVED_FORMAT, STRICT_FORMAT, TIMELINE_FORMAT,
};
use tenure_state::ids::{COUNT_MAX, HistoryId, LeaseId, MemberId, Nanos, Revision, RevisionAt, WriteDigest};
use tenure_state::jump::Jump;
use tenure_state::members::Member;
use tenure_state::record::Record;
use thiserror::Error;

use self::auth::{put_role, put_token, put_user};
pub use self::key::{KeyBytes, RowKey};
use self::lease::{put_cache_prefix, put_ended, put_lease};
use self::parts::{Content, put_i64, put_text, put_u32, put_u64};
use self::timeline::{put_event, put_timeline_head};
use crate::disk::checksum::crc32c;
use crate::disk::wal::Origin;
use crate::membership::Membership;

/// The version of the row format. To name newer versions in errors, all versions must keep the key, the first four bytes and the checksum
/// of the row that contains the version.
///
/// | format | rows |
/// |---|---|
/// | 1 | all but those below |
/// | 2 | ended leases, and leases with details; written since [`LEASES_FORMAT`] is in use |
/// | 3 | users, roles and tokens; written since there were users or roles |
/// | 4 | a pending jump in the header; written from a restore until the revision has jumped |
/// | 5 | reserved leases, and users who revoked leases; written since [`RESERVED_FORMAT`] is in use |
/// | 6 | the quota's alarm in the header; written since [`BOUNDED_FORMAT`] is in use, because older versions would apply later entries without its limits |
/// | 7 | new details of leases, releases, archived leases, and the prefixes of caches in the header; written since [`STRICT_FORMAT`] is in use |
/// | 8 | receipts; written since [`RECEIPTS_FORMAT`] is in use |
/// | 9 | the history ID in the header, and fewer ended leases if they are large; written since [`HISTORY_FORMAT`] is in use |
/// | 10 | events, the timeline in the header, and more archived leases; written since [`TIMELINE_FORMAT`] is in use |
/// | 11 | the end of the wait for new locks in the header; written during this wait, and since [`ENQUEUE_FORMAT`] is in use |
/// | 12 | the same rows; written since [`CLAIMS_FORMAT`] is in use, because older versions would apply later entries differently |
/// | 13 | release hashes, and leases whose process has exited; written since [`EXIT_FORMAT`] is in use |
pub const FORMAT: u32 = 13;
/// The format of rows that every version can read.
pub const OLDEST_FORMAT: u32 = 1;
const LEASES_ROWS: u32 = 2;
const AUTH_ROWS: u32 = 3;
const JUMP_ROWS: u32 = 4;
const RESERVED_ROWS: u32 = 5;
const BOUNDED_ROWS: u32 = 6;
const STRICT_ROWS: u32 = 7;
const RECEIPTS_ROWS: u32 = 8;
const HISTORY_ROWS: u32 = 9;
const TIMELINE_ROWS: u32 = 10;
const LOCK_WAIT_ROWS: u32 = 11;
const CLAIMS_ROWS: u32 = 12;
const EXIT_ROWS: u32 = 13;

/// A decoded and checked row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    Format {
        format: u32,
        origin: Origin,
    },
    Head(Head),
    Membership(Membership),
    Record(Record),
    Lease(LeaseRow),
    Member(Member),
    /// The member was removed.
    MemberGone(MemberId),
    /// The rows came from a snapshot of another member, and the log on disk may still be the old one.
    Installed,
    LeaseEnded(EndedLease),
    User(User),
    Role(Role),
    Token(Token),
    Archived(EndedLease),
    Receipt(Receipt),
    Event(Arc<TimelineEvent>),
}

impl Row {
    pub fn key(&self) -> RowKey {
        match self {
            Row::Format { .. } => RowKey::Format,
            Row::Head(_) => RowKey::Head,
            Row::Membership(_) => RowKey::Membership,
            Row::Record(record) => RowKey::Record(record.at),
            Row::Lease(row) => RowKey::Lease(row.terms.id),
            Row::Member(member) => RowKey::Member(member.id),
            Row::MemberGone(id) => RowKey::Member(*id),
            Row::Installed => RowKey::Installed,
            Row::LeaseEnded(lease) => RowKey::of_ended(lease),
            Row::User(user) => RowKey::User(user.id),
            Row::Role(role) => RowKey::Role(role.id),
            Row::Token(token) => RowKey::Token(token.id()),
            Row::Archived(lease) => RowKey::Archived(lease.number),
            Row::Receipt(receipt) => RowKey::of_receipt(receipt),
            Row::Event(event) => RowKey::Event(event.number),
        }
    }
}

/// The applied index and the number of the rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    pub meta: Meta,
    /// The term of the entry at the applied index.
    pub term: u64,
    /// The number of all rows, including this one. Shows if rows are missing.
    pub row_count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RowError {
    #[error("the key is invalid")]
    Key,
    #[error("the checksum of the row does not match")]
    Checksum,
    #[error("the content of the row does not match its key")]
    Content,
    #[error("the rows have format {found}, but this version of Tenure supports formats up to {FORMAT}")]
    NewerFormat { found: u32 },
}

/// No entry makes this many changes.
const SUB_MAX: u32 = 1 << 31;

/// In the header row, these follow a number, like the kind of an alarm follows its member.
const HEAD_FORMAT: u8 = 5;
const HEAD_LED_SINCE: u8 = 6;
/// These follow the auth revision.
const HEAD_AUTH_OFF: u8 = 7;
const HEAD_AUTH_ON: u8 = 8;
/// Follows 1 if the pending jump compacts, or else 0. It comes before the alarms.
const HEAD_JUMP: u8 = 9;
/// Follows the number of the prefixes of caches, and precedes them. It comes first.
const HEAD_CACHES: u8 = 11;
/// Follows the history ID. It comes after the format.
const HEAD_HISTORY: u8 = 12;
/// Follows the end of the wait for new locks. It comes after the jump, and before the alarms.
const HEAD_LOCK_WAIT: u8 = 13;

/// The first byte in the row of a member.
const MEMBER_GONE: u8 = 0;
const MEMBER_VOTES: u8 = 1;
const MEMBER_LEARNS: u8 = 2;

/// The value of the row for a change. `None` if the row must be deleted.
pub fn encode_change(change: &Change) -> Option<Vec<u8>> {
    let key = RowKey::of(change).encode();
    let mut out = Vec::new();
    match change {
        Change::RecordGone(_)
        | Change::LeaseGone(_)
        | Change::EndedGone(_)
        | Change::ArchivedGone(_)
        | Change::EventGone(_)
        | Change::Auth(AuthRow::UserGone(_) | AuthRow::RoleGone(_) | AuthRow::TokenGone(_)) => return None,
        Change::Record(record) => {
            out.reserve_exact(32 + record.key.len() + record.value.len() + 4);
            put_i64(&mut out, record.create.0);
            put_i64(&mut out, record.version);
            put_i64(&mut out, record.lease.0);
            put_u32(&mut out, record.key.len().try_into().expect("a key is bounded by the largest request"));
            out.extend_from_slice(&record.key);
            out.extend_from_slice(record.value.inline());
        }
        Change::Lease(row) => put_lease(&mut out, row),
        Change::LeaseEnded(lease) | Change::Archived(lease) => put_ended(&mut out, lease),
        Change::Event(event) => put_event(&mut out, event),
        Change::Member(member) => {
            out.push(if member.is_learner { MEMBER_LEARNS } else { MEMBER_VOTES });
            put_text(&mut out, &member.name);
            for urls in [&member.peer_urls, &member.client_urls] {
                put_u32(&mut out, urls.len().try_into().expect("the URLs of a member came in one entry"));
                urls.iter().for_each(|url| put_text(&mut out, url));
            }
        }
        Change::MemberGone(_) => out.push(MEMBER_GONE),
        Change::Auth(AuthRow::User(user)) => put_user(&mut out, user),
        Change::Auth(AuthRow::Role(role)) => put_role(&mut out, role),
        Change::Auth(AuthRow::Token(token)) => put_token(&mut out, token),
        Change::Receipt(Receipt { number, digest }) => {
            put_u64(&mut out, *number);
            out.extend_from_slice(&digest.0);
        }
    }
    Some(seal(&key, out))
}

/// The format of the rows of a state.
pub fn format_of(meta: &Meta) -> u32 {
    match meta.format {
        EXIT_FORMAT.. => EXIT_ROWS,
        CLAIMS_FORMAT => CLAIMS_ROWS,
        _ if meta.locks_wait_until.is_some() => LOCK_WAIT_ROWS,
        ENQUEUE_FORMAT => LOCK_WAIT_ROWS,
        TIMELINE_FORMAT => TIMELINE_ROWS,
        HISTORY_FORMAT => HISTORY_ROWS,
        RECEIPTS_FORMAT => RECEIPTS_ROWS,
        STRICT_FORMAT => STRICT_ROWS,
        BOUNDED_FORMAT => BOUNDED_ROWS,
        RESERVED_FORMAT => RESERVED_ROWS,
        _ if meta.pending_jump.is_some() => JUMP_ROWS,
        _ if meta.auth.is_used() => AUTH_ROWS,
        LEASES_FORMAT.. => LEASES_ROWS,
        _ => OLDEST_FORMAT,
    }
}

pub fn encode_format(origin: Origin, format: u32) -> Vec<u8> {
    let mut out = Vec::new();
    put_u32(&mut out, format);
    put_u64(&mut out, origin.cluster);
    put_u64(&mut out, origin.member);
    seal(&RowKey::Format.encode(), out)
}

pub fn encode_head(head: &Head) -> Vec<u8> {
    let Head { meta, term, row_count } = head;
    let mut out = Vec::new();
    put_u64(&mut out, *row_count);
    put_u64(&mut out, *term);
    put_u64(&mut out, meta.applied);
    put_u64(&mut out, meta.clock.0);
    put_i64(&mut out, meta.revision.0);
    put_i64(&mut out, meta.compacted.0);
    put_i64(&mut out, meta.scrubbed.main.0);
    put_u32(&mut out, meta.scrubbed.sub);
    if !meta.cache_prefixes.is_empty() {
        put_u64(&mut out, meta.cache_prefixes.len() as u64);
        out.push(HEAD_CACHES);
        meta.cache_prefixes.iter().for_each(|prefix| put_cache_prefix(&mut out, prefix));
    }
    if let Some(Jump { compact }) = meta.pending_jump {
        put_u64(&mut out, compact.into());
        out.push(HEAD_JUMP);
    }
    if let Some(until) = meta.locks_wait_until {
        put_u64(&mut out, until.0);
        out.push(HEAD_LOCK_WAIT);
    }
    for (member, alarm) in &meta.alarms {
        put_u64(&mut out, member.0);
        out.push(match alarm {
            Alarm::NoSpace => 1,
            Alarm::Corrupt => 2,
            Alarm::DiskFull => 3,
            Alarm::Diverged => 4,
            Alarm::Quota => 10,
        });
    }
    if meta.format > 0 {
        put_u64(&mut out, meta.format.into());
        out.push(HEAD_FORMAT);
        put_u64(&mut out, meta.led_since.0);
        out.push(HEAD_LED_SINCE);
    }
    if meta.format >= TIMELINE_FORMAT {
        put_timeline_head(&mut out, *meta.timeline);
    }
    if let Some(id) = meta.history_id {
        put_u64(&mut out, id.0);
        out.push(HEAD_HISTORY);
    }
    if meta.auth.is_used() {
        put_u64(&mut out, meta.auth.revision);
        out.push(if meta.auth.enabled { HEAD_AUTH_ON } else { HEAD_AUTH_OFF });
    }
    seal(&RowKey::Head.encode(), out)
}

pub fn encode_membership(membership: &Membership) -> Vec<u8> {
    let Membership { voters, learners, voters_outgoing, learners_next, auto_leave } = membership;
    let mut out = vec![u8::from(*auto_leave)];
    for list in [voters, learners, voters_outgoing, learners_next] {
        put_u32(&mut out, list.len().try_into().expect("a cluster has a handful of members"));
        for member in list {
            put_u64(&mut out, *member);
        }
    }
    seal(&RowKey::Membership.encode(), out)
}

/// The value of [`Row::Installed`]. It is written with the rows of a snapshot, and deleted with the next commit.
pub fn encode_installed() -> Vec<u8> {
    seal(&RowKey::Installed.encode(), Vec::new())
}

/// Decodes and checks a row.
pub fn decode(key: &[u8], value: &[u8]) -> Result<Row, RowError> {
    let row_key = RowKey::decode(key)?;
    let mut content = Content(unseal(key, value).ok_or(RowError::Checksum)?);
    if row_key == RowKey::Format
        && let Some(found) = Content(content.0).u32().filter(|format| *format > FORMAT)
    {
        return Err(RowError::NewerFormat { found });
    }
    let row = content.row(row_key).ok_or(RowError::Content)?;
    if content.0.is_empty() { Ok(row) } else { Err(RowError::Content) }
}

fn seal(key: &[u8], mut content: Vec<u8>) -> Vec<u8> {
    let crc = crc32c(&[key, &content]);
    content.extend_from_slice(&crc.to_le_bytes());
    content
}

fn unseal<'a>(key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let (content, crc) = value.split_last_chunk::<4>()?;
    (crc32c(&[key, content]) == u32::from_le_bytes(*crc)).then_some(content)
}

impl Content<'_> {
    fn row(&mut self, key: RowKey) -> Option<Row> {
        Some(match key {
            RowKey::Format => Row::Format {
                format: self.u32()?,
                origin: Origin { cluster: self.u64()?, member: self.u64()? },
            },
            RowKey::Head => Row::Head(self.head()?),
            RowKey::Membership => Row::Membership(self.membership()?),
            RowKey::Installed => Row::Installed,
            RowKey::Record(at) => {
                let is_possible = at.main.0.unsigned_abs() <= COUNT_MAX && at.sub <= SUB_MAX;
                if !is_possible {
                    return None;
                }
                let create = Revision(self.signed_count()?);
                let version = self.signed_count()?;
                let lease = LeaseId(self.i64()?);
                let key_len = self.u32()? as usize;
                let key = Bytes::copy_from_slice(self.take(key_len)?);
                let value = Bytes::copy_from_slice(self.take(self.0.len())?).into();
                Row::Record(Record { key, value, create, at, version, lease })
            }
            RowKey::Lease(id) => Row::Lease(self.lease(id)?),
            RowKey::LeaseEnded(_) => {
                let lease = self.ended()?;
                if RowKey::of_ended(&lease) != key {
                    return None;
                }
                Row::LeaseEnded(lease)
            }
            RowKey::Member(id) => match self.take(1)? {
                [MEMBER_GONE] => Row::MemberGone(id),
                [kind @ (MEMBER_VOTES | MEMBER_LEARNS)] => Row::Member(Member {
                    id,
                    is_learner: *kind == MEMBER_LEARNS,
                    name: self.text()?,
                    peer_urls: self.texts()?,
                    client_urls: self.texts()?,
                }),
                _ => return None,
            },
            RowKey::Archived(number) => Row::Archived(self.ended().filter(|lease| lease.number == number)?),
            RowKey::Event(number) => Row::Event(self.event(number)?.into()),
            RowKey::User(id) => Row::User(self.user(id)?),
            RowKey::Role(id) => Row::Role(self.role(id)?),
            RowKey::Token(id) => Row::Token(self.token().filter(|token| token.id() == id)?),
            RowKey::Receipt(_) => {
                let receipt = Receipt { number: self.count()?, digest: WriteDigest(self.number()?) };
                (RowKey::of_receipt(&receipt) == key).then_some(Row::Receipt(receipt))?
            }
        })
    }

    fn head(&mut self) -> Option<Head> {
        let row_count = self.u64()?;
        let term = self.count()?;
        let mut meta = Meta {
            applied: self.count()?,
            clock: Nanos(self.u64()?),
            revision: Revision(self.signed_count()?),
            compacted: Revision(self.signed_count()?),
            scrubbed: RevisionAt { main: Revision(self.signed_count()?), sub: self.u32()? },
            alarms: Vec::new(),
            format: 0,
            led_since: Nanos::ZERO,
            auth: AuthSettings::default(),
            pending_jump: None,
            locks_wait_until: None,
            history_id: None,
            cache_prefixes: Arc::default(),
            timeline: Box::default(),
        };
        if self.0.get(size_of::<u64>()) == Some(&HEAD_CACHES) {
            let (count, _) = (self.u64().filter(|count| *count > 0)?, self.take(1));
            meta.cache_prefixes = (0..count).map(|_| self.cache_prefix()).collect::<Option<_>>()?;
        }
        while !self.0.is_empty() {
            let number = self.u64()?;
            let has_no_later_part = meta.locks_wait_until.is_none() && meta.alarms.is_empty();
            let alarm = match self.take(1)? {
                [auth @ (HEAD_AUTH_OFF | HEAD_AUTH_ON)] => {
                    meta.auth = AuthSettings { enabled: *auth == HEAD_AUTH_ON, revision: number };
                    let is_last = self.0.is_empty() && meta.auth.is_used() && number <= COUNT_MAX;
                    return is_last.then_some(Head { meta, term, row_count });
                }
                [HEAD_HISTORY] if meta.format >= HISTORY_FORMAT && meta.history_id.is_none() => {
                    meta.history_id = Some(HistoryId(number));
                    continue;
                }
                // Nothing else can follow the format.
                _ if meta.format > 0 => return None,
                [HEAD_FORMAT] => {
                    meta.format = u32::try_from(number).ok().filter(|format| *format > 0)?;
                    meta.led_since = Nanos(self.u64()?);
                    if self.take(1)? != [HEAD_LED_SINCE] {
                        return None;
                    }
                    if meta.format >= TIMELINE_FORMAT {
                        *meta.timeline = self.timeline_head()?;
                    }
                    continue;
                }
                [HEAD_JUMP] if number <= 1 && meta.pending_jump.is_none() && has_no_later_part => {
                    meta.pending_jump = Some(Jump { compact: number == 1 });
                    continue;
                }
                [HEAD_LOCK_WAIT] if has_no_later_part => {
                    meta.locks_wait_until = Some(Nanos(number));
                    continue;
                }
                [1] => Alarm::NoSpace,
                [2] => Alarm::Corrupt,
                [3] => Alarm::DiskFull,
                [4] => Alarm::Diverged,
                [10] => Alarm::Quota,
                _ => return None,
            };
            meta.alarms.push((MemberId(number), alarm));
        }
        Some(Head { meta, term, row_count })
    }

    fn membership(&mut self) -> Option<Membership> {
        let auto_leave = match self.take(1)? {
            [0] => false,
            [1] => true,
            _ => return None,
        };
        Some(Membership {
            voters: self.list()?,
            learners: self.list()?,
            voters_outgoing: self.list()?,
            learners_next: self.list()?,
            auto_leave,
        })
    }
}

#[cfg(test)]
mod tests;
