//! Decodes a multiplexed request, calls its service, and encodes the response. tonic's generated servers would do the same with HTTP bodies,
//! buffers and trailers, which a small and complete message does not need.

use std::mem;

use bytes::Bytes;
use futures_util::future::{self, BoxFuture, TryFutureExt};
use prost::Message;
use tenure_proto::etcdserverpb::kv_server::Kv as _;
use tenure_proto::etcdserverpb::lease_server::Lease as _;
use tenure_proto::leases::leases_server::Leases as _;
use tonic::codegen::http::request::Parts;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::driver::handle::Handle;
use crate::edge::Context;
use crate::edge::etcd::kv::Kv;
use crate::edge::etcd::lease::Lease;
use crate::edge::tenure::Leases;

type Serving<'a, M> = BoxFuture<'a, Result<Response<M>, Status>>;

/// The services for calls without a user.
pub(super) struct Methods {
    kv: Kv,
    lease: Lease,
    leases: Leases,
}

impl Methods {
    pub(super) fn new(ctx: &Context) -> Methods {
        Methods { kv: Kv::new(ctx.clone()), lease: Lease::new(ctx.clone()), leases: Leases::new(ctx.clone()) }
    }

    /// With the handle of a user, the call gets a service of its own, which can do only what the user may.
    pub(super) fn call(
        &self,
        ctx: &Context,
        head: &mut Parts,
        request: Bytes,
        user: Option<Handle>,
    ) -> Serving<'_, Bytes> {
        macro_rules! call {
            ($shared:ident, $service:ident::$method:ident) => {
                match (decode(head, request), user) {
                    (Err(status), _) => Box::pin(future::err(status)),
                    (Ok(request), None) => Box::pin(self.$shared.$method(request).map_ok(encode)),
                    (Ok(request), Some(handle)) => {
                        let service = $service::new(Context { handle, ..ctx.clone() });
                        Box::pin(async move { service.$method(request).await.map(encode) })
                    }
                }
            };
        }
        match head.uri.path() {
            "/etcdserverpb.KV/Range" => call!(kv, Kv::range),
            "/etcdserverpb.KV/Txn" => call!(kv, Kv::txn),
            "/etcdserverpb.KV/Put" => call!(kv, Kv::put),
            "/etcdserverpb.KV/DeleteRange" => call!(kv, Kv::delete_range),
            "/etcdserverpb.Lease/LeaseGrant" => call!(lease, Lease::lease_grant),
            "/etcdserverpb.Lease/LeaseRevoke" => call!(lease, Lease::lease_revoke),
            "/etcdserverpb.Lease/LeaseTimeToLive" => call!(lease, Lease::lease_time_to_live),
            "/tenure.v1.Leases/Grant" => call!(leases, Leases::grant),
            "/tenure.v1.Leases/GrantReserved" => call!(leases, Leases::grant_reserved),
            "/tenure.v1.Leases/GrantHolderOnly" => call!(leases, Leases::grant_holder_only),
            "/tenure.v1.Leases/Revoke" => call!(leases, Leases::revoke),
            "/tenure.v1.Leases/List" => call!(leases, Leases::list),
            path => {
                Box::pin(future::err(Status::unimplemented(format!("tenure: {path} cannot be multiplexed"))))
            }
        }
    }
}

/// Takes the metadata and the extensions out of `head`.
fn decode<M: Message + Default>(head: &mut Parts, request: Bytes) -> Result<Request<M>, Status> {
    let message = M::decode(request).map_err(|error| Status::internal(error.to_string()))?;
    let metadata = MetadataMap::from_headers(mem::take(&mut head.headers));
    Ok(Request::from_parts(metadata, mem::take(&mut head.extensions), message))
}

fn encode(response: Response<impl Message>) -> Response<Bytes> {
    response.map(|message| message.encode_to_vec().into())
}
