//! Encodes the responses that contain keys and values. A small response whose values are in memory is encoded at once. Others are
//! encoded piece by piece, as the client reads them.

use std::sync::Arc;

use tenure_proto::etcdserverpb as pb;
use tenure_state::applied::{DeleteReply, PutReply, RangeReply, Shown, TxnReply, WithRecords};
use tonic::{Response, Status};

use super::gathered::{LISTED_BYTES, RECORD_BYTES, Weight};
use crate::calls::response_memory::{FREE_BYTES, Held, MEDIUM_BYTES};
use crate::edge::etcd::outline::Outline;
use crate::edge::etcd::pieces::{IN_FLIGHT_BYTES, Pieces};
use crate::edge::etcd::to_proto;
use crate::edge::large::Weighed;
use crate::edge::{Context, errors};

/// The two ways to encode a reply.
pub(super) trait Encode: WithRecords + Sized + Send + 'static {
    type Message: Default;
    const WHOLE: fn(pb::ResponseHeader, Self) -> Self::Message;
    const OUTLINE: fn(pb::ResponseHeader, Self) -> Outline;
}

macro_rules! encode {
    ($reply:ty, $message:ty, $function:ident) => {
        impl Encode for $reply {
            type Message = $message;
            const WHOLE: fn(pb::ResponseHeader, Self) -> $message = to_proto::$function;
            const OUTLINE: fn(pb::ResponseHeader, Self) -> Outline = Outline::$function;
        }
    };
}

encode!(RangeReply, pb::RangeResponse, range);
encode!(PutReply, pb::PutResponse, put);
encode!(DeleteReply, pb::DeleteRangeResponse, delete_range);
encode!(TxnReply, pb::TxnResponse, txn);

type Responded<R> = Result<Response<<R as Encode>::Message>, Status>;

pub(super) async fn to_read<R: Encode>(
    ctx: &Context,
    header: pb::ResponseHeader,
    mut reply: R,
    weight: Weight,
) -> Responded<R> {
    if weight.bytes() <= MEDIUM_BYTES && inline(&mut reply) {
        return Ok(Response::new(R::WHOLE(header, reply)));
    }
    let reply = Weighed::new(reply, weight.kept_bytes());
    Box::pin(async move {
        let waiting = ctx.response_memory.admit_waiting(weight.kept_bytes() / RECORD_BYTES * LISTED_BYTES)?;
        let held = reserve(ctx, weight).await?;
        drop(waiting);
        encode(ctx, header, reply, weight, held).await
    })
    .await
}

pub(super) async fn to_write<R: Encode>(
    ctx: &Context,
    header: pb::ResponseHeader,
    mut reply: R,
) -> Responded<R> {
    let mut record_count = 0;
    reply.visit(&mut |records, _| record_count += records.len());
    if record_count == 0 {
        return Ok(Response::new(R::WHOLE(header, reply)));
    }
    Box::pin(with_records(ctx, header, reply, record_count)).await
}

async fn with_records<R: Encode>(
    ctx: &Context,
    header: pb::ResponseHeader,
    reply: R,
    record_count: usize,
) -> Responded<R> {
    let mut weight = Weight::new(ctx.limits.reply_bytes_max);
    let weighed = Weighed::new(reply, record_count * RECORD_BYTES).map(move |mut reply| {
        let mut added = Ok(());
        reply.visit(&mut |records, shown| added = weight.add(records, shown));
        added.map(|()| (reply, weight))
    });
    let (reply, weight) = weighed.await??;
    let reply = Weighed::new(reply, weight.kept_bytes());
    encode(ctx, header, reply, weight, reserve_after_write(ctx, weight, record_count).await?).await
}

/// The write is applied, so it fails only if its list of records would take too much memory even while it waits.
async fn reserve_after_write(
    ctx: &Context,
    weight: Weight,
    record_count: usize,
) -> Result<Option<Held>, Status> {
    if record_count * LISTED_BYTES <= FREE_BYTES {
        return Ok(reserve(ctx, weight).await.ok().flatten());
    }
    let memory = &ctx.response_memory;
    let bytes = weight.kept_bytes() + IN_FLIGHT_BYTES;
    if let Some(held) = memory.responses.try_take(bytes) {
        return Ok(Some(held));
    }

    let _waiting =
        Arc::clone(&memory.gatherers).try_acquire_owned().map_err(|_| errors::response_dropped())?;
    memory.take(bytes).await.map_err(|_| errors::response_dropped())
}

async fn reserve(ctx: &Context, weight: Weight) -> Result<Option<Held>, Status> {
    match weight.bytes() {
        ..=MEDIUM_BYTES => Ok(None),
        bytes if bytes <= FREE_BYTES => ctx.response_memory.take_medium(bytes).await.map(Some),
        _ => ctx.response_memory.take(weight.kept_bytes() + IN_FLIGHT_BYTES).await,
    }
}

async fn encode<R: Encode>(
    ctx: &Context,
    header: pb::ResponseHeader,
    mut reply: Weighed<R>,
    weight: Weight,
    held: Option<Held>,
) -> Responded<R> {
    let mut response = if weight.bytes() <= MEDIUM_BYTES && inline(reply.grow(0)) {
        Response::new(R::WHOLE(header, reply.take().0))
    } else {
        let outline = reply.map(move |reply| R::OUTLINE(header, reply)).await?;
        Pieces::new(ctx.values(), outline)?.into_response().await?
    };
    if let Some(held) = held {
        response.extensions_mut().insert(held);
    }
    Ok(response)
}

/// Gives the records inline values. Returns false if one is evicted.
fn inline(reply: &mut impl WithRecords) -> bool {
    let mut is_complete = true;
    reply.visit(&mut |records, shown| {
        for record in
            records.iter_mut().filter(|record| shown == Shown::All && record.value.evictable_len() > 0)
        {
            match record.inlined() {
                Some(inlined) => *record = inlined,
                None => is_complete = false,
            }
        }
    });
    is_complete
}
