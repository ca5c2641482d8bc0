//! The lines of an export, with their conversions in both directions. This file checks each line by itself. [`crate::import`] checks
//! that they fit together.
//!
//! The conversions name every field, so a new field of a key, lease, user or role does not compile until exports have it. Unknown fields
//! are refused: without its misspelled `lease`, a key would never expire.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tenure_state::applied::{AuthSettings, LeaseRow, Role, User};
use tenure_state::caches::{CachePrefix, PREFIX_BYTES_MAX, is_valid_prefix};
use tenure_state::command::{Access, LeaseDetails, LeaseTerms};
use tenure_state::ids::{COUNT_MAX, LeaseId, Nanos, Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;

/// The longest time that a server grants.
const TIME_MS_MAX: u64 = 9_000_000_000_000;
/// A hundred years. The lease clock of an import starts at the greatest age, and must have room for the longest TTL.
const AGE_MS_MAX: u64 = 100 * 365 * 86_400_000;

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Line {
    /// The first line. Older versions write neither this nor [`Line::End`].
    Cluster(ClusterLine),
    Key(KeyLine),
    Lease(LeaseLine),
    User(UserLine),
    Role(RoleLine),
    /// A prefix that allows strict caches. Their leases are not exported.
    Caches(CachesLine),
    /// Shows that the file was not cut off. It has no counts and no checksum, so that people can edit the file.
    End,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterLine {
    pub revision: i64,
    /// `None` if it was unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_enabled: Option<bool>,
    /// JSON Web Tokens from before this revision must stay invalid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub auth_revision: u64,
    /// The directory was damaged, so lines may be missing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub damaged: bool,
}

impl ClusterLine {
    pub fn of(revision: Revision, auth: Option<AuthSettings>, damaged: bool) -> ClusterLine {
        let (auth_enabled, auth_revision) =
            auth.map_or((None, 0), |AuthSettings { enabled, revision }| (Some(enabled), revision));
        ClusterLine { revision: revision.0, auth_enabled, auth_revision, damaged }
    }

    pub fn checked(self) -> Result<ClusterLine, String> {
        count("revision", self.revision)?;
        at_most("auth_revision", self.auth_revision, COUNT_MAX / 2)?;
        Ok(self)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyLine {
    key: String,
    value: String,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

impl KeyLine {
    pub fn of(record: &Record) -> KeyLine {
        let Record { key, value, create, at, version, lease } = record;
        KeyLine {
            key: BASE64.encode(key),
            value: BASE64.encode(value.inline()),
            create_revision: create.0,
            mod_revision: at.main.0,
            version: *version,
            lease: (!lease.is_none()).then(|| lease.to_string()),
        }
    }

    /// The caller sets the position within the revision.
    pub fn into_record(self) -> Result<Record, String> {
        let KeyLine { key, value, create_revision, mod_revision, version, lease } = self;
        if create_revision > mod_revision {
            return Err("create_revision is above mod_revision".to_owned());
        }
        if version > 1 && create_revision == mod_revision {
            return Err("version must be 1 if create_revision equals mod_revision".to_owned());
        }
        Ok(Record {
            key: bytes("key", &not_empty("key", key)?)?,
            value: bytes("value", &value)?.into(),
            create: Revision(count("create_revision", create_revision)?),
            at: RevisionAt { main: Revision(count("mod_revision", mod_revision)?), sub: 0 },
            version: count("version", version)?,
            lease: lease.map_or(Ok(LeaseId::NONE), |id| lease_id("lease", &id))?,
        })
    }
}

/// Its times are relative to the export, because the lease clock means nothing outside its cluster.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaseLine {
    id: String,
    ttl_ms: u64,
    remaining_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    holder: String,
    #[serde(default, skip_serializing_if = "is_default")]
    user: String,
    #[serde(default, skip_serializing_if = "is_default")]
    resource: String,
    /// The exact resource, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_base64: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    grace_ms: u64,
    /// How long it keeps its keys after `remaining_ms`, if that differs from its grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    grace_remaining_ms: Option<u64>,
    /// How long it has been in its grace period.
    #[serde(default, skip_serializing_if = "is_default")]
    late_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    lifetime_ms: u64,
    /// The time since the grant. Older versions do not write it.
    age_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    forget: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    reserved: bool,
    /// Of a holder-only lease. Whoever knows it can renew the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    renewal_id: Option<String>,
}

/// A lease that is not in a tree yet. Its times count from its grant.
pub(crate) struct Lease {
    pub terms: LeaseTerms,
    /// The time of the export.
    pub age: Nanos,
    /// The base time, as in [`LeaseRow`].
    pub base: Nanos,
    pub deadline: Nanos,
}

impl LeaseLine {
    /// `remaining` is how long the holder can rely on the lease, which may depend on the leases above it.
    pub fn of(row: &LeaseRow, remaining: Nanos, clock: Nanos) -> LeaseLine {
        let LeaseRow { terms, deadline, base, granted_at, depth: _ } = row;
        let LeaseTerms { id, ttl, parent, details: _ } = terms;
        // Like the ended leases, a broken claim is only history. Without its release hash, a lease lasts for its TTL.
        let LeaseDetails {
            holder,
            user,
            resource,
            grace,
            lifetime,
            forget,
            reserved,
            renewal_id,
            cache_prefix: _,
            release_hash: _,
            broken: _,
        } = terms.details();
        let remaining_ms = remaining.as_millis();
        let grace_ms = grace.as_millis();
        let grace_remaining_ms = deadline.saturating_sub(clock).as_millis().saturating_sub(remaining_ms);
        LeaseLine {
            id: id.to_string(),
            ttl_ms: ttl.as_millis(),
            remaining_ms,
            parent: (!parent.is_none()).then(|| parent.to_string()),
            holder: holder.clone(),
            user: user.clone(),
            resource: String::from_utf8_lossy(resource).into_owned(),
            resource_base64: str::from_utf8(resource).is_err().then(|| BASE64.encode(resource)),
            grace_ms,
            grace_remaining_ms: Some(grace_remaining_ms).filter(|ms| grace_ms > 0 && *ms != grace_ms),
            late_ms: if grace_ms > 0 { clock.saturating_sub(*base).as_millis() } else { 0 },
            lifetime_ms: lifetime.as_millis(),
            age_ms: Some(clock.saturating_sub(*granted_at).as_millis()),
            forget: *forget,
            reserved: *reserved,
            renewal_id: (!renewal_id.is_none()).then(|| renewal_id.to_string()),
        }
    }

    pub fn into_lease(self) -> Result<Lease, String> {
        let LeaseLine {
            id,
            ttl_ms,
            remaining_ms,
            parent,
            holder,
            user,
            resource,
            resource_base64,
            grace_ms,
            grace_remaining_ms,
            late_ms,
            lifetime_ms,
            age_ms,
            forget,
            reserved,
            renewal_id,
        } = self;
        if reserved && user.is_empty() {
            return Err("a reserved lease needs a user".to_owned());
        }
        if ttl_ms == 0 && (parent.is_none() || grace_ms > 0 || lifetime_ms > 0) {
            return Err("ttl_ms can be 0 only with a parent, and without grace_ms and lifetime_ms".to_owned());
        }
        if late_ms > 0 && remaining_ms > 0 {
            return Err("a lease with remaining_ms above 0 is not late; remove late_ms".to_owned());
        }
        let time = |field, ms| at_most(field, ms, TIME_MS_MAX).map(Nanos::from_millis);
        let details = LeaseDetails {
            holder,
            user,
            resource: resource_base64.map_or(Ok(resource.into()), |text| bytes("resource_base64", &text))?,
            grace: time("grace_ms", grace_ms)?,
            lifetime: time("lifetime_ms", lifetime_ms)?,
            forget,
            reserved,
            renewal_id: renewal_id.map_or(Ok(LeaseId::NONE), |id| lease_id("renewal_id", &id))?,
            cache_prefix: None,
            release_hash: None,
            broken: None,
        };
        let terms = LeaseTerms {
            id: lease_id("id", &id)?,
            ttl: time("ttl_ms", ttl_ms)?,
            parent: parent.map_or(Ok(LeaseId::NONE), |id| lease_id("parent", &id))?,
            details: None,
        };
        let since_renewal_ms = ttl_ms.saturating_sub(remaining_ms).min(AGE_MS_MAX);
        let age = Nanos::from_millis(at_most("age_ms", age_ms.unwrap_or(since_renewal_ms), AGE_MS_MAX)?);
        let usable = age + Nanos::from_millis(remaining_ms.min(TIME_MS_MAX));
        let grace_remaining_ms = grace_remaining_ms.filter(|_| grace_ms > 0).unwrap_or(grace_ms);
        Ok(Lease {
            terms: terms.with(details),
            age,
            base: usable.saturating_sub(Nanos::from_millis(late_ms)),
            deadline: usable + Nanos::from_millis(grace_remaining_ms.min(TIME_MS_MAX)),
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CachesLine {
    prefix: String,
}

impl CachesLine {
    pub fn of(prefix: &CachePrefix) -> CachesLine {
        CachesLine { prefix: BASE64.encode(&prefix.prefix) }
    }

    pub fn into_prefix(self) -> Result<Bytes, String> {
        let prefix = bytes("prefix", &self.prefix)?;
        if is_valid_prefix(&prefix) {
            Ok(prefix)
        } else {
            Err(format!("prefix must have 1 to {PREFIX_BYTES_MAX} bytes"))
        }
    }
}

/// Without the hash of the password, because the file may get into other hands than the data directory.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserLine {
    name: String,
    has_password: bool,
    roles: BTreeSet<String>,
}

impl UserLine {
    pub fn of(user: &User) -> UserLine {
        let User { id: _, name, password, roles } = user;
        UserLine { name: name.clone(), has_password: password.is_some(), roles: roles.clone() }
    }

    /// Returns the user, and whether it had a password. The caller sets the ID.
    pub fn into_user(self) -> Result<(User, bool), String> {
        let UserLine { name, has_password, roles } = self;
        Ok((User { id: 0, name: not_empty("name", name)?, password: None, roles }, has_password))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RoleLine {
    name: String,
    permissions: Vec<Permission>,
}

/// A permission, as in etcd's API.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Permission {
    key: String,
    #[serde(default, skip_serializing_if = "is_default")]
    range_end: String,
    #[serde(with = "AccessName")]
    access: Access,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Access", rename_all = "lowercase")]
enum AccessName {
    Read,
    Write,
    ReadWrite,
}

impl RoleLine {
    pub fn of(role: &Role) -> RoleLine {
        let Role { id: _, name, permissions } = role;
        let permissions = permissions.iter().map(|(range, access)| {
            let end: &[u8] = match range {
                KeyRange::One(_) => &[],
                KeyRange::Span { end, .. } => end,
                KeyRange::From(_) => &[0],
            };
            Permission { key: BASE64.encode(range.start()), range_end: BASE64.encode(end), access: *access }
        });
        RoleLine { name: name.clone(), permissions: permissions.collect() }
    }

    /// The caller sets the ID.
    pub fn into_role(self) -> Result<Role, String> {
        let RoleLine { name, permissions } = self;
        let mut role = Role { id: 0, name: not_empty("name", name)?, permissions: BTreeMap::new() };
        for Permission { key, range_end, access } in permissions {
            let range =
                KeyRange::new(bytes("key", &not_empty("key", key)?)?, bytes("range_end", &range_end)?);
            if range.is_empty() {
                return Err(format!("range_end is not after key in the permission for {range}"));
            }
            if role.permissions.insert(range.clone(), access).is_some() {
                return Err(format!("there are two permissions for {range}; remove one"));
            }
        }
        Ok(role)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn not_empty(field: &str, text: String) -> Result<String, String> {
    if text.is_empty() { Err(format!("{field} is empty")) } else { Ok(text) }
}

fn bytes(field: &str, text: &str) -> Result<Bytes, String> {
    let bytes = BASE64.decode(text).map_err(|error| format!("{field} is not base64: {error}"))?;
    // With spare capacity, `Bytes` would need a second allocation.
    Ok(bytes.into_boxed_slice().into())
}

/// IDs are text, because jq and JavaScript round numbers of 64 bits.
fn lease_id(field: &str, text: &str) -> Result<LeaseId, String> {
    match u64::from_str_radix(text, 16) {
        Ok(id @ 1..) if text.len() == 16 => Ok(LeaseId(id.cast_signed())),
        _ => Err(format!("{field} is not a lease ID, which has 16 hexadecimal digits and is not 0")),
    }
}

/// A revision or a version, with room to count on.
fn count(field: &str, number: i64) -> Result<i64, String> {
    if number < 1 {
        return Err(format!("{field} is {number}; the minimum is 1"));
    }
    at_most(field, number.cast_unsigned(), COUNT_MAX / 2).map(u64::cast_signed)
}

fn at_most(field: &str, number: u64, max: u64) -> Result<u64, String> {
    if number <= max { Ok(number) } else { Err(format!("{field} is {number}; the maximum is {max}")) }
}
