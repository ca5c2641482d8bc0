//! The Clients service, which lists the clients of this member and their load for `tenure top`. To compute rates, a call reads the
//! counters, waits, and reads them again. So the member needs no history of them.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_proto::leases::{self as pb, ClientOrder, clients_server};
use tenure_state::auth::ROOT;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use super::from_proto::within;
use crate::calls::caller::Caller;
use crate::calls::over_limit;
use crate::edge::{Context, errors};
use crate::telemetry::clients::Client;

const WINDOW_MS_DEFAULT: u32 = 1000;
const WINDOW_MS_MAX: u32 = 60_000;
const LIMIT_DEFAULT: u32 = 1000;
const LIMIT_MAX: u32 = 10_000;

pub(crate) struct Clients {
    ctx: Context,
}

impl Clients {
    pub(crate) fn new(ctx: Context) -> Clients {
        Clients { ctx }
    }

    /// The user whose clients the caller may see. `None` for all.
    async fn only_user(&self) -> Result<Option<&str>, Status> {
        let Some(name) = self.ctx.handle.user_name() else { return Ok(None) };
        let (_, user) = self.ctx.handle.known_user(name.to_owned()).await.map_err(errors::failure)?;
        Ok((!user.roles.contains(ROOT)).then_some(name))
    }
}

#[tonic::async_trait]
impl clients_server::Clients for Clients {
    async fn list(
        &self,
        request: Request<pb::ListClientsRequest>,
    ) -> Result<Response<pb::ListClientsResponse>, Status> {
        let request = request.into_inner();
        let window_ms = within("window_ms", request.window_ms, WINDOW_MS_DEFAULT, WINDOW_MS_MAX)?;
        let limit = within("limit", request.limit, LIMIT_DEFAULT, LIMIT_MAX)? as usize;
        let order = ClientOrder::try_from(request.order)
            .map_err(|_| Status::invalid_argument("tenure: order is unknown"))?;
        let only = self.only_user().await?;
        let samples = &self.ctx.client_samples;
        let samples = if only.is_some() { &samples.of_others } else { &samples.of_root };
        let _permit = samples.try_acquire().map_err(|_| over_limit())?;
        let visible = || {
            let all = self.ctx.clients.all().into_iter();
            all.filter(move |client| only.is_none() || client.origin.user.as_deref() == only)
        };

        // The clones keep the table from forgetting these clients, and so their addresses in memory from being used again.
        let sample = |client: Arc<Client>| (Arc::as_ptr(&client).addr(), (Totals::of(&client), client));
        let (before, started): (HashMap<_, _>, _) = (visible().map(sample).collect(), Instant::now());
        tokio::select! {
            () = sleep(Duration::from_millis(window_ms.into())) => {}
            () = self.ctx.stopped() => return Err(errors::stopped()),
        }
        let window_ms = started.elapsed().as_millis() as u32;
        let with_load = |client: Arc<Client>| {
            let before = before.get(&Arc::as_ptr(&client).addr()).map(|(totals, _)| *totals);
            let load = load(&client, before.unwrap_or_default());
            (load != pb::ClientLoad::default()).then_some((load, client))
        };
        let mut loads: Vec<_> = visible().filter_map(with_load).collect();
        loads.sort_unstable_by_key(|(load, _)| Reverse(rank(load, order)));
        let more = loads.len().saturating_sub(limit) as u64;
        let named = |(load, client): (_, Arc<Client>)| pb::ClientLoad { name: Some(name(&client)), ..load };
        let clients = loads.into_iter().take(limit).map(named).collect();
        let header = Some(self.ctx.header(self.ctx.member_status().await?.0));
        Ok(Response::new(pb::ListClientsResponse { header, clients, more, window_ms }))
    }

    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::ClientName>, Status> {
        Ok(Response::new(
            Caller::of(request.extensions()).client().map(|client| name(client)).unwrap_or_default(),
        ))
    }
}

/// Requests, limited requests, received bytes and sent bytes.
#[derive(Clone, Copy, Default)]
struct Totals([u64; 4]);

impl Totals {
    fn of(client: &Client) -> Totals {
        Totals(
            [&client.requests, &client.limited, &client.received_bytes, &client.sent_bytes]
                .map(|count| count.get()),
        )
    }
}

fn load(client: &Client, Totals(before): Totals) -> pb::ClientLoad {
    let Totals(now) = Totals::of(client);
    let [requests, limited, received_bytes, sent_bytes] =
        std::array::from_fn(|index| now[index] - before[index]);
    let [connections, watches, leases] =
        [&client.connections, &client.watches, &client.leases].map(|count| count.get());
    pb::ClientLoad { name: None, requests, limited, received_bytes, sent_bytes, connections, watches, leases }
}

fn rank(load: &pb::ClientLoad, order: ClientOrder) -> u64 {
    match order {
        ClientOrder::Requests => load.requests + load.limited,
        ClientOrder::Bytes => load.received_bytes + load.sent_bytes,
        ClientOrder::Watches => load.watches,
        ClientOrder::Leases => load.leases,
        ClientOrder::Connections => load.connections,
    }
}

fn name(client: &Client) -> pb::ClientName {
    pb::ClientName {
        address: client.origin.address.map(|address| address.to_string()).unwrap_or_default(),
        user: client.origin.user.as_deref().unwrap_or_default().to_owned(),
        program: client.program.clone(),
    }
}
