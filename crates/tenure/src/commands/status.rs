//! `status`: one line per member, also for members that do not answer. And `endpoint status`: the same per endpoint.

use anyhow::Result;
use tenure_client::Client;
use tenure_reports::{
    members::{self, error_of},
    status::{self, Endpoints, Problem, role},
};

use crate::{
    endpoint_results,
    exit::{self, Failure},
    print::{self, Format, Out, size},
    view::{Cluster, MemberStatus, Status, Stranger},
};

pub async fn status(client: &Client, out: &mut Out) -> Result<()> {
    let cluster = status::cluster(client).await?;
    print(&cluster, out)?;
    verdict(status::problem(&cluster), !cluster.strangers.is_empty())
}

fn verdict(problem: Option<Problem>, has_foreign_endpoints: bool) -> Result<()> {
    match problem {
        Some(problem) => Err(Failure::NoCluster(problem.to_string()).into()),
        // The shown cluster is healthy, but a given endpoint belongs to another one.
        None if has_foreign_endpoints => Err(Failure::Silent(exit::ERROR).into()),
        None => Ok(()),
    }
}

fn print(cluster: &Cluster, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            let heading = [
                "ID", "NAME", "ENDPOINT", "ROLE", "TERM", "INDEX", "APPLIED", "REVISION", "SIZE", "IN USE",
                "ALARMS", "VERSION", "LAG", "DISK",
            ];
            out.table(&heading, &cluster.members.iter().map(member_row).collect::<Vec<_>>())?;
            out.flush()?;
            for Stranger { endpoint, cluster_id, .. } in &cluster.strangers {
                print::warn(&format!("{endpoint} belongs to another cluster: {cluster_id:016x}"));
            }
            for (one, error) in cluster.members.iter().filter_map(|one| Some((one, one.error.as_ref()?))) {
                let state = if one.status.is_some() { "answers, but" } else { "is unreachable:" };
                print::warn(&format!("{} {state} {error}", name(one)));
            }
            warn_of_quota(cluster.members.iter().filter_map(|one| Some((name(one), one.status.as_ref()?))));
            for one in cluster.members.iter().filter(|one| one.disk.is_some_and(|disk| disk.is_hung)) {
                print::warn(&format!(
                    "the disk of {} does not respond; stop this member, so that its clients use the others",
                    name(one)
                ));
            }
            if cluster.formats_held {
                print::note(
                    "note: the formats of the previous version are held, so new features are off; `tenure upgrade finish` releases them",
                );
            }
        }
        Format::Name => {
            for one in cluster.members.iter().filter(|one| one.status.is_some()) {
                out.line(&format!("{:016x}", one.member.id))?;
            }
        }
        Format::Json | Format::Yaml => out.document(cluster)?,
    }
    Ok(())
}

fn name(one: &MemberStatus) -> String {
    members::name(one.member.id, &one.member.name)
}

/// All members have the same data, so one remedy is enough.
fn warn_of_quota<'a>(members: impl Iterator<Item = (String, &'a Status)>) {
    let mut remedy = None;
    for (name, warning) in members.filter_map(|(name, status)| Some((name, status.quota_warning.as_ref()?))) {
        print::warn(&format!("{name}: {}", warning.message));
        // etcd does not know the cause.
        if remedy.is_none() || warning.history_bytes.is_some() {
            remedy = Some(&warning.remedy);
        }
    }
    remedy.into_iter().for_each(|remedy| print::note(remedy));
}

fn member_row(one: &MemberStatus) -> Vec<String> {
    let dash = || "-".to_owned();
    let mut row = vec![
        format!("{:016x}", one.member.id),
        if one.member.name.is_empty() { dash() } else { one.member.name.clone() },
        one.endpoint.clone().unwrap_or_else(dash),
    ];
    match &one.status {
        Some(status) => row.extend([
            role(status).to_owned(),
            status.header.raft_term.to_string(),
            status.raft_index.to_string(),
            status.raft_applied_index.to_string(),
            status.header.revision.to_string(),
            size(status.db_size),
            size(status.db_size_in_use),
            errors(status),
        ]),
        None => {
            row.push(if one.member.is_learner { "learner, unreachable" } else { "unreachable" }.to_owned());
            row.resize_with(11, dash);
        }
    }
    let disk = one.disk.map(|disk| {
        if disk.is_hung { format!("hung {}s", disk.waiting_ms.div_ceil(1000)) } else { "ok".to_owned() }
    });
    row.extend(
        [one.version.clone(), one.lag.map(|lag| lag.to_string()), disk].map(|cell| cell.unwrap_or_else(dash)),
    );
    row
}

pub async fn endpoints(client: &Client, out: &mut Out) -> Result<()> {
    let Endpoints { endpoints, answered_count, .. } = status::endpoints(client).await;
    match out.format() {
        Format::Table => {
            let rows: Vec<_> =
                endpoints.iter().filter_map(|one| Some(row(&one.endpoint, one.status.as_ref()?))).collect();
            if !rows.is_empty() {
                let heading = [
                    "ENDPOINT", "ID", "VERSION", "ROLE", "TERM", "INDEX", "APPLIED", "SIZE", "IN USE",
                    "ERRORS",
                ];
                out.table(&heading, &rows)?;
                out.flush()?;
            }
            for one in &endpoints {
                if let Some(error) = &one.error {
                    print::warn(&format!("{}: {error}", one.endpoint));
                }
            }
            warn_of_quota(
                endpoints.iter().filter_map(|one| Some((one.endpoint.clone(), one.status.as_ref()?))),
            );
        }
        Format::Name => {
            for one in endpoints.iter().filter(|one| one.status.is_some()) {
                out.line(&one.endpoint)?;
            }
        }
        Format::Json | Format::Yaml => out.document(&endpoints)?,
    }
    out.flush()?;
    let heads =
        endpoints.iter().filter_map(|one| Some((one.endpoint.as_str(), &one.status.as_ref()?.header)));
    let is_mixed = endpoint_results::warn_of_mixed(heads);
    let fine = endpoints.iter().filter(|one| one.status.is_some()).count();
    endpoint_results::verdict(is_mixed, fine, answered_count, endpoints.len())
}

fn row(endpoint: &str, status: &Status) -> Vec<String> {
    vec![
        endpoint.to_owned(),
        format!("{:016x}", status.header.member_id),
        status.version.clone(),
        role(status).to_owned(),
        status.header.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        size(status.db_size),
        size(status.db_size_in_use),
        errors(status),
    ]
}

fn errors(status: &Status) -> String {
    let shown: Vec<_> =
        status.errors.iter().map(|error| error_of(error, Some(status.header.member_id))).collect();
    if shown.is_empty() { "-".into() } else { shown.join("; ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_a_leader_is_worse_than_an_endpoint_of_another_cluster() {
        let code = |problem, has_foreign_endpoints| {
            verdict(problem, has_foreign_endpoints).map_or_else(|error| exit::code(&error), |()| 0)
        };
        assert_eq!(code(None, false), 0);
        assert_eq!(code(None, true), exit::ERROR);
        assert_eq!(code(Some(Problem::NoQuorum { voters: 3, voters_reached: 1 }), true), exit::NO_CLUSTER);
    }
}
