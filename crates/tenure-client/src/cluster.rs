//! Requests for operators: membership changes, the status of members, upgrades, alarms and backups.

use std::time::Duration;

use tenure_proto::etcdserverpb::{
    self as pb, cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
};
use tenure_proto::leases::{
    FinishUpgradeRequest, FinishUpgradeResponse, UpgradeStatusRequest, UpgradeStatusResponse,
    upgrades_client::UpgradesClient,
};
use tonic::Streaming;

use crate::{
    channel::{Client, Link, MESSAGE_BYTES_MAX, Repeat, Rules},
    error::{ClientError, Outcome},
};

/// A backup that is being received.
#[must_use = "dropping it cancels the download"]
pub struct Snapshot {
    parts: Streaming<pb::SnapshotResponse>,
    client: Client,
    link: Link,
}

impl Snapshot {
    /// The next part, with the approximate number of remaining bytes. The last part is the SHA-256 of all others. If it is missing,
    /// the backup is incomplete.
    pub async fn next(&mut self) -> Result<Option<pb::SnapshotResponse>, ClientError> {
        match self.parts.message().await {
            Ok(part) => Ok(part),
            Err(status) => {
                self.client.give_up(&self.link);
                Err(self.link.error(&status, Outcome::NothingChanged))
            }
        }
    }
}

/// Whether two lists contain the same URLs. The server may reorder them.
fn same_urls(one: &[String], other: &[String]) -> bool {
    let mut one = one.to_vec();
    let mut other = other.to_vec();
    one.sort_unstable();
    other.sort_unstable();
    one == other
}

/// See [`Client::member_history`].
#[derive(Clone)]
pub(crate) struct MemberHistory {
    pub(crate) id: String,
    /// Zero if the member does not tell it.
    pub(crate) uptime: Duration,
}

impl Client {
    /// All members. If `linearizable`, the leader's list, else that of the connected member.
    pub async fn member_list(&self, linearizable: bool) -> Result<pb::MemberListResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            ClusterClient::new(channel).member_list(pb::MemberListRequest { linearizable }).await
        })
        .await
    }

    /// The status of the connected member.
    pub async fn status(&self) -> Result<pb::StatusResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            MaintenanceClient::new(channel).status(pb::StatusRequest {}).await
        })
        .await
    }

    /// The version, the formats and the state of the disk of the connected member. etcd lacks this call.
    pub async fn upgrade_status(&self) -> Result<UpgradeStatusResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            UpgradesClient::new(channel).status(UpgradeStatusRequest {}).await
        })
        .await
    }

    /// The ID that changes when the cluster's data is replaced, for example by a restore. `None` if the server does not tell it, as etcd.
    pub async fn history_id(&self) -> Result<Option<String>, ClientError> {
        Ok(self.member_history().await?.map(|member| member.id))
    }

    /// `None` if the member does not tell it.
    pub(crate) async fn member_uptime(&self) -> Result<Option<Duration>, ClientError> {
        Ok(self.member_history().await?.map(|member| member.uptime).filter(|uptime| !uptime.is_zero()))
    }

    /// Like [`Client::history_id`], with the uptime of the member that has answered.
    pub(crate) async fn member_history(&self) -> Result<Option<MemberHistory>, ClientError> {
        match self.upgrade_status().await {
            Ok(UpgradeStatusResponse { history_id: id, uptime_ms, .. }) => {
                Ok((!id.is_empty()).then(|| MemberHistory { id, uptime: Duration::from_millis(uptime_ms) }))
            }
            Err(error) if error.is_transient() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Releases the formats that members hold, so that new features work and the previous version cannot run any more. Only the leader
    /// can do that, as with [`Client::move_leader`].
    pub async fn finish_upgrade(&self) -> Result<FinishUpgradeResponse, ClientError> {
        self.unary(Repeat::Idempotent, |channel| async move {
            UpgradesClient::new(channel).finish(FinishUpgradeRequest {}).await
        })
        .await
    }

    /// Adds a member. Start it afterwards. A learner receives all data but does not vote.
    pub async fn member_add(
        &self,
        peer_urls: Vec<String>,
        is_learner: bool,
    ) -> Result<pb::MemberAddResponse, ClientError> {
        let added = self
            .unary(Repeat::Never, |channel| {
                let request = pb::MemberAddRequest { peer_ur_ls: peer_urls.clone(), is_learner };
                async move { ClusterClient::new(channel).member_add(request).await }
            })
            .await;
        let is_it = |member: &pb::Member| {
            member.is_learner == is_learner && same_urls(&member.peer_ur_ls, &peer_urls)
        };
        // The URLs identify the added member, because no two members have the same ones.
        let is_done = |members: &[pb::Member]| members.iter().any(is_it);
        let answer = |header, members: Vec<pb::Member>| {
            let member = members.iter().find(|member| is_it(member)).cloned();
            pb::MemberAddResponse { header, member, members }
        };
        self.or_as_listed(added, is_done, answer).await
    }

    /// Removes a member permanently.
    pub async fn member_remove(&self, id: u64) -> Result<pb::MemberRemoveResponse, ClientError> {
        let removed = self
            .unary(Repeat::Never, |channel| async move {
                ClusterClient::new(channel).member_remove(pb::MemberRemoveRequest { id }).await
            })
            .await;
        let is_done = |members: &[pb::Member]| members.iter().all(|member| member.id != id);
        let answer = |header, members| pb::MemberRemoveResponse { header, members };
        self.or_as_listed(removed, is_done, answer).await
    }

    /// Changes the peer URLs of a member.
    pub async fn member_update(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<pb::MemberUpdateResponse, ClientError> {
        let updated = self
            .unary(Repeat::Never, |channel| {
                let request = pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls.clone() };
                async move { ClusterClient::new(channel).member_update(request).await }
            })
            .await;
        let is_done = |members: &[pb::Member]| {
            members.iter().any(|member| member.id == id && same_urls(&member.peer_ur_ls, &peer_urls))
        };
        let answer = |header, members| pb::MemberUpdateResponse { header, members };
        self.or_as_listed(updated, is_done, answer).await
    }

    /// Promotes a learner that has caught up to a voter.
    pub async fn member_promote(&self, id: u64) -> Result<pb::MemberPromoteResponse, ClientError> {
        let promoted = self
            .unary(Repeat::Never, |channel| async move {
                ClusterClient::new(channel).member_promote(pb::MemberPromoteRequest { id }).await
            })
            .await;
        let is_done =
            |members: &[pb::Member]| members.iter().any(|member| member.id == id && !member.is_learner);
        let answer = |header, members| pb::MemberPromoteResponse { header, members };
        self.or_as_listed(promoted, is_done, answer).await
    }

    /// Transfers the leadership to another member. Only the leader can do that: use [`Client::each`] to find the client that is
    /// connected to it.
    pub async fn move_leader(&self, target_id: u64) -> Result<(), ClientError> {
        self.unary(Repeat::Never, |channel| async move {
            MaintenanceClient::new(channel).move_leader(pb::MoveLeaderRequest { target_id }).await
        })
        .await
        .map(|_| ())
    }

    /// The hash of the keys as of a revision, at the connected member. 0 means the latest revision.
    pub async fn hash_kv(&self, revision: i64) -> Result<pb::HashKvResponse, ClientError> {
        self.unary(Rules::LONG_READ, |channel| async move {
            MaintenanceClient::new(channel).hash_kv(pb::HashKvRequest { revision }).await
        })
        .await
    }

    /// Shrinks the database file of the connected member.
    pub async fn defragment(&self) -> Result<pb::DefragmentResponse, ClientError> {
        self.unary(Repeat::Never, |channel| async move {
            MaintenanceClient::new(channel).defragment(pb::DefragmentRequest {}).await
        })
        .await
    }

    /// The active alarms of all members.
    pub async fn alarms(&self) -> Result<Vec<pb::AlarmMember>, ClientError> {
        let request = pb::AlarmRequest::default();
        self.unary(
            Repeat::Harmless,
            |channel| async move { MaintenanceClient::new(channel).alarm(request).await },
        )
        .await
        .map(|response| response.alarms)
    }

    /// Disarms an alarm. An empty answer means that it was no longer active when the last attempt arrived. It can also mean that only the
    /// member can disarm it: a member whose disk is full raises an alarm that looks the same as the one for the quota.
    pub async fn disarm(&self, alarm: &pb::AlarmMember) -> Result<Vec<pb::AlarmMember>, ClientError> {
        let action = pb::alarm_request::AlarmAction::Deactivate.into();
        let request = pb::AlarmRequest { action, member_id: alarm.member_id, alarm: alarm.alarm };
        self.unary(Rules::WRITE_WITH_ID, |channel| async move {
            MaintenanceClient::new(channel).alarm(request).await
        })
        .await
        .map(|response| response.alarms)
    }

    /// One client per endpoint, in the given order, for requests that concern a single member.
    pub fn each(&self) -> Vec<Client> {
        (0..self.endpoints().count()).map(|index| self.only(index)).collect()
    }

    /// The status of each endpoint, in the given order. An unreachable endpoint has an error instead.
    pub async fn status_of_each(&self) -> Vec<(String, Result<pb::StatusResponse, ClientError>)> {
        let asked: Vec<_> = self
            .endpoints()
            .zip(self.each())
            .map(|(name, alone)| (name.to_owned(), tokio::spawn(async move { alone.status().await })))
            .collect();
        let mut answers = Vec::with_capacity(asked.len());
        for (name, task) in asked {
            let status = task.await.expect("the task neither panics nor is aborted");
            answers.push((name, status));
        }
        answers
    }

    /// A backup from the connected member. There is no time limit.
    pub async fn snapshot(&self) -> Result<Snapshot, ClientError> {
        match self.open_snapshot().await {
            Err(error) if self.logs_in_again(&error) => self.open_snapshot().await,
            opened => opened,
        }
    }

    async fn open_snapshot(&self) -> Result<Snapshot, ClientError> {
        let mut left = self.endpoints().count();
        loop {
            left -= 1;
            let link = self.link().await?;
            let mut maintenance =
                MaintenanceClient::new(link.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let asked = maintenance.snapshot(pb::SnapshotRequest {});
            let error = match self.unless_hung(&link, asked).await {
                Some(Ok(response)) => {
                    link.answered();
                    return Ok(Snapshot { parts: response.into_inner(), client: self.clone(), link });
                }
                Some(Err(status)) => link.error(&status, Outcome::NothingChanged),
                None => link.hangs(),
            };
            self.give_up(&link);
            if left == 0 || !error.is_unavailable() {
                return Err(error);
            }
        }
    }

    /// Finds the outcome of a membership change without an answer: a leader that removes itself may stop before it answers. The
    /// list of the next leader contains all completed changes.
    async fn or_as_listed<T>(
        &self,
        changed: Result<T, ClientError>,
        is_done: impl Fn(&[pb::Member]) -> bool,
        answer: impl FnOnce(Option<pb::ResponseHeader>, Vec<pb::Member>) -> T,
    ) -> Result<T, ClientError> {
        let error = match changed {
            Err(error) if error.is_unknown() => error,
            told => return told,
        };
        match self.member_list(true).await {
            Ok(list) if is_done(&list.members) => Ok(answer(list.header, list.members)),
            _ => Err(error),
        }
    }
}
