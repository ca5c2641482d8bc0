//! A2: A token is valid for its TTL after its last use, and expires soon after that.

use std::collections::BTreeMap;

use tenure_replica::effect::{Answer, AuthAnswer, Failure};
use tenure_replica::input::{AuthRead, Read};
use tenure_state::command::{AuthChange, Write};
use tenure_state::refusal::Refusal;

use super::l2_bounded_lateness::latest;
use super::{Evidence, Report, broken};
use crate::clock::shortest;
use crate::history::{Ask, Op};

const PROMISE: &str = "A2";

/// What is known about a token after the requests so far. They come one after another.
struct Token {
    ttl: u64,
    /// When the last request was sent that renewed it, and when its response arrived.
    used: (u64, u64),
}

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let mut tokens: BTreeMap<u64, Token> = BTreeMap::new();
    for op in &evidence.history.ops {
        let Some((id, ttl)) = concerns(op) else { continue };
        let Some(recv) = op.recv.filter(|_| !op.is_unknown()) else {
            // It may be executed at any time.
            tokens.remove(&id);
            continue;
        };
        if let Some(token) = tokens.get(&id) {
            let must_live = recv < token.used.0 + shortest(token.ttl);
            let must_be_gone = op.send > latest(evidence, token.used.1, op.send, token.ttl);
            match is_valid(op) {
                Some(false) if must_live => {
                    broken(report, PROMISE, format!("a token of {} expired early: {op:?}", token.ttl));
                }
                Some(true) if must_be_gone => {
                    broken(report, PROMISE, format!("a token of {} did not expire: {op:?}", token.ttl));
                }
                _ => {}
            }
        }
        if matches!(op.ask, Ask::Write(_)) && is_valid(op) == Some(true) {
            let ttl = ttl.or_else(|| tokens.get(&id).map(|token| token.ttl));
            if let Some(ttl) = ttl {
                tokens.insert(id, Token { ttl, used: (op.send, recv) });
            }
        }
    }
}

/// The token of a request, and its TTL if it is new.
fn concerns(op: &Op) -> Option<(u64, Option<u64>)> {
    match &op.ask {
        Ask::Write(Write::Auth(AuthChange::Login { token, ttl, .. })) => Some((token.id(), Some(ttl.0))),
        Ask::Write(Write::Auth(AuthChange::RenewToken { token })) => Some((token.id(), None)),
        Ask::Read(Read::Auth(AuthRead::Token(token)), _) => Some((token.id(), None)),
        _ => None,
    }
}

/// What the response says about the token.
fn is_valid(op: &Op) -> Option<bool> {
    match &op.answer {
        Some((_, Ok(Answer::Auth(AuthAnswer::Token(found))))) => Some(found.is_some()),
        Some((_, Ok(Answer::Applied(_)))) => Some(true),
        Some((_, Err(Failure::Refused(Refusal::InvalidToken)))) => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::input::Consistency;
    use tenure_state::applied::Reply;
    use tenure_state::command::{PasswordHash, TokenHash};
    use tenure_state::ids::{Nanos, Revision};

    use super::super::example::Example;
    use super::*;
    use crate::clock::{MS, SEC};

    const TOKEN: TokenHash = TokenHash([7; 32]);

    /// A token of ten seconds that is renewed after five.
    fn example() -> Example {
        let mut example = Example::new();
        let user = "ann".into();
        let password = PasswordHash("ann".into());
        let login = AuthChange::Login { user, password, token: TOKEN, ttl: Nanos(10 * SEC) };
        for (at, change) in [(SEC, login), (6 * SEC, AuthChange::RenewToken { token: TOKEN })] {
            let reply = Answer::Applied(Reply::Auth { revision: Revision(1) });
            example.op(Ask::Write(Write::Auth(change)), at, at + MS, Some(Ok(reply)));
        }
        example
    }

    fn read(example: &mut Example, at: u64, is_valid: bool) {
        let user = std::sync::Arc::from("ann");
        let info = tenure_replica::effect::TokenInfo { user, ttl: Nanos(1), remaining: Nanos(1) };
        let answer = Answer::Auth(AuthAnswer::Token(is_valid.then_some(info)));
        let ask = Ask::Read(Read::Auth(AuthRead::Token(TOKEN)), Consistency::Linearizable);
        example.op(ask, at, at + MS, Some(Ok(answer)));
    }

    #[test]
    fn a_token_that_expires_early_is_found() {
        let mut example = example();
        read(&mut example, 15 * SEC, true);
        read(&mut example, 17 * SEC, false);
        example.is_good();
        read(&mut example, 15 * SEC, false);
        example.breaks(PROMISE);
    }

    #[test]
    fn a_token_that_does_not_expire_is_found() {
        let mut example = example();
        read(&mut example, 17 * SEC, true);
        example.is_good();
        read(&mut example, 19 * SEC, true);
        example.breaks(PROMISE);
    }
}
