//! Blocking queries for the agent's copy of a configuration set.
//!
//! If the cluster has forgotten the last change of a set, agents have different indexes for the same items. But each index is a
//! revision at which the set had them. So a client keeps an index that this agent can confirm, and otherwise gets a higher one. After
//! at most one extra response from each agent, all of them accept its index.

use std::time::Duration;

use tenure_agent::config::keys::set_key;
use tenure_client::Get;
use tokio::time::timeout;

use super::sets::Shown;
use crate::{consul::query::Read, context::Context, copies::sets::Followed, problem::Result};

/// How long the cluster has to confirm an index.
const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct SetQuery<'a> {
    pub(super) agent: &'a Context,
    pub(super) name: &'a str,
    pub(super) followed: &'a Followed,
}

/// How a client's index compares with the copy.
#[derive(Clone, Copy)]
enum Seen {
    Current,
    /// The client may lack a change, and gets this index.
    Outdated(i64),
    /// The copy may lack a change.
    Ahead,
}

impl SetQuery<'_> {
    /// Waits until the copy has something new for the client, or the time is over.
    pub(super) async fn answer(&self, read: &Read, is_list: bool) -> Result<Shown> {
        let Some(seen) = read.revision() else { return Ok(self.copy()) };
        // Spring waits for one of its sets at a time.
        let mut changes = if is_list { self.agent.sets.any.subscribe() } else { self.followed.index.clone() };
        changes.mark_unchanged();
        let mut latest = self.followed.latest.clone();
        let mut shown = self.copy();
        let mut state = self.compare(&shown, seen).await;
        if !matches!(state, Seen::Outdated(_)) {
            let change = async {
                tokio::select! {
                    _ = changes.changed() => {}
                    // The copy can skip an override that the client has seen.
                    _ = latest.wait_for(|latest| latest.revision > seen), if seen > shown.index => {}
                }
            };
            read.until(self.agent, change).await?;
            shown = self.copy();
            state = self.compare(&shown, seen).await;
        }
        match state {
            Seen::Current => shown.index = seen,
            Seen::Outdated(index) => shown.index = index,
            Seen::Ahead => {}
        }
        Ok(shown)
    }

    fn copy(&self) -> Shown {
        Shown::copy(self.agent, self.name, self.followed)
    }

    async fn compare(&self, copy: &Shown, seen: i64) -> Seen {
        let read_at = self.followed.latest.borrow().revision;
        let is_first_index = copy.exists && seen == *self.followed.index.borrow();
        if seen == copy.index || is_first_index {
            Seen::Current
        } else if seen < copy.index {
            Seen::Outdated(copy.index)
        } else if seen < read_at {
            Seen::Outdated(read_at)
        } else if self.followed.latest.borrow().problem().is_some() {
            Seen::Ahead
        } else {
            let answer = timeout(CONFIRM_WAIT_MAX, Box::pin(self.ask_cluster(copy, seen))).await;
            answer.ok().and_then(Result::ok).unwrap_or(Seen::Ahead)
        }
    }

    async fn ask_cluster(&self, copy: &Shown, seen: i64) -> Result<Seen> {
        let now = self.agent.client.get(Get::key(set_key(self.name)).count_only()).await?;
        if now.header.unwrap_or_default().revision < seen {
            return Ok(Seen::Outdated(copy.index));
        }
        let stored = Shown::read(self.agent, self.name, None).await?;
        Ok(if stored.has_same_content(copy) { Seen::Current } else { Seen::Ahead })
    }
}
