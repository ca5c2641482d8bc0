//! Consul's routes about the agent as a member of the cluster: `self`, `reload`, `leave` and `force-leave`.

use hyper::StatusCode;
use serde_json::{Value, json};

use super::query::check_parameters;
use crate::{
    context::Context,
    http::{
        access::Need,
        call::{Call, Response, empty, json},
    },
    nodes::{Member, MemberStatus},
    problem::{Problem, Result},
    settings::Settings,
};

/// The version of Consul whose API the agent serves. Programs such as Nomad require a minimum.
const CONSUL_VERSION: &str = "1.22.0";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Some clients require fields that mean nothing here.
pub(crate) async fn itself(call: Call) -> Result<Response> {
    let settings = &call.agent.settings;
    let node = &call.agent.local.node;
    let id = &*node.identity.id;
    // `consul lock` reads this route with the token for keys, so that must not get 403.
    if !node.meta.is_empty() && !call.caller.may(Need::Kv) {
        call.caller.require(Need::Find)?;
    }
    Ok(json(&json!({
        "Config": {
            "Datacenter": settings.datacenter, "PrimaryDatacenter": settings.datacenter, "NodeName": node.name, "NodeID": id,
            "Revision": "", "Server": false, "Version": CONSUL_VERSION,
        },
        "DebugConfig": debug_config(&call.agent),
        "Member": gossip(&node.name, node.address.get(), MemberStatus::Alive, tags(settings, id, VERSION)),
        "Meta": node.meta,
        "Stats": {
            "build": {"version": CONSUL_VERSION}, "consul": {"acl": "disabled", "server": "false"}, "tenure": {"version": VERSION},
        },
    })))
}

/// The part of Consul's configuration that Nomad and other clients read. The port -1 means disabled.
fn debug_config(agent: &Context) -> Value {
    let node = &agent.local.node;
    let dns = agent.settings.dns;
    let dns_urls =
        dns.iter().flat_map(|address| ["tcp", "udp"].map(|scheme| format!("{scheme}://{address}")));
    json!({
        "Datacenter": agent.settings.datacenter, "NodeName": node.name, "NodeID": node.identity.id, "Version": CONSUL_VERSION,
        "AdvertiseAddrLAN": node.address.get(), "AdvertiseAddrWAN": node.address.get(), "BindAddr": node.address.get(),
        "DNSAddrs": Vec::from_iter(dns_urls), "DNSDomain": "consul.", "DNSPort": dns.map_or(-1, |address| i32::from(address.port())),
        "ACLsEnabled": false, "ConnectEnabled": false, "EnableDebug": false, "ServerMode": false, "GRPCPort": -1, "GRPCTLSPort": -1,
    })
}

/// A row of `/v1/agent/members`. An agent that is known only through its instances has no `member`.
pub(super) fn describe(
    settings: &Settings,
    name: &str,
    address: &str,
    status: MemberStatus,
    member: Option<&Member>,
) -> Value {
    let (id, version) = member.map_or(("", ""), |member| (&member.record.id, &member.version));
    gossip(name, address, status, tags(settings, id, version))
}

fn tags(settings: &Settings, id: &str, version: &str) -> Value {
    json!({
        "role": "node", "dc": settings.datacenter, "build": format!("{CONSUL_VERSION}:"), "segment": "", "vsn": "2", "id": id,
        "tenure": version,
    })
}

/// There is no gossip, but some clients require its fields.
fn gossip(name: &str, address: &str, status: MemberStatus, tags: Value) -> Value {
    let status = match status {
        MemberStatus::External => 0,
        MemberStatus::Alive => 1,
        MemberStatus::Left => 3,
        MemberStatus::Failed => 4,
    };
    json!({
        "Name": name, "Addr": address, "Port": 0, "Status": status, "Tags": tags,
        "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
    })
}

pub(crate) async fn reload(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    call.agent.reload().await.map_err(Problem::refused)?;
    tracing::info!("reloaded the files");
    Ok(empty())
}

pub(crate) async fn leave(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    call.agent.nodes.leave().await?;
    Ok(empty())
}

pub(crate) async fn force_leave(call: Call) -> Result<Response> {
    check_parameters(&call)?;
    if call.query.switch("wan")? {
        return Err(Problem::invalid("parameter wan: is not supported; there is only one datacenter"));
    }
    match call.agent.nodes.remove(&call.path[0], call.query.switch("prune")?).await {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => Err(Problem::refused(problem)),
        removed => removed.map(|()| empty()),
    }
}
