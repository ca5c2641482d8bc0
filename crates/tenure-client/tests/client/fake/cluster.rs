//! The member list of the fake, and changes to it whose responses are lost.

use tenure_client::etcdserverpb::{self as pb, cluster_server::Cluster};
use tonic::{Request, Response, Status};

use super::Member;

/// What happens to a membership change. Except for `Refused`, its response is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Change {
    #[default]
    Made,
    /// The change is not made.
    Lost,
    /// The change is refused with an error.
    Refused,
}

impl Member {
    fn change<T>(&self, make: impl FnOnce(&mut Vec<pb::Member>)) -> Result<Response<T>, Status> {
        let mut script = self.script();
        script.changes += 1;
        match script.change {
            Change::Made => make(&mut script.members),
            Change::Lost => {}
            Change::Refused => return Err(Status::failed_precondition("etcdserver: unhealthy cluster")),
        }
        Err(Status::unavailable("etcdserver: server stopped"))
    }
}

fn find(members: &mut [pb::Member], id: u64) -> &mut pb::Member {
    members.iter_mut().find(|member| member.id == id).expect("it is listed")
}

#[tonic::async_trait]
impl Cluster for Member {
    async fn member_list(
        &self,
        _: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let (header, members) = (self.header(), self.script().members.clone());
        Ok(Response::new(pb::MemberListResponse { header, members }))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let pb::MemberAddRequest { mut peer_ur_ls, is_learner } = request.into_inner();
        // Servers sort the URLs too.
        peer_ur_ls.sort_unstable();
        self.change(|members| {
            members.push(pb::Member { id: 9, peer_ur_ls, is_learner, ..pb::Member::default() });
        })
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        self.change(|members| members.retain(|member| member.id != request.get_ref().id))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let pb::MemberUpdateRequest { id, peer_ur_ls } = request.into_inner();
        self.change(|members| find(members, id).peer_ur_ls = peer_ur_ls)
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        self.change(|members| find(members, request.get_ref().id).is_learner = false)
    }
}
