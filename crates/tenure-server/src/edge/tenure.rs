//! Tenure's own gRPC API, `tenure.v1`, with the lease features that etcd's API lacks. This file has the Leases service. [`from_proto`]
//! checks requests, and [`to_proto`] builds responses.

mod caches;
mod claim_budget;
mod clients;
mod events;
mod from_proto;
pub(crate) mod fuzzed;
mod keep_alive;
mod key_wait;
mod multiplex;
mod pools;
mod secret;
mod to_proto;
mod transactions;
mod upgrades;
mod watch;

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use prost::Message;
use tenure_proto::leases::result::Result as One;
use tenure_proto::leases::{self as pb, leases_server};
use tenure_replica::effect::{Failure, Header, LeasePage};
use tenure_replica::input::{Consistency, LeaseQuery};
use tenure_state::applied::Granted;
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::{NewLease, Valid};
use tenure_state::ids::{LeaseId, MemberId};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::caches::Caches;
use self::claim_budget::ClaimBudget;
pub(crate) use self::clients::Clients;
pub(crate) use self::events::Events;
use self::from_proto::{Asked, Revocation};
pub(crate) use self::multiplex::Calls;
pub(crate) use self::pools::{Pools, balance_pools};
use self::to_proto::Describer;
pub(crate) use self::transactions::Transactions;
pub(crate) use self::upgrades::Upgrades;
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::admission::Release;
use crate::edge::large::Weighed;
use crate::edge::{Context, errors};
use crate::telemetry::audit::{Access, Subject};

/// Approximate memory for a lease in a response, without its keys.
const LEASE_BYTES: usize = 300;

type ById = BTreeMap<LeaseId, pb::Lease>;

pub(crate) struct Leases {
    ctx: Context,
}

impl Leases {
    pub(crate) fn new(ctx: Context) -> Leases {
        Leases { ctx }
    }

    async fn grant_all(
        &self,
        writer: &Handle,
        caller: &Caller,
        mut request: pb::GrantRequest,
        request_bytes: usize,
    ) -> Result<Response<pb::GrantResponse>, Status> {
        if !writer.has_release_tokens() {
            request.leases.iter_mut().for_each(|lease| lease.release_hash.clear());
        }
        let Context { limits, response_memory, .. } = &self.ctx;
        let lacks_secret: Vec<bool> = request.leases.iter().map(|lease| lease.secret.is_empty()).collect();
        // Refused leases count too. A small request can have thousands, and each gets its own error text.
        let lease_bytes = request.leases.len() * LEASE_BYTES;
        let request_bytes_max = limits.max_request_bytes;
        let check = move |request| from_proto::grants(request, request_bytes, request_bytes_max);
        let leases = Weighed::new(request, lease_bytes).map(check).await??;
        let has_secret =
            leases.iter().map(|asked| asked.as_ref().is_ok_and(|asked| !asked.secret.is_empty()));
        if writer.has_write_id() && has_secret.zip(lacks_secret).any(|(has, lacked)| has && lacked) {
            // No member stores a secret, so a repeat could not return it.
            return Err(Status::invalid_argument(
                "tenure: with tenure-write-id, the client must choose the secrets",
            ));
        }
        let valid: Vec<_> = leases.iter().flatten().map(|asked| asked.lease.clone()).collect();
        *caller.subject() = subject(caller, &valid);
        let (header, granted) = if valid.is_empty() {
            (self.ctx.barrier().await?, Vec::new())
        } else {
            writer.grant_all(valid).await.map_err(|failure| self.failure(failure))?
        };
        if granted.len() != leases.iter().flatten().count() {
            // This is a repeat, and a member with other limits got the first attempt.
            return Err(errors::refusal(Refusal::Repeated));
        }
        self.ctx.granted(caller, granted.iter().flatten().map(|granted| granted.id));
        if caller.is_audited() {
            audit_grants(caller, leases.iter().flatten().map(|asked| &asked.lease).zip(&granted), header);
        }
        let mut budget = ClaimBudget::default();
        let holders = self
            .holders(leases.iter().flatten().map(|asked| &asked.lease).zip(&granted), &mut budget)
            .await?;
        let ids = granted.iter().flatten().map(|granted| granted.id).collect();
        let current = current(&self.ctx, ids).await?;
        budget.spend(granted.iter().flatten().filter_map(|granted| current.get(&granted.id)))?;

        let header = Some(self.ctx.header(header));
        let bytes = lease_bytes + budget.used_bytes;
        // The leases are granted, so the request must not fail now, even if there is not enough memory for the response in time.
        let held = response_memory.take(bytes).await.ok().flatten();
        let make = move |current: ById| {
            let mut granted = granted.into_iter();
            let mut next = || granted.next().expect("each valid lease has a result");
            let result = |asked: Result<Asked, String>| match asked.map(|asked| (next(), asked)) {
                // If it is missing, it has already ended.
                Ok((Ok(Granted { id, .. }), Asked { secret, .. })) => One::Lease(match current.get(&id) {
                    Some(lease) => pb::Lease { secret, ..lease.clone() },
                    None => to_proto::bare(id),
                }),
                Ok((Err(why), Asked { lease, .. })) => {
                    let holder = holders.get(&lease.terms.details().resource);
                    let holder = holder.filter(|_| why == Refusal::ResourceHeld);
                    One::Refusal(to_proto::refusal(why, &lease, holder))
                }
                Err(message) => One::Refusal(to_proto::invalid(message)),
            };
            let results = leases.into_iter().map(result).map(|result| pb::Result { result: Some(result) });
            pb::GrantResponse { header, results: results.collect() }
        };
        Weighed::new(current, bytes).respond(held, make).await
    }

    /// The leases that hold the resources for which others were refused, by resource.
    async fn holders(
        &self,
        results: impl Iterator<Item = (&Valid<NewLease>, &Result<Granted, Refusal>)>,
        budget: &mut ClaimBudget,
    ) -> Result<BTreeMap<Bytes, pb::Lease>, Status> {
        let refused = results.filter(|(_, result)| **result == Err(Refusal::ResourceHeld));
        let mut refusal_counts = BTreeMap::<Bytes, usize>::new();
        for (lease, _) in refused {
            *refusal_counts.entry(lease.terms.details().resource.clone()).or_default() += 1;
        }
        let mut holders = BTreeMap::new();
        for (resource, refusal_count) in refusal_counts {
            let query = LeaseQuery { resource: resource.clone(), limit: 1, ..LeaseQuery::default() };
            let first = read(&self.ctx, query).await?.pop().map(without_first_key);
            // The first lease in the queue waits if the resource is held by a key without a lease.
            let waits = |lease: &pb::Lease| {
                lease.claims.iter().any(|claim| claim.resource == resource && claim.ahead > 0)
            };
            if let Some(holder) = first.filter(|first| !waits(first)) {
                budget.spend(std::iter::repeat_n(&holder, refusal_count))?;
                holders.insert(resource, holder);
            }
        }
        Ok(holders)
    }

    fn failure(&self, failure: Failure) -> Status {
        self::failure(&self.ctx, failure)
    }
}

/// The leases with their keys and claims.
fn subject<'a>(caller: &Caller, leases: impl IntoIterator<Item = &'a Valid<NewLease>>) -> Subject {
    let mut subject = Subject { keys: Some(Vec::new()), ..Subject::default() };
    for lease in leases.into_iter().take(if caller.is_audited() { usize::MAX } else { 1 }) {
        let id = lease.terms.id;
        let resource = &lease.terms.details().resource;
        let claim = (!resource.is_empty()).then(|| claim_key(resource, id));
        subject.leases.push(id);
        for key in claim.into_iter().chain(lease.keys.iter().map(|(key, _)| key.clone())) {
            subject.add(Access::Put, KeyRange::One(key));
        }
    }
    subject
}

/// The refused leases get a line of their own, with the first error. A lock that is held is no refusal.
fn audit_grants<'a>(
    caller: &Caller,
    results: impl Iterator<Item = (&'a Valid<NewLease>, &'a Result<Granted, Refusal>)>,
    header: Header,
) {
    let results = results.filter(|(_, result)| **result != Err(Refusal::ResourceHeld));
    let (granted, refused): (Vec<_>, Vec<_>) = results.partition(|(_, result)| result.is_ok());
    let [of_granted, of_refused] =
        [&granted, &refused].map(|list| subject(caller, list.iter().map(|(lease, _)| *lease)));
    if let Some((_, Err(why))) = refused.first() {
        caller.refused(&of_refused, &errors::refusal(*why));
    }
    *caller.subject() =
        Subject { revision: Some(header.revision), is_read: granted.is_empty(), ..of_granted };
}

/// Like [`errors::failure`], but names the member that must be upgraded.
fn failure(ctx: &Context, failure: Failure) -> Status {
    let Failure::OldMembers { member } = failure else { return errors::failure(failure) };
    let name = name_of(ctx, member);
    let text = format!(
        "tenure: all members must support this call, but member {member} ({name}) runs an older version, or this \
         member has not connected to it yet; upgrade all members first"
    );
    errors::needs_upgrade(text)
}

fn name_of(ctx: &Context, member: MemberId) -> String {
    let known = ctx.members.all().into_iter().find(|known| known.id == member && !known.name.is_empty());
    known.map_or_else(|| "not started".to_owned(), |known| known.name)
}

/// These leases as this member knows them now. Those that have ended are missing.
async fn current(ctx: &Context, ids: Vec<LeaseId>) -> Result<ById, Status> {
    if ids.is_empty() {
        return Ok(ById::new());
    }
    let leases = read(ctx, LeaseQuery { limit: ids.len(), ids, ..LeaseQuery::default() }).await?;
    Ok(leases.into_iter().map(|lease| (LeaseId(lease.id), without_first_key(lease))).collect())
}

/// For responses that cannot be split. With 10,000 keys, they could exceed the size that clients accept.
fn without_first_key(lease: pb::Lease) -> pb::Lease {
    pb::Lease { first_key: Bytes::new(), ..lease }
}

/// Reads leases as this member knows them now. Those with very many claims are brief.
async fn read(ctx: &Context, query: LeaseQuery) -> Result<Vec<pb::Lease>, Status> {
    let query = LeaseQuery { is_brief: true, ..query };
    let answered = ctx.handle.lease_table(query, Consistency::Serializable).await;
    let (_, page) = answered.map_err(errors::failure)?;
    let describer = Describer::new(ctx, page.clock);
    let bytes = bytes_of(&page);
    Weighed::new(page, bytes).map(move |page| describer.leases(&page)).await
}

/// Approximate memory for a page in a response.
fn bytes_of(page: &LeasePage) -> usize {
    let live = page.live.iter().flat_map(|lease| lease.keys.iter().chain([&lease.first_key])).map(Bytes::len);
    let ended = page.ended.iter().flat_map(|lease| &lease.keys).map(|key| key.key.len());
    let claims = page.live.iter().flat_map(|lease| &lease.claims).map(|claim| claim.resource.len());
    let terms =
        page.live.iter().map(|lease| &lease.row.terms).chain(page.ended.iter().map(|lease| &lease.terms));
    let broken =
        terms.filter_map(|terms| terms.details().broken.as_ref()).map(|broken| broken.resource.len());
    (page.live.len() + page.ended.len()) * LEASE_BYTES
        + live.chain(ended).chain(claims).chain(broken).sum::<usize>()
}

#[tonic::async_trait]
impl leases_server::Leases for Leases {
    async fn grant(&self, request: Request<pb::GrantRequest>) -> Result<Response<pb::GrantResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        let request_bytes = request.encoded_len();
        self.ctx
            .timed(
                "Leases.Grant",
                &caller,
                request_bytes,
                pin!(self.grant_all(&writer, &caller, request, request_bytes)),
            )
            .await
    }

    async fn grant_reserved(
        &self,
        request: Request<pb::GrantRequest>,
    ) -> Result<Response<pb::GrantResponse>, Status> {
        self.grant(request).await
    }

    async fn grant_holder_only(
        &self,
        request: Request<pb::GrantRequest>,
    ) -> Result<Response<pb::GrantResponse>, Status> {
        self.grant(request).await
    }

    async fn keep_alive(
        &self,
        request: Request<Streaming<pb::KeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::KeepAliveResponse>>, Status> {
        let observers = self.ctx.observe_renewals(&request)?;
        let responses = keep_alive::responses(self.ctx.clone(), request.into_inner(), observers);
        Ok(Response::new(self.ctx.until_stopped(responses)))
    }

    async fn revoke(
        &self,
        request: Request<pb::RevokeRequest>,
    ) -> Result<Response<pb::RevokeResponse>, Status> {
        let handle = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let Revocation { ids, reason, release } = from_proto::revoke(request)?;
            caller.subject().leases.clone_from(&ids);
            self.ctx
                .admit_release(&caller, || (!ids.is_empty()).then(|| Release::Leases(ids.clone())))
                .await?;
            let answered = match release.filter(|_| handle.can_release()) {
                Some(renewal_ids) => handle.release(ids, reason, renewal_ids).await,
                None => handle.revoke_all(ids, reason).await,
            };
            let (header, not_found) = answered.map_err(|failure| self.failure(failure))?;
            caller.subject().revision = Some(header.revision);
            let not_found = not_found.into_iter().map(|id| id.0).collect();
            Ok(pb::RevokeResponse { header: Some(self.ctx.header(header)), not_found })
        });
        self.ctx.timed("Leases.Revoke", &caller, 0, work).await
    }

    async fn report_exit(
        &self,
        request: Request<pb::ReportExitRequest>,
    ) -> Result<Response<pb::ReportExitResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let exit = from_proto::exit(request)?;
            caller.subject().leases.push(exit.id);
            let (header, ended) =
                self.ctx.handle.report_exit(exit).await.map_err(|failure| self.failure(failure))?;
            caller.subject().revision = ended.then_some(header.revision);
            Ok(pb::ReportExitResponse { header: Some(self.ctx.header(header)), ended })
        });
        self.ctx.timed("Leases.ReportExit", &caller, 0, work).await
    }

    async fn r#break(
        &self,
        request: Request<pb::BreakRequest>,
    ) -> Result<Response<pb::BreakResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let claim = from_proto::break_claim(request, self.ctx.limits.max_request_bytes)?;
            caller.subject().add(Access::Delete, queue_of(&claim.resource));
            if let Some(notice) = claim.notice() {
                caller.subject().add(Access::Put, KeyRange::One(notice.key));
            }
            caller.subject().leases.push(claim.lease);
            let (header, broken) =
                writer.break_claim(claim).await.map_err(|failure| self.failure(failure))?;
            caller.subject().revision = Some(header.revision);
            Ok(pb::BreakResponse { header: Some(self.ctx.header(header)), broken })
        });
        self.ctx.timed("Leases.Break", &caller, 0, work).await
    }

    async fn list(&self, request: Request<pb::ListRequest>) -> Result<Response<pb::ListResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let has_ages = request.ages;
            let query = from_proto::list(request)?;
            let has_counts = query.counts;
            let answered = self.ctx.handle.lease_table(query, Consistency::Linearizable).await;
            let (header, page) = answered.map_err(errors::failure)?;
            let mut describer = Describer::new(&self.ctx, page.clock);
            describer.has_ages = has_ages;
            let header = Some(self.ctx.header(header));
            // They are no secret: the metrics have them.
            let totals = match has_counts {
                true => Some(to_proto::totals(&self.ctx.member_status().await?.1.counters)),
                false => None,
            };
            let bytes = bytes_of(&page);
            let held = self.ctx.response_memory.take(bytes).await?;
            let make = move |page: LeasePage| pb::ListResponse { header, totals, ..describer.list(&page) };
            Weighed::new(page, bytes).respond(held, make).await
        });
        self.ctx.timed("Leases.List", &caller, 0, work).await
    }

    async fn list_queues(
        &self,
        request: Request<pb::ListQueuesRequest>,
    ) -> Result<Response<pb::ListQueuesResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let query = from_proto::queues(request)?;
            let (header, page) = self.ctx.handle.queues(query).await.map_err(errors::failure)?;
            let header = Some(self.ctx.header(Header { revision: page.at, ..header }));
            let bytes = page.queues.iter().map(|queue| LEASE_BYTES + queue.resource.len()).sum();
            let held = self.ctx.response_memory.take(bytes).await?;
            let make = move |page| pb::ListQueuesResponse { header, ..to_proto::queues(page) };
            Weighed::new(page, bytes).respond(held, make).await
        });
        self.ctx.timed("Leases.ListQueues", &caller, 0, work).await
    }

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
        watch::respond(&self.ctx, request)
    }
}
