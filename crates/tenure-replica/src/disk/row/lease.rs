//! The rows of leases that exist and that ended, and the prefixes of caches.

use bytes::Bytes;
use tenure_state::applied::{EndCause, EndedKey, EndedLease, LeaseRow};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{Broken, LeaseDetails, LeaseTerms};
use tenure_state::ids::{LeaseId, Nanos, ReleaseHash, Revision};

use super::parts::{Content, put_bytes, put_i64, put_text, put_u32, put_u64};

/// The flags in the details of a lease.
const FORGET: u8 = 1;
const RESERVED: u8 = 2;
/// Each of these says that its field follows the resource.
const HOLDER_ONLY: u8 = 4;
const CACHE: u8 = 8;
const BROKEN: u8 = 16;
const RELEASE_HASH: u8 = 32;
/// A flag in the cause of an end: the name of a user follows the reason.
const BY_USER: u8 = 0x80;

fn flag_if(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

pub(super) fn put_lease(out: &mut Vec<u8>, row: &LeaseRow) {
    let LeaseRow { terms, deadline, base, granted_at, depth } = row;
    let LeaseTerms { id: _, ttl, parent, details } = terms;
    for number in [ttl, deadline, base, granted_at] {
        put_u64(out, number.0);
    }
    put_i64(out, parent.0);
    put_u32(out, *depth);
    // Without details, older versions can read the row.
    if let Some(details) = details {
        put_details(out, details);
    }
}

fn put_details(out: &mut Vec<u8>, details: &LeaseDetails) {
    let LeaseDetails {
        holder,
        user,
        resource,
        grace,
        lifetime,
        forget,
        reserved,
        renewal_id,
        cache_prefix,
        release_hash,
        broken,
    } = details;
    put_u64(out, grace.0);
    put_u64(out, lifetime.0);
    out.push(
        flag_if(*forget, FORGET)
            | flag_if(*reserved, RESERVED)
            | flag_if(details.is_holder_only(), HOLDER_ONLY)
            | flag_if(cache_prefix.is_some(), CACHE)
            | flag_if(release_hash.is_some(), RELEASE_HASH)
            | flag_if(broken.is_some(), BROKEN),
    );
    put_text(out, holder);
    put_text(out, user);
    put_bytes(out, resource);
    if details.is_holder_only() {
        put_i64(out, renewal_id.0);
    }
    if let Some(prefix) = cache_prefix {
        put_bytes(out, prefix);
    }
    if let Some(hash) = release_hash {
        out.extend_from_slice(&hash.0);
    }
    if let Some(Broken { resource, token, reason, by, at }) = broken.as_deref() {
        put_bytes(out, resource);
        put_i64(out, token.0);
        put_text(out, reason);
        put_text(out, by);
        put_u64(out, at.0);
    }
}

pub(super) fn put_cache_prefix(out: &mut Vec<u8>, prefix: &CachePrefix) {
    let CachePrefix { prefix, is_allowed, changed, revoked_until } = prefix;
    put_bytes(out, prefix);
    out.push(u8::from(*is_allowed));
    put_i64(out, changed.0);
    put_u64(out, revoked_until.0);
}

pub(super) fn put_ended(out: &mut Vec<u8>, lease: &EndedLease) {
    let EndedLease {
        number,
        terms,
        granted_at,
        base,
        deadline,
        ended_at,
        unix_ms,
        revision,
        cause,
        revoked_by,
        led_since,
        key_count,
        keys,
    } = lease;
    let LeaseTerms { id, ttl, parent, details: _ } = terms;
    for number in
        [*number, ttl.0, granted_at.0, base.0, deadline.0, ended_at.0, *unix_ms, led_since.0, *key_count]
    {
        put_u64(out, number);
    }
    for number in [id.0, parent.0, revision.0] {
        put_i64(out, number);
    }
    put_details(out, terms.details());
    let (cause, reason) = match cause {
        EndCause::NotRenewed => (1, ""),
        EndCause::LifetimeOver => (2, ""),
        EndCause::Revoked { reason } => (3, &**reason),
        EndCause::ParentExpired => (4, ""),
        EndCause::ParentRevoked => (5, ""),
        EndCause::Released { reason } => (6, &**reason),
        EndCause::Exited { machine } => (7, &**machine),
    };
    out.push(cause | flag_if(revoked_by.is_some(), BY_USER));
    put_text(out, reason);
    if let Some(user) = revoked_by {
        put_text(out, user);
    }
    for EndedKey { key, token } in keys {
        put_bytes(out, key);
        put_i64(out, token.0);
    }
}

impl Content<'_> {
    pub(super) fn lease(&mut self, id: LeaseId) -> Option<LeaseRow> {
        let [ttl, deadline, base, granted_at] =
            [self.u64()?, self.u64()?, self.u64()?, self.u64()?].map(Nanos);
        let terms = LeaseTerms { parent: LeaseId(self.i64()?), ..LeaseTerms::new(id, ttl) };
        let depth = self.u32()?;
        let has_details = !self.0.is_empty();
        let terms = if has_details { terms.with(self.details()?) } else { terms };
        let is_same = terms.details.is_some() == has_details;
        is_same.then_some(LeaseRow { terms, deadline, base, granted_at, depth })
    }

    fn details(&mut self) -> Option<LeaseDetails> {
        let [grace, lifetime] = [self.u64()?, self.u64()?].map(Nanos);
        let [flags] = self.number::<1>().filter(|[flags]| {
            flags & !(FORGET | RESERVED | HOLDER_ONLY | CACHE | BROKEN | RELEASE_HASH) == 0
        })?;
        Some(LeaseDetails {
            grace,
            lifetime,
            forget: flags & FORGET != 0,
            reserved: flags & RESERVED != 0,
            holder: self.text()?,
            user: self.text()?,
            resource: Bytes::copy_from_slice(self.bytes()?),
            renewal_id: if flags & HOLDER_ONLY == 0 {
                LeaseId::NONE
            } else {
                LeaseId(self.i64().filter(|id| *id != 0)?)
            },
            cache_prefix: if flags & CACHE == 0 { None } else { Some(self.bytes()?.into()) },
            release_hash: if flags & RELEASE_HASH == 0 { None } else { Some(ReleaseHash(self.number()?)) },
            broken: if flags & BROKEN == 0 { None } else { Some(self.broken()?.into()) },
        })
    }

    fn broken(&mut self) -> Option<Broken> {
        Some(Broken {
            resource: Bytes::copy_from_slice(self.bytes()?),
            token: Revision(self.signed_count()?),
            reason: self.text()?,
            by: self.text()?,
            at: Nanos(self.u64()?),
        })
    }

    pub(super) fn cache_prefix(&mut self) -> Option<CachePrefix> {
        Some(CachePrefix {
            prefix: Bytes::copy_from_slice(self.bytes()?),
            is_allowed: self.flag()?,
            changed: Revision(self.signed_count()?),
            revoked_until: Nanos(self.u64()?),
        })
    }

    pub(super) fn ended(&mut self) -> Option<EndedLease> {
        let number = self.count()?;
        let [ttl, granted_at, base, deadline, ended_at] =
            [self.u64()?, self.u64()?, self.u64()?, self.u64()?, self.u64()?].map(Nanos);
        let [unix_ms, led_since, key_count] = [self.u64()?, self.u64()?, self.u64()?];
        let [id, parent] = [self.i64()?, self.i64()?].map(LeaseId);
        let revision = Revision(self.signed_count()?);
        let details = self.details()?;
        let [cause] = self.number()?;
        let reason = self.text()?;
        let revoked_by = if cause & BY_USER == 0 { None } else { Some(self.text()?.into()) };
        let cause = match cause & !BY_USER {
            3 => EndCause::Revoked { reason: reason.into() },
            6 => EndCause::Released { reason: reason.into() },
            7 => EndCause::Exited { machine: reason.into() },
            _ if !reason.is_empty() => return None,
            1 => EndCause::NotRenewed,
            2 => EndCause::LifetimeOver,
            4 => EndCause::ParentExpired,
            5 => EndCause::ParentRevoked,
            _ => return None,
        };
        let mut keys = Vec::new();
        while !self.0.is_empty() {
            let key = Bytes::copy_from_slice(self.bytes()?);
            keys.push(EndedKey { key, token: Revision(self.signed_count()?) });
        }
        let terms = LeaseTerms { parent, ..LeaseTerms::new(id, ttl).with(details) };
        let led_since = Nanos(led_since);
        Some(EndedLease {
            number,
            terms,
            granted_at,
            base,
            deadline,
            ended_at,
            unix_ms,
            revision,
            cause,
            revoked_by,
            led_since,
            key_count,
            keys,
        })
    }
}
