//! [`Handle`]: how services send requests to the replica and await the responses.

mod auth;
mod events;
mod leases;
mod lock_wait;
mod renew;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tenure_mailbox::Sender;
use tenure_replica::effect::{
    Answer, Failure, Header, LeaseChanges, LeasePage, Listed, QueuePage, RangePage, Status, TimeToLive,
    TxnPage, WatchOutput,
};
use tenure_replica::ids::{StreamId, Ticket};
use tenure_replica::input::{
    ClientTimeout, Consistency, Input, KeyPrefixes, LeaseCursor, LeaseQuery, QueueQuery, Read, WatchInput,
};
use tenure_state::HashKv;
use tenure_state::applied::{DeleteReply, Granted, PutReply, Reply, TxnReply};
use tenure_state::command::{
    Alarm, AlarmAction, DeleteRange, LeaseTerms, MemberChange, NewLease, Put, Range, Txn, Valid, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, WriteId};
use tenure_state::members::Member;
use tenure_state::refusal::Refusal;
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::renew::Renewals;
use super::denied_renewals::DeniedRenewals;
use super::missing_permission::MissingPermission;
use super::published_status::PublishedStatus;
use super::to_loop::{Answered, LoopResponse, ReplyQueue, ToLoop, post};

/// A function that returns the content of one variant, and `None` for all others.
macro_rules! only {
    ($variant:pat => $content:expr) => {
        |answer| match answer {
            $variant => Some($content),
            _ => None,
        }
    };
}
use only;

/// A member that is stuck refuses calls only after this time. etcd's Go client retries 100 times almost without a pause, and would give up
/// within seconds if it knows no other member.
pub(crate) const STUCK_PAUSE: Duration = Duration::from_millis(500);

tokio::task_local! {
    /// How long the client of the current call waits.
    static CLIENT_TIMEOUT: ClientTimeout;
    /// How long the writes of the current call have waited for strict caches so far.
    static CACHE_WAIT: Cell<Duration>;
}

/// Runs `work`, and also returns how long its writes have waited for strict caches in total.
pub(crate) async fn with_cache_wait<F: Future>(work: F) -> (F::Output, Duration) {
    let measured = async {
        let output = work.await;
        (output, CACHE_WAIT.with(Cell::get))
    };
    CACHE_WAIT.scope(Cell::new(Duration::ZERO), measured).await
}

/// Runs a part of a call. The replica keeps the writes of `work` pending for as long as the client waits for them.
pub(crate) fn within<T>(timeout: ClientTimeout, work: impl FnOnce() -> T) -> T {
    if timeout == ClientTimeout::Unknown { work() } else { CLIENT_TIMEOUT.sync_scope(timeout, work) }
}

/// Gives the timeout of the current call to work that runs in a task of its own.
pub(crate) fn within_call<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CLIENT_TIMEOUT.scope(client_timeout(), work)
}

/// Runs work that cleans up after a client has left. Its writes do not use the timeout of the call.
pub(crate) fn after_call<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CLIENT_TIMEOUT.scope(ClientTimeout::Left, work)
}

fn client_timeout() -> ClientTimeout {
    CLIENT_TIMEOUT.try_with(|timeout| *timeout).unwrap_or_default()
}

/// Sends requests to the replica, each with a response of its own type. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    /// The user on whose behalf it asks. `None`: nobody has logged in.
    user: Option<Arc<str>>,
    missing: Option<MissingPermission>,
    write_id: Option<Box<WriteId>>,
    /// After a restore, a write that would take a lock waits here, instead of being refused.
    holds_locks_back: bool,
    shared: Arc<Shared>,
}

/// Each read clones its handle, so these fields share one reference count.
struct Shared {
    to_loop: Sender<ToLoop>,
    next: AtomicU64,
    term: AtomicU64,
    denied_renewals: Arc<DeniedRenewals>,
    published_status: Arc<PublishedStatus>,
}

impl Handle {
    pub(crate) fn new(to_loop: Sender<ToLoop>) -> Handle {
        let shared = Shared {
            to_loop,
            next: AtomicU64::new(1),
            term: AtomicU64::new(0),
            denied_renewals: Arc::default(),
            published_status: Arc::default(),
        };
        Handle { user: None, missing: None, write_id: None, holds_locks_back: true, shared: Arc::new(shared) }
    }

    pub(crate) fn denied_renewals(&self) -> &Arc<DeniedRenewals> {
        &self.shared.denied_renewals
    }

    pub(crate) fn published_status(&self) -> &Arc<PublishedStatus> {
        &self.shared.published_status
    }

    /// Returns a handle that sends its requests on behalf of this user.
    pub(crate) fn of(&self, user: Arc<str>) -> Handle {
        Handle { user: Some(user), ..self.clone() }
    }

    /// Returns a handle for one write, which is applied at most once. Repeats must be the same kind of write, because they get its reply.
    pub(crate) fn once(&self, id: WriteId) -> Handle {
        Handle { write_id: Some(Box::new(id)), ..self.clone() }
    }

    /// For a write that the server repeats after a refusal, which has used up the ID. All copies of a request get the same IDs here.
    pub(crate) fn for_retry(&self, number: u8) -> Handle {
        let mut handle = self.clone();
        if let Some(id) = &mut handle.write_id {
            id.digest.0[0] ^= number;
        }
        handle
    }

    pub(crate) fn has_write_id(&self) -> bool {
        self.write_id.is_some()
    }

    /// If a request is denied, `missing` gets the reason.
    pub(crate) fn reporting_to(self, missing: MissingPermission) -> Handle {
        Handle { missing: Some(missing), ..self }
    }

    /// The name of the user, for the log.
    pub(crate) fn user_name(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The newest known term, for headers of messages that answer no request.
    pub(crate) fn term(&self) -> u64 {
        self.shared.term.load(Ordering::Relaxed)
    }

    /// Terms only grow, so each header may update it.
    pub(crate) fn observe_term(&self, term: u64) {
        // The term is nearly always known. Then nothing is written, which would slow down other cores.
        if term > self.term() {
            self.shared.term.fetch_max(term, Ordering::Relaxed);
        }
    }

    fn next_id(&self) -> u64 {
        self.shared.next.fetch_add(1, Ordering::Relaxed)
    }

    fn ticket(&self) -> Ticket {
        Ticket(self.next_id())
    }

    /// Sends a request. `response` takes the response to this kind of request out of an answer.
    async fn ask<T>(
        &self,
        ticket: Ticket,
        input: Input,
        response: impl FnOnce(Answer) -> Option<T>,
    ) -> Answered<T> {
        let (answer, answered) = oneshot::channel();
        let input = Input::of(self.user.clone(), input);
        let message = ToLoop::Ask {
            ticket,
            input,
            answer,
            reply_queue: ReplyQueue::current(),
            missing: self.missing.clone(),
        };
        post(&self.shared.to_loop, message).map_err(|_| Failure::Stopped)?;
        let LoopResponse { answered, cache_wait } = answered.await.map_err(|_| Failure::Stopped)?;
        // Fails outside of `with_cache_wait`, where nobody needs the time.
        let _ = CACHE_WAIT.try_with(|total| total.set(total.get() + cache_wait));
        if matches!(answered, Err(Failure::Stuck)) {
            Box::pin(tokio::time::sleep(STUCK_PAUSE)).await;
        }
        let (header, answer) = answered?;
        self.observe_term(header.term);
        let response =
            response(answer).expect("the replica answers each request with a response of its kind");
        Ok((header, response))
    }

    /// Proposes a change and waits until it is applied. `response` takes the response and the revision after the change out of a
    /// reply. The header has this revision, and not a later one.
    async fn write<T>(&self, write: Write, response: fn(Reply) -> Option<(Revision, T)>) -> Answered<T> {
        if self.holds_locks_back && self.published_status().do_locks_wait() {
            return Box::pin(self.write_after_lock_wait(write, response)).await;
        }
        self.write_now(write, response).await
    }

    async fn write_now<T>(&self, write: Write, response: fn(Reply) -> Option<(Revision, T)>) -> Answered<T> {
        let _in_flight = self.published_status().pressure.admit(&write).await?;
        let ticket = self.ticket();
        let response = |answer| if let Answer::Applied(reply) = answer { response(reply) } else { None };
        let mut input = match self.write_id.as_deref() {
            Some(&id) => Input::WriteOnce { ticket, id, write: Box::new(write) },
            None => Input::Write { ticket, write },
        };
        let timeout = client_timeout();
        if timeout != ClientTimeout::Unknown {
            input = Input::Within { timeout, write: Box::new(input) };
        }
        let (header, (revision, response)) = self.ask(ticket, input, response).await?;
        Ok((Header { revision, ..header }, response))
    }

    pub(crate) async fn put(&self, put: Valid<Put>) -> Answered<PutReply> {
        self.write(Write::Put(put), only!(Reply::Put(reply) => (reply.revision, reply))).await
    }

    pub(crate) async fn delete_range(&self, delete: DeleteRange) -> Answered<DeleteReply> {
        let response = only!(Reply::DeleteRange(reply) => (reply.revision, reply));
        self.write(Write::DeleteRange(delete), response).await
    }

    pub(crate) async fn txn(&self, txn: Valid<Txn>) -> Answered<TxnReply> {
        self.write(Write::Txn(txn), only!(Reply::Txn(reply) => (reply.revision, reply))).await
    }

    /// Deletes all versions that only older revisions need. `physical`: returns when their space is free.
    pub(crate) async fn compact(&self, revision: Revision, physical: bool) -> Answered<()> {
        let response = only!(Reply::Compact { revision } => (revision, ()));
        self.write(Write::Compact { revision, physical }, response).await
    }

    /// Returns the ID and the TTL that were granted.
    pub(crate) async fn grant(&self, terms: Valid<LeaseTerms>) -> Answered<(LeaseId, Nanos)> {
        let response = only!(Reply::Grant { id, ttl, revision } => (revision, (id, ttl)));
        self.write(Write::Grant(terms), response).await
    }

    pub(crate) async fn revoke(&self, id: LeaseId) -> Answered<()> {
        self.write(Write::Revoke { id }, only!(Reply::Revoke { revision } => (revision, ()))).await
    }

    /// The results are in the order of the leases.
    pub(crate) async fn grant_all(
        &self,
        leases: Vec<Valid<NewLease>>,
    ) -> Answered<Vec<Result<Granted, Refusal>>> {
        let response = only!(Reply::GrantAll { results, revision } => (revision, results));
        self.write(Write::GrantAll(leases), response).await
    }

    /// Returns the leases that do not exist.
    pub(crate) async fn revoke_all(&self, ids: Vec<LeaseId>, reason: String) -> Answered<Vec<LeaseId>> {
        let response = only!(Reply::RevokeAll { not_found, revision } => (revision, not_found));
        self.write(Write::RevokeAll { ids, reason }, response).await
    }

    /// Raises or clears an alarm. Returns all alarms after that.
    pub(crate) async fn change_alarm(
        &self,
        action: AlarmAction,
        member: MemberId,
        alarm: Alarm,
    ) -> Answered<Vec<(MemberId, Alarm)>> {
        let response = only!(Reply::Alarms { alarms, revision } => (revision, alarms));
        self.write(Write::Alarm { action, member, alarm }, response).await
    }

    /// Changes the membership. Returns all members after that.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Answered<Vec<Member>> {
        let response = only!(Reply::Members { members, revision } => (revision, members));
        self.write(Write::Member(change), response).await
    }

    /// Makes this member the leader. Returns when it leads.
    pub(crate) async fn move_leader(&self, to: MemberId) -> Answered<()> {
        let ticket = self.ticket();
        self.ask(ticket, Input::MoveLeader { ticket, to }, only!(Answer::Moved => ())).await
    }

    /// Returns the format to which the leader's log switches. The switch may not be committed yet.
    pub(crate) async fn finish_upgrade(&self) -> Answered<u32> {
        let ticket = self.ticket();
        self.ask(ticket, Input::FinishUpgrade { ticket }, only!(Answer::Finishing(format) => format)).await
    }

    /// What this member knows of itself and the cluster. Never waits for other members.
    pub(crate) async fn status(&self) -> Answered<Box<Status>> {
        self.read(Read::Status, Consistency::Serializable, only!(Answer::Status(status) => status)).await
    }

    /// Returns once this member has confirmed that it can serve reads of this kind.
    pub(crate) async fn barrier(&self, consistency: Consistency) -> Answered<()> {
        self.read(Read::Barrier, consistency, only!(Answer::Barrier => ())).await
    }

    /// `None` if there is no such lease.
    pub(crate) async fn time_to_live(&self, id: LeaseId, keys: bool) -> Answered<Option<TimeToLive>> {
        let read = Read::TimeToLive { id, keys };
        self.read(read, Consistency::Linearizable, only!(Answer::TimeToLive(lease) => lease)).await
    }

    /// All leases with their deadlines.
    pub(crate) async fn leases(&self) -> Answered<Listed<LeaseId, Nanos>> {
        self.read(Read::Leases, Consistency::Linearizable, only!(Answer::Leases(leases) => leases)).await
    }

    /// A page of the lease table.
    pub(crate) async fn lease_table(
        &self,
        query: LeaseQuery,
        consistency: Consistency,
    ) -> Answered<LeasePage> {
        self.read(Read::LeaseTable(Box::new(query)), consistency, only!(Answer::LeaseTable(page) => page))
            .await
    }

    /// A page of the queues that have claims.
    pub(crate) async fn queues(&self, query: QueueQuery) -> Answered<QueuePage> {
        let response = only!(Answer::Queues(page) => page);
        self.read(Read::Queues(Box::new(query)), Consistency::Linearizable, response).await
    }

    /// Waits until leases change their state.
    pub(crate) async fn lease_changes(
        &self,
        cursor: LeaseCursor,
        ids: Arc<BTreeSet<LeaseId>>,
        key_prefix: Option<Bytes>,
    ) -> Answered<LeaseChanges> {
        let response = only!(Answer::LeaseChanges(changes) => changes);
        self.read(Read::LeaseChanges { cursor, ids, key_prefix }, Consistency::Serializable, response).await
    }

    /// Waits until leases with such keys become late, recover, or end while they are late.
    pub(crate) async fn lateness_changes(
        &self,
        after: Option<u64>,
        key_prefixes: KeyPrefixes,
    ) -> Answered<LeaseChanges> {
        let response = only!(Answer::LeaseChanges(changes) => changes);
        self.read(Read::LatenessChanges { after, key_prefixes }, Consistency::Serializable, response).await
    }

    /// The hash of all keys at a revision, as etcd computes it.
    pub(crate) async fn hash_kv(&self, revision: Revision) -> Answered<HashKv> {
        let read = Read::HashKv { revision };
        self.read(read, Consistency::Serializable, only!(Answer::HashKv(hash) => hash)).await
    }

    /// The hash of the whole state.
    pub(crate) async fn fingerprint(&self) -> Answered<u64> {
        let response = only!(Answer::Fingerprint(fingerprint) => fingerprint);
        self.read(Read::Fingerprint, Consistency::Serializable, response).await
    }

    async fn read<T>(
        &self,
        read: Read,
        consistency: Consistency,
        response: fn(Answer) -> Option<T>,
    ) -> Answered<T> {
        self.pages(read, consistency, response, |_| true).next().await
    }

    /// Starts to read a range.
    pub(crate) fn range(&self, range: Range, consistency: Consistency) -> Pages<RangePage> {
        let page = only!(Answer::Page(page) => page);
        self.pages(Read::Range(range), consistency, page, |page| page.count.is_some())
    }

    /// Starts a transaction that only reads.
    pub(crate) fn read_txn(&self, txn: Txn, consistency: Consistency) -> Pages<TxnPage> {
        self.pages(Read::Txn(txn), consistency, only!(Answer::Txn(page) => page), |page| page.done)
    }

    fn pages<P>(
        &self,
        read: Read,
        consistency: Consistency,
        page: fn(Answer) -> Option<P>,
        is_last: fn(&P) -> bool,
    ) -> Pages<P> {
        let first = Some((read, consistency));
        Pages { handle: self.clone(), ticket: self.ticket(), first, page, is_last, is_over: false }
    }

    /// Opens a watch stream. Dropping the returned [`WatchStream`] closes it with all its watches.
    pub(crate) fn watch(&self) -> (WatchStream, mpsc::UnboundedReceiver<WatchOutput>) {
        self.open_watch(StreamId(self.next_id()))
    }

    /// The same for a task of the server. The metrics do not count this stream.
    pub(crate) fn internal_watch(&self) -> (WatchStream, mpsc::UnboundedReceiver<WatchOutput>) {
        self.open_watch(StreamId(StreamId::FIRST_INTERNAL.0 + self.next_id()))
    }

    fn open_watch(&self, stream: StreamId) -> (WatchStream, mpsc::UnboundedReceiver<WatchOutput>) {
        // Bounded by the hub: it sends no more to a watch than its credit.
        let (outputs, receiver) = mpsc::unbounded_channel();
        // If the loop has ended, the receiver ends at once.
        let _ = post(
            &self.shared.to_loop,
            ToLoop::OpenWatch { stream, outputs, reply_queue: ReplyQueue::current() },
        );
        (WatchStream { handle: self.clone(), stream }, receiver)
    }

    pub(crate) fn tell(&self, input: Input) {
        // If the loop has ended, there is nothing to tell.
        let _ = post(&self.shared.to_loop, ToLoop::Tell(input));
    }
}

/// A read in progress. If it is dropped before its end, the replica forgets it.
pub(crate) struct Pages<P> {
    handle: Handle,
    ticket: Ticket,
    /// `None` once the read was sent.
    first: Option<(Read, Consistency)>,
    page: fn(Answer) -> Option<P>,
    is_last: fn(&P) -> bool,
    is_over: bool,
}

impl<P> Pages<P> {
    /// The next page. There is none after the last one or a failure.
    pub(crate) async fn next(&mut self) -> Answered<P> {
        assert!(!self.is_over, "nothing is read after the last page");
        let ticket = self.ticket;
        let input = match self.first.take() {
            Some((read, consistency)) => Input::Read { ticket, read, consistency },
            None => Input::NextPage { ticket },
        };
        let answered = self.handle.ask(ticket, input, self.page).await;
        self.is_over = answered.as_ref().map_or(true, |(_, page)| (self.is_last)(page));
        answered
    }
}

impl<P> Drop for Pages<P> {
    fn drop(&mut self) {
        if !self.is_over && self.first.is_none() {
            self.handle.tell(Input::Forget { ticket: self.ticket });
        }
    }
}

/// The sending half of a watch stream.
pub(crate) struct WatchStream {
    handle: Handle,
    stream: StreamId,
}

impl WatchStream {
    pub(crate) fn send(&self, request: WatchInput) {
        // Only new watches need a permission.
        let user = self.handle.user.clone().filter(|_| matches!(request, WatchInput::Create(_)));
        self.handle.tell(Input::of(user, Input::Watch { stream: self.stream, request }));
    }

    /// Reports the bytes that the client has read, by watch.
    pub(crate) fn credit(&self, read: BTreeMap<i64, usize>) {
        // If the loop has ended, the stream ends too.
        let _ = post(&self.handle.shared.to_loop, ToLoop::Credit { stream: self.stream, read });
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.send(WatchInput::Close);
    }
}

#[cfg(test)]
mod tests {
    use tenure_mailbox::{Receiver, mailbox};

    use super::*;

    fn forgotten(message: Option<ToLoop>) -> Option<u64> {
        message.map(|message| match message {
            ToLoop::Tell(Input::Forget { ticket }) => ticket.0,
            _ => panic!("nobody says anything else"),
        })
    }

    fn forget(handle: &Handle, ticket: u64) {
        handle.tell(Input::Forget { ticket: Ticket(ticket) });
    }

    fn pair() -> (Handle, Receiver<ToLoop>) {
        let (sender, receiver) = mailbox();
        (Handle::new(sender), receiver)
    }

    #[tokio::test]
    async fn a_call_counts_only_its_own_waits_for_caches_even_if_it_fails() {
        let (handle, inbox) = pair();
        // The revocation of lease N has waited for N seconds.
        std::thread::spawn(move || {
            for message in inbox {
                let ToLoop::Ask { input, answer, .. } = message else { continue };
                let Input::Write { write: Write::Revoke { id }, .. } = input else { continue };
                let cache_wait = Duration::from_secs(id.0.unsigned_abs());
                let _ =
                    answer.send(LoopResponse { answered: Err(Refusal::LeaseNotFound.into()), cache_wait });
            }
        });
        let twice = with_cache_wait(async {
            assert!(handle.revoke(LeaseId(1)).await.is_err());
            assert!(handle.revoke(LeaseId(2)).await.is_err());
        });
        let once = with_cache_wait(handle.revoke(LeaseId(10)));
        let never = with_cache_wait(handle.revoke(LeaseId(0)));
        let (twice, once, never) = tokio::join!(twice, once, never);
        assert_eq!([twice.1, once.1, never.1], [3, 10, 0].map(Duration::from_secs));
    }

    #[test]
    fn messages_of_one_turn_are_sent_together_and_in_order() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            ReplyQueue::install();
            let (handle, mut inbox) = pair();
            for ticket in 1..=3 {
                let handle = handle.clone();
                tokio::spawn(async move { forget(&handle, ticket) });
            }
            assert_eq!(forgotten(inbox.try_recv()), None, "the turn is not over");
            tokio::spawn(async move {
                let first = loop {
                    match forgotten(inbox.try_recv()) {
                        Some(first) => break first,
                        None => tokio::task::yield_now().await,
                    }
                };
                // No other task ran in between.
                let others = [forgotten(inbox.try_recv()), forgotten(inbox.try_recv())];
                assert_eq!((first, others), (1, [Some(2), Some(3)]));
            })
            .await
            .expect("no panic");
        });
    }

    #[test]
    fn messages_to_two_loops_reach_the_right_one() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            ReplyQueue::install();
            let (one, mut ones) = pair();
            let (other, mut others) = pair();
            forget(&one, 1);
            forget(&other, 2);
            forget(&one, 3);
            drop(one);
            while forgotten(ones.try_recv()) != Some(1) {
                tokio::task::yield_now().await;
            }
            assert_eq!([forgotten(ones.try_recv()), forgotten(ones.try_recv())], [Some(3), None]);
            assert_eq!([forgotten(others.try_recv()), forgotten(others.try_recv())], [Some(2), None]);
        });
    }

    #[test]
    fn urgent_messages_wake_a_dozing_loop() {
        const LONG: std::time::Duration = std::time::Duration::from_secs(60);
        let (handle, mut inbox) = pair();
        let (back, answers) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            while let Ok(message) = inbox.doze(10 * LONG) {
                let _ = back.send(forgotten(Some(message)));
            }
        });
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            ReplyQueue::install();
            // Often enough that the loop is asleep in some cases.
            for ticket in 0..1000 {
                forget(&handle, ticket);
                tokio::task::yield_now().await;
                tokio::task::yield_now().await;
                assert_eq!(answers.recv_timeout(LONG), Ok(Some(ticket)));
            }
        });
    }

    #[test]
    fn messages_of_tasks_that_end_with_their_thread_arrive() {
        let (handle, mut inbox) = pair();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
            runtime.block_on(async { ReplyQueue::install() });
            // The task that would send the messages is gone, too.
            drop(runtime);
            forget(&handle, 7);
        })
        .join()
        .expect("no panic");
        assert_eq!(forgotten(inbox.try_recv()), Some(7));
    }
}
