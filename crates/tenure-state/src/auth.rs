//! Users, roles and tokens, and the rules for changing them. The rules are etcd's. Which permissions a write needs is in
//! `permission.rs`.

mod spans;
mod tokens;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

pub(crate) use self::spans::End;
use self::spans::Spans;
pub use self::tokens::TOKENS_MAX;
use self::tokens::Tokens;
use crate::applied::{AuthRow, AuthSettings, Role, Token, User};
use crate::command::{Access, AuthChange, PasswordHash, TokenHash};
use crate::fingerprint::{Mix, Sum};
use crate::ids::Nanos;
use crate::key::KeyRange;
use crate::refusal::Refusal;

/// The user who can always administer the cluster, and the role that may do everything.
pub const ROOT: &str = "root";

/// What a user or a role costs in addition to its texts. See [`crate::quota`].
const ROW_OVERHEAD_BYTES: u64 = 128;

/// The size to which a role can grow, or a user with the names of their roles. Each change copies, hashes and stores the whole row. Since
/// [`BOUNDED_FORMAT`](crate::command::BOUNDED_FORMAT). Larger ones from before stay, and can shrink.
pub const ROW_BYTES_MAX: u64 = 512 << 10;

/// All users, roles and tokens.
#[derive(Default)]
pub struct Auth {
    settings: AuthSettings,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, KnownRole>,
    tokens: Tokens,
    /// What users and roles count towards the quota. Tokens expire by themselves.
    bytes: u64,
    fingerprint: Sum,
}

/// A role with the keys that it gives access to. They follow from its permissions, so they cannot differ between members.
struct KnownRole {
    role: Role,
    read: Spans,
    write: Spans,
}

impl Auth {
    pub(crate) fn new(settings: AuthSettings) -> Auth {
        Auth { settings, ..Auth::default() }
    }

    pub fn settings(&self) -> AuthSettings {
        self.settings
    }

    /// Whether users must log in.
    pub fn is_enabled(&self) -> bool {
        self.settings.enabled
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Sorted by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values()
    }

    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|known| &known.role)
    }

    /// Sorted by name.
    pub fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.values().map(|known| &known.role)
    }

    /// Whether somebody has a token.
    pub(crate) fn has_tokens(&self) -> bool {
        !self.tokens.is_empty()
    }

    pub(crate) fn token(&self, hash: &TokenHash, clock: Nanos) -> Option<&Token> {
        self.tokens.find(hash, clock)
    }

    /// Deletes tokens that have expired. Returns the changed rows.
    pub(crate) fn expire_tokens(&mut self, clock: Nanos) -> Vec<AuthRow> {
        self.tokens.expire(clock)
    }

    /// Carries out a change at this time. Returns the changed rows. Changes nothing if it refuses. No user or role grows beyond
    /// `bytes_max`.
    pub(crate) fn change(
        &mut self,
        change: &AuthChange,
        at: Nanos,
        bytes_max: u64,
    ) -> Result<Vec<AuthRow>, Refusal> {
        let rows = match change {
            // As in etcd, this does not count as a change of users and roles.
            AuthChange::Enable => {
                let root = self.users.get(ROOT).ok_or(Refusal::NoRootUser)?;
                if !root.is_root() {
                    return Err(Refusal::NoRootRole);
                }
                self.settings.enabled = true;
                return Ok(Vec::new());
            }
            AuthChange::Disable if !self.settings.enabled => return Ok(Vec::new()),
            AuthChange::Disable => {
                self.settings.enabled = false;
                Vec::new()
            }
            AuthChange::AddUser { name, password } => {
                if name.is_empty() {
                    return Err(Refusal::UserEmpty);
                }
                if self.users.contains_key(name) {
                    return Err(Refusal::UserExists);
                }
                let id = self.next_revision();
                let name = name.clone();
                let password = password.clone();
                let user = User { id, name, password, roles: BTreeSet::new() };
                Vec::from([self.save_user(user.within(bytes_max)?)])
            }
            AuthChange::DeleteUser { name } => {
                self.keep_root(name)?;
                self.keep_last_admin(name)?;
                let user = self.users.remove(name).ok_or(Refusal::UserNotFound)?;
                self.forget(&user);
                let mut rows = self.tokens.remove_all(name);
                rows.push(AuthRow::UserGone(user.id));
                rows
            }
            AuthChange::SetPassword { name, password } => {
                let mut user = self.known_user(name)?;
                // Unlike on etcd, users without a password get one. Otherwise, `root` could lock itself out.
                user.password = Some(password.clone());
                let mut rows = self.tokens.remove_all(name);
                rows.push(self.save_user(user));
                rows
            }
            AuthChange::GrantRole { user, role } => {
                let mut user = self.known_user(user)?;
                // As in etcd, the role `root` need not exist.
                if role != ROOT && !self.roles.contains_key(role) {
                    return Err(Refusal::RoleNotFound);
                }
                if !user.roles.insert(role.clone()) {
                    return Ok(Vec::new());
                }
                Vec::from([self.save_user(user.within(bytes_max)?)])
            }
            AuthChange::RevokeRole { user, role } => {
                if user == ROOT {
                    self.keep_root(role)?;
                }
                if role == ROOT {
                    self.keep_last_admin(user)?;
                }
                let mut user = self.known_user(user)?;
                if !user.roles.remove(role) {
                    return Err(Refusal::RoleNotGranted);
                }
                Vec::from([self.save_user(user)])
            }
            AuthChange::AddRole { name } => {
                if name.is_empty() {
                    return Err(Refusal::RoleEmpty);
                }
                if self.roles.contains_key(name) {
                    return Err(Refusal::RoleExists);
                }
                let id = self.next_revision();
                let name = name.clone();
                Vec::from(
                    [self.save_role(Role { id, name, permissions: BTreeMap::new() }.within(bytes_max)?)],
                )
            }
            AuthChange::DeleteRole { name } => {
                self.keep_root(name)?;
                let role = self.roles.remove(name).ok_or(Refusal::RoleNotFound)?.role;
                self.forget(&role);
                let holders: Vec<User> =
                    self.users().filter(|user| user.roles.contains(name)).cloned().collect();
                let mut rows = Vec::from([AuthRow::RoleGone(role.id)]);
                for mut user in holders {
                    user.roles.remove(name);
                    rows.push(self.save_user(user));
                }
                rows
            }
            AuthChange::GrantPermission { role, range, access } => {
                if range.is_empty() || range.start().is_empty() {
                    return Err(Refusal::InvalidAuthManagement);
                }
                let mut role = self.known_role(role)?;
                let is_new = role.permissions.insert(range.clone(), *access).is_none();
                Vec::from([self.save_role(if is_new { role.within(bytes_max)? } else { role })])
            }
            AuthChange::RevokePermission { role, range } => {
                let mut role = self.known_role(role)?;
                role.permissions.remove(range).ok_or(Refusal::PermissionNotGranted)?;
                Vec::from([self.save_role(role)])
            }
            AuthChange::Login { user, password, token, ttl } => {
                if !self.settings.enabled {
                    return Err(Refusal::AuthNotEnabled);
                }
                let known = self.user(user).and_then(|user| user.password.as_ref());
                if known != Some(password) {
                    return Err(Refusal::LoginFailed);
                }
                let mut rows = Vec::from_iter(self.tokens.make_room(user));
                let hash = *token;
                let user = user.clone();
                let deadline = at + *ttl;
                rows.push(self.tokens.save(Token { hash, user, deadline, ttl: *ttl }));
                return Ok(rows);
            }
            AuthChange::RenewToken { token } => {
                let token = self.tokens.find(token, at).ok_or(Refusal::InvalidToken)?.clone();
                let deadline = token.deadline.max(at + token.ttl);
                return Ok(Vec::from([self.tokens.save(Token { deadline, ..token })]));
            }
        };
        self.settings.revision = self.next_revision();
        Ok(rows)
    }

    fn next_revision(&self) -> u64 {
        self.settings.revision + 1
    }

    /// Without the user or the role `root`, nobody could administer the cluster any more.
    fn keep_root(&self, name: &str) -> Result<(), Refusal> {
        let is_needed = self.settings.enabled && name == ROOT;
        if is_needed { Err(Refusal::InvalidAuthManagement) } else { Ok(()) }
    }

    /// Matters only for data from etcd before 3.2, which allowed deleting the user `root`.
    fn keep_last_admin(&self, name: &str) -> Result<(), Refusal> {
        let is_last = self.settings.enabled
            && self.user(name).is_some_and(User::is_root)
            && !self.users().any(|user| user.is_root() && user.name != name);
        if is_last { Err(Refusal::InvalidAuthManagement) } else { Ok(()) }
    }

    fn known_user(&self, name: &str) -> Result<User, Refusal> {
        self.user(name).cloned().ok_or(Refusal::UserNotFound)
    }

    fn known_role(&self, name: &str) -> Result<Role, Refusal> {
        self.role(name).cloned().ok_or(Refusal::RoleNotFound)
    }

    fn save_user(&mut self, user: User) -> AuthRow {
        self.count(&user);
        if let Some(before) = self.users.insert(user.name.clone(), user.clone()) {
            self.forget(&before);
        }
        AuthRow::User(user)
    }

    fn save_role(&mut self, role: Role) -> AuthRow {
        self.count(&role);
        let spans = |allows: fn(Access) -> bool| {
            Spans::of(role.permissions.iter().filter(|(_, access)| allows(**access)).map(|(range, _)| range))
        };
        let read = spans(Access::reads);
        let write = spans(Access::writes);
        let known = KnownRole { role: role.clone(), read, write };
        if let Some(before) = self.roles.insert(role.name.clone(), known) {
            self.forget(&before.role);
        }
        AuthRow::Role(role)
    }

    fn count(&mut self, row: &impl Row) {
        self.bytes += row.bytes();
        self.fingerprint.add(hash(row));
    }

    fn forget(&mut self, row: &impl Row) {
        self.bytes -= row.bytes();
        self.fingerprint.remove(hash(row));
    }

    /// What users and roles count towards the quota.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn fingerprint(&self) -> Sum {
        let mut sum = self.fingerprint;
        sum.add(self.tokens.fingerprint.0);
        sum
    }

    /// Passes all users, roles and tokens to a hash.
    pub(crate) fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        self.users().for_each(|user| user.feed(feed));
        self.roles().for_each(|role| role.feed(feed));
        self.tokens.iter().for_each(|token| token.feed(feed));
    }

    /// Up to where a user may access all keys from `key` on, through one role. `None` if the user may not access `key`.
    pub(crate) fn reach(&self, user: &User, access: Access, key: &[u8]) -> Option<&End> {
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        roles.filter_map(|role| if access.writes() { &role.write } else { &role.read }.reach(key)).max()
    }

    /// The first key that a user may read after `key`, which the user may not read.
    pub(crate) fn readable_after(&self, user: &User, key: &[u8]) -> Option<&[u8]> {
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        roles.filter_map(|role| role.read.start_after(key)).min().map(|start| &start[..])
    }

    /// Whether the roles of a user together allow access to all keys of a range. As in etcd, an empty range needs access to its start.
    pub(crate) fn covers(&self, user: &User, access: Access, range: &KeyRange) -> bool {
        let mut end = self.reach(user, access, range.start());
        let wanted = match range {
            KeyRange::One(_) => return end.is_some(),
            KeyRange::Span { end, .. } => End::Before(end.clone()),
            KeyRange::From(_) => End::Never,
        };
        // One role may continue where another one ends.
        while let Some(End::Before(key)) = end
            && end < Some(&wanted)
        {
            end = self.reach(user, access, key);
        }
        end.is_some()
    }

    /// Loads a row of a checkpoint.
    pub(crate) fn load_user(&mut self, user: User) -> Result<(), &'static str> {
        let is_new = !self.users.contains_key(&user.name);
        self.save_user(user);
        if is_new { Ok(()) } else { Err("two users have the same name") }
    }

    /// Loads a row of a checkpoint.
    pub(crate) fn load_role(&mut self, role: Role) -> Result<(), &'static str> {
        let is_new = !self.roles.contains_key(&role.name);
        self.save_role(role);
        if is_new { Ok(()) } else { Err("two roles have the same name") }
    }

    /// Loads a row of a checkpoint.
    pub(crate) fn load_token(&mut self, token: Token) {
        self.tokens.save(token);
    }

    /// Checks that users, roles, tokens and settings do not contradict each other.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let ids = || self.users().map(|user| user.id).chain(self.roles().map(|role| role.id));
        if ids().any(|id| id <= AuthSettings::default().revision || id > self.settings.revision) {
            return Err("a user or role is newer than the auth revision");
        }
        if ids().collect::<BTreeSet<_>>().len() != ids().count() {
            return Err("two users or roles have the same number");
        }
        let exists = |role: &String| role == ROOT || self.roles.contains_key(role);
        if !self.users().all(|user| user.roles.iter().all(exists)) {
            return Err("a user has a role that does not exist");
        }
        if !self.tokens.iter().all(|token| self.users.contains_key(&token.user)) {
            return Err("a token belongs to a user who does not exist");
        }
        if self.is_enabled() && !self.users().any(User::is_root) {
            return Err("users must log in, but there is no root user");
        }
        Ok(())
    }
}

impl AuthRow {
    /// The approximate size in memory and on disk.
    pub fn bytes(&self) -> u64 {
        match self {
            AuthRow::User(user) => user.bytes(),
            AuthRow::Role(role) => role.bytes(),
            AuthRow::Token(token) => token.bytes(),
            AuthRow::UserGone(_) | AuthRow::RoleGone(_) | AuthRow::TokenGone(_) => ROW_OVERHEAD_BYTES,
        }
    }
}

impl Access {
    pub fn reads(self) -> bool {
        matches!(self, Access::Read | Access::ReadWrite)
    }

    pub fn writes(self) -> bool {
        matches!(self, Access::Write | Access::ReadWrite)
    }
}

impl User {
    /// Whether the user may do everything.
    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }
}

/// What users, roles and tokens have in common.
trait Row: Sized {
    /// Passes all fields to a hash. Lengths come before content.
    fn feed(&self, feed: &mut dyn FnMut(&[u8]));

    fn bytes(&self) -> u64 {
        let mut bytes = ROW_OVERHEAD_BYTES;
        self.feed(&mut |part| bytes += part.len() as u64);
        bytes
    }

    fn within(self, bytes_max: u64) -> Result<Self, Refusal> {
        if self.bytes() > bytes_max { Err(Refusal::AuthRowTooLarge) } else { Ok(self) }
    }
}

impl Row for User {
    fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        let User { id, name, password, roles } = self;
        let password = password.as_ref().map(|PasswordHash(hash)| hash.as_ref());
        for number in [1, *id, u64::from(password.is_some()), roles.len() as u64] {
            feed(&number.to_le_bytes());
        }
        feed_text(name.as_bytes(), feed);
        feed_text(password.unwrap_or_default(), feed);
        roles.iter().for_each(|role| feed_text(role.as_bytes(), feed));
    }
}

impl Row for Role {
    fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        let Role { id, name, permissions } = self;
        for number in [2, *id, permissions.len() as u64] {
            feed(&number.to_le_bytes());
        }
        feed_text(name.as_bytes(), feed);
        for (range, access) in permissions {
            let (kind, end): (u64, &[u8]) = match range {
                KeyRange::One(_) => (1, &[]),
                KeyRange::Span { end, .. } => (2, end),
                KeyRange::From(_) => (3, &[]),
            };
            let access: u64 = match access {
                Access::Read => 1,
                Access::Write => 2,
                Access::ReadWrite => 3,
            };
            feed(&kind.to_le_bytes());
            feed(&access.to_le_bytes());
            feed_text(range.start(), feed);
            feed_text(end, feed);
        }
    }
}

impl Row for Token {
    fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        let Token { hash: TokenHash(hash), user, deadline, ttl } = self;
        for number in [3, deadline.0, ttl.0] {
            feed(&number.to_le_bytes());
        }
        feed(hash);
        feed_text(user.as_bytes(), feed);
    }
}

fn feed_text(text: &[u8], feed: &mut dyn FnMut(&[u8])) {
    feed(&(text.len() as u64).to_le_bytes());
    feed(text);
}

fn hash(row: &impl Row) -> u64 {
    let mut mix = Mix::new();
    row.feed(&mut |bytes| mix.bytes(bytes));
    mix.finish()
}
