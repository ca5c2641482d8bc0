//! Corrects the agent's copy of the service list where the agent knows its own instances better than the cluster. It *pins* them: the copy
//! then shows them with the current results of their checks.
//!
//! During an outage, all own instances are pinned. Otherwise, only those are that fail while the cluster still lists them as healthy.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tenure_agent::services::Instance;
use tokio::{
    sync::watch,
    task::coop::consume_budget,
    time::{Instant, sleep},
};

use crate::{
    context::Context,
    copies::catalog::RECOVERY_MAX,
    local::{OwnInstance, split_id},
};

/// The cluster gets this time to show a failure. Responses wait for the copy, and should mean that the cluster has the change.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Connected,
    CutOff,
    /// The cluster lists the instances as late or not at all. They stay pinned while they register again.
    CatchingUp {
        until: Instant,
    },
}

/// Returns whether the last process ended before it had caught up after an outage. Call it while the list is still empty.
pub(crate) fn resume(agent: &Context) -> bool {
    let removals = agent.local.pending_removals();
    let was_cut_off = !removals.is_empty() || agent.local.has_noted_outage();
    for name in removals.into_iter().filter(|name| agent.local.as_listed(name).is_none()) {
        if let Some(fingerprint) = agent.local.fingerprint(&name) {
            agent.catalog.list().pin_absent(name, fingerprint);
        }
    }
    was_cut_off
}

pub(crate) async fn run(agent: Arc<Context>, was_cut_off: bool) {
    let (sender, mut phases) = watch::channel(if was_cut_off { Phase::CutOff } else { Phase::Connected });
    // A slow disk must not delay the pins.
    let keep_noting = async {
        while phases.changed().await.is_ok() {
            let is_ongoing = *phases.borrow() != Phase::Connected;
            agent.local.note_outage(is_ongoing).await;
        }
    };
    tokio::join!(keep_pinning(&agent, sender), keep_noting);
}

async fn keep_pinning(agent: &Context, phases: watch::Sender<Phase>) {
    let mut changes = agent.local.check_changes.subscribe();
    let mut list_changes = agent.catalog.list().changes();
    let mut node_changes = agent.local.node_checks();
    let mut failures = BTreeSet::new();
    agent.catalog.until_started().await;
    changes.mark_changed();
    loop {
        let before = *phases.borrow();
        let phase = next_phase(agent, before);
        if phase != before {
            phases.send_replace(phase);
        }
        let has_own_changes =
            changes.borrow_and_update().has_changed() | node_changes.borrow_and_update().has_changed();
        let has_list_changes = list_changes.borrow_and_update().has_changed();
        if has_own_changes || has_list_changes || phase != before || !failures.is_empty() {
            failures = update(agent, phase, &failures).await;
            sleep(PAUSE).await;
        } else if phase != Phase::Connected {
            sleep(PAUSE).await;
        } else {
            tokio::select! {
                () = agent.until_outage_is_possible() => {}
                Ok(()) = changes.changed() => changes.mark_changed(),
                Ok(()) = node_changes.changed() => node_changes.mark_changed(),
                Ok(()) = list_changes.changed() => list_changes.mark_changed(),
            }
        }
    }
}

fn next_phase(agent: &Context, phase: Phase) -> Phase {
    match phase {
        _ if agent.is_cut_off() => Phase::CutOff,
        Phase::CutOff => Phase::CatchingUp { until: Instant::now() + RECOVERY_MAX },
        Phase::CatchingUp { until } if Instant::now() < until => phase,
        _ => Phase::Connected,
    }
}

/// Returns the failing instances that the cluster lists as healthy. It pins those that are in `earlier` too.
async fn update(agent: &Context, phase: Phase, earlier: &BTreeSet<OwnInstance>) -> BTreeSet<OwnInstance> {
    if phase == Phase::CutOff {
        pin_all(agent).await;
        return BTreeSet::new();
    }
    agent.nodes.pin_own(phase != Phase::Connected);
    let mut failures = BTreeSet::from_iter(agent.local.failing());
    failures.retain(|name| agent.catalog.list().reads_healthy(name));
    // For each instance, whether it must be pinned from now on.
    let mut names = BTreeMap::new();
    names.extend(agent.catalog.list().pinned().map(|name| (name.clone(), phase != Phase::Connected)));
    names.extend(failures.intersection(earlier).map(|name| (name.clone(), true)));
    for (name, is_pinned) in names {
        if is_pinned {
            agent.catalog.list().pin(&name, &agent.local);
        } else {
            agent.catalog.list().unpin(&name);
        }
        consume_budget().await;
    }
    failures
}

/// Pins the agent's node, the instances that it has, and those that the copy lists for its node.
pub(crate) async fn pin_all(agent: &Context) {
    agent.nodes.pin_own(true);
    let is_of_node = |one: &&Instance| split_id(&one.id).1 == Some(&agent.local.node.name);
    let mut names = BTreeSet::from_iter(agent.local.all_own());
    names.extend(agent.catalog.list().instances().filter(is_of_node).map(OwnInstance::of));
    for name in names {
        agent.catalog.list().pin(&name, &agent.local);
        consume_budget().await;
    }
}
