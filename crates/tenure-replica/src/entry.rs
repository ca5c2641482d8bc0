//! Log entries as bytes: a fixed header, then the command.
//!
//! ```text
//! 0  format version (1 to 11)    1  kind of command
//! 2  member u64 LE               10 its life u64 LE
//! 18 number u64 LE               26 quota in bytes u64 LE
//! 34 since version 2: date in Unix milliseconds u64 LE
//! 42 since version 3: name of the user who asked, in UTF-8 behind its length as a base-128 varint
//!    since version 7: 0, or 1 and the ID of the write: its receipt count u64 LE, and its digest of 16 bytes
//!    a message of tenure.log, depending on the kind
//! ```
//!
//! The message is not a field of another one. So a nested transaction is as deep here as on the wire, and prost refuses the same
//! transactions in both places.

mod convert;
mod kind;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use prost::Message;
use tenure_proto::log;
use tenure_state::command::{
    AUTH_FORMAT, Alarm, BOUNDED_FORMAT, CLAIMS_FORMAT, Command, ENQUEUE_FORMAT, EXIT_FORMAT, Entry, Flaw,
    HISTORY_FORMAT, LEASES_FORMAT, LeaseStep, MemberChange, NewLease, RECEIPTS_FORMAT, RESERVED_FORMAT,
    STRICT_FORMAT, Stamp, TIMELINE_FORMAT, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, WriteDigest, WriteId};
use thiserror::Error;

use self::convert::malformed;
pub(crate) use self::convert::{ids_from_bytes, ids_to_bytes};
use self::kind::Kind;
use crate::formats::OLDEST;
use crate::ids::ProposalId;

/// The format versions. Each entry has the oldest one that can express it.
const PLAIN: u8 = 1;
const DATED: u8 = 2;
const NAMED: u8 = 3;
/// The same header as [`NAMED`]. It stops older versions at entries that they could decode, but would apply differently.
const RESERVING: u8 = 4;
/// The same header and purpose as [`RESERVING`], for [`BOUNDED_FORMAT`].
const BOUNDING: u8 = 5;
/// The same header and purpose as [`RESERVING`], for [`STRICT_FORMAT`].
const STRICT: u8 = 6;
const IDENTIFIED: u8 = 7;
/// The same header as [`IDENTIFIED`], for [`HISTORY_FORMAT`].
const HISTORY: u8 = 8;
/// The same header again, for [`TIMELINE_FORMAT`].
const TIMELINE: u8 = 9;
/// The same header again, for [`ENQUEUE_FORMAT`].
const ENQUEUE: u8 = 10;
/// The same header again, for [`CLAIMS_FORMAT`].
const CLAIMS: u8 = 11;
/// The same header again, for [`EXIT_FORMAT`].
const EXIT: u8 = 12;
/// Without the date and the user.
const HEADER_LEN: usize = 34;
/// The quota is the last part of the header.
const QUOTA_AT: usize = 26;

/// An entry as the log keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEntry {
    pub term: u64,
    pub index: u64,
    pub kind: EntryKind,
    pub data: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EntryKind {
    #[default]
    Command,
    /// A change of membership, in our own encoding.
    Members,
}

/// A change of one member, as Raft sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reconfig {
    AddVoter(MemberId),
    AddLearner(MemberId),
    Remove(MemberId),
}

/// A log entry before it is encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub origin: ProposalId,
    pub quota_bytes: u64,
    /// The leader's stamp. Only entries that depend on the time keep it. One that was forwarded gets it from the leader.
    pub stamp: Option<Stamp>,
    /// The wall-clock time, or 0 if it is unknown. Only some kinds of entries keep it.
    pub unix_ms: u64,
    /// The user who asked for it. See [`Entry::user`]. Never an empty name.
    pub user: Option<Arc<str>>,
    pub write_id: Option<WriteId>,
    pub command: Command,
    /// The batches of renewals that a [`LeaseStep`] answers; empty for every other command.
    pub batches: Vec<ProposalId>,
}

/// An entry that cannot be decoded. Its checksum was right, so a newer version or a bug wrote it. It is no torn write, and the
/// member must stop.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum EntryError {
    #[error("log entry of format {0}, but this version of Tenure supports formats up to {EXIT}")]
    NewerFormat(u8),
    #[error("log entry is incomplete")]
    Short,
    #[error("log entry of unknown type {0}")]
    UnknownKind(u8),
    #[error("log entry cannot be decoded: {0}")]
    Malformed(String),
}

/// The last part of errors about an entry that cannot be applied: what to do about it.
pub const REMEDY: &str = "`tenure check DIR` describes the entry. Start a version that can apply it, or save everything \
                          before it with `tenure export DIR --out FILE`, and create a new directory from that with \
                          `tenure import`";

impl From<prost::DecodeError> for EntryError {
    fn from(error: prost::DecodeError) -> EntryError {
        EntryError::Malformed(error.to_string())
    }
}

/// The values of an entry that only the leader knows.
#[derive(Clone, Copy, Debug, Default)]
pub struct FromLeader {
    pub stamp: Option<Stamp>,
    pub quota_bytes: u64,
    pub unix_ms: u64,
}

impl Proposal {
    /// A command without a waiting request, quota, stamp or user.
    pub fn new(command: impl Into<Command>) -> Proposal {
        Proposal {
            origin: ProposalId::default(),
            quota_bytes: 0,
            stamp: None,
            unix_ms: 0,
            user: None,
            write_id: None,
            command: command.into(),
            batches: Vec::new(),
        }
    }

    /// The entry that this becomes at its place in the log.
    pub fn into_entry(self, index: u64, term: u64) -> Entry {
        let Proposal { origin: _, quota_bytes, stamp, unix_ms, user, write_id, command, batches: _ } = self;
        Entry { index, term, quota_bytes, stamp, unix_ms, user, write_id, command }
    }

    /// Whether Raft must treat this as a membership change.
    pub fn kind(&self) -> EntryKind {
        match &self.command {
            Command::Write(Write::Member(change)) if change.changes_votes() => EntryKind::Members,
            _ => EntryKind::Command,
        }
    }

    /// The entry as it goes into the log.
    pub fn encode(&self) -> Bytes {
        // No leader has term 0, so all members refuse a lease entry without a stamp.
        let stamp = self.stamp.unwrap_or(Stamp { term: 0, clock: Nanos::ZERO });
        let term = stamp.term;
        let clock = stamp.clock.0;
        match &self.command {
            Command::Nothing => self.frame(Kind::Nothing, &()),
            Command::Write(write) => match write {
                Write::Put(put) => self.frame(Kind::Put, &convert::put_to_log(put)),
                Write::DeleteRange(delete) => self.frame(Kind::DeleteRange, &convert::delete_to_log(delete)),
                Write::Txn(txn) if txn.compares_lease() => {
                    self.frame(Kind::Txn, &log::Txn { term, clock, ..convert::txn_to_log(txn) })
                }
                Write::Txn(txn) => self.frame(Kind::Txn, &convert::txn_to_log(txn)),
                Write::Enqueue(txn) => {
                    self.frame(Kind::Enqueue, &log::Txn { term, clock, ..convert::txn_to_log(txn) })
                }
                Write::Compact { revision, physical: _ } => {
                    self.frame(Kind::Compact, &log::Compact { revision: revision.0 })
                }
                Write::Grant(terms) => self.frame(Kind::Grant, &convert::grant_to_log(terms, stamp)),
                Write::GrantAll(leases) => self.frame(Kind::GrantAll, &convert::grants_to_log(leases, stamp)),
                Write::Renew(renewal) => self.frame(Kind::Renew, &convert::renewal_to_log(renewal, stamp)),
                Write::Revoke { id } => self.frame(Kind::Revoke, &log::Revoke { id: id.0 }),
                Write::RevokeAll { ids, reason } => {
                    self.frame(Kind::RevokeAll, &convert::revoke_to_log(ids, reason, &[], stamp))
                }
                Write::Release { ids, reason, renewal_ids } => {
                    self.frame(Kind::Release, &convert::revoke_to_log(ids, reason, renewal_ids, stamp))
                }
                Write::Exit(exit) => self.frame(Kind::Exit, &convert::exit_to_log(exit, stamp)),
                Write::Break(claim) => self.frame(Kind::Break, &convert::break_to_log(claim, stamp)),
                Write::AllowCaches { prefix, is_allowed } => self.frame(
                    Kind::AllowCaches,
                    &log::AllowCaches { prefix: prefix.clone(), is_allowed: *is_allowed },
                ),
                Write::Alarm { action, member, alarm } => {
                    self.frame(Kind::Alarm, &convert::alarm_to_log(*action, *member, *alarm))
                }
                Write::Member(change) => self.frame(Kind::Member, &convert::member_to_log(change)),
                Write::Auth(change) => self.frame(Kind::Auth, &convert::auth_to_log(change, stamp)),
            },
            Command::Invalid(Some(txn)) => self.frame(Kind::Txn, &convert::txn_to_log(txn)),
            // It has no key.
            Command::Invalid(None) => self.frame(Kind::Put, &log::Put::default()),
            Command::Scrub { limit } => self.frame(Kind::Scrub, &log::Scrub { limit: *limit }),
            Command::LeaseStep(LeaseStep { renew, limit, may_expire }) => {
                let batches = self.batches.iter().map(convert::batch_to_log).collect();
                let renew = ids_to_bytes(renew);
                let step = log::LeaseStep { term, clock, renew, limit: *limit, last: *may_expire, batches };
                self.frame(Kind::LeaseStep, &step)
            }
            Command::TakeOver { grace } => {
                self.frame(Kind::TakeOver, &log::TakeOver { term, grace: grace.0 })
            }
            Command::Leadership(report) => self.frame(Kind::Leadership, &convert::leadership_to_log(*report)),
            Command::Jump { forced } => self.frame(Kind::Jump, forced),
            Command::WaitForHolders => self.frame(Kind::WaitForHolders, &()),
            Command::UseFormat { format, history_id } => {
                self.frame(Kind::UseFormat, &convert::format_to_log(*format, *history_id))
            }
        }
    }

    /// The format of entries that the command needs, whatever its user.
    fn format(&self) -> u32 {
        match &self.command {
            Command::Write(write) if self.write_id.is_some() => {
                format_of_write(write, None).max(RECEIPTS_FORMAT)
            }
            Command::Write(write) => format_of_write(write, None),
            Command::UseFormat { format, .. } => *format,
            Command::Leadership(_) => TIMELINE_FORMAT,
            _ => OLDEST,
        }
    }

    fn frame(&self, kind: Kind, command: &impl Message) -> Bytes {
        let date = if kind.is_dated() { self.unix_ms } else { 0 };
        let user = self.user.as_deref().unwrap_or_default();
        let version = match self.format() {
            EXIT_FORMAT.. => EXIT,
            CLAIMS_FORMAT => CLAIMS,
            ENQUEUE_FORMAT => ENQUEUE,
            TIMELINE_FORMAT => TIMELINE,
            HISTORY_FORMAT => HISTORY,
            RECEIPTS_FORMAT => IDENTIFIED,
            STRICT_FORMAT => STRICT,
            BOUNDED_FORMAT => BOUNDING,
            RESERVED_FORMAT => RESERVING,
            _ if !user.is_empty() => NAMED,
            _ if date > 0 => DATED.max(kind.version()),
            _ => kind.version(),
        };
        let id_len = self.write_id.map_or(0, |id| size_of_val(&id));
        let mut bytes = Vec::with_capacity(HEADER_LEN + 10 + id_len + user.len() + command.encoded_len());
        bytes.push(version);
        bytes.push(kind as u8);
        bytes.extend_from_slice(&self.origin.member.0.to_le_bytes());
        bytes.extend_from_slice(&self.origin.life.to_le_bytes());
        bytes.extend_from_slice(&self.origin.number.to_le_bytes());
        bytes.extend_from_slice(&self.quota_bytes.to_le_bytes());
        if version >= DATED {
            bytes.extend_from_slice(&date.to_le_bytes());
        }
        if version >= NAMED {
            prost::encoding::encode_varint(user.len() as u64, &mut bytes);
            bytes.extend_from_slice(user.as_bytes());
        }
        if version >= IDENTIFIED {
            bytes.push(self.write_id.is_some().into());
        }
        if let Some(WriteId { receipt_count, digest }) = self.write_id {
            bytes.extend_from_slice(&receipt_count.to_le_bytes());
            bytes.extend_from_slice(&digest.0);
        }
        command.encode(&mut bytes).expect("a vector grows as needed");
        bytes.into()
    }

    /// Reads an entry. Keys and values share its bytes. An empty entry is Raft's own of a new term.
    pub fn decode(mut data: Bytes) -> Result<Proposal, EntryError> {
        if data.is_empty() {
            return Ok(Proposal::new(Command::Nothing));
        }
        let format = data.get_u8();
        let date_len = match format {
            PLAIN => 0,
            DATED..=EXIT => 8,
            _ => return Err(EntryError::NewerFormat(format)),
        };
        if data.len() < HEADER_LEN - 1 + date_len {
            return Err(EntryError::Short);
        }
        let byte = data.get_u8();
        let kind = Kind::ALL.get(usize::from(byte)).ok_or(EntryError::UnknownKind(byte))?;
        let origin = ProposalId {
            member: MemberId(data.get_u64_le()),
            life: data.get_u64_le(),
            number: data.get_u64_le(),
        };
        let quota_bytes = data.get_u64_le();
        let date = if format >= DATED { data.get_u64_le() } else { 0 };
        let user = if format >= NAMED { take_user(&mut data)? } else { None };
        let write_id = if format >= IDENTIFIED { take_write_id(&mut data)? } else { None };
        let unix_ms = if kind.is_dated() { date } else { 0 };
        let mut stamp = None;
        let mut batches = Vec::new();
        let command = match kind {
            Kind::Nothing => Command::Nothing,
            Kind::Put => checked(convert::put_from_log(log::Put::decode(data)?).validate().map(Write::Put)),
            Kind::DeleteRange => {
                Write::DeleteRange(convert::delete_from_log(log::DeleteRange::decode(data)?)).into()
            }
            Kind::Txn => {
                let logged = log::Txn::decode(data)?;
                let stamped = Stamp { term: logged.term, clock: Nanos(logged.clock) };
                let txn = convert::txn_from_log(logged)?;
                stamp = (format >= STRICT && txn.compares_lease()).then_some(stamped);
                txn.into_command()
            }
            Kind::Enqueue => {
                let logged = log::Txn::decode(data)?;
                stamp = Some(Stamp { term: logged.term, clock: Nanos(logged.clock) });
                checked(convert::txn_from_log(logged)?.validate(usize::MAX).map(Write::Enqueue))
            }
            Kind::Compact => Write::compact(Revision(log::Compact::decode(data)?.revision)).into(),
            Kind::Scrub => Command::Scrub { limit: log::Scrub::decode(data)?.limit },
            Kind::Grant => {
                let (terms, stamped) = convert::grant_from_log(log::Grant::decode(data)?);
                stamp = Some(stamped);
                checked(terms.validate().map(Write::Grant))
            }
            Kind::GrantAll => {
                let (leases, stamped) = convert::grants_from_log(log::GrantAll::decode(data)?);
                stamp = Some(stamped);
                checked(
                    leases.into_iter().map(NewLease::validate).collect::<Result<_, _>>().map(Write::GrantAll),
                )
            }
            Kind::Renew => {
                let (renewal, stamped) = convert::renewal_from_log(log::Renew::decode(data)?);
                stamp = Some(stamped);
                checked(renewal.validate().map(Write::Renew))
            }
            Kind::Revoke => Write::Revoke { id: LeaseId(log::Revoke::decode(data)?.id) }.into(),
            Kind::RevokeAll | Kind::Release => {
                let (write, stamped) =
                    convert::revoke_from_log(log::RevokeAll::decode(data)?, *kind == Kind::Release);
                stamp = Some(stamped);
                write.into()
            }
            Kind::Exit => {
                let (exit, stamped) = convert::exit_from_log(log::Exit::decode(data)?)?;
                stamp = Some(stamped);
                Write::Exit(exit).into()
            }
            Kind::Break => {
                let (claim, stamped) = convert::break_from_log(log::Break::decode(data)?);
                stamp = Some(stamped);
                Write::Break(claim).into()
            }
            Kind::AllowCaches => {
                let log::AllowCaches { prefix, is_allowed } = log::AllowCaches::decode(data)?;
                Write::AllowCaches { prefix, is_allowed }.into()
            }
            Kind::LeaseStep => {
                let step = log::LeaseStep::decode(data)?;
                let log::LeaseStep { term, clock, renew, limit, last, batches: answered } = step;
                stamp = Some(Stamp { term, clock: Nanos(clock) });
                batches = answered.into_iter().map(convert::batch_from_log).collect();
                Command::LeaseStep(LeaseStep { renew: ids_from_bytes(renew)?, limit, may_expire: last })
            }
            Kind::TakeOver => {
                let log::TakeOver { term, grace } = log::TakeOver::decode(data)?;
                stamp = Some(Stamp { term, clock: Nanos::ZERO });
                Command::TakeOver { grace: Nanos(grace) }
            }
            Kind::Alarm => convert::alarm_from_log(&log::Alarm::decode(data)?)?.into(),
            Kind::Member => Write::Member(convert::member_from_log(log::Member::decode(data)?)?).into(),
            Kind::UseFormat => convert::format_from_log(log::UseFormat::decode(data)?),
            Kind::Leadership => convert::leadership_from_log(log::Leadership::decode(data)?),
            Kind::Jump => Command::Jump { forced: bool::decode(data)? },
            Kind::WaitForHolders => Command::WaitForHolders,
            Kind::Auth => {
                let (change, stamped) = convert::auth_from_log(log::Auth::decode(data)?)?;
                stamp = Some(stamped);
                Write::Auth(change).into()
            }
        };
        // An invalid entry does not advance the lease clock.
        let (stamp, unix_ms) =
            if matches!(command, Command::Invalid(_)) { (None, 0) } else { (stamp, unix_ms) };
        Ok(Proposal { origin, quota_bytes, stamp, unix_ms, user, write_id, command, batches })
    }
}

fn checked(write: Result<Write, Flaw>) -> Command {
    write.map_or(Command::Invalid(None), Command::Write)
}

/// The kind of an encoded entry, for people.
pub fn kind_name(data: &Bytes) -> String {
    Kind::of(data).map_or_else(|| "unknown".to_owned(), |kind| format!("{kind:?}"))
}

/// Takes the name of the user from the end of a header.
fn take_user(data: &mut Bytes) -> Result<Option<Arc<str>>, EntryError> {
    let len = usize::try_from(prost::encoding::decode_varint(data)?).unwrap_or(usize::MAX);
    if len > data.len() {
        return Err(EntryError::Short);
    }
    let name = data.split_to(len);
    let name = std::str::from_utf8(&name).map_err(|_| malformed("the name of the user is not UTF-8"))?;
    Ok((!name.is_empty()).then(|| name.into()))
}

fn take_write_id(data: &mut Bytes) -> Result<Option<WriteId>, EntryError> {
    match data.try_get_u8() {
        Ok(0) => Ok(None),
        Ok(1) if data.len() >= size_of::<WriteId>() => {
            let receipt_count = data.get_u64_le();
            Ok(Some(WriteId { receipt_count, digest: WriteDigest(data.get_u128().to_be_bytes()) }))
        }
        Ok(1) | Err(_) => Err(EntryError::Short),
        Ok(_) => Err(malformed("the ID of the write is invalid")),
    }
}

/// The membership change that Raft must make for a command, if it affects voters or learners.
pub(crate) fn change_of_command(command: &Command) -> Option<Reconfig> {
    let Command::Write(Write::Member(change)) = command else { return None };
    match change {
        MemberChange::Add { id, is_learner: false, .. } | MemberChange::Promote { id } => {
            Some(Reconfig::AddVoter(*id))
        }
        MemberChange::Add { id, is_learner: true, .. } => Some(Reconfig::AddLearner(*id)),
        MemberChange::Remove { id } => Some(Reconfig::Remove(*id)),
        MemberChange::Update { .. } | MemberChange::Publish { .. } => None,
    }
}

/// The same for an encoded entry. Also `None` if it cannot be decoded.
pub(crate) fn change_of(data: &Bytes) -> Option<Reconfig> {
    // The header shows the kind, so most entries need not be decoded.
    if Kind::of(data) != Some(Kind::Member) {
        return None;
    }
    change_of_command(&Proposal::decode(data.clone()).ok()?.command)
}

/// The member that publishes its client URLs with this entry.
pub(crate) fn publishes(data: &Bytes) -> Option<MemberId> {
    match Proposal::decode(data.clone()).ok()?.command {
        Command::Write(Write::Member(MemberChange::Publish { id, client_urls, .. }))
            if !client_urls.is_empty() =>
        {
            Some(id)
        }
        _ => None,
    }
}

/// Whether an entry can add rows to the checkpoint without limit. Deletions and expiry cannot, because they are limited by what exists.
/// Membership changes cannot either, because there are few members.
pub(crate) fn adds(data: &Bytes) -> bool {
    matches!(
        Kind::of(data),
        Some(Kind::Put | Kind::Txn | Kind::Enqueue | Kind::Grant | Kind::GrantAll | Kind::Auth)
    )
}

/// The format of entries since which members can apply this write of this user.
pub(crate) fn format_of_write(write: &Write, user: Option<&Arc<str>>) -> u32 {
    match write {
        Write::Exit(_) => EXIT_FORMAT,
        Write::GrantAll(leases)
            if leases.iter().any(|lease| lease.terms.details().release_hash.is_some()) =>
        {
            EXIT_FORMAT
        }
        Write::Enqueue(_) => ENQUEUE_FORMAT,
        Write::GrantAll(leases) if leases.iter().any(|lease| lease.terms.details().needs_strict_format()) => {
            STRICT_FORMAT
        }
        Write::Txn(txn) if txn.compares_lease() => STRICT_FORMAT,
        Write::Release { .. } | Write::Break(_) | Write::AllowCaches { .. } => STRICT_FORMAT,
        Write::GrantAll(leases) if leases.iter().any(|lease| lease.terms.details().reserved) => {
            RESERVED_FORMAT
        }
        Write::Alarm { alarm: Alarm::Quota, .. } => BOUNDED_FORMAT,
        _ if user.is_some() => AUTH_FORMAT,
        Write::Auth(_) => AUTH_FORMAT,
        Write::GrantAll(_) | Write::Renew(_) | Write::RevokeAll { .. } => LEASES_FORMAT,
        _ => OLDEST,
    }
}

/// The same for an encoded entry.
pub fn format_of(data: &Bytes) -> u32 {
    match data.first() {
        Some(&EXIT) => EXIT_FORMAT,
        Some(&CLAIMS) => CLAIMS_FORMAT,
        Some(&ENQUEUE) => ENQUEUE_FORMAT,
        Some(&TIMELINE) => TIMELINE_FORMAT,
        Some(&HISTORY) => HISTORY_FORMAT,
        Some(&IDENTIFIED) => RECEIPTS_FORMAT,
        Some(&STRICT) => STRICT_FORMAT,
        Some(&BOUNDING) => BOUNDED_FORMAT,
        Some(&RESERVING) => RESERVED_FORMAT,
        Some(&NAMED) => AUTH_FORMAT,
        _ => Kind::of(data).map_or(OLDEST, Kind::format),
    }
}

/// Checks an entry that another member wants the leader to propose. Only a [`Write`] is allowed. Returns the ID of the proposal.
pub(crate) fn forwarded(data: &Bytes) -> Result<ProposalId, EntryError> {
    let Proposal { origin, command, .. } = Proposal::decode(data.clone())?;
    match command {
        // It could stop members that run an older version.
        Command::Invalid(_) => Err(malformed("the write is invalid")),
        Command::Write(_) => Ok(origin),
        Command::Nothing
        | Command::Scrub { .. }
        | Command::LeaseStep(_)
        | Command::TakeOver { .. }
        | Command::UseFormat { .. }
        | Command::Leadership(_)
        | Command::WaitForHolders
        | Command::Jump { .. } => Err(malformed("only a leader may propose this")),
    }
}

/// Adds the values that only the leader knows to an entry that [`forwarded`] has checked.
pub(crate) fn adopt(data: &Bytes, leader: FromLeader) -> Bytes {
    let FromLeader { stamp, quota_bytes, unix_ms } = leader;
    if (Kind::of(data).is_some_and(Kind::needs_leader) || format_of(data) >= STRICT_FORMAT)
        && let Ok(proposal) = Proposal::decode(data.clone())
    {
        return Proposal { stamp, quota_bytes, unix_ms, ..proposal }.encode();
    }
    let mut header = data[..QUOTA_AT].to_vec();
    header.extend_from_slice(&quota_bytes.to_le_bytes());
    let mut rest = &data[HEADER_LEN..];
    if unix_ms > 0 && Kind::of(data).is_some_and(Kind::is_dated) {
        if header[0] >= DATED {
            rest = &rest[size_of_val(&unix_ms)..];
        }
        header[0] = header[0].max(DATED);
        header.extend_from_slice(&unix_ms.to_le_bytes());
    }
    [&header, rest].concat().into()
}

#[cfg(test)]
mod tests;
