//! The buckets `auth`, `authUsers` and `authRoles`. Both servers hash passwords with bcrypt, so the hashes are copied.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use prost::Message;
use tenure_proto::authpb::{self, permission::Type};
use tenure_state::applied::{AuthSettings, Role, User};
use tenure_state::auth::{Auth, ROOT};
use tenure_state::command::{Access, PasswordHash};
use tenure_state::ids::COUNT_MAX;
use tenure_state::key::KeyRange;

use super::bolt::{Database, Writer};
use super::bucket;
use crate::backup::error::BackupError;

/// One byte.
const ENABLED: &str = "authEnabled";
/// A big-endian u64. JSON Web Tokens contain it.
const REVISION: &str = "authRevision";

pub(super) struct Rows {
    pub settings: AuthSettings,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

/// `authpb.User`, but with any bytes as the names of roles. etcd before 3.7 does not check that they are UTF-8.
#[derive(Message)]
struct StoredUser {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    password: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    options: Option<authpb::UserAddOptions>,
}

/// What Tenure cannot represent is left out, so a user may lose a permission, but never gains one.
pub(super) fn read(database: &Database<'_>, warnings: &mut Vec<String>) -> Result<Rows, BackupError> {
    let invalid = |offset, what| database.input().damaged(offset, format!("{what} is invalid"));
    // Our users and roles have the auth revision that created them as their ID. etcd does not store it.
    let mut last_id = AuthSettings::default().revision;
    let mut roles = BTreeMap::new();
    database.for_each_optional(bucket::ROLES, |row| {
        let stored = authpb::Role::decode(row.value).ok().filter(|role| row.key == role.name);
        let stored = stored.ok_or_else(|| invalid(row.offset, "a role"))?;
        let Some(name) = name_of("role", &stored.name, warnings) else { return Ok(()) };
        last_id += 1;
        let permissions = permissions(&name, stored.key_permission, warnings);
        roles.insert(name.clone(), Role { id: last_id, name, permissions });
        Ok(())
    })?;
    let mut users = Vec::new();
    database.for_each_optional(bucket::USERS, |row| {
        let stored = StoredUser::decode(row.value).ok().filter(|user| row.key == user.name);
        // etcd sorts the roles, and finds `root` by a binary search. In another order, that role might not count there.
        let stored =
            stored.filter(|user| user.roles.is_sorted() || !user.roles.iter().any(|role| role == ROOT));
        let StoredUser { name, password, roles: granted, options } =
            stored.ok_or_else(|| invalid(row.offset, "a user"))?;
        let Some(name) = name_of("user", &name, warnings) else { return Ok(()) };
        last_id += 1;
        let has_password = !password.is_empty() && !options.is_some_and(|options| options.no_password);
        // Copied, so that the state does not keep the page in memory.
        let password = has_password.then(|| PasswordHash(Bytes::copy_from_slice(&password)));
        let existing = granted.iter().filter_map(|role| {
            let found = str::from_utf8(role).ok().filter(|role| *role == ROOT || roles.contains_key(*role));
            if found.is_none() {
                let role = String::from_utf8_lossy(role);
                warnings.push(format!("user {name} loses the role {role}, which does not exist"));
            }
            found.map(str::to_owned)
        });
        let roles = existing.collect();
        users.push(User { id: last_id, name, password, roles });
        Ok(())
    })?;
    let mut settings = settings(database)?;
    settings.revision = settings.revision.max(last_id);
    if settings.enabled && !users.iter().any(|user| user.name == ROOT && user.is_root()) {
        warnings.push(
            "there is no user root with the role root, so `tenure auth recover` does not work until you add one"
                .to_owned(),
        );
    }
    Ok(Rows { settings, users, roles: roles.into_values().collect() })
}

fn name_of(kind: &str, name: &[u8], warnings: &mut Vec<String>) -> Option<String> {
    let text = str::from_utf8(name).ok();
    if text.is_none() {
        warnings.push(format!("{kind} {} is left out, because its name is not UTF-8", name.escape_ascii()));
    }
    text.map(str::to_owned)
}

fn settings(database: &Database<'_>) -> Result<AuthSettings, BackupError> {
    let mut settings = AuthSettings::default();
    database.for_each_optional(bucket::AUTH, |row| {
        let revision = row.value[..].try_into().map(u64::from_be_bytes);
        match (str::from_utf8(&row.key), &row.value[..], revision) {
            (Ok(ENABLED), [switch @ (0 | 1)], _) => settings.enabled = *switch == 1,
            (Ok(REVISION), _, Ok(revision @ ..COUNT_MAX)) => settings.revision = revision,
            // To ignore the row could turn authentication off.
            _ => return Err(database.input().damaged(row.offset, "a setting of authentication is invalid")),
        }
        Ok(())
    })?;
    Ok(settings)
}

fn permissions(
    role: &str,
    stored: Vec<authpb::Permission>,
    warnings: &mut Vec<String>,
) -> BTreeMap<KeyRange, Access> {
    let mut permissions = BTreeMap::new();
    for authpb::Permission { perm_type, key, range_end } in stored {
        // Old versions of etcd do not check permissions when they are granted. In its ranges, the empty key comes after all others.
        if key.is_empty() {
            warnings
                .push(format!("role {role} loses its permission with an empty key, which allows nothing"));
            continue;
        }
        let range = KeyRange::new(Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&range_end));
        let Some(kind) = Type::try_from(perm_type).ok().filter(|_| !range.is_empty()) else {
            warnings.push(format!("role {role} loses its permission for {range}, which allows nothing"));
            continue;
        };
        let access = match kind {
            Type::Read => Access::Read,
            Type::Write => Access::Write,
            Type::Readwrite => Access::ReadWrite,
        };
        // etcd can have a range twice, and then allows what either allows.
        let known = permissions.entry(range).or_insert(access);
        if *known != access {
            *known = Access::ReadWrite;
        }
    }
    permissions
}

pub(super) fn write(auth: &Auth, writer: &mut Writer<'_>) -> io::Result<()> {
    let AuthSettings { enabled, revision } = auth.settings();
    let settings =
        vec![(ENABLED.into(), vec![enabled.into()]), (REVISION.into(), revision.to_be_bytes().into())];
    writer.bucket_of(bucket::AUTH, settings)?;
    writer.bucket_of(bucket::USERS, auth.users().map(user_row).collect())?;
    writer.bucket_of(bucket::ROLES, auth.roles().map(role_row).collect())
}

fn user_row(user: &User) -> (Vec<u8>, Vec<u8>) {
    let User { id: _, name, password, roles } = user.clone();
    let stored = authpb::User {
        name: name.clone().into(),
        options: Some(authpb::UserAddOptions { no_password: password.is_none() }),
        password: password.map(|PasswordHash(hash)| hash).unwrap_or_default(),
        roles: roles.into_iter().collect(),
    };
    (name.into(), stored.encode_to_vec())
}

fn role_row(role: &Role) -> (Vec<u8>, Vec<u8>) {
    let Role { id: _, name, permissions } = role.clone();
    let permission = |(range, access): (KeyRange, Access)| {
        let (key, range_end) = range.into_pair();
        let kind = match access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
            Access::ReadWrite => Type::Readwrite,
        };
        authpb::Permission { perm_type: kind.into(), key, range_end }
    };
    let mut key_permission: Vec<_> = permissions.into_iter().map(permission).collect();
    // etcd finds them by a binary search.
    key_permission.sort_by(|a, b| a.key.cmp(&b.key));
    (name.clone().into(), authpb::Role { name: name.into(), key_permission }.encode_to_vec())
}
