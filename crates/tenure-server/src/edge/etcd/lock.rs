//! etcd's Lock service.

use bytes::Bytes;
use tenure_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server};
use tenure_state::command::DeleteRange;
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;
use tonic::{Request, Response, Status};

use super::call_lease;
use super::queue::{Claim, failed, with_unknown_code};
use crate::calls::caller::Caller;
use crate::edge::Context;
use crate::edge::admission::Release;
use crate::edge::errors::Invalid;
use crate::telemetry::audit::Access;

pub(crate) struct Lock {
    ctx: Context,
}

impl Lock {
    pub(crate) fn new(ctx: Context) -> Lock {
        Lock { ctx }
    }
}

#[tonic::async_trait]
impl lock_server::Lock for Lock {
    /// Acquires a lock. The call has no server-side timeout: a client may wait for a lock as long as it likes.
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (caller, LockRequest { name, lease }) = Caller::and_message(request);
        let (claim, header) = Claim::acquire(&self.ctx, &caller, name, LeaseId(lease), Bytes::new()).await?;
        caller.subject().revision = Some(claim.token);
        Ok(Response::new(LockResponse { header: Some(self.ctx.header(header)), key: claim.key.clone() }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let (caller, UnlockRequest { key }) = Caller::and_message(request);
        self.ctx.admit_release(&caller, || Release::of_key(&key)).await?;
        caller.subject().add(Access::Delete, KeyRange::One(key.clone()));
        if key.is_empty() {
            return Err(with_unknown_code(Invalid::EmptyKey.into()));
        }
        let delete = DeleteRange { range: KeyRange::One(key.clone()), prev: false };
        let (header, reply) = self.ctx.handle.delete_range(delete).await.map_err(failed)?;
        caller.subject().deleted(&reply);
        // If the Lock call named no lease, the server granted one. That lease ends here.
        call_lease::end(&self.ctx.handle, &caller, &key).await;
        Ok(Response::new(UnlockResponse { header: Some(self.ctx.header(header)) }))
    }
}
