//! Follows one service or all of them in the cluster, and applies their changes to the list.

use std::{mem, time::Duration};

use tenure_agent::services::{Change, Follower};
use tenure_client::CacheAge;
use tokio::time::{Instant, sleep};

use super::{Catalog, OUTDATED_AFTER, reload::Reload};
use crate::{copies::history::History, problem::Problem};

/// How often a copy without changes takes in what the cluster's history has lost, and checks whether its permission has ended.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The same for a single service that is outdated. An agent can follow a thousand, so it does not check those that are current.
const SINGLE_CHECK_EVERY: Duration = Duration::from_secs(3);

/// Tells when the cluster last confirmed all caches from which a copy is built.
#[derive(Clone)]
pub(super) struct Confirmation(Vec<CacheAge>);

impl Confirmation {
    pub(super) fn age(&self) -> Duration {
        self.0.iter().map(CacheAge::get).max().unwrap_or_default()
    }

    pub(super) fn date(&self) -> Instant {
        Instant::now() - self.age()
    }
}

impl FromIterator<Confirmation> for Confirmation {
    fn from_iter<I: IntoIterator<Item = Confirmation>>(parts: I) -> Confirmation {
        Confirmation(parts.into_iter().flat_map(|part| part.0).collect())
    }
}

impl Catalog {
    /// Calls `confirm` once the list has the first copy. Returns if there is none, or if the user has lost the permission. An outage keeps
    /// the last copy.
    pub(super) async fn follow(&self, service: Option<&str>, confirm: impl FnOnce(Confirmation)) -> Problem {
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
        let mut history = History::start(&self.services.client, &follower, &self.timeline);
        let mut causes = follower.take_causes();
        let orders = mem::take(&mut causes.orders);
        history.look_up(causes).await;
        self.list().replace(service, first, history.explain(&follower), &self.local);
        self.list().note_orders(orders);
        self.list().note_first_read();
        self.missing_changed.notify_one();
        self.take_saved(service);
        let confirmation = Confirmation(follower.ages().into());
        confirm(confirmation.clone());
        let has_preview = self.list().has_preview();
        // It collects changes only while the history is asked, which has a time limit.
        let mut next_batch = Vec::new();
        let mut is_explained = false;
        loop {
            let time_left = OUTDATED_AFTER.checked_sub(confirmation.age());
            if time_left.is_none()
                && let Some(problem) = follower.failures().map(Problem::from).find(Problem::is_forbidden)
            {
                self.list().clear(service, &self.local);
                return problem;
            }
            let mut batch = mem::take(&mut next_batch);
            if batch.is_empty() {
                let is_idle = service.is_some() && is_explained;
                let idle_pause = time_left.map_or(SINGLE_CHECK_EVERY, |left| left.max(CHECK_EVERY));
                batch = tokio::select! {
                    biased;
                    changes = self.receive(&mut follower) => changes,
                    () = history.until_news() => Vec::new(),
                    () = sleep(if is_idle { idle_pause } else { CHECK_EVERY }) => Vec::new(),
                };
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
