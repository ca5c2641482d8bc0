//! A client that logs in, uses its token for a while, and then checks whether it has expired.

use tenure_replica::input::{AuthRead, Consistency, Read};
use tenure_state::command::{AuthChange, PasswordHash, TokenHash, Write};
use tenure_state::ids::Nanos;

use super::{Cx, RETRY, USERS};
use crate::clock::{MS, SEC};
use crate::history::Ask;

#[derive(Default)]
pub struct Visitor {
    token: Option<Visit>,
    /// The last request, until its answer.
    waiting: Option<usize>,
}

struct Visit {
    token: TokenHash,
    ttl: Nanos,
    /// How often the token will be renewed.
    renewals: u64,
    /// How often it is checked after that.
    checks: u64,
}

impl Visitor {
    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if self.waiting.is_some() || cx.is_over() {
            return;
        }
        let read = |token| Ask::Read(Read::Auth(AuthRead::Token(token)), Consistency::Linearizable);
        let ask = match &mut self.token {
            None => {
                let mut token = [0; 32];
                token[..8].copy_from_slice(&cx.rng().next().to_be_bytes());
                let token = TokenHash(token);
                let ttl = Nanos(cx.rng().between(200 * MS, 3 * SEC));
                let renewals = cx.rng().below(4);
                let checks = cx.rng().between(1, 5);
                self.token = Some(Visit { token, ttl, renewals, checks });
                let user = USERS[0].to_owned();
                let password = PasswordHash(USERS[0].into());
                Ask::Write(Write::Auth(AuthChange::Login { user, password, token, ttl }))
            }
            Some(visit) if visit.renewals > 0 => {
                visit.renewals -= 1;
                Ask::Write(Write::Auth(AuthChange::RenewToken { token: visit.token }))
            }
            Some(visit) => {
                visit.checks -= 1;
                read(visit.token)
            }
        };
        self.waiting = cx.ask(ask);
        if self.waiting.is_none() {
            self.token = None;
            cx.sleep(RETRY);
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        let ttl = self.token.as_ref().map_or(0, |visit| visit.ttl.0);
        if cx.op(op).ok().is_none() {
            self.token = None;
        }
        self.token.take_if(|visit| visit.renewals == 0 && visit.checks == 0);
        let pause = cx.rng().wait(ttl.max(RETRY)).max(MS);
        cx.sleep(pause);
    }
}
