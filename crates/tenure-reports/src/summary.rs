//! The most important numbers of a cluster, as one member reports them. They are cheap enough to read several times a second.

use std::collections::BTreeSet;

use serde::Serialize;
use tenure_client::{
    Client, ClientError,
    error::StatusAlarm,
    leases::{self, ListRequest},
};

use crate::view::{QuotaWarning, Status};

/// An overview of the cluster, as one member reports it; see [`read`].
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    /// The member that answered. `totals` can only be compared with those of the same member.
    pub member_id: String,
    pub revision: i64,
    /// The ID of the leader, in hex.
    pub leader: String,
    /// `false` if the server has only etcd's API.
    pub is_tenure: bool,
    /// The version of etcd that the server reports.
    pub version: String,
    /// The size of the database, in bytes.
    pub db_size: i64,
    /// The bytes of the database that are in use.
    pub db_size_in_use: i64,
    /// The storage quota, in bytes. `None` if the server has no quota, or does not report it.
    pub db_size_quota: Option<i64>,
    pub quota_warning: Option<QuotaWarning>,
    /// The names of the active alarms of all members, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// `None` on etcd, and if leases can be hidden from the user.
    pub leases: Option<LiveCounts>,
    /// `None` on etcd.
    pub totals: Option<Totals>,
}

/// The number of live leases in each state.
#[derive(Debug, Clone, Serialize)]
pub struct LiveCounts {
    pub active: u64,
    /// Leases that become active when they get the resources that they claim.
    pub pending: u64,
    /// Leases whose TTL has run out, and that are in their grace period.
    pub late: u64,
    /// Leases that wait for a lock. They also count in one of the other fields. 0 on etcd.
    pub waiting: u64,
}

/// The numbers of leases since the member started.
#[derive(Debug, Clone, Serialize)]
pub struct Totals {
    pub granted: u64,
    pub expired: u64,
    pub revoked: u64,
    /// Successful renewals, through any member. 0 on etcd.
    pub renewed: u64,
}

/// Reads the summary, with two requests. Returns `None` if the member knows no leader.
pub async fn read(client: &Client) -> Result<Option<Summary>, ClientError> {
    // No lease has the ID 0, so the server looks at none. The read is linearizable, so it fails without a quorum.
    let request = ListRequest { ids: vec![0], counts: true, ..ListRequest::default() };
    let counted = match client.list_leases(request).await {
        Err(error) if error.needs_upgrade() => None,
        counted => Some(counted?),
    };
    let status = Status::from(client.status().await?);
    // The client may have switched to another member between the requests.
    let header = counted.as_ref().and_then(|counted| counted.header);
    let member_id = header.map_or(status.header.member_id, |header| header.member_id);
    let (live, totals) =
        counted.as_ref().map_or((None, None), |counted| (counted.live_counts, counted.totals));
    Ok((status.leader != 0).then(|| Summary {
        member_id: format!("{member_id:016x}"),
        revision: status.header.revision,
        leader: format!("{:016x}", status.leader),
        is_tenure: counted.is_some(),
        version: status.version,
        db_size: status.db_size,
        db_size_in_use: status.db_size_in_use,
        db_size_quota: Some(status.db_size_quota).filter(|quota| *quota > 0),
        quota_warning: status.quota_warning,
        alarms: alarms(&status.errors),
        leases: live.map(|leases::LiveCounts { active, pending, late, waiting }| LiveCounts {
            active,
            pending,
            late,
            waiting,
        }),
        totals: totals.map(|leases::Totals { granted, expired, revoked, renewed }| Totals {
            granted,
            expired,
            revoked,
            renewed,
        }),
    }))
}

/// The names of the alarms among the errors of a status.
pub(super) fn alarms(errors: &[String]) -> Vec<String> {
    let names = errors.iter().filter_map(|error| Some(StatusAlarm::parse(error)?.name));
    names.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_alarm_is_named_once() {
        let errors = [
            "memberID:1 alarm:NOSPACE ",
            "etcdserver: no leader",
            "memberID:2  alarm:NOSPACE",
            "alarm:CORRUPT",
        ];
        assert_eq!(super::alarms(&errors.map(str::to_owned)), ["CORRUPT", "NOSPACE"]);
    }
}
