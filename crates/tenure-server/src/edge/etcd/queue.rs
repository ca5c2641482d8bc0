//! Waits in the queue for a resource on behalf of a client. Locks and elections use it.
//!
//! A place in the queue is a key on a lease, as in etcd's clients, so all share one queue. A waiter watches only its own key and the one
//! ahead of it. So one release wakes one waiter.
//!
//! A call that is cancelled removes its key. After a failover, that can happen late, when a retry at another member has *adopted* the key.
//! So such a retry rewrites the key when it gets the lock, and a holder's key that was rewritten is not removed.
//!
//! If this member crashes instead, the leader [removes the key](super::waiting_call).

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tenure_replica::Lag;
use tenure_replica::effect::{Failure, Header, WatchOutput};
use tenure_replica::input::{Consistency, WatchCreate, WatchInput};
use tenure_state::applied::{OpReply, TxnReply};
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::{Op, Put, PutLease, Range, Txn, Valid};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tenure_state::value::Value;
use tenure_state::waiter::Marker;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::call_lease;
use super::waiting_call;
use crate::calls::caller::Caller;
use crate::driver::handle::{self, Handle};
use crate::edge::claim_txns::{created, delete, if_created, put, rewritten, unless, withdrawal};
use crate::edge::errors::Invalid;
use crate::edge::{Context, errors};
use crate::telemetry::audit::{Access, Subject};

/// Pause before a request is repeated that failed because there was no leader.
const PAUSE: Duration = Duration::from_millis(50);

/// A place in a queue. If it is dropped before it is first, it is given up.
pub(super) struct Claim {
    ctx: Context,
    caller: Arc<Caller>,
    queue: KeyRange,
    pub(super) key: Bytes,
    pub(super) lease: LeaseId,
    /// The revision that created the key: the fencing token.
    pub(super) token: Revision,
    undo: Option<Undo>,
    /// Another call has created the key, so its withdrawal may still be on its way.
    is_adopted: bool,
    /// The claim may have a marker.
    is_marked: bool,
    is_alone: bool,
    header: Header,
}

impl Claim {
    /// Queues for `resource`, and returns once nobody is ahead. Fails as soon as the lease has ended, or this member is stuck.
    pub(super) async fn acquire(
        ctx: &Context,
        caller: &Arc<Caller>,
        resource: Bytes,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<(Claim, Header), Status> {
        let acquired = async {
            let mut claim = Claim::take(ctx, caller, resource, lease, value).await?;
            let header = claim.wait().await?;
            Ok((claim, header))
        };
        tokio::select! {
            biased;
            acquired = acquired => return acquired,
            () = ctx.lags(Lag::Stuck) => {}
        }
        sleep(handle::STUCK_PAUSE).await;
        Err(failed(Failure::Stuck))
    }

    /// A lease that queues already keeps its place, and gets the new value.
    async fn take(
        ctx: &Context,
        caller: &Arc<Caller>,
        resource: Bytes,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<Claim, Status> {
        caller.subject().add(Access::Put, queue_of(&resource));
        // In a task, because the client can cancel the call before it is known what there is to remove.
        let taken = tokio::spawn(handle::within_call(Claim::enter(
            ctx.clone(),
            Arc::clone(caller),
            resource,
            lease,
            value,
        )))
        .await;
        let claim = taken.unwrap_or_else(|_| Err(errors::stopped()))?;
        let subject = || subject(Access::Put, &claim.key, claim.lease);
        *caller.subject() = subject();
        if !claim.is_alone {
            let change = Some("join the queue".to_owned());
            caller.part(Subject { change, ..subject() }).end(Ok(claim.header.revision));
        }
        Ok(claim)
    }

    async fn enter(
        ctx: Context,
        caller: Arc<Caller>,
        resource: Bytes,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<Claim, Status> {
        let is_own = lease.is_none();
        let lease = if is_own { call_lease::grant(&ctx.handle).await.map_err(failed)? } else { lease };
        let key = claim_key(&resource, lease);
        let queue = queue_of(&resource);
        // Two keys show whether this one is alone.
        let first_two = Op::Range(Range { limit: 2, keys_only: true, ..Range::plain(queue.clone()) });
        let txn = Txn {
            compare: vec![created(&key, Revision::ZERO)],
            success: vec![put(&key, lease, value.clone()), first_two.clone()],
            failure: vec![Op::Range(Range::plain(KeyRange::One(key.clone()))), first_two],
        };
        let entered = ctx.handle.enqueue(valid(txn)?).await;
        if is_own && entered.is_err() {
            tokio::spawn(handle::after_call(Undo::Lease(lease).run(ctx.handle.clone(), Arc::clone(&caller))));
        }
        let (header, (reply, marks)) = entered.map_err(failed)?;
        let is_new = reply.succeeded;
        let (token, known) = if is_new { (reply.revision, None) } else { existing(&reply) };
        let undo = match (is_own, is_new) {
            (true, _) => Some(Undo::Lease(lease)),
            (false, true) => {
                Some(Undo::Key { key: key.clone(), lease, delete: valid(withdrawal(&key, token, &queue))? })
            }
            (false, false) => None,
        };
        let is_alone = is_alone(&reply);
        let is_adopted = !is_new;
        let place = Claim {
            ctx,
            caller,
            queue,
            key,
            lease,
            token,
            undo,
            is_adopted,
            is_marked: is_adopted || (marks && !is_alone),
            is_alone,
            header,
        };
        if known.is_some_and(|known| known != Value::Inline(value.clone())) {
            put_if(&place.ctx, &place.key, token, lease, value).await?.ok_or_else(expired)?;
        }
        Ok(place)
    }

    /// Returns once nobody is ahead.
    async fn wait(&mut self) -> Result<Header, Status> {
        let header = if self.is_alone { self.header } else { self.wait_in_queue().await? };
        if self.is_marked {
            self.unmark().await?;
        }
        self.undo = None;
        if self.is_adopted { self.rewrite(header).await } else { Ok(header) }
    }

    async fn wait_in_queue(&self) -> Result<Header, Status> {
        let first = async {
            match self.undo {
                Some(Undo::Lease(own)) => call_lease::renew_during(&self.ctx.handle, own, self.first()).await,
                _ => self.first().await,
            }
        };
        tokio::select! {
            biased;
            first = first => first,
            never = waiting_call::keep_alive(&self.ctx.handle, self.marker(), self.is_adopted) => match never {},
        }
    }

    fn marker(&self) -> Marker {
        Marker { lease: self.lease, token: self.token }
    }

    /// Revokes the marker. Fails if the leader has withdrawn the claim before that.
    async fn unmark(&mut self) -> Result<(), Status> {
        loop {
            match waiting_call::revoke(&self.ctx.handle, self.marker()).await {
                Ok(()) => break,
                Err(failure) if is_transient(failure) => sleep(PAUSE).await,
                Err(failure) => return Err(failed(failure)),
            }
        }
        self.is_marked = false;
        // This member has applied the revocation, so it need not ask the others.
        let own = Range { keys_only: true, ..Range::plain(KeyRange::One(self.key.clone())) };
        let (_, page) = self.ctx.handle.range(own, Consistency::Serializable).next().await.map_err(failed)?;
        if page.records.iter().any(|record| record.create == self.token) { Ok(()) } else { Err(expired()) }
    }

    /// Protects the key from a [`withdrawal`].
    async fn rewrite(&self, acquired: Header) -> Result<Header, Status> {
        let put = Put { key: self.key.clone(), value: None, lease: PutLease::Set(self.lease), prev: false };
        let rewrite = unless(rewritten(&self.key), Op::Put(put));
        let txn = valid(if_created(&self.key, self.token, rewrite))?;
        // After an error, the key would block the queue. So waiters get their locks even if the store is full.
        loop {
            match self.ctx.handle.txn(txn.clone()).await {
                Ok((header, reply)) => return reply.succeeded.then_some(header).ok_or_else(expired),
                Err(Failure::Refused(Refusal::NoSpace)) => return Ok(acquired),
                Err(failure) if is_transient(failure) => sleep(PAUSE).await,
                Err(failure) => return Err(failed(failure)),
            }
        }
    }

    async fn first(&self) -> Result<Header, Status> {
        let mut stopped = self.ctx.stopped();
        loop {
            let (header, ahead) = match self.ahead().await {
                Ok(ahead) => ahead,
                Err(failure) if is_transient(failure) => {
                    sleep(PAUSE).await;
                    continue;
                }
                Err(failure) => return Err(failed(failure)),
            };
            match ahead {
                Ahead::Nobody => return Ok(header),
                Ahead::Key(key) => self.changed(header.revision, key, &mut stopped).await?,
                Ahead::SelfGone => return Err(expired()),
            }
        }
    }

    /// Who is ahead. This read is linearizable, and those end leases that are due. So a lease that has ended never gets the lock.
    async fn ahead(&self) -> Result<(Header, Ahead), Failure> {
        let range = Range { keys_only: true, ..Range::plain(self.queue.clone()) };
        let mut pages = self.ctx.handle.range(range, Consistency::Linearizable);
        let mut next: Option<(Revision, Bytes)> = None;
        let mut lives = false;
        loop {
            let (header, page) = pages.next().await?;
            for record in page.records {
                lives |= record.key == self.key && record.create == self.token;
                if record.create < self.token && next.as_ref().is_none_or(|(last, _)| *last < record.create) {
                    next = Some((record.create, record.key.clone()));
                }
            }
            if page.count.is_some() {
                let ahead = match next {
                    _ if !lives => Ahead::SelfGone,
                    Some((_, key)) => Ahead::Key(key),
                    None => Ahead::Nobody,
                };
                return Ok((Header { revision: page.at, ..header }, ahead));
            }
        }
    }

    /// Waits until this key or the one ahead is deleted after `revision`.
    async fn changed(
        &self,
        revision: Revision,
        ahead: Bytes,
        stopped: &mut Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    ) -> Result<(), Status> {
        let (stream, mut outputs) = self.ctx.handle.watch();
        for key in [self.key.clone(), ahead] {
            stream.send(WatchInput::Create(WatchCreate {
                id: 0,
                range: KeyRange::One(key),
                start: revision.next().0,
                puts: false,
                deletes: true,
                prev: false,
                progress: false,
            }));
        }
        loop {
            tokio::select! {
                output = outputs.recv() => match output {
                    Some(WatchOutput::Created { .. } | WatchOutput::Progress { .. }) => {}
                    // Whatever happened, the queue shows it.
                    Some(_) => return Ok(()),
                    None => return Err(errors::stopped()),
                },
                () = &mut *stopped => return Err(errors::stopped()),
            }
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // There is no runtime while the process ends.
        if let (Some(undo), Ok(runtime)) = (self.undo.take(), tokio::runtime::Handle::try_current()) {
            let handle = self.ctx.handle.clone();
            let undone = undo.run(handle.clone(), Arc::clone(&self.caller));
            let marker = self.is_marked.then(|| self.marker());
            runtime.spawn(handle::after_call(async move {
                undone.await;
                if let Some(marker) = marker {
                    // If this fails, the leader revokes it.
                    let _ = waiting_call::revoke(&handle, marker).await;
                }
            }));
        }
    }
}

/// What a call has added, and must remove if it is cancelled.
enum Undo {
    Lease(LeaseId),
    Key { key: Bytes, lease: LeaseId, delete: Valid<Txn> },
}

impl Undo {
    /// Repeats it until it is done. Otherwise the key could block the queue for as long as the client renews the lease.
    async fn run(self, handle: Handle, caller: Arc<Caller>) {
        let part = caller.part(match &self {
            Undo::Lease(id) => call_lease::revocation(*id),
            Undo::Key { key, lease, .. } => {
                Subject { change: Some("leave the queue".to_owned()), ..subject(Access::Delete, key, *lease) }
            }
        });
        loop {
            let done = match &self {
                Undo::Lease(id) => handle.release_one(*id).await.map(|(header, ())| header.revision),
                Undo::Key { delete, .. } => {
                    handle.txn(delete.clone()).await.map(|(header, _)| header.revision)
                }
            };
            match done {
                Ok(_) | Err(Failure::Refused(_) | Failure::Stopped) => return part.end(done.map_err(failed)),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}

fn subject(access: Access, key: &Bytes, lease: LeaseId) -> Subject {
    Subject {
        keys: Some(vec![(access, KeyRange::One(key.clone()))]),
        leases: vec![lease],
        ..Subject::default()
    }
}

enum Ahead {
    Nobody,
    /// The newest key that is older than this one.
    Key(Bytes),
    /// The own key is gone, because its lease has ended or somebody deleted it.
    SelfGone,
}

/// Whether the request may succeed if it is repeated.
fn is_transient(failure: Failure) -> bool {
    matches!(
        failure,
        Failure::NoLeader | Failure::LeaderChanged | Failure::TimedOut | Failure::TooManyRequests
    )
}

fn expired() -> Status {
    Status::unknown("mutex: session is expired")
}

/// etcd's services for locks and elections use its client library, and pass on its errors without their codes. Errors after which clients
/// should try another member keep theirs.
pub(super) fn with_unknown_code(status: Status) -> Status {
    if status.code() == Code::Unavailable { status } else { Status::unknown(status.message()) }
}

pub(super) fn failed(failure: Failure) -> Status {
    with_unknown_code(errors::failure(failure))
}

/// The revision that created the existing key, and its value.
fn existing(reply: &TxnReply) -> (Revision, Option<Value>) {
    let OpReply::Range(range) = &reply.responses[0] else { unreachable!("the first operation is a read") };
    let record = range.records.first().expect("the comparison found it");
    (record.create, Some(record.value.clone()))
}

fn is_alone(reply: &TxnReply) -> bool {
    let OpReply::Range(range) = &reply.responses[1] else { unreachable!("the second operation is a read") };
    range.count == 1
}

/// `--max-txn-ops` does not limit these short transactions.
fn valid(txn: Txn) -> Result<Valid<Txn>, Status> {
    txn.validate(usize::MAX).map_err(|flaw| with_unknown_code(Invalid::from(flaw).into()))
}

/// Deletes a key, but only if it still has this token.
pub(super) async fn leave(
    ctx: &Context,
    caller: &Caller,
    key: &Bytes,
    token: Revision,
) -> Result<Header, Status> {
    let (header, _) = ctx.handle.txn(valid(if_created(key, token, delete(key)))?).await.map_err(failed)?;
    call_lease::end(&ctx.handle, caller, key).await;
    Ok(header)
}

/// Changes the value of a key that still has this token. `None` if it has not.
pub(super) async fn put_if(
    ctx: &Context,
    key: &Bytes,
    token: Revision,
    lease: LeaseId,
    value: Bytes,
) -> Result<Option<Header>, Status> {
    let (header, reply) =
        ctx.handle.txn(valid(if_created(key, token, put(key, lease, value)))?).await.map_err(failed)?;
    Ok(reply.succeeded.then_some(header))
}
