//! Decides when a task of a session may enter the queue of a lock in the cluster.
//!
//! Tasks enter in the order of their calls, which takes a few round trips for each. The order does not matter among tasks that can hold
//! the lock together: readers, and takers of free permits. Successive tasks of such a kind form a *group*, and enter concurrently. The
//! next group starts when all of them have entered.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::{
    LockError, LockRequest,
    local_queue::{LocalQueue, QueueGuard},
    queue::{Mode, below},
};
use crate::kv::Get;

/// The requests of a larger burst could time out while they wait for each other.
const GROUP_LEN_MAX: usize = 256;

/// The tasks that are entering the queue of one name.
#[derive(Default)]
pub(crate) struct Group {
    /// The mode and the number of permits that they ask for.
    asked: Option<(Mode, usize)>,
    /// The number of permits that applies.
    permits: usize,
    /// How many more tasks may join.
    room: usize,
    /// Each task has a read guard until it has entered.
    entering: Arc<RwLock<()>>,
}

/// Lets a task enter its queues. Later groups wait until it is dropped.
#[derive(Default)]
pub(super) struct EntryGuard {
    /// The highest number of permits that applies to one of the names.
    pub(super) permits: usize,
    /// A group exists only while its queue is referenced.
    groups: Vec<(OwnedRwLockReadGuard<()>, Arc<LocalQueue<Group>>)>,
}

impl LockRequest {
    /// Waits until this request may enter. Fails if its number of permits is wrong.
    pub(super) async fn wait_for_entry(&self) -> Result<EntryGuard, LockError> {
        let mut groups = self.session.entry_queues().acquire(&self.names).await;
        let asked = Some((self.mode, self.permits));
        let mut guard = EntryGuard::default();
        for (name, group) in self.names.iter().zip(&mut groups) {
            if group.asked != asked || group.room == 0 {
                drop(group.entering.write().await);
                let follows_group = group.asked.is_some();
                // Boxed, to keep the future of `acquire` small.
                **group = Box::pin(self.new_group(name, follows_group)).await?;
            }
            group.room -= 1;
            guard.permits = guard.permits.max(group.permits);
            let entering = Arc::clone(&group.entering).read_owned().await;
            guard.groups.push((entering, Arc::clone(QueueGuard::mutex(group))));
        }
        Ok(guard)
    }

    async fn new_group(&self, name: &Bytes, follows_group: bool) -> Result<Group, LockError> {
        let taken_count = async {
            match self.mode {
                Mode::Exclusive | Mode::Shared => Ok(0),
                // Most calls are alone, so the first one does not pay for a count.
                _ if !follows_group => Ok(usize::MAX),
                _ => {
                    let claims = self.session.client().get(Get::prefix(below(name)).count_only()).await?;
                    Ok(usize::try_from(claims.count).unwrap_or(usize::MAX))
                }
            }
        };
        let (permits, taken_count) = tokio::try_join!(self.ensure_permits(name), taken_count)?;
        let room = self.mode.holder_count_max(permits).saturating_sub(taken_count).clamp(1, GROUP_LEN_MAX);
        Ok(Group { asked: Some((self.mode, self.permits)), permits, room, entering: Arc::default() })
    }
}
