//! Finds the problems of the members and their store. It needs no quorum.

use tenure_client::{Client, ClientError};

use super::{
    problem::{Detail, Problem},
    report::Findings,
};
use crate::{
    members,
    status::{Connections, cluster_through},
    summary::alarms,
};

pub async fn check(client: &Client, connections: &Connections) -> Result<Findings, ClientError> {
    let cluster = cluster_through(client, connections).await?;
    let mut problems = Vec::new();
    if cluster.leader == 0 {
        problems.push(Problem::new("", Detail::NoLeader));
    }
    for one in &cluster.members {
        let name = members::name(one.member.id, &one.member.name);
        if one.status.is_none() {
            problems.push(Problem::new(name, Detail::MemberUnreachable));
        } else if one.disk.is_some_and(|disk| disk.is_hung) {
            problems.push(Problem::new(name, Detail::DiskHung));
        }
    }
    let statuses = cluster.members.iter().filter_map(|one| one.status.as_ref());
    let errors: Vec<_> = statuses.clone().flat_map(|status| status.errors.clone()).collect();
    problems.extend(alarms(&errors).into_iter().map(|alarm| Problem::new(alarm, Detail::Alarm)));
    let fullest = statuses.filter_map(|status| Some(status.quota_warning.as_ref()?.used_percent)).max();
    problems.extend(fullest.map(|used_percent| Problem::new("", Detail::StoreNearlyFull { used_percent })));
    Ok(Findings::new(problems, None))
}
