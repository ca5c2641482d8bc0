//! Decides when xDS must not trust that an instance is missing. Leases can expire during an outage, or while the agent is down, although
//! their instances work. *Recovery* is the time in which they register again.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use tokio::{task::JoinSet, time::Instant};

use crate::{
    serve::{
        context::Context,
        instance::CheckedInstance,
        local::{OwnInstance, split_id},
        own_instances::CATCH_UP_TIME,
    },
    services::{Health, State},
};

/// The recovery after a start. Envoy and gRPC wait 15 s for a first response.
const START_TIME: Duration = Duration::from_secs(10);

/// How long an instance can stay healthy after the copy has lost it. Each outage extends the recovery, so on a flapping link it never ends.
const KEPT_FOR_MAX: Duration = CATCH_UP_TIME.saturating_mul(2);

pub(super) struct Recovery {
    started_at: Instant,
    /// The instances that the agent has started with, and still waits for, by the service's name in lower case.
    resuming: BTreeMap<String, Vec<OwnInstance>>,
    /// During an outage, when the cluster last confirmed the copy.
    cut_off_since: Option<Instant>,
    /// When the agent last saw an outage, and when the recovery from it ends.
    outage: Option<(Instant, Instant)>,
    /// Each asks whether the cluster has the same history as before a reload.
    history_checks: JoinSet<bool>,
}

impl Recovery {
    pub(super) fn new(started_at: Instant, own: Vec<OwnInstance>) -> Recovery {
        let mut resuming = BTreeMap::<_, Vec<_>>::new();
        for one in own {
            resuming.entry(one.service.to_ascii_lowercase()).or_default().push(one);
        }
        Recovery { started_at, resuming, cut_off_since: None, outage: None, history_checks: JoinSet::new() }
    }

    pub(super) fn look_for_outage(&mut self, agent: &Context) {
        if agent.is_cut_off() {
            let confirmed_at = || agent.catalog.coverage().into_values().min().unwrap_or_else(Instant::now);
            let length = self.cut_off_since.get_or_insert_with(confirmed_at).elapsed();
            self.extend(length.min(CATCH_UP_TIME));
        } else {
            self.cut_off_since = None;
        }
        while let Some(is_same) = self.history_checks.try_join_next() {
            if !is_same.unwrap_or(false) {
                self.extend(CATCH_UP_TIME);
            }
        }
        self.look_for_reload(agent);
    }

    /// The cluster can be replaced before the agent notices an outage.
    pub(super) fn look_for_reload(&mut self, agent: &Context) {
        if let Some(reload) = agent.catalog.list().take_reload() {
            self.history_checks.spawn(reload.has_same_history(agent.client.clone()));
            self.extend(Duration::ZERO);
        }
    }

    fn extend(&mut self, time: Duration) {
        let now = Instant::now();
        let ends_at = self.outage.map_or(now, |(_, ends_at)| ends_at);
        self.outage = Some((now, ends_at.max(now + time)));
    }

    pub(super) fn keeps_instances(&self) -> bool {
        !self.history_checks.is_empty() || self.outage.is_some_and(|(_, ends_at)| Instant::now() < ends_at)
    }

    pub(super) fn is_starting(&self) -> bool {
        self.started_at.elapsed() < START_TIME
    }

    /// When the current recovery began. `None` if there is none.
    pub(super) fn began_at(&self) -> Option<Instant> {
        let outage = self.outage.filter(|_| self.keeps_instances()).map(|(seen_at, _)| seen_at);
        outage.or(self.is_starting().then_some(self.started_at))
    }

    /// Whether an instance that the agent has started with has neither failed nor returned to the list.
    pub(super) fn awaits_own(&mut self, agent: &Context, key: &str) -> bool {
        let Some(own) = self.resuming.get_mut(key) else { return false };
        let is_listed = |name: &OwnInstance| {
            let list = agent.catalog.list();
            let listed = list.instance(&name.service, &name.id);
            listed.is_some_and(|one| one.state != State::Late && one.record.health == Health::Healthy)
        };
        own.retain(|name| agent.local.passes(name).is_none_or(|passes| passes && !is_listed(name)));
        !own.is_empty()
    }

    /// Those of the instances `before` that stay healthy, although they are late or missing in `listed`. It updates `kept_since`.
    pub(super) fn kept(
        &self,
        agent: &Context,
        before: &[Arc<CheckedInstance>],
        listed: &[Arc<CheckedInstance>],
        kept_since: &mut BTreeMap<OwnInstance, Instant>,
    ) -> Vec<Arc<CheckedInstance>> {
        let earlier = mem::take(kept_since);
        if !self.keeps_instances() {
            return Vec::new();
        }
        let listed = BTreeMap::from_iter(listed.iter().map(|one| ((&one.service, &one.id), one)));
        let is_kept = |old: &&Arc<CheckedInstance>| {
            let new = listed.get(&(&old.service, &old.id));
            let is_own = split_id(&old.id).1 == Some(&agent.local.node.name);
            old.state == State::Healthy
                && new.is_none_or(|new| new.state == State::Late && new.maintenance.is_none())
                && (!is_own || agent.local.passes(&OwnInstance::of(old)) == Some(true))
        };
        let has_time_left = |old: &&Arc<CheckedInstance>| {
            let name = OwnInstance::of(old);
            let since = earlier.get(&name).copied().unwrap_or_else(Instant::now);
            kept_since.insert(name, since);
            since.elapsed() < KEPT_FOR_MAX
        };
        before.iter().filter(is_kept).filter(has_time_left).cloned().collect()
    }
}
