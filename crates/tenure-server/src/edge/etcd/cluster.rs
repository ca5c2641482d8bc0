//! etcd's Cluster service: lists and changes the members.

use tenure_proto::etcdserverpb::{self as pb, cluster_server};
use tenure_replica::effect::Header;
use tenure_state::command::MemberChange;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tonic::{Request, Response, Status};

use super::to_proto;
use crate::calls::caller::Caller;
use crate::config;
use crate::edge::Context;
use crate::edge::errors::{self, Invalid};

pub(crate) struct Cluster {
    ctx: Context,
}

impl Cluster {
    pub(crate) fn new(ctx: Context) -> Cluster {
        Cluster { ctx }
    }

    /// Changes the membership. Returns all members after the change.
    async fn change(&self, caller: &Caller, change: MemberChange) -> Result<(Header, Vec<Member>), Status> {
        caller.note_admin_change(match &change {
            MemberChange::Add { id, peer_urls, is_learner, .. } => {
                format!(
                    "member add {id} {}{}",
                    peer_urls.join(","),
                    if *is_learner { " --learner" } else { "" }
                )
            }
            MemberChange::Remove { id } => format!("member remove {id}"),
            MemberChange::Promote { id } => format!("member promote {id}"),
            MemberChange::Update { id, peer_urls } => format!("member update {id} {}", peer_urls.join(",")),
            other => unreachable!("only members propose {other:?}"),
        });
        self.ctx.check_root().await?;
        self.ctx.handle.change_members(change).await.map_err(errors::failure)
    }
}

fn members_to_proto(members: Vec<Member>) -> Vec<pb::Member> {
    members.into_iter().map(to_proto::member).collect()
}

fn peer_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    let checked: Option<Vec<String>> = urls.iter().map(|url| config::peer_url(url)).collect();
    let mut urls = checked.filter(|urls| !urls.is_empty()).ok_or(Invalid::MemberUrls)?;
    urls.sort_unstable();
    urls.dedup();
    Ok(urls)
}

#[tonic::async_trait]
impl cluster_server::Cluster for Cluster {
    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        if !self.ctx.is_joinable {
            return Err(errors::not_joinable());
        }
        let (caller, request) = Caller::and_message(request);
        let peer_urls = peer_urls(&request.peer_ur_ls)?;
        // As on etcd, the ID depends on the URLs. The random salt makes it differ from the IDs of earlier members with the same URLs.
        let id = config::member_id(&peer_urls, &rand::random::<[u8; 16]>());
        let is_learner = request.is_learner;
        let learners_max = self.ctx.limits.max_learners;
        let (header, members) =
            self.change(&caller, MemberChange::Add { id, peer_urls, is_learner, learners_max }).await?;
        let added = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(pb::MemberAddResponse {
            header: Some(self.ctx.header_without_revision(header)),
            member: added.map(to_proto::member),
            members: members_to_proto(members),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let id = MemberId(request.id);
        let (header, members) = self.change(&caller, MemberChange::Remove { id }).await?;
        Ok(Response::new(pb::MemberRemoveResponse {
            header: Some(self.ctx.header_without_revision(header)),
            members: members_to_proto(members),
        }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let peer_urls = peer_urls(&request.peer_ur_ls)?;
        let (header, members) =
            self.change(&caller, MemberChange::Update { id: MemberId(request.id), peer_urls }).await?;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: Some(self.ctx.header_without_revision(header)),
            members: members_to_proto(members),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let id = MemberId(request.id);
        let (header, members) = self.change(&caller, MemberChange::Promote { id }).await?;
        Ok(Response::new(pb::MemberPromoteResponse {
            header: Some(self.ctx.header_without_revision(header)),
            members: members_to_proto(members),
        }))
    }

    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let header = if request.get_ref().linearizable {
            self.ctx.barrier().await?
        } else {
            self.ctx.member_status().await?.0
        };
        Ok(Response::new(pb::MemberListResponse {
            header: Some(self.ctx.header_without_revision(header)),
            members: members_to_proto(self.ctx.members.all()),
        }))
    }
}
