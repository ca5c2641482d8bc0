//! Measures the load that each client puts on each member, for `tenure top`.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_client::{
    Client, ClientError,
    clients::{self as pb, ClientOrder, ListClientsRequest, ListClientsResponse},
    etcdserverpb::Member,
};

use super::{
    members::{self, NO_KNOWN_ENDPOINT, why},
    status::Connections,
};
use crate::view::{ClientLoad, Clients, MissingMember};

/// The longest sampling window: the time during which members count requests.
pub const WINDOW_MAX: Duration = Duration::from_secs(60);

/// The most rows that members return.
pub const LIMIT_MAX: u32 = 10_000;

/// Asks all members for their clients. It keeps its connections for the next sample.
pub struct Sampler {
    client: Client,
    /// Its timeout includes the window.
    sampling_client: Client,
    connections: Connections,
    window: Duration,
}

impl Sampler {
    /// Creates a sampler that counts requests during `window`, which is clamped to between 1 ms and [`WINDOW_MAX`].
    pub fn new(client: &Client, window: Duration) -> Sampler {
        let window = window.clamp(Duration::from_millis(1), WINDOW_MAX);
        let sampling_client =
            client.with_request_timeout(client.options().request_timeout.saturating_add(window));
        Sampler { client: client.clone(), sampling_client, connections: Connections::default(), window }
    }

    /// Takes one sample, and returns up to `limit` clients in this order. It needs no leader, and fails only if no member lists its
    /// clients.
    pub async fn sample(&self, order: ClientOrder, limit: u32) -> Result<Clients, ClientError> {
        self.sample_within(self.window, order, limit).await
    }

    /// The same with a shorter window.
    pub async fn sample_within(
        &self,
        window: Duration,
        order: ClientOrder,
        limit: u32,
    ) -> Result<Clients, ClientError> {
        let known = self.client.member_list(false).await?;
        let cluster_id = known.header.unwrap_or_default().cluster_id;
        // The advertised URLs of a member may not work from here, but one of the given endpoints may be that member.
        let is_new = |given: &&str| {
            !known.members.iter().any(|member| member.client_ur_ls.iter().any(|url| url == given))
        };
        let given = self.client.endpoints().filter(is_new).map(|given| vec![given.to_owned()]);
        let endpoints = known.members.iter().map(|member| member.client_ur_ls.clone()).chain(given);
        let request = ListClientsRequest {
            window_ms: window.min(self.window).as_millis() as u32,
            limit,
            order: order.into(),
        };
        let ask = async |endpoints: Vec<String>| {
            self.connections.to(&self.sampling_client, &endpoints)?.list_clients(request).await
        };
        let mut answers = join_all(endpoints.map(ask)).await;
        if answers.iter().all(Result::is_err) {
            let telling =
                answers.iter().position(|answer| answer.as_ref().is_err_and(|error| error.code().is_some()));
            return Err(answers.swap_remove(telling.unwrap_or(0)).expect_err("all have failed"));
        }

        let mut lists = Vec::new();
        let errors: Vec<_> =
            answers.into_iter().map(|answer| answer.map(|list| lists.push(list)).err()).collect();
        let mut all = Clients { clients: Vec::new(), more: 0, missing: Vec::new() };
        for (member, error) in known.members.iter().zip(errors) {
            let name = members::name(member.id, &member.name);
            let is_it = |list: &&ListClientsResponse| {
                list.header.is_some_and(|head| (head.cluster_id, head.member_id) == (cluster_id, member.id))
            };
            match lists.iter().find(is_it) {
                Some(list) => {
                    all.clients.extend(list.clients.iter().map(|load| row(&name, load, list.window_ms)));
                    all.more += list.more;
                }
                None => all.missing.push(MissingMember { member: name, error: why_missing(member, error) }),
            }
        }
        // Equal rows keep their places from one sample to the next.
        let by_name = |one: &ClientLoad, other: &ClientLoad| {
            (&one.address, &one.user, &one.program, &one.member).cmp(&(
                &other.address,
                &other.user,
                &other.program,
                &other.member,
            ))
        };
        all.clients.sort_by(|one, other| {
            rank(other, order).total_cmp(&rank(one, order)).then_with(|| by_name(one, other))
        });
        all.more += all.clients.len().saturating_sub(limit as usize) as u64;
        all.clients.truncate(limit as usize);
        Ok(all)
    }
}

/// The order with this name: `requests`, `bytes`, `watches`, `leases` or `connections`.
pub fn order(name: &str) -> Result<ClientOrder, &'static str> {
    ClientOrder::from_str_name(&format!("CLIENT_ORDER_{}", name.to_ascii_uppercase()))
        .ok_or("must be requests, bytes, watches, leases or connections")
}

fn why_missing(member: &Member, error: Option<ClientError>) -> String {
    match error {
        _ if member.client_ur_ls.is_empty() => NO_KNOWN_ENDPOINT.to_owned(),
        None => "its endpoint belongs to another member".to_owned(),
        Some(error) => why(error),
    }
}

fn row(member: &str, load: &pb::ClientLoad, window_ms: u32) -> ClientLoad {
    let pb::ClientName { address, user, program } = load.name.clone().unwrap_or_default();
    let [address, user] = [address, user].map(|text| Some(text).filter(|text| !text.is_empty()));
    let rate = |count: u64| (count as f64 * 100_000.0 / f64::from(window_ms.max(1))).round() / 100.0;
    ClientLoad {
        member: member.to_owned(),
        address,
        user,
        program,
        connections: load.connections,
        requests_per_second: rate(load.requests),
        limited_per_second: rate(load.limited),
        received_bytes_per_second: rate(load.received_bytes),
        sent_bytes_per_second: rate(load.sent_bytes),
        watches: load.watches,
        leases: load.leases,
    }
}

fn rank(load: &ClientLoad, order: ClientOrder) -> f64 {
    match order {
        ClientOrder::Requests => load.requests_per_second + load.limited_per_second,
        ClientOrder::Bytes => load.received_bytes_per_second + load.sent_bytes_per_second,
        ClientOrder::Watches => load.watches as f64,
        ClientOrder::Leases => load.leases as f64,
        ClientOrder::Connections => load.connections as f64,
    }
}
