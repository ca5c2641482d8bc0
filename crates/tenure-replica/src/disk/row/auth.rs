//! The rows of users, roles and tokens.

use bytes::Bytes;
use tenure_state::applied::{Role, Token, User};
use tenure_state::command::{Access, PasswordHash, TokenHash};
use tenure_state::ids::Nanos;
use tenure_state::key::KeyRange;

use super::parts::{Content, put_bytes, put_text, put_u32, put_u64};

pub(super) fn put_user(out: &mut Vec<u8>, user: &User) {
    let User { id: _, name, password, roles } = user;
    put_text(out, name);
    out.push(u8::from(password.is_some()));
    if let Some(PasswordHash(hash)) = password {
        put_bytes(out, hash);
    }
    put_u32(out, roles.len().try_into().expect("the roles of a user fit into memory"));
    roles.iter().for_each(|role| put_text(out, role));
}

pub(super) fn put_role(out: &mut Vec<u8>, role: &Role) {
    let Role { id: _, name, permissions } = role;
    put_text(out, name);
    for (range, access) in permissions {
        out.push(match access {
            Access::Read => 1,
            Access::Write => 2,
            Access::ReadWrite => 3,
        });
        let (kind, end) = match range {
            KeyRange::One(_) => (1, None),
            KeyRange::Span { end, .. } => (2, Some(end)),
            KeyRange::From(_) => (3, None),
        };
        out.push(kind);
        put_bytes(out, range.start());
        end.into_iter().for_each(|end| put_bytes(out, end));
    }
}

pub(super) fn put_token(out: &mut Vec<u8>, token: &Token) {
    let Token { hash: TokenHash(hash), user, deadline, ttl } = token;
    out.extend_from_slice(hash);
    put_text(out, user);
    put_u64(out, deadline.0);
    put_u64(out, ttl.0);
}

impl Content<'_> {
    pub(super) fn user(&mut self, id: u64) -> Option<User> {
        let name = self.text()?;
        let password = if self.flag()? { Some(PasswordHash(self.copied()?)) } else { None };
        let roles = self.texts()?;
        let is_sorted = roles.is_sorted_by(|a, b| a < b);
        is_sorted.then(|| User { id, name, password, roles: roles.into_iter().collect() })
    }

    pub(super) fn role(&mut self, id: u64) -> Option<Role> {
        let name = self.text()?;
        let mut permissions = Vec::new();
        while !self.0.is_empty() {
            let access = match self.take(1)? {
                [1] => Access::Read,
                [2] => Access::Write,
                [3] => Access::ReadWrite,
                _ => return None,
            };
            let range = match self.take(1)? {
                [1] => KeyRange::One(self.copied()?),
                [2] => KeyRange::Span { start: self.copied()?, end: self.copied()? },
                [3] => KeyRange::From(self.copied()?),
                _ => return None,
            };
            permissions.push((range, access));
        }
        let is_sorted = permissions.is_sorted_by(|(a, _), (b, _)| a < b);
        is_sorted.then(|| Role { id, name, permissions: permissions.into_iter().collect() })
    }

    pub(super) fn token(&mut self) -> Option<Token> {
        Some(Token {
            hash: TokenHash(self.take(32)?.try_into().ok()?),
            user: self.text()?,
            deadline: Nanos(self.u64()?),
            ttl: Nanos(self.u64()?),
        })
    }

    fn copied(&mut self) -> Option<Bytes> {
        self.bytes().map(Bytes::copy_from_slice)
    }
}
