//! Grants, renews, revokes and lists leases. The requests in this file use `tenure.v1`, with TTLs in milliseconds, holders, resources,
//! parents and batches. With etcd, they fail with [`ClientError::Unsupported`].
//!
//! The messages are those of the wire, and their fields are documented there.
//!
//! ```no_run
//! # async fn demo() -> Result<(), tenure_client::ClientError> {
//! use tenure_client::{Client, Options, leases::NewLease};
//!
//! let client = Client::new(["127.0.0.1:2379"], Options::default())?;
//! let holder = "orders-api@node-7".to_owned();
//! let granted = client
//!     .grant_lease(NewLease { ttl_ms: 500, holder, resource: "locks/orders".into(), ..NewLease::default() })
//!     .await?;
//! let alive = client.hold(&granted, None);
//! alive.on_lost(|loss| println!("stop working: {loss}"));
//! # Ok(()) }
//! ```

pub(crate) mod abandoned;
pub(crate) mod etcd;
pub(crate) mod fallback;
mod orphans;

use std::{
    collections::HashSet,
    num::NonZeroI64,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use tenure_proto::{etcdserverpb::ResponseHeader, leases as pb, leases::leases_client::LeasesClient};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use self::abandoned::{ReleaseOnDrop, lifespan};
use crate::{
    channel::{
        CallChannel, Client, MESSAGE_BYTES_MAX, Repeat, Rules,
        cluster_check::ClusterCheck,
        renewal_stream::{Renewal, RenewalStream, delay_ms, server_delay_max},
    },
    clock::{Deadline, Moment},
    error::{ClientError, Explanation, Reason, TO_RENEW},
    lease_id::LeaseId,
    pending_children::Child,
};

pub use tenure_proto::leases::{
    Broken, Claim, Connection, End, FinishUpgradeResponse, KeyValue, Lease, ListQueuesRequest,
    ListQueuesResponse, ListRequest, ListResponse, LiveCounts, NewLease, Queue, Refusal, RevokeResponse,
    State, Totals, UpgradeStatusResponse, WatchRequest, end::Cause,
};

/// How many leases one request can grant, renew, revoke or list. The server refuses more, so split longer lists with `chunks`.
pub const LEASES_PER_REQUEST_MAX: usize = 10_000;

/// The reason for the end of a lease whose grant had no receiver.
const ABANDONED: &str = "the client gave up the grant";

/// A lease that was just granted or renewed.
#[derive(Debug, Clone, PartialEq)]
pub struct Grant {
    /// The ID, with which you attach keys to the lease, renew it and revoke it.
    pub id: LeaseId,
    /// The time that the server gave the lease. It may be longer than requested.
    pub ttl: Duration,
    /// The holder can rely on the lease until this deadline without a renewal.
    pub deadline: Deadline,
    /// The header of the server's response, with the cluster ID and the revision.
    pub header: ResponseHeader,
    /// The lease as the server described it. With etcd's API, it has only the ID and the times.
    pub lease: Lease,
    /// Whether it came from etcd's API, through which it must then be renewed.
    pub uses_etcd_api: bool,
}

impl Grant {
    fn new(lease: Lease, sent_at: Moment, header: Option<ResponseHeader>) -> Grant {
        let ttl = Duration::from_millis(lease.remaining_ms);
        let deadline = Deadline::new(sent_at, ttl);
        let header = header.unwrap_or_default();
        Grant { id: LeaseId(lease.id), ttl, deadline, header, lease, uses_etcd_api: false }
    }

    fn in_seconds(id: LeaseId, ttl: Duration, sent_at: Moment, header: Option<ResponseHeader>) -> Grant {
        let lease = Lease { id: id.0, ttl_ms: ttl_ms(ttl), remaining_ms: ttl_ms(ttl), ..Lease::default() };
        Grant { uses_etcd_api: true, ..Grant::new(lease, sent_at, header) }
    }

    /// The client with the secret of this lease, or without one.
    pub(crate) fn holder(&self, client: &Client) -> Client {
        client.with_lease_secret(&self.lease.secret)
    }
}

impl ClientError {
    /// The error for a lease that [`Client::grant_all`] has refused.
    pub fn of_refusal(Refusal { code, message, reason, .. }: Refusal) -> ClientError {
        let code = Code::from_i32(i32::try_from(code).unwrap_or_default());
        let reason = Reason::named(&reason).or_else(|| Reason::of_message(&message));
        ClientError::Server { code, message: Explanation::with(reason, message) }
    }
}

pub(crate) fn leases(channel: CallChannel) -> LeasesClient<CallChannel> {
    LeasesClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// A secret for [holder-only](NewLease::holder_only) leases that nobody can guess.
pub fn random_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

pub(crate) fn needs_secret(lease: &NewLease) -> bool {
    lease.holder_only || !lease.cache_prefix.is_empty()
}

impl Client {
    /// The same client with a secret for [holder-only](NewLease::holder_only) leases. Its grants use it instead of a random one. It also
    /// sends it where it knows only the ID of a lease: in [`Client::renew_leases`], [`Client::renewals`], [`Client::release_all`] and
    /// [`SessionOptions::resume`](crate::SessionOptions::resume).
    pub fn with_lease_secret(&self, secret: &str) -> Client {
        let mut client = self.clone();
        client.lease_secret = (!secret.is_empty()).then(|| secret.into());
        client
    }

    /// The same client for a single grant, which uses this ID instead of a random one.
    #[doc(hidden)]
    #[must_use]
    pub fn with_lease_id(mut self, id: LeaseId) -> Client {
        self.lease_id = NonZeroI64::new(id.0);
        self
    }

    /// Empty if there is none.
    pub(crate) fn secret(&self) -> String {
        self.lease_secret.as_deref().unwrap_or_default().to_owned()
    }

    /// Grants a lease. If its ID is 0, this client chooses one, so that an attempt without an answer can be repeated.
    ///
    /// A grant with `keys` or a `resource` is applied at most once, like a [put](Client::put). Without write IDs, a grant with `keys` is not
    /// repeated: a member that hangs could apply the first attempt after the lease has ended.
    pub async fn grant_lease(&self, lease: NewLease) -> Result<Grant, ClientError> {
        let result = self.grant_all(vec![lease]).await?.pop();
        result.expect("there is one result per lease").map_err(ClientError::of_refusal)
    }

    /// Grants up to [`LEASES_PER_REQUEST_MAX`] leases in one log entry. Returns one result per lease, in order.
    ///
    /// If the future is dropped or the outcome is unknown, the caller does not learn the IDs that this client has chosen. Leases that
    /// would block a resource or never expire are then released in the background. If an attempt without an answer brings back a child
    /// without a TTL, the client revokes it again.
    pub async fn grant_all(
        &self,
        mut leases: Vec<NewLease>,
    ) -> Result<Vec<Result<Grant, Refusal>>, ClientError> {
        let mut ids = Vec::new();
        let mut longest = Duration::ZERO;
        let mut children = Vec::new();
        for (at, lease) in leases.iter_mut().enumerate().filter(|(_, lease)| lease.id == 0) {
            // Without leading zeros, which the keys of claims would leave out.
            lease.id = self.lease_id.map_or_else(|| rand::random_range(1 << 60..=i64::MAX), NonZeroI64::get);
            if lease.ttl_ms == 0 && lease.parent != 0 {
                children.push((at, LeaseId(lease.id), LeaseId(lease.parent)));
            }
            if lease.ttl_ms == 0 || !lease.resource.is_empty() {
                ids.push(LeaseId(lease.id));
                longest = longest.max(lifespan(lease.ttl_ms, lease.grace_ms));
            }
        }
        if ids.is_empty() {
            return self.send_grant(leases, &AtomicUsize::default()).await;
        }
        let unclaimed =
            ReleaseOnDrop { client: self.clone(), ids, reason: ABANDONED.to_owned(), lifespan: longest };
        // In a task, so that the release follows the answer, and cannot overtake the grant.
        let granting = tokio::spawn(async move {
            let attempt_count = AtomicUsize::default();
            let results = unclaimed.client.send_grant(leases, &attempt_count).await;
            let attempt_count = attempt_count.into_inner();
            let is_unknown = attempt_count > 0 && results.as_ref().is_err_and(ClientError::is_transient);
            if is_unknown || attempt_count > 1 {
                let child = |(at, id, parent): (usize, _, _)| {
                    (
                        id,
                        Child {
                            parent,
                            is_wanted: results.as_ref().is_ok_and(|results| results[at].is_ok()),
                        },
                    )
                };
                orphans::expect(&unclaimed.client, children.into_iter().map(child));
            }
            (results, is_unknown, unclaimed)
        });
        let (results, is_unknown, unclaimed) = granting.await.map_err(|_| ClientError::SHUT_DOWN)?;
        if !is_unknown {
            unclaimed.cancel();
        }
        results
    }

    async fn send_grant(
        &self,
        mut leases: Vec<NewLease>,
        attempt_count: &AtomicUsize,
    ) -> Result<Vec<Result<Grant, Refusal>>, ClientError> {
        // A retry must have the same secret.
        let secret = self.lease_secret.as_deref().map_or_else(random_secret, str::to_owned);
        for lease in leases.iter_mut().filter(|lease| needs_secret(lease) && lease.secret.is_empty()) {
            lease.secret.clone_from(&secret);
        }
        let count = leases.len();
        let writes_keys = leases.iter().any(|lease| !lease.keys.is_empty());
        let rules = if writes_keys || leases.iter().any(|lease| !lease.resource.is_empty()) {
            let repeat = if writes_keys { Repeat::Never } else { Repeat::Idempotent };
            repeat.with_id()
        } else {
            Rules::HEDGED_WRITE
        };
        let request = &pb::GrantRequest { leases };
        let (sent_at, response) = self
            .unary(rules, |channel| {
                attempt_count.fetch_add(1, Ordering::Relaxed);
                let sent_at = channel.sent_at();
                async move {
                    let response = channel.unary("/tenure.v1.Leases/Grant", request).await?;
                    Ok(response.map(|response| (sent_at, response)))
                }
            })
            .await?;
        let pb::GrantResponse { header, results } = response;
        let results = results.into_iter().filter_map(|result| match result.result? {
            pb::result::Result::Lease(lease) => Some(Ok(Grant::new(lease, sent_at, header))),
            pb::result::Result::Refusal(refusal) => Some(Err(refusal)),
        });
        let results: Vec<_> = results.collect();
        if results.len() != count {
            return Err(ClientError::Protocol { what: "the server did not answer for each lease" });
        }
        Ok(results)
    }

    /// Renews up to [`LEASES_PER_REQUEST_MAX`] leases of which only the IDs are known, and returns what they are. Those that do not
    /// exist are missing. If the user may not renew one, it renews the others and fails.
    pub async fn renew_leases(&self, ids: &[LeaseId]) -> Result<Vec<Grant>, ClientError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let ids = wire_ids(ids);
        let answer = self
            .unary(Repeat::Harmless, |channel| {
                let request =
                    pb::KeepAliveRequest { ids: ids.clone(), secret: self.secret(), ..Default::default() };
                let request = tokio_stream::once(request.without_delay());
                async move {
                    match leases(channel).keep_alive(request).await?.into_inner().message().await? {
                        Some(answer) => Ok(Response::new(answer)),
                        None => Err(Status::unavailable("the keep-alive stream ended without an answer")),
                    }
                }
            })
            .await
            .map_err(ClientError::of_renewal)?;
        check_permitted(&answer)?;
        // The answer has no TTLs.
        let sent_at = Moment::now();
        let listed = self.first_leases(ListRequest { ids, ..ListRequest::default() }).await?;
        let ListResponse { header, leases, .. } = listed;
        let exceptions: HashSet<i64> = answer.exceptions.iter().map(|lease| lease.id).collect();
        let granted = |lease| {
            let mut granted = Grant::new(lease, sent_at, header);
            if granted.lease.holder_only {
                granted.lease.secret = self.secret();
            }
            if !exceptions.contains(&granted.lease.id) {
                // After the renewal, not when it was listed.
                granted.lease.remaining_ms = granted.lease.ttl_ms;
                granted.ttl = Duration::from_millis(granted.lease.ttl_ms);
            }
            granted
        };
        Ok(leases.into_iter().map(granted).collect())
    }

    /// A stream that renews many leases.
    pub fn renewals(&self) -> Renewals {
        Renewals::new(self, self.options().request_timeout)
    }

    /// Revokes up to [`LEASES_PER_REQUEST_MAX`] leases and all their children, in one revision. The reason is kept for people.
    pub async fn revoke_all(&self, ids: &[LeaseId], reason: &str) -> Result<RevokeResponse, ClientError> {
        let request =
            pb::RevokeRequest { ids: wire_ids(ids), reason: reason.to_owned(), ..Default::default() };
        self.send_revocation(request, Rules::WRITE_WITH_ID).await
    }

    /// Like [`Client::revoke_all`], for the holder of the leases. The history shows that they were released. The request is repeated if
    /// it gets no answer, so `not_found` can include leases that it has ended.
    pub async fn release_all(&self, ids: &[LeaseId], reason: &str) -> Result<RevokeResponse, ClientError> {
        let ids = wire_ids(ids);
        let reason = reason.to_owned();
        let request = pb::RevokeRequest { ids, reason, release: true, secret: self.secret() };
        self.send_revocation(request, Rules::HEDGED_WRITE).await
    }

    async fn send_revocation(
        &self,
        request: pb::RevokeRequest,
        rules: Rules,
    ) -> Result<RevokeResponse, ClientError> {
        self.pending_children.give_up(request.ids.iter().copied().map(LeaseId));
        self.unary(rules, |channel| channel.unary("/tenure.v1.Leases/Revoke", &request)).await
    }

    /// A page of the lease table. [`Client::lease_pages`] reads all pages.
    pub async fn list_leases(&self, request: ListRequest) -> Result<ListResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| channel.unary("/tenure.v1.Leases/List", &request)).await
    }

    /// A page of the resources that have claims, such as locks.
    pub async fn list_queues(&self, request: ListQueuesRequest) -> Result<ListQueuesResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| {
            let request = request.clone();
            async move { leases(channel).list_queues(request).await }
        })
        .await
    }
}

/// A stream that renews many leases; see [`Client::renewals`].
#[derive(Debug)]
#[must_use = "nothing is renewed until `renew` is called"]
pub struct Renewals {
    stream: RenewalStream<pb::KeepAliveRequest>,
    timeout: Duration,
    delay: Duration,
    secret: String,
}

/// The answer to the renewal of many leases.
#[derive(Debug, Clone)]
pub struct Renewed {
    /// The leases that did not get their full TTL, that lost their claim, or that were not renewed: then, only their ID is set.
    pub exceptions: Vec<Lease>,
    /// The exceptions that exist, but that the user may not renew.
    pub refused: HashSet<LeaseId>,
    sent_at: Moment,
}

impl Renewed {
    /// Until when the holder can rely on a renewed lease with this TTL. This does not apply to the leases in `exceptions`.
    pub fn deadline(&self, ttl: Duration) -> Deadline {
        Deadline::new(self.sent_at, ttl)
    }
}

impl Renewals {
    /// `timeout` is how long to wait for each answer.
    pub(crate) fn new(client: &Client, timeout: Duration) -> Renewals {
        Renewals {
            stream: RenewalStream::new(client, ClusterCheck::default()),
            timeout,
            delay: Duration::ZERO,
            secret: client.secret(),
        }
    }

    /// Says how soon answers are needed, so that other members are asked early enough if one hangs. The default is the request timeout.
    /// Later answers still count.
    pub fn needed_within(mut self, time: Duration) -> Renewals {
        self.stream.needed_within = time;
        self
    }

    /// For leases that have two more timeouts left; see [`RenewalStream::hedges_late`].
    pub(crate) fn with_late_hedging(mut self) -> Renewals {
        self.stream.hedges_late = true;
        self
    }

    /// Says that the renewals run on a timer, and that nobody waits for them. The server may then delay each call of [`Renewals::renew`] by
    /// 2 % of `shortest_ttl`, at most 200 ms, so that many clients share one fsync. By default, and after an error, it commits at once.
    pub fn in_background(self, shortest_ttl: Duration) -> Renewals {
        Renewals { delay: server_delay_max(shortest_ttl), ..self }
    }

    /// Renews up to [`LEASES_PER_REQUEST_MAX`] leases. With `ttl`, that is their TTL from now on. After an error, the next call uses
    /// another member. A refused renewal is an error only if `ids` has no other lease.
    pub async fn renew(&mut self, ids: &[LeaseId], ttl: Option<Duration>) -> Result<Renewed, ClientError> {
        let ttl_ms = ttl.map_or(0, ttl_ms);
        let secret = self.secret.clone();
        let request = pb::KeepAliveRequest {
            ids: wire_ids(ids),
            ttl_ms,
            secret,
            expected_ttl_ms: 0,
            max_delay_ms: Some(delay_ms(self.delay)),
        };
        let timeout = self.timeout.saturating_add(self.delay);
        let (sent_at, answer) = self.stream.ask(request, timeout).await?;
        if ids.len() == 1 {
            check_permitted(&answer)?;
        }
        let refused = answer.refused.into_iter().map(LeaseId).collect();
        Ok(Renewed { exceptions: answer.exceptions, refused, sent_at })
    }

    /// Whether all endpoints that answer belong to another cluster.
    pub(crate) fn is_cluster_replaced(&self) -> bool {
        self.stream.is_cluster_replaced()
    }
}

fn wire_ids(ids: &[LeaseId]) -> Vec<i64> {
    ids.iter().map(|id| id.0).collect()
}

/// Fails if the user may not renew one of the leases, or if the secret of one is missing or wrong.
pub(crate) fn check_permitted(answer: &pb::KeepAliveResponse) -> Result<(), ClientError> {
    if answer.refused.is_empty() { Ok(()) } else { Err(ClientError::permission_denied(TO_RENEW)) }
}

/// Fractions of a millisecond are rounded up, and 0 would mean that the TTL does not change.
pub(crate) fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX).max(1)
}

impl Renewal for pb::KeepAliveRequest {
    type Answer = pb::KeepAliveResponse;

    async fn stream(
        channel: CallChannel,
        requests: Request<ReceiverStream<Self>>,
    ) -> Result<Response<Streaming<pb::KeepAliveResponse>>, Status> {
        leases(channel).keep_alive(requests).await
    }

    fn header(answer: &pb::KeepAliveResponse) -> Option<&ResponseHeader> {
        answer.header.as_ref()
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(self.max_delay_ms().into())
    }

    fn without_delay(self) -> Self {
        pb::KeepAliveRequest { max_delay_ms: Some(0), ..self }
    }
}
