//! Confirms regularly with a quorum which revision is current, for the heartbeats of watch streams. One confirmation serves many streams.
//!
//! The streams are divided into groups that take turns. Thousands of heartbeats at the same moment would delay renewals.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use tenure_replica::input::Consistency;
use tenure_state::ids::Revision;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Context;
use crate::driver::handle::Handle;

const INTERVAL: Duration = Duration::from_millis(tenure_proto::limits::HEARTBEAT_INTERVAL_MS);
const GROUP_COUNT: u32 = 8;

/// All changes that were acknowledged before `began_at` have at most this revision.
#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) began_at: Instant,
    pub(super) revision: Revision,
    /// The streams of all groups.
    pub(super) stream_count: u32,
}

type Group = watch::Sender<Option<Confirmation>>;

/// A group exists only while its task runs.
#[derive(Default)]
pub(crate) struct Confirmations([Mutex<Option<Group>>; GROUP_COUNT as usize]);

impl Confirmations {
    fn group(&self, index: u32) -> MutexGuard<'_, Option<Group>> {
        self.0[index as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stream_count(&self) -> u32 {
        (0..GROUP_COUNT).filter_map(|index| Some(self.group(index).as_ref()?.receiver_count() as u32)).sum()
    }

    /// Returns when the group has no streams. The turns of all groups count from `start`.
    async fn keep_confirming(self: Arc<Self>, index: u32, handle: Handle, start: Instant) {
        loop {
            let since_turn =
                (start.elapsed() + INTERVAL / GROUP_COUNT * index).as_nanos() % INTERVAL.as_nanos();
            sleep(INTERVAL - Duration::from_nanos(since_turn as u64)).await;
            if self.group(index).take_if(|group| group.receiver_count() == 0).is_some() {
                return;
            }
            let stream_count = self.stream_count();
            let began_at = Instant::now();
            if let Ok((header, ())) = handle.barrier(Consistency::Linearizable).await
                && let Some(group) = &*self.group(index)
            {
                group.send_replace(Some(Confirmation { began_at, revision: header.revision, stream_count }));
            }
        }
    }
}

impl Context {
    /// Reports later confirmations. Streams with the same `group_key` get them together, so they can share a write to their connection.
    pub(super) fn confirmations(&self, group_key: u32) -> BoxStream<'static, Confirmation> {
        let index = group_key % GROUP_COUNT;
        let start = || {
            tokio::spawn(Arc::clone(&self.confirmations).keep_confirming(
                index,
                self.handle.clone(),
                self.started_at,
            ));
            Group::default()
        };
        let group = self.confirmations.group(index).get_or_insert_with(start).subscribe();
        let next = async |mut group: watch::Receiver<Option<Confirmation>>| {
            group.changed().await.ok()?;
            let confirmation = (*group.borrow_and_update())?;
            Some((confirmation, group))
        };
        stream::unfold(group, next).fuse().boxed()
    }
}
