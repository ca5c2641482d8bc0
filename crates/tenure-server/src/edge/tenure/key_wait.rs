//! `wait_for` of `Transactions.Run` and `Calls.Multiplex`: delays a call until a key changes, so that a waiter for a lock needs no watch.

use std::time::Duration;

use bytes::Bytes;
use tenure_proto::multiplex::WAIT_MS_MAX;
use tenure_replica::effect::WatchOutput;
use tenure_replica::input::{WatchCreate, WatchInput};
use tenure_state::key::KeyRange;
use tonic::Status;
use tonic::codegen::http::request::Parts;

use crate::edge::Context;

pub(super) struct KeyWait {
    watch: WatchCreate,
    timeout: Duration,
}

impl KeyWait {
    pub(super) fn new(key: Bytes, revision: i64, timeout_ms: u32) -> Result<KeyWait, Status> {
        if key.is_empty() || revision < 1 || !(1..=WAIT_MS_MAX).contains(&timeout_ms) {
            return Err(Status::invalid_argument(format!(
                "tenure: wait_for needs a key, a positive revision, and a timeout_ms from 1 to {WAIT_MS_MAX}"
            )));
        }
        let range = KeyRange::One(key);
        let start = revision.saturating_add(1);
        let watch =
            WatchCreate { id: 0, range, start, puts: true, deletes: true, prev: false, progress: false };
        Ok(KeyWait { watch, timeout: Duration::from_millis(timeout_ms.into()) })
    }

    /// Waits on behalf of the user of the delayed call.
    pub(super) async fn run(self, ctx: &Context, call: &Parts) {
        let _ = tokio::time::timeout(self.timeout, changed(ctx, call, self.watch)).await;
    }
}

/// Returns when the watch has an event, or has failed.
async fn changed(ctx: &Context, call: &Parts, watch: WatchCreate) {
    let (stream, mut outputs) = if ctx.auth.is_enabled() {
        // The call reports a failed login.
        let Ok(Some(user)) = ctx.auth.user(&ctx.handle, &call.headers, &call.extensions).await else {
            return;
        };
        ctx.handle.of(user).watch()
    } else {
        ctx.handle.watch()
    };
    stream.send(WatchInput::Create(watch));
    while let Some(WatchOutput::Created { .. }) = outputs.recv().await {}
}
