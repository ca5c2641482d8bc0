//! The HTTP routes for pools. Workers and the programs that route requests to them use their own logins. A worker joins with `holds.rs`.

use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tenure_client::{
    LeaseId,
    pool::{Assignment, ReleaseSlotsRequest, SlotHolder, SlotToken, Update},
};
use tenure_pool::Keys;
use tenure_reports::pools;

use super::holds::{BODY_BYTES_MAX, hold, login};
use crate::{
    fields::Fields,
    holds::{Hold, Subject},
    http::{
        call::{Call, Response, json},
        events::{self, Event},
        live::{self, One},
        pages::{Page, Paging},
    },
    problem::{Problem, Result},
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        async move {
            let (pools, next) =
                pools::page(&agent.client, &String::from_utf8_lossy(&paging.start), paging.limit).await?;
            Ok(Page::new(pools, next.unwrap_or_default().as_bytes()))
        }
    })
    .await
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let pool = call.path[0].clone();
    live::respond(&call, move |agent| {
        let pool = pool.clone();
        async move { Ok(One(pools::details(&agent.client, &pool).await?)) }
    })
    .await
}

pub(crate) async fn set(mut call: Call) -> Result<Response> {
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    let slot_count = fields.optional("slots")?;
    let return_delay = fields.duration("return_delay")?;
    fields.finish()?;
    login(&call)?.client.set_pool(&call.path[0], slot_count, return_delay).await?;
    Ok(json(&json!({"name": call.path[0]})))
}

pub(crate) async fn holders(call: Call) -> Result<Response> {
    let show = |holders: Vec<Option<SlotHolder>>| {
        let show = |holder: SlotHolder| json!({"address": holder.address, "token": holder.token});
        Vec::from_iter(holders.into_iter().map(|holder| holder.map(show)))
    };
    let mut map = login(&call)?.client.follow_pool(&call.path[0]).await?;
    let first = show(map.next().await?);
    if !events::is_wanted(&call) {
        return Ok(json(&first));
    }
    let later = stream::unfold(map, move |mut map| async move {
        let next = map.next().await.map_err(|error| Problem::from(error).of_caller());
        Some((next.map(|holders| Event::new(&show(holders))), map))
    });
    events::respond(&call, stream::iter([Ok(Event::new(&first))]).chain(later))
}

/// What a worker must do. After the first event, a stream has only the changes.
pub(crate) async fn slots(call: Call) -> Result<Response> {
    let (hold, pool) = worker(&call)?;
    let login = login(&call)?;
    let mut assignments = login.client.assignments(&pool, hold.lease).await?;
    let (keys, lease) = (Keys::new(&pool), hold.lease);
    let first = assignments.next().await;
    if first.has_left {
        return Err(hold.loss(&login.client).await);
    }
    let first = show_update(&keys, lease, first);
    if !events::is_wanted(&call) {
        return Ok(json(&first));
    }
    let updates =
        stream::unfold(assignments, async |mut assignments| Some((assignments.next().await, assignments)));
    let later = updates.map(move |update| Ok(Event::new(&show_update(&keys, lease, update))));
    events::respond(&call, stream::iter([Ok(Event::new(&first))]).chain(later))
}

fn show_update(keys: &Keys, lease: LeaseId, update: Update) -> Json {
    let show = |Assignment { slot, token, order }| json!({"slot": slot, "token": token, "key": keys.claim(slot, lease.0), "order": order.name()});
    let slots = Vec::from_iter(update.written.into_iter().map(show));
    json!({"is_complete": update.is_complete, "slots": slots, "removed": update.deleted, "has_left": update.has_left})
}

#[derive(Deserialize)]
struct Released {
    slot: u32,
    token: i64,
}

pub(crate) async fn release(mut call: Call) -> Result<Response> {
    let (hold, pool) = worker(&call)?;
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    let slots: Vec<Released> = fields.or_default("slots")?;
    let slots = slots.into_iter().map(|Released { slot, token }| SlotToken { slot, token }).collect();
    let request =
        ReleaseSlotsRequest { pool, lease: hold.lease.0, slots, drain: fields.or_default("drain")? };
    fields.finish()?;
    login(&call)?.client.release_slots(&request).await?;
    Ok(json(&json!({"pool": request.pool})))
}

fn worker(call: &Call) -> Result<(Hold, String)> {
    let hold = hold(call)?;
    let Subject::Worker { pool } = &hold.subject else {
        return Err(Problem::invalid("this hold is no worker of a pool"));
    };
    let pool = pool.clone();
    Ok((hold, pool))
}
