//! Finds the problems of services and of nodes (agents). The agent applies the same rules to its copies.

use std::collections::{BTreeMap, HashMap, HashSet};

use tenure_agent::{
    cron::local_ms,
    services::{
        CheckStatus, Instance, Level, Removal, State, WHOLE_COPY_MAX, is_cut_off, list_instances,
        node::{NODES, NODES_AND_RECORDS, Node, NodeRecord},
    },
};
use tenure_client::{Client, ClientError, Get};
use tenure_text::show::date;

use super::{
    problem::{Detail, Problem},
    report::Findings,
    unchecked::Obstacle,
};
use crate::{services::counts, view};

pub(super) async fn check(client: &Client) -> Result<Findings, ClientError> {
    let listed = list_instances(client, None).await?;
    let ended = match client.first_leases(Removal::request(Removal::COUNT_MAX)).await {
        // The area of leases reports that etcd has no lease table.
        Err(error) if error.needs_upgrade() => Vec::new(),
        ended => ended?.leases,
    };
    let removals: Vec<_> = ended.iter().flat_map(Removal::all_of).collect();
    Ok(of_services(listed.iter().map(|one| &one.instance), &removals))
}

/// `removals` has the newest first.
pub fn of_services<'a>(
    instances: impl IntoIterator<Item = &'a Instance>,
    removals: impl IntoIterator<Item = &'a Removal>,
) -> Findings {
    let instances: Vec<_> = instances.into_iter().collect();
    let now_ms = local_ms();
    let recent: Vec<_> = removals.into_iter().filter(|one| one.is_recent(now_ms)).collect();
    let mut services = counts(instances.iter().copied());
    let sizes: HashMap<_, _> = services.iter().map(|one| (one.service.as_str(), size(one))).collect();
    let mut problems = Vec::new();
    // The healthy and the late instances of each service. Those whose leases have just expired count as late.
    let mut lateness: BTreeMap<_, _> =
        services.iter().map(|one| (one.service.clone(), (one.healthy, one.late))).collect();
    for (service, absent) in absent_by_service(&instances, &recent) {
        let expired = Vec::from_iter(absent.iter().copied().filter(|one| one.may_be_listed(now_ms)));
        lateness.entry(service.to_owned()).or_default().1 += most_at_once(&expired);
        let remaining = sizes.get(service).copied().unwrap_or(0);
        problems.extend(loss(&absent, remaining).map(|detail| Problem::new(service, detail)));
    }

    let warns = |one: &&&Instance| one.state == State::Healthy && one.record.outcome().0 == Level::Warning;
    let warning: HashSet<_> = instances.iter().filter(warns).map(|one| &one.service).collect();
    // The lowest share of healthy instances comes first.
    services.sort_by(|one, other| (one.healthy * size(other)).cmp(&(other.healthy * size(one))));
    for one in &services {
        let detail = health(one, warning.contains(&one.service));
        problems.extend(detail.map(|detail| Problem::new(&one.service, detail)));
    }
    for (service, (healthy, late)) in lateness {
        if is_cut_off(healthy, late) {
            problems.push(Problem::new(&service, Detail::ServiceCutOff { healthy, late }));
        }
    }
    if instances.len() > WHOLE_COPY_MAX {
        problems
            .push(Problem::new("", Detail::CatalogLarge { instances: instances.len(), max: WHOLE_COPY_MAX }));
    }
    let checked = recent.len();
    Findings::new(problems, (checked >= Removal::COUNT_MAX).then_some(Obstacle::Truncated { checked }))
}

fn size(service: &view::Service) -> usize {
    service.healthy + service.critical + service.late + service.maintenance
}

fn health(service: &view::Service, has_warning: bool) -> Option<Detail> {
    let healthy = service.healthy;
    let instances = size(service);
    match (healthy, service.critical, service.late) {
        (0, 0, 0) => Some(Detail::ServiceInMaintenance),
        (0, _, _) => Some(Detail::ServiceDown { healthy, instances }),
        (_, 0, 0) => has_warning.then_some(Detail::ServiceWarning),
        (_, 0, _) => Some(Detail::ServiceLate { healthy, instances }),
        _ => Some(Detail::ServiceFailing { healthy, instances }),
    }
}

/// The last removal of each instance that has not come back.
fn absent_by_service<'a>(
    instances: &[&Instance],
    removals: &[&'a Removal],
) -> BTreeMap<&'a str, Vec<&'a Removal>> {
    let mut seen: HashSet<_> = instances.iter().map(|one| (&one.service, &one.id)).collect();
    let mut absent = BTreeMap::<_, Vec<_>>::new();
    for one in removals.iter().copied().filter(|one| seen.insert((&one.service, &one.id))) {
        absent.entry(one.service.as_str()).or_default().push(one);
    }
    absent
}

/// Whether a service has lost its last instance, or more instances than it has. `absent` has the newest first.
fn loss(absent: &[&Removal], remaining: usize) -> Option<Detail> {
    let (failed, deliberate): (Vec<&Removal>, Vec<&Removal>) =
        absent.iter().partition(|one| one.is_failure());
    let last = &failed.first()?.end;
    let lost = most_at_once(&failed);
    let is_lost = if remaining == 0 {
        absent[0].is_failure()
    } else {
        // These have outlived the failure, so a later scale-down does not turn it into a problem.
        let failed_at_ms = last.at_unix_ms.saturating_sub_unsigned(last.renewed_ms_before);
        lost > remaining + deliberate.iter().filter(|one| one.end.at_unix_ms >= failed_at_ms).count()
    };
    is_lost.then(|| Detail::ServiceLost { lost, remaining, at: date(last.at_unix_ms) })
}

/// How many of these instances existed at the same time. An instance that restarts with a new ID after each crash counts once.
fn most_at_once(removals: &[&Removal]) -> usize {
    let mut starts: Vec<_> = removals.iter().map(|one| one.granted_at_unix_ms).collect();
    let mut ends: Vec<_> = removals.iter().map(|one| one.end.at_unix_ms).collect();
    starts.sort_unstable();
    ends.sort_unstable();
    let existing =
        |(ended_count, end)| starts.partition_point(|start| start <= end).saturating_sub(ended_count);
    ends.iter().enumerate().map(existing).max().unwrap_or(0)
}

pub(super) async fn check_nodes(client: &Client) -> Result<Findings, ClientError> {
    let keys = match client.get(Get::prefix(NODES_AND_RECORDS)).await {
        // Older roles cover only the running agents.
        Err(error) if error.is_permission_denied() => client.get(Get::prefix(NODES)).await?.kvs,
        found => found?.kvs,
    };
    let nodes: Vec<_> = keys.iter().filter_map(Node::decode).collect();
    let records: Vec<_> = keys.iter().filter_map(NodeRecord::decode).collect();
    Ok(of_nodes(&nodes, &records))
}

pub fn of_nodes(nodes: &[Node], records: &[NodeRecord]) -> Findings {
    let problem = |node: &Node| {
        let failed = node.checks.iter().find(|check| check.status == CheckStatus::Critical)?;
        let check = if failed.name.is_empty() { &failed.id } else { &failed.name }.to_string();
        Some(Problem::new(&node.name, Detail::NodeFailing { check }))
    };
    let running: HashSet<_> = nodes.iter().map(|node| node.name.to_lowercase()).collect();
    let down = (records.iter())
        .filter(|one| one.outlives_agent && !one.has_left && !running.contains(&one.name.to_lowercase()))
        .map(|one| Problem::new(&one.name, Detail::NodeDown));
    Findings::new(nodes.iter().filter_map(problem).chain(down).collect(), None)
}
