//! The HTTP route that lists the nodes (running agents) with their health checks, the least healthy first. Unlike Consul's routes, it
//! does not make this agent register as a node.

use serde::Serialize;
use tenure_client::{Get, LeaseId};

use super::check::Check;
use crate::{
    serve::{
        consul_store::keys::NODES,
        http::{
            call::{Call, Response},
            live,
            pages::Paging,
        },
        nodes::Node,
        problem::Result,
    },
    services::CheckStatus,
};

#[derive(Serialize)]
struct Row {
    status: CheckStatus,
    name: String,
    address: String,
    version: String,
    lease: String,
    checks: Vec<Check>,
}

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let prefix = call.query.text("prefix").unwrap_or_default().to_lowercase();
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let read = Get::prefix(format!("{NODES}{prefix}"));
        async move {
            let records = agent.client.get(read).await?.kvs;
            let rows = records.iter().filter_map(Node::decode).map(row).collect();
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
        name,
        address,
        version,
        lease: LeaseId(lease).to_string(),
        checks: checks.iter().map(Check::from).collect(),
    }
}
