//! Ends watches with an error if this member falls behind the cluster because its disk is slow or hangs. Otherwise they would get no
//! events, and their clients would not switch to another member. The replica itself fails writes, reads and renewals.

use tenure_replica::Lag;
use tokio::time::sleep;
use tonic::Status;

use super::{Context, errors};
use crate::driver::handle::STUCK_PAUSE;

pub(super) fn is_watch(method: &str) -> bool {
    matches!(
        method,
        "/etcdserverpb.Watch/Watch" | "/tenure.v1.Leases/Watch" | "/v3electionpb.Election/Observe"
    )
}

impl Context {
    /// Resolves when the lag is at least this. If the server stops, it never does, and calls end with the error for that.
    pub(super) fn lags(&self, least: Lag) -> impl Future<Output = ()> + use<> {
        let mut lag = self.lag.clone();
        async move {
            if lag.wait_for(|lag| *lag >= least).await.is_err() {
                std::future::pending().await
            }
        }
    }
}

/// Resolves with the error that ends a watch. A client that requires a leader expects such errors, so it is sent away earlier.
pub(super) fn end_of_watch(ctx: &Context, requires_leader: bool) -> impl Future<Output = Status> + use<> {
    let left_behind = ctx.lags(Lag::LeftBehind);
    let stuck = ctx.lags(Lag::Stuck);
    // This client may know no other member. So its watch gets time to deliver what a slow disk still persists.
    let grace_period = (*ctx.lag.borrow() > Lag::None).then_some(ctx.limits.request_timeout);
    let left_behind = async move {
        if let Some(grace_period) = grace_period {
            sleep(grace_period).await;
        }
        left_behind.await;
    };
    async move {
        tokio::select! {
            biased;
            () = stuck => {}
            () = left_behind, if requires_leader => {}
        }
        errors::left_behind()
    }
}

/// The error for a new watch at a member that is stuck.
pub(super) async fn refuse_watch() -> Status {
    sleep(STUCK_PAUSE).await;
    errors::left_behind()
}
