//! Gathers the facts from which the list decides whether a missing instance stays in it: the agent's outages, when an instance became late,
//! why the cluster has removed it, and whether it accepts connections. `copies/catalog/list/missing.rs` has the rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    io, iter, mem,
    net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    sync::Arc,
    time::Duration,
};

use tenure_agent::services::{INSTANCES, Instance, Reach, Removal, Why};
use tenure_client::{Put, leases::ListRequest};
use tokio::{
    net::TcpStream,
    sync::Semaphore,
    task::{JoinSet, spawn_blocking},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};

use crate::{
    context::Context,
    copies::{
        catalog::{Cause, LateTimes, ProbeResult, RECOVERY_MAX},
        servers::CHANGE_KEY,
    },
    local::OwnInstance,
    records::abandoned::LateInstance,
};

const TICK: Duration = Duration::from_millis(250);

/// So an agent opens at most 256 connections a second.
const PROBES_PER_TICK_MAX: usize = 64;

/// It allows for one lost packet, which TCP repeats after 1 s.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// The resolver cannot be interrupted, so a lookup keeps its thread after the probe's timeout.
const LOOKUPS_MAX: usize = 16;

/// Each pass visits all missing instances, so it waits this long for more findings.
const BATCH_PAUSE: Duration = Duration::from_millis(25);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

const SHARE_EVERY: Duration = Duration::from_secs(1);

/// If the cluster was replaced by one with lower revisions, no number of writes is enough.
const SHARE_WRITES_MAX: usize = 16;

/// The metadata service of AWS has a unique local address.
const METADATA_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// After an outage, the copy of the list can seem outdated for this time, because it is confirmed only every 5 s.
const CONFIRMATION_TIME: Duration = Duration::from_secs(7);

struct Outage {
    began_at: Instant,
    /// When the agent last could not reach the leader.
    leaderless_at: Option<Instant>,
}

enum Finding {
    Probe(Box<Instance>, ProbeResult),
    Removals(Vec<(OwnInstance, Cause)>),
    Dates(LateTimes),
    /// Whether the cluster has the same history as before a reload.
    History(bool),
}

pub(crate) async fn run(agent: Arc<Context>) {
    tokio::join!(gather(&agent), share_indexes(&agent));
}

async fn gather(agent: &Arc<Context>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut tasks = JoinSet::new();
    let mut outage = None;
    let mut probes_left = 0;
    let mut reads_removals = false;
    let mut reads_dates = false;
    let lookups = Arc::new(Semaphore::new(LOOKUPS_MAX));
    agent.catalog.until_started().await;
    loop {
        let mut findings = Vec::new();
        let is_idle = outage.is_none() && !agent.catalog.list().has_missing();
        tokio::select! {
            () = agent.until_outage_is_possible(), if is_idle => probes_left = PROBES_PER_TICK_MAX,
            _ = ticks.tick(), if !is_idle => probes_left = PROBES_PER_TICK_MAX,
            () = agent.catalog.missing_changed.notified() => {}
            Some(finding) = tasks.join_next() => {
                findings.push(finding);
                sleep(BATCH_PAUSE).await;
            }
        }
        findings.extend(iter::from_fn(|| tasks.try_join_next()));
        look_for_outage(agent, &mut outage);

        let mut list = agent.catalog.list();
        let has_findings = !findings.is_empty();
        for finding in findings {
            match finding.expect("these tasks do not panic") {
                Finding::Probe(instance, result) => list.note_probe(&instance, result),
                Finding::Removals(removals) => {
                    reads_removals = false;
                    removals.iter().for_each(|(name, cause)| list.note_removal(name, *cause));
                }
                Finding::Dates(late) => {
                    reads_dates = false;
                    list.note_dates(&late);
                }
                Finding::History(is_same) => {
                    list.recovery.unexplained_count -= 1;
                    if !is_same {
                        list.recovery.extend_to(Instant::now() + RECOVERY_MAX);
                    }
                }
            }
        }
        list.settle_all(&agent.local);
        if has_findings {
            agent.catalog.probed.notify_waiters();
        }

        for reload in mem::take(&mut list.recovery.reloads) {
            let is_same = reload.has_same_history(agent.client.clone());
            tasks.spawn(async { Finding::History(is_same.await) });
        }
        for instance in list.start_probes(probes_left) {
            probes_left -= 1;
            let reach = Arc::clone(&agent.local.node.reach);
            let lookups = Arc::clone(&lookups);
            tasks.spawn(async move {
                let result = timeout(PROBE_TIMEOUT, probe(&instance, &reach, lookups)).await;
                Finding::Probe(Box::new(instance), result.ok().flatten().unwrap_or(ProbeResult::Unknown))
            });
        }
        let removed = list.unexplained_removals();
        if !removed.is_empty() && !mem::replace(&mut reads_removals, true) {
            tasks.spawn(explain(Arc::clone(agent), removed));
        }
        let undated = list.undated();
        if !undated.is_empty() && !mem::replace(&mut reads_dates, true) {
            tasks.spawn(date(Arc::clone(agent), undated));
        }
    }
}

/// Unconfirmed instances give answers an index that only this agent has. Once they are gone, a change among the nodes lets all agents
/// agree again. One agent's write serves all, so each waits for a random time.
async fn share_indexes(agent: &Context) {
    let mut write_count = 0;
    let mut changes = agent.catalog.list().changes();
    loop {
        while !agent.catalog.list().has_diverged() && changes.changed().await.is_ok() {
            write_count = 0;
        }
        sleep(SHARE_EVERY.mul_f64(0.5 + rand::random::<f64>())).await;
        if !agent.catalog.list().lacks_shared_index() {
            write_count = 0;
        } else if write_count == SHARE_WRITES_MAX || !agent.settings.is_node() {
            agent.catalog.list().give_up_shared_index();
        } else if !agent.is_cut_off() {
            let written = agent.client.put(Put::new(CHANGE_KEY, "")).await;
            write_count = if written.is_err_and(|error| !error.is_transient()) {
                SHARE_WRITES_MAX
            } else {
                write_count + 1
            };
        }
    }
}

/// The recovery lasts as long as the outage, up to a limit.
fn look_for_outage(agent: &Context, outage: &mut Option<Outage>) {
    if !agent.is_cut_off() {
        *outage = None;
        return;
    }
    let now = Instant::now();
    let began_at = || agent.catalog.coverage().into_values().min().unwrap_or(now);
    let outage = outage.get_or_insert_with(|| Outage { began_at: began_at(), leaderless_at: None });
    if agent.leader_poll.failure().is_some() {
        outage.leaderless_at = Some(now);
    } else if outage.leaderless_at.is_some_and(|at| now < at + CONFIRMATION_TIME) {
        return;
    }
    agent.catalog.list().recovery.extend_to(now + (now - outage.began_at).min(RECOVERY_MAX));
}

/// Opens a connection to the registered address and port, and closes it without sending anything.
async fn probe(instance: &Instance, reach: &Reach, lookups: Arc<Semaphore>) -> Option<ProbeResult> {
    let host = instance.record.address.trim_matches(['[', ']']).to_owned();
    let port = instance.record.port?;
    let mut addresses = match host.parse() {
        Ok(address) => vec![SocketAddr::new(address, port)],
        Err(_) => {
            let permit = lookups.acquire_owned().await.ok()?;
            let look_up = move || {
                let _permit = permit;
                (host, port).to_socket_addrs()
            };
            spawn_blocking(look_up).await.ok()?.ok()?.collect()
        }
    };
    addresses.retain(|address| may_probe(address.ip(), reach));
    match TcpStream::connect(&addresses[..]).await {
        Ok(_) => Some(ProbeResult::Accepted),
        Err(error) => (error.kind() == io::ErrorKind::ConnectionRefused).then_some(ProbeResult::Refused),
    }
}

/// Anyone who may register an instance chooses its address. So this excludes the internet, and the link-local metadata services of clouds.
fn may_probe(address: IpAddr, reach: &Reach) -> bool {
    match address.to_canonical() {
        address if address.is_unspecified() => false,
        IpAddr::V4(address) if address.is_private() => true,
        IpAddr::V6(address) if address.is_unique_local() => address != METADATA_V6,
        address => reach.check(address).is_ok(),
    }
}

/// Reads from the cluster's ended leases why it has removed these instances. It omits those for which it should be called again.
async fn explain(agent: Arc<Context>, mut removed: BTreeSet<OwnInstance>) -> Finding {
    let request = |service: &str| ListRequest {
        key_prefix: format!("{INSTANCES}{service}/").into(),
        ..Removal::request(Removal::COUNT_MAX)
    };
    let mut causes = BTreeMap::new();
    for service in BTreeSet::from_iter(removed.iter().map(|name| name.service.clone())) {
        let ended = match agent.client.first_leases(request(&service)).await {
            Ok(ended) => ended,
            Err(error) if error.is_transient() => {
                removed.retain(|name| name.service < service);
                sleep(RETRY_PAUSE).await;
                break;
            }
            Err(_) => continue,
        };
        // The newest come first.
        for Removal { service, id, why, .. } in ended.leases.iter().flat_map(Removal::all_of) {
            let cause = if why == Why::Expired { Cause::Expired } else { Cause::Requested };
            causes.entry(OwnInstance { service, id }).or_insert(cause);
        }
    }
    let with_cause = |name| {
        let cause = causes.get(&name).copied().unwrap_or(Cause::Unknown);
        (name, cause)
    };
    Finding::Removals(removed.into_iter().map(with_cause).collect())
}

/// Reads for how long these instances have been late. Returns none if it should be called again.
async fn date(agent: Arc<Context>, undated: BTreeSet<OwnInstance>) -> Finding {
    let services = undated.iter().map(|name| name.service.as_str()).collect();
    let late = match LateInstance::list(&agent.client, services).await {
        Err(error) if error.is_transient() => {
            sleep(RETRY_PAUSE).await;
            return Finding::Dates(LateTimes::new());
        }
        late => late.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read since when instances are late, so they are not listed as unconfirmed");
            Vec::new()
        }),
    };
    // Those that the cluster does not report are not listed.
    let mut times = LateTimes::from_iter(undated.into_iter().map(|name| (name, Duration::MAX)));
    for one in late {
        let name = OwnInstance { service: one.service().to_owned(), id: one.id().to_owned() };
        times.entry(name).and_modify(|late_for| *late_for = one.late_for);
    }
    Finding::Dates(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_private_networks_and_those_of_checks_are_probed() {
        let reach = Reach(vec!["198.51.100.0/24".parse().unwrap()]);
        for address in
            ["10.1.2.3", "172.16.0.1", "::ffff:192.168.0.1", "fd12::1", "127.0.1.7", "198.51.100.9"]
        {
            assert!(may_probe(address.parse().unwrap(), &reach), "{address}");
        }
        for address in ["169.254.169.254", "fe80::1", "fd00:ec2::254", "203.0.113.1", "0.0.0.0", "224.0.0.1"]
        {
            assert!(!may_probe(address.parse().unwrap(), &reach), "{address}");
        }
    }
}
