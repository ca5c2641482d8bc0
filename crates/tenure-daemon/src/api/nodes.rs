//! The HTTP route that lists the nodes with their health checks, the least healthy first. Unlike Consul's routes, it does not make this
//! agent register as a node.

use std::collections::HashSet;

use serde::Serialize;
use tenure_agent::services::{
    CheckStatus,
    node::{NodeRecord, record_key},
};
use tenure_client::{Client, Get, LeaseId};

use super::check::Check;
use crate::{
    consul_store::keys::NODES,
    http::{
        call::{Call, Response},
        live,
        pages::Paging,
    },
    nodes::{MemberStatus, Node},
    problem::Result,
};

#[derive(Serialize)]
struct Row {
    status: CheckStatus,
    state: MemberStatus,
    name: String,
    address: String,
    version: String,
    lease: String,
    checks: Vec<Check>,
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let prefix = call.query.text("prefix").unwrap_or_default().to_lowercase();
    let lists_all = call.query.switch("all")?;
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let read = Get::prefix(format!("{NODES}{prefix}"));
        let of_records = Get::prefix(record_key(&prefix));
        async move {
            // The records come first, so that an agent that joins in between does not look failed.
            let mut records = if lists_all { records(&agent.client, of_records).await? } else { Vec::new() };
            let agents = agent.client.get(read).await?.kvs;
            let mut rows: Vec<_> = agents.iter().filter_map(Node::decode).map(row).collect();
            let running: HashSet<_> = rows.iter().map(|row| row.name.to_lowercase()).collect();
            records.retain(|record| !running.contains(&record.name.to_lowercase()));
            rows.extend(records.into_iter().map(row_without_agent));
            Ok(paging
                .sort_and_cut(rows, |row: &Row| [&[!(row.status as u8)][..], row.name.as_bytes()].concat()))
        }
    })
    .await
}

fn row(Node { name, address, version, checks, lease, .. }: Node) -> Row {
    let status = checks.iter().map(|check| check.status).max().unwrap_or_default();
    Row {
        status,
        state: MemberStatus::Alive,
        name,
        address,
        version,
        lease: LeaseId(lease).to_string(),
        checks: checks.iter().map(Check::from).collect(),
    }
}

/// The nodes that stay listed without a running agent. A role from before these records may not include them.
async fn records(client: &Client, read: Get) -> Result<Vec<NodeRecord>> {
    let stored = match client.get(read).await {
        Err(error) if error.is_permission_denied() => Vec::new(),
        response => response?.kvs,
    };
    let stays = |record: &NodeRecord| record.is_external || (record.outlives_agent && !record.has_left);
    Ok(stored.iter().filter_map(NodeRecord::decode).filter(stays).collect())
}

fn row_without_agent(NodeRecord { name, address, checks, is_external, .. }: NodeRecord) -> Row {
    let (state, status) = match is_external {
        true => (MemberStatus::External, checks.iter().map(|check| check.status).max().unwrap_or_default()),
        false => (MemberStatus::Failed, CheckStatus::Critical),
    };
    let checks = checks.iter().map(Check::from).collect();
    Row { status, state, name, address, version: String::new(), lease: String::new(), checks }
}
