//! Follows one service or all of them in the cluster, and applies their changes to the list.

use std::{mem, time::Duration};

use tenure_agent::services::{Change, Follower};
use tokio::time::{Instant, timeout};

use super::{Catalog, OUTDATED_AFTER, reload::Reload};
use crate::{copies::history::History, problem::Problem};

/// How often the date of a copy is updated while it has no changes.
const AGE_EVERY: Duration = Duration::from_secs(1);

/// The same for a single service whose history is known. An agent can follow a thousand of them.
const IDLE_AGE_EVERY: Duration = Duration::from_secs(3);

/// Ends shortly before a copy of this age would count as outdated, because the cluster may have confirmed it since.
fn idle_pause(age: Duration) -> Duration {
    let left = OUTDATED_AFTER.checked_sub(age);
    left.map_or(IDLE_AGE_EVERY, |left| left.saturating_sub(AGE_EVERY / 2).clamp(AGE_EVERY, IDLE_AGE_EVERY))
}

impl Catalog {
    /// Passes to `confirm` when the cluster last confirmed the copy. Returns if there is no first copy, or if the user has lost the
    /// permission. An outage keeps the last copy.
    pub(super) async fn follow(&self, service: Option<&str>, confirm: impl Fn(Instant)) -> Problem {
        // Boxed, because an agent can follow a thousand services, and this future is large.
        let mut follower = match Box::pin(self.services.follow(service)).await {
            Ok(follower) => follower,
            Err(error) => return error.into(),
        };
        if service.is_none() {
            self.singles().stop();
        }
        follower.has_checks = true;
        let first = follower.changes().await;
        let mut history = History::start(&self.services.client, &follower, &self.retry_lock);
        let mut causes = follower.take_causes();
        let orders = mem::take(&mut causes.orders);
        history.look_up(causes).await;
        self.list().replace(service, first, history.explain(&follower), &self.local);
        self.list().note_orders(orders);
        self.list().note_first_read();
        self.missing_changed.notify_one();
        self.take_saved(service);
        let has_preview = self.list().has_preview();
        // It collects changes only while the history is asked, which has a time limit.
        let mut next_batch = Vec::new();
        let mut is_explained = false;
        loop {
            let age = follower.age().await;
            confirm(Instant::now() - age);
            let is_old = age > OUTDATED_AFTER;
            if is_old
                && let Some(problem) = follower.failures().map(Problem::from).find(Problem::is_forbidden)
            {
                self.list().clear(service, &self.local);
                return problem;
            }
            let mut batch = mem::take(&mut next_batch);
            if batch.is_empty() {
                let is_idle = service.is_some() && is_explained;
                let pause = if is_idle { idle_pause(age) } else { AGE_EVERY };
                batch = timeout(pause, self.receive(&mut follower)).await.unwrap_or_default();
            }
            let mut causes = follower.take_causes();
            let orders = mem::take(&mut causes.orders);
            let keep_receiving = async {
                loop {
                    next_batch.extend(self.receive(&mut follower).await);
                }
            };
            tokio::select! {
                biased;
                () = history.look_up(causes) => {}
                () = keep_receiving, if has_preview => {}
            }
            let mut list = self.list();
            let explanation = history.explain(&follower);
            is_explained = !explanation.positions.is_empty();
            list.update(batch, explanation, &self.local);
            list.note_orders(orders);
            list.trim_preview(service, &next_batch);
            if list.has_missing() {
                self.missing_changed.notify_one();
            }
        }
    }

    /// Waits for changes, and shows them to xDS at once. It is cancel-safe.
    async fn receive(&self, follower: &mut Follower) -> Vec<Change> {
        let changes = follower.changes().await;
        let reload = follower.causes().reloaded_after.and_then(|revision| Reload::of(&changes, revision));
        let mut list = self.list();
        reload.into_iter().for_each(|reload| list.recovery.note_reload(reload));
        list.add_to_preview(&changes);
        changes
    }
}
