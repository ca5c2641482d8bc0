//! Clients that compete for a lock. Its holder increments a counter, with transactions that check its fencing token.
//!
//! They are a small model of tenure-client (`renew/keep_alive.rs`, `lock/claim.rs`). The real client needs an async runtime and sockets, so
//! tenure-testkit tests it instead.

use bytes::Bytes;
use tenure_replica::effect::{Answer, WatchOutput};
use tenure_replica::ids::StreamId;
use tenure_replica::input::{Consistency, Read, WatchCreate, WatchInput};
use tenure_state::applied::{OpReply, Reply};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op as TxnOp, Put, PutLease, Range, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::{Cx, RETRY, deadline};
use crate::clock::MS;
use crate::history::{Ask, COUNTER, LOCK, LockHold, Watch, count_of};

/// A lease is renewed after this fraction of its remaining TTL.
const RENEWALS_PER_TTL: u64 = 3;
const RENEWAL_RETRY: u64 = 50 * MS;
/// The shortest pause, and the shortest time to wait for an answer.
const TICK: u64 = 5 * MS;

pub struct LockHolder {
    ttl: u64,
    bugs: Bugs,
    session: Option<Session>,
    claim: Claim,
    step: Step,
    /// The request of the current step.
    waiting: Option<usize>,
    /// Watches the claim ahead.
    watch: Option<(StreamId, usize)>,
    /// The ID of the newest timer for the next step. Older timers are ignored when they fire.
    alarm: u64,
    alarm_count: u64,
    /// The index of the current hold in the history.
    hold: Option<usize>,
}

/// The lease of a client.
struct Session {
    id: LeaseId,
    /// Until when the client relies on the lease, by its own clock.
    deadline: Nanos,
    /// The remaining TTL in the last answer.
    remaining: u64,
    renewal: Option<usize>,
    alarm: u64,
}

/// The place of a client in the queue.
#[derive(Clone, Default)]
struct Claim {
    key: Bytes,
    created: i64,
    /// The fencing token. It is `created`, except with [`Bug::TokenFromHeader`].
    token: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Opens a session.
    Open,
    /// Joins the queue.
    Enter,
    /// Looks for a claim ahead.
    Look,
    /// Waits until the claim ahead changes.
    Wait,
    /// Holds the lock, and reads the counter.
    Read,
    /// Writes the next count. It decided to do so when it held the lock, and does not check this again.
    Write(u64),
    Release,
}

impl LockHolder {
    pub fn new(ttl: u64, bugs: Bugs) -> LockHolder {
        LockHolder {
            ttl,
            bugs,
            session: None,
            claim: Claim::default(),
            step: Step::Open,
            waiting: None,
            watch: None,
            alarm: 0,
            alarm_count: 0,
            hold: None,
        }
    }

    fn sleep(&mut self, cx: &mut Cx<'_>, span: u64) -> u64 {
        self.alarm_count += 1;
        cx.sleep_as(span, self.alarm_count);
        self.alarm_count
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>, alarm: u64) {
        if self.session.as_ref().is_some_and(|session| session.alarm == alarm) {
            self.renew(cx);
        } else if self.alarm == alarm && self.waiting.is_none() {
            self.go_on(cx);
        }
    }

    // --- The session

    fn is_lost(&self, cx: &Cx<'_>) -> bool {
        self.session.as_ref().is_none_or(|session| session.deadline <= cx.now())
    }

    fn renew(&mut self, cx: &mut Cx<'_>) {
        if self.is_lost(cx) {
            return self.lose(cx);
        }
        let Some(session) = &mut self.session else { return };
        let left = session.deadline.saturating_sub(cx.now()).0;
        let timeout = left.min(session.remaining / RENEWALS_PER_TTL).max(TICK);
        session.renewal = cx.world.ask(cx.client, Ask::Renew(vec![session.id]), 1, timeout);
        if session.renewal.is_none() {
            self.renew_after(cx, RENEWAL_RETRY);
        }
    }

    fn renew_after(&mut self, cx: &mut Cx<'_>, pause: u64) {
        let Some(session) = &self.session else { return };
        let left = session.deadline.saturating_sub(cx.now()).0;
        let alarm = self.sleep(cx, pause.min(left).max(TICK));
        self.session.as_mut().expect("it was just seen").alarm = alarm;
    }

    /// A grant or renewal was answered with this remaining TTL.
    fn rely_on(&mut self, cx: &mut Cx<'_>, op: usize, id: LeaseId, remaining: u64) {
        let now = cx.now();
        let sent = cx.clock().at(cx.op(op).send);
        // The server may have started the TTL at any moment since the request was sent.
        let since = if self.bugs.has(Bug::DeadlineFromResponse) { now } else { sent };
        let deadline = deadline(since, remaining);
        let before = self.session.as_ref().map_or(Nanos::ZERO, |session| session.deadline);
        let deadline = deadline.max(before);
        self.session = Some(Session { id, deadline, remaining, renewal: None, alarm: 0 });
        if let Some(hold) = self.hold {
            cx.world.history.lock_holds[hold].until = cx.clock().when(deadline);
        }
        let took = now.saturating_sub(sent).0;
        self.renew_after(cx, (remaining / RENEWALS_PER_TTL).saturating_sub(took));
    }

    fn renewed(&mut self, cx: &mut Cx<'_>, op: usize) {
        match cx.op(op).ok() {
            Some((_, Answer::Renewed(renewed))) => match renewed[0].remaining {
                Some(remaining) => self.rely_on(cx, op, renewed[0].id, remaining.0),
                None => self.lose(cx),
            },
            _ => self.renew_after(cx, RENEWAL_RETRY),
        }
    }

    fn lose(&mut self, cx: &mut Cx<'_>) {
        self.session = None;
        self.let_go(cx);
        if self.step == Step::Wait {
            self.alarm = self.sleep(cx, 0);
        }
    }

    // --- The lock

    /// Takes the next step.
    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if self.is_lost(cx) && !matches!(self.step, Step::Write(_)) {
            self.lose(cx);
            self.stop_watching(cx);
            self.step = Step::Open;
        }
        if cx.is_over() && matches!(self.step, Step::Open | Step::Enter) {
            return;
        }
        let ask = self.request(cx);
        self.waiting = cx.ask_for(ask, 1);
        if self.waiting.is_none() {
            self.alarm = self.sleep(cx, RETRY);
        }
    }

    fn request(&mut self, cx: &mut Cx<'_>) -> Ask {
        let Claim { key, created, token } = self.claim.clone();
        let lease = self.session.as_ref().map_or(LeaseId::NONE, |session| session.id);
        let created_at = |revision| Compare {
            range: KeyRange::One(key.clone()),
            result: CompareResult::Equal,
            target: CompareTarget::Create(revision),
        };
        let only_if =
            |revision, op| Txn { compare: vec![created_at(revision)], success: vec![op], failure: vec![] };
        match self.step {
            Step::Open => {
                let id = cx.lease_id();
                self.claim.key = claim_key(LOCK, id);
                Ask::Write(Write::grant(id, Nanos(self.ttl)))
            }
            Step::Enter => {
                let put = Put {
                    key: key.clone(),
                    value: Some(cx.value()),
                    lease: PutLease::Set(lease),
                    prev: false,
                };
                let own = TxnOp::Range(Range::plain(KeyRange::One(key.clone())));
                let txn = only_if(0, TxnOp::Put(put.clone()));
                Ask::Write(Write::txn(Txn { failure: vec![TxnOp::Put(put), own], ..txn }))
            }
            Step::Look | Step::Wait => {
                let queue = TxnOp::Range(Range::plain(queue_of(LOCK)));
                Ask::Read(Read::Txn(only_if(created, queue)), Consistency::Linearizable)
            }
            Step::Read => {
                Ask::Read(Read::Range(Range::plain(KeyRange::One(COUNTER.into()))), Consistency::Linearizable)
            }
            Step::Write(count) => {
                let value = [format!("{count} ").as_bytes(), &cx.value()].concat();
                let put = Put {
                    key: COUNTER.into(),
                    value: Some(value.into()),
                    lease: PutLease::Set(LeaseId::NONE),
                    prev: false,
                };
                Ask::Write(Write::txn(only_if(token, TxnOp::Put(put))))
            }
            Step::Release => {
                self.let_go(cx);
                let delete = DeleteRange { range: KeyRange::One(key.clone()), prev: false };
                Ask::Write(Write::txn(only_if(created, TxnOp::DeleteRange(delete))))
            }
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.session.as_ref().is_some_and(|session| session.renewal == Some(op)) {
            return self.renewed(cx, op);
        }
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        let before = self.step;
        self.step = self.next_step(cx, op);
        let pause = match self.step {
            // The watch wakes the client.
            Step::Wait => return,
            step if step == before => RETRY,
            Step::Enter => cx.world.rng.wait(100 * MS),
            // The work that the lock protects.
            Step::Write(_) => cx.world.rng.wait(30 * MS),
            _ => 0,
        };
        self.alarm = self.sleep(cx, pause);
    }

    fn next_step(&mut self, cx: &mut Cx<'_>, op: usize) -> Step {
        let Some((header, answer)) = cx.op(op).ok() else {
            // The write may still be executed, but not after the claim is deleted.
            return if matches!(self.step, Step::Write(_)) { Step::Release } else { self.step };
        };
        match (self.step, answer) {
            (Step::Open, Answer::Applied(Reply::Grant { id, ttl, .. })) => {
                let id = *id;
                let ttl = ttl.0;
                self.rely_on(cx, op, id, ttl);
                Step::Enter
            }
            (Step::Enter, Answer::Applied(Reply::Txn(reply))) => {
                let entered = header.revision.0;
                let existing = match reply.responses.get(1) {
                    Some(OpReply::Range(own)) => own.records.first().map(|claim| claim.create.0),
                    _ => None,
                };
                self.claim.created = existing.unwrap_or(entered);
                let is_wrong = self.bugs.has(Bug::TokenFromHeader);
                self.claim.token = if is_wrong { entered } else { self.claim.created };
                Step::Look
            }
            (Step::Look, Answer::Txn(page)) if page.succeeded => {
                let at = page.at.0;
                let created = self.claim.created;
                let ahead = page.ranges[0].records.iter().filter(|claim| claim.create.0 < created);
                match ahead.max_by_key(|claim| claim.create).map(|claim| claim.key.clone()) {
                    Some(ahead) => self.watch(cx, ahead, at + 1),
                    None => self.take(cx),
                }
            }
            (Step::Read, Answer::Page(page)) => {
                Step::Write(page.records.first().map_or(0, |record| count_of(record.value.inline())) + 1)
            }
            (Step::Write(_), Answer::Applied(Reply::Txn(reply))) if reply.succeeded => {
                match cx.rng().below(40) {
                    0 => self.crash(cx),
                    1..=12 => Step::Release,
                    _ => Step::Read,
                }
            }
            (Step::Release, _) => Step::Enter,
            // The claim is gone, and so is the lease.
            _ => self.crash(cx),
        }
    }

    /// The client learned that it holds the lock.
    fn take(&mut self, cx: &mut Cx<'_>) -> Step {
        if let Some(session) = self.session.as_ref().filter(|_| !self.is_lost(cx)) {
            let until = cx.clock().when(session.deadline);
            let hold = LockHold { client: cx.client, token: self.claim.token, from: cx.world.h, until };
            self.hold = Some(cx.world.history.lock_holds.len());
            cx.world.history.lock_holds.push(hold);
        }
        Step::Read
    }

    /// From now on, the client does not rely on the lock.
    fn let_go(&mut self, cx: &mut Cx<'_>) {
        if let Some(hold) = self.hold.take() {
            let hold = &mut cx.world.history.lock_holds[hold];
            hold.until = hold.until.min(cx.world.h);
        }
    }

    /// The process starts again and knows nothing of its lease.
    fn crash(&mut self, cx: &mut Cx<'_>) -> Step {
        self.lose(cx);
        Step::Open
    }

    // --- The watch

    /// Waits for a change of the claim ahead.
    fn watch(&mut self, cx: &mut Cx<'_>, ahead: Bytes, start: i64) -> Step {
        let range = KeyRange::One(ahead);
        let create =
            WatchCreate { id: 0, range, start, puts: true, deletes: true, prev: false, progress: false };
        let watch = Watch {
            client: cx.client,
            create,
            sent: cx.world.h,
            seen: Vec::new(),
            resumes: None,
            keeps_up: true,
            over: None,
        };
        self.watch = cx.world.watch(cx.client, watch);
        if self.watch.is_some() { Step::Wait } else { Step::Look }
    }

    pub fn watched(&mut self, cx: &mut Cx<'_>, watch: usize, output: &WatchOutput) {
        let is_current = self.watch.is_some_and(|(_, current)| current == watch);
        if is_current && !matches!(output, WatchOutput::Created { .. } | WatchOutput::Progress { .. }) {
            self.stop_watching(cx);
            self.look_again(cx, 0);
        }
    }

    /// Handles the loss of the connection.
    pub fn broken(&mut self, cx: &mut Cx<'_>) {
        if let Some((_, watch)) = self.watch.take() {
            cx.world.history.watches[watch].over.get_or_insert(cx.world.h);
            self.look_again(cx, RETRY);
        }
    }

    fn look_again(&mut self, cx: &mut Cx<'_>, pause: u64) {
        if self.step == Step::Wait {
            self.step = Step::Look;
            self.alarm = self.sleep(cx, pause);
        }
    }

    fn stop_watching(&mut self, cx: &mut Cx<'_>) {
        if let Some((stream, watch)) = self.watch.take() {
            cx.world.history.watches[watch].over = Some(cx.world.h);
            cx.world.watch_request(cx.client, stream, WatchInput::Close);
        }
    }
}
