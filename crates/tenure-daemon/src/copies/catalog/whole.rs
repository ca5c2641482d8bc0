//! Decides whether the agent follows all services. It does while the cluster has at most `--whole-copy-max` instances. Above that, it does
//! only while callers ask for lists of everything, and otherwise has a *partial* copy.

use std::{convert::Infallible, sync::Arc, time::Duration};

use tenure_agent::services::INSTANCES;
use tenure_client::{Get, RetryPause};
use tokio::time::{Instant, sleep, timeout};

use super::{Catalog, Confirmation, RETRY_PAUSE, RETRY_PAUSE_FORBIDDEN, date_of};
use crate::problem::Result;

/// A large copy is kept for this time after the last request for everything.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// How often an agent with a whole copy compares its size with the limit.
const COMPARE_EVERY: Duration = Duration::from_secs(10);

/// How often an agent with a partial copy counts the instances. A member needs milliseconds for that.
const COUNT_EVERY: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Extent {
    #[default]
    Unknown,
    /// The agent follows all services if its user may read them.
    Whole,
    Partial,
}

/// The callers who need all services.
#[derive(Default)]
pub(super) struct Demand {
    asked_at: Option<Instant>,
    subscription_count: usize,
}

impl Demand {
    pub(super) fn subscribe(&mut self) {
        self.subscription_count += 1;
    }

    pub(super) fn unsubscribe(&mut self) {
        self.subscription_count -= 1;
        self.asked_at = Some(Instant::now());
    }

    fn exists(&self) -> bool {
        self.subscription_count > 0 || self.asked_at.is_some_and(|at| at.elapsed() < KEPT_FOR)
    }
}

impl Catalog {
    /// Makes the agent follow all services for some time.
    pub(crate) fn ask_for_all(&self) {
        self.demand.send_modify(|demand| demand.asked_at = Some(Instant::now()));
    }

    /// Whether the agent follows only some services, because there are too many.
    pub(crate) fn is_partial(&self) -> bool {
        *self.extent.borrow() == Extent::Partial
    }

    /// Waits until [`Catalog::is_partial`] has this result.
    pub(crate) async fn until_partial_is(&self, is_partial: bool) {
        let _ = self.extent.subscribe().wait_for(|extent| (*extent == Extent::Partial) == is_partial).await;
    }

    /// Waits until [`Catalog::is_partial`] is known. Fails if the cluster has not answered.
    pub(crate) async fn until_counted(&self) -> Result<()> {
        self.until_extent_or_status(|extent| *extent != Extent::Unknown).await;
        self.all.borrow().clone().filter(|_| *self.extent.borrow() == Extent::Unknown).transpose().map(drop)
    }

    /// Waits until the whole copy has a status, or is not needed.
    pub(super) async fn until_known(&self) {
        self.until_extent_or_status(|extent| *extent == Extent::Partial).await;
    }

    async fn until_extent_or_status(&self, is_awaited: fn(&Extent) -> bool) {
        let mut extent = self.extent.subscribe();
        let mut all = self.all.subscribe();
        tokio::select! {
            biased;
            _ = extent.wait_for(is_awaited) => {}
            _ = all.wait_for(Option::is_some) => {}
        }
    }

    pub(crate) fn allow_reading(&self) {
        let _ = self.may_read.set(());
    }

    /// Until [`Catalog::allow_reading`], it only counts the instances.
    pub(crate) async fn follow_all(self: Arc<Self>) {
        let mut pause = RETRY_PAUSE;
        loop {
            let Err(problem) = self.follow_as_needed(&mut pause).await;
            let is_forbidden = problem.is_forbidden();
            let was_forbidden = self.is_limited();
            if is_forbidden && !was_forbidden {
                tracing::warn!(error = %problem, "cannot list all services; following only those that callers ask for");
            }
            // The copies of single services remain useful during an outage.
            if !was_forbidden {
                self.all.send_replace(Some(Err(problem)));
            }
            if is_forbidden {
                self.extent.send_replace(Extent::Whole);
                self.resume_singles();
            }
            sleep(if is_forbidden { RETRY_PAUSE_FORBIDDEN } else { pause.take() }).await;
        }
    }

    async fn follow_as_needed(self: &Arc<Self>, pause: &mut RetryPause) -> Result<Infallible> {
        let mut demand = self.demand.subscribe();
        loop {
            if !demand.borrow().exists() && self.count().await? > self.whole_copy_max {
                pause.reset();
                self.become_partial();
                let _ = timeout(COUNT_EVERY, demand.wait_for(Demand::exists)).await;
                continue;
            }
            // A partial copy answers until the whole one is read.
            if !self.is_partial() {
                self.extent.send_replace(Extent::Whole);
            }
            self.may_read.wait().await;
            tokio::select! {
                problem = self.follow(None, |confirmation| self.confirm_all(confirmation)) => return Err(problem),
                () = self.until_too_large() => self.become_partial(),
            }
        }
    }

    async fn count(&self) -> Result<usize> {
        Ok(self.services.client.get(Get::prefix(INSTANCES).count_only()).await?.count as usize)
    }

    fn confirm_all(&self, confirmation: Confirmation) {
        self.all.send_replace(Some(Ok(confirmation)));
        self.singles().clear();
        self.extent.send_replace(Extent::Whole);
    }

    /// It does not return during an outage, which is when the whole copy is useful.
    async fn until_too_large(&self) {
        loop {
            sleep(COMPARE_EVERY).await;
            let is_current = self.has_read(None) && !self.is_outdated();
            if is_current
                && !self.demand.borrow().exists()
                && self.list().instance_count() > self.whole_copy_max
            {
                return;
            }
        }
    }

    fn become_partial(self: &Arc<Self>) {
        if self.is_limited() {
            // They do not include other spellings.
            self.singles().clear();
        }
        let read_at = date_of(&self.all.send_replace(None));
        let saved_at = self.saved().remove(&None);
        if self.extent.send_replace(Extent::Partial) != Extent::Partial {
            tracing::info!(
                whole_copy_max = self.whole_copy_max,
                "the cluster has more instances than --whole-copy-max; following only the services that callers use"
            );
        }
        if let Some(confirmed_at) = read_at.or(saved_at) {
            self.keep_only_used(confirmed_at);
        }
        self.resume_singles();
    }
}
