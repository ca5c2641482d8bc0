//! etcd's Maintenance service.

mod downgrade;
mod snapshot;

use std::sync::Arc;

use tenure_proto::etcdserverpb::{self as pb, maintenance_server};
use tenure_replica::effect::{Failure, Header, Status as MemberStatus};
use tenure_replica::input::Consistency;
use tenure_state::command::{Alarm, AlarmAction};
use tenure_state::ids::{MemberId, Revision};
use tokio::sync::oneshot;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

use self::downgrade::Downgrade;
use self::snapshot::Snapshot;
use super::{from_proto, to_proto};
use crate::calls::caller::Caller;
use crate::config::identity::{ETCD_CLUSTER_MINOR, ETCD_CLUSTER_VERSION, ETCD_VERSION};
use crate::driver::handle::Handle;
use crate::edge::capabilities;
use crate::edge::{Context, errors};

pub(crate) struct Maintenance {
    ctx: Context,
}

impl Maintenance {
    pub(crate) fn new(ctx: Context) -> Maintenance {
        Maintenance { ctx }
    }

    /// All alarms, or those of kind `wanted`.
    async fn alarms(&self, wanted: Option<Alarm>) -> Result<(Header, Vec<pb::AlarmMember>), Status> {
        self.ctx.barrier().await?;
        let (header, status) = self.ctx.member_status().await?;
        let of_kind = status.alarms.iter().filter(|(_, alarm)| wanted.is_none_or(|wanted| wanted == *alarm));
        Ok((header, of_kind.map(|(member, alarm)| to_proto::alarm(*member, *alarm)).collect()))
    }

    /// Waits until the storage has all writes that were acknowledged before a request for a backup. Returns false if there is no quorum,
    /// and the caller expects a backup anyway, as from etcd. Our own commands get an error, so that they try another member.
    async fn catch_up(&self, metadata: &MetadataMap) -> Result<bool, Status> {
        let needs_quorum = capabilities::wants_fail_fast(metadata.as_ref())
            || metadata.get("hasleader").is_some_and(|value| value == "true");
        let Err(failure) = self.ctx.handle.barrier(Consistency::Linearizable).await else { return Ok(true) };
        // Entry 1 is the first state. A member that has applied nothing else has never been part of a working cluster.
        if needs_quorum || failure != Failure::NoLeader || self.ctx.member_status().await?.1.applied <= 1 {
            return Err(errors::failure(failure));
        }
        tracing::warn!("sending a backup that is marked as possibly stale, because there is no quorum");
        Ok(false)
    }

    /// Raises or clears an alarm. Returns this alarm, or nothing if there was none to clear.
    async fn change_alarm(
        &self,
        writer: &Handle,
        action: AlarmAction,
        member: MemberId,
        alarm: Alarm,
    ) -> Result<(Header, Vec<pb::AlarmMember>), Status> {
        let (_, before) = self.ctx.member_status().await?;
        let was_raised = before.alarms.contains(&(member, alarm));
        self.ctx.check_root().await?;
        let changed = writer.change_alarm(action, member, alarm).await;
        let (header, alarms) = changed.map_err(errors::failure)?;
        let is_raised = alarms.contains(&(member, alarm));
        let shown = (is_raised || was_raised).then(|| to_proto::alarm(member, alarm));
        Ok((header, shown.into_iter().collect()))
    }
}

/// The problems that affect this member, in etcd's words. Alarms that only affect other members are in the list of alarms.
fn errors(status: &MemberStatus) -> Vec<String> {
    let no_leader = (status.leader == 0).then(|| errors::no_leader().message().to_owned());
    let alarms =
        status.health_alarms().map(|(member, alarm)| format!("memberID:{} alarm:{}", member.0, alarm.name()));
    no_leader.into_iter().chain(alarms).collect()
}

/// etcd's API has signed sizes.
fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[tonic::async_trait]
impl maintenance_server::Maintenance for Maintenance {
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        use pb::alarm_request::AlarmAction as Action;
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        let member = MemberId(request.member_id);
        let alarm = from_proto::alarm(request.alarm);
        let verb = if request.action() == Action::Activate { "raise" } else { "disarm" };
        match alarm.filter(|_| request.action() != Action::Get) {
            Some(alarm) => caller.note_admin_change(format!("alarm {verb} {} {member}", alarm.name())),
            None => caller.subject().is_read = true,
        }
        let (header, alarms) = match (Action::try_from(request.action), alarm) {
            (Ok(Action::Get), wanted) => self.alarms(wanted).await?,
            (Ok(Action::Activate), Some(alarm)) => {
                self.change_alarm(&writer, AlarmAction::Activate, member, alarm).await?
            }
            (Ok(Action::Deactivate), Some(alarm)) => {
                self.change_alarm(&writer, AlarmAction::Deactivate, member, alarm).await?
            }
            // Unknown alarms and actions have no effect.
            (Ok(Action::Activate | Action::Deactivate), None) | (Err(_), _) => {
                (self.ctx.barrier().await?, Vec::new())
            }
        };
        let header = Some(self.ctx.header(header));
        Ok(Response::new(pb::AlarmResponse { header, alarms }))
    }

    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let (header, status) = self.ctx.member_status().await?;
        Ok(Response::new(pb::StatusResponse {
            header: Some(self.ctx.header(header)),
            version: ETCD_VERSION.to_owned(),
            db_size: signed(self.ctx.storage().map_or(0, |storage| storage.sizes().db_bytes())),
            leader: status.leader,
            raft_index: status.committed,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors: errors(&status),
            // JSON omits 0, but on etcd even an empty store has this field.
            db_size_in_use: signed(status.stats.bytes_in_use().max(1)),
            is_learner: status.is_learner,
            storage_version: ETCD_CLUSTER_VERSION.to_owned(),
            db_size_quota: signed(self.ctx.limits.quota_bytes),
            downgrade_info: Some(pb::DowngradeInfo::default()),
            quota_warning: self.ctx.forecast.warning(&status),
        }))
    }

    async fn hash(&self, _: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let (header, fingerprint) = self.ctx.handle.fingerprint().await.map_err(errors::failure)?;
        Ok(Response::new(pb::HashResponse {
            header: Some(self.ctx.header(header)),
            // Uses both halves, so that any difference shows.
            hash: (fingerprint ^ (fingerprint >> 32)) as u32,
        }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let asked = Revision(request.into_inner().revision);
        let (header, hashed) = self.ctx.handle.hash_kv(asked).await.map_err(errors::failure)?;
        // Hashing the current revision may take a while, and there may be newer writes by then.
        let revision = if asked.0 > 0 { header.revision } else { hashed.at };
        Ok(Response::new(pb::HashKvResponse {
            header: Some(self.ctx.header(Header { revision, ..header })),
            hash: hashed.hash,
            compact_revision: hashed.compacted.0,
            hash_revision: hashed.at.0,
        }))
    }

    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        Caller::of(request.extensions()).note_admin_change("defrag".to_owned());
        let (done, finished) = oneshot::channel();
        self.ctx.storage()?.defragment(Box::new(move |result| drop(done.send(result))));
        match finished.await {
            // As on etcd, the response has no header.
            Ok(Ok(())) => Ok(Response::new(pb::DefragmentResponse { header: None })),
            Ok(Err(error)) => Err(Status::new(Code::Unknown, error.to_string())),
            Err(_) => Err(errors::stopped()),
        }
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        if let Some(downgrade) = Downgrade::parse(&request.into_inner())? {
            self.ctx.barrier().await?;
            downgrade.check()?;
        }
        let (header, _) = self.ctx.member_status().await?;
        Ok(Response::new(pb::DowngradeResponse {
            header: Some(self.ctx.header(header)),
            version: ETCD_CLUSTER_MINOR.to_owned(),
        }))
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let to = MemberId(request.target_id);
        caller.note_admin_change(format!("move-leader {to}"));
        self.ctx.handle.move_leader(to).await.map_err(errors::failure)?;
        // As on etcd, the response has no header.
        Ok(Response::new(pb::MoveLeaderResponse { header: None }))
    }

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<BoxStream<pb::SnapshotResponse>>, Status> {
        Caller::of(request.extensions()).note_admin_change("snapshot save".to_owned());
        let permit = Arc::clone(&self.ctx.snapshots).try_acquire_owned();
        let permit = permit.map_err(|_| errors::failure(Failure::TooManyRequests))?;
        let is_possibly_stale = !self.catch_up(request.metadata()).await?;
        if is_possibly_stale && self.ctx.handle.published_status().lacks_data() {
            return Err(errors::failure(Failure::NoLeader));
        }
        let storage = self.ctx.storage()?;
        let held = self.ctx.response_memory.take(snapshot::MEMORY_BYTES).await?;
        Ok(Response::new(Box::pin(Snapshot::start(&self.ctx, storage, is_possibly_stale, (permit, held)))))
    }
}
