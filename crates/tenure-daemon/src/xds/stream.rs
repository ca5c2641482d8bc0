//! Serves one ADS stream: checks its token, and connects its call, its protocol state and the feed.

use std::{pin::pin, sync::Arc, time::Duration};

use tenure_xds::{ADS_PATH, Kind, Notice, Stream, TOKEN_KEY, proto::DiscoveryRequest};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

use super::{
    Server,
    call::{Call, refusal},
    feed::Subscriber,
    log::{Peer, shorten},
};
use crate::http::access::{self, Need};

const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// For the ACK or NACK of endpoints. Clusters have no limit: Envoy answers only once it has their endpoints, which an outage can delay.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether the stream was admitted.
pub(super) async fn serve(server: Arc<Server>, mut call: Call, mut peer: Peer) -> bool {
    let (result, was_admitted) = match start(&server, &mut call, &mut peer).await {
        Ok(Some((first, _permit))) => (run(&server, &mut call, &peer, first).await, true),
        refused => (refused.map(drop), false),
    };
    let status = result.err().unwrap_or_else(|| Status::ok(""));
    if !matches!(status.code(), Code::Ok | Code::Cancelled) {
        server.agent.metrics.xds().count_failure(status.code());
        server.failure_log.warn("an xDS stream has failed", &peer, status.message());
    }
    call.finish(&status);
    was_admitted
}

/// Returns the first request, and the permit that counts the stream.
async fn start(
    server: &Server,
    call: &mut Call,
    peer: &mut Peer,
) -> Result<Option<(DiscoveryRequest, OwnedSemaphorePermit)>, Status> {
    let path = call.request.uri().path();
    if path != ADS_PATH {
        return Err(Status::unimplemented(format!(
            "{} is not supported; use ADS of xDS v3 with api_type GRPC, as `tenure xds bootstrap` does",
            shorten(path)
        )));
    }
    let permit =
        server.agent.start_waiting().map_err(|problem| Status::resource_exhausted(problem.message))?;
    let late = |_| Status::deadline_exceeded(format!("no request has arrived for {FIRST_REQUEST_TIMEOUT:?}"));
    let first = timeout(FIRST_REQUEST_TIMEOUT, admit(server, call, peer)).await.map_err(late)??;
    Ok(first.map(|first| (first, permit)))
}

async fn run(server: &Server, call: &mut Call, peer: &Peer, first: DiscoveryRequest) -> Result<(), Status> {
    let mut subscriber = server.feed.subscriber();
    let mut stream = Stream::new(Arc::clone(&server.pool));
    let result = exchange(server, call, peer, first, &mut stream, &mut subscriber).await;
    // Dropping both unsubscribes from all names.
    server.pace().await;
    result
}

/// Returns the first request, if the client may list services. A token in the headers takes precedence over one in that request.
async fn admit(
    server: &Server,
    call: &mut Call,
    peer: &mut Peer,
) -> Result<Option<DiscoveryRequest>, Status> {
    let in_headers = access::token(call.request.headers(), Need::ServiceLists).map(<[u8]>::to_vec);
    let is_authorized = authorize(server, in_headers.as_deref()).is_ok();
    let limit = if is_authorized { &server.requests } else { &server.anonymous_requests };
    let Some(len) = call.receive(limit).await? else { return Ok(None) };
    server.pace().await;
    let mut first = call.decode(len)?;
    let node = first.node.get_or_insert_default();
    peer.node = shorten(&node.id);
    authorize(server, in_headers.as_deref().or(node.token().map(str::as_bytes)))?;
    Ok(Some(first))
}

fn authorize(server: &Server, token: Option<&[u8]>) -> Result<(), Status> {
    match access::authorize_token(token, Need::ServiceLists, server.policy, &server.agent.tokens) {
        Ok(_) => Ok(()),
        Err(problem) => Err(Status::permission_denied(format!(
            "{}. `tenure xds bootstrap --token-file` sets {TOKEN_KEY} in the headers or in the node's metadata",
            problem.message
        ))),
    }
}

async fn exchange(
    server: &Server,
    call: &mut Call,
    peer: &Peer,
    first: DiscoveryRequest,
    stream: &mut Stream,
    subscriber: &mut Subscriber,
) -> Result<(), Status> {
    let metrics = server.agent.metrics.xds();
    let _counted = metrics.count_stream();
    let mut answer_timeout = pin!(sleep(ANSWER_TIMEOUT));
    let mut received = Some(first);
    loop {
        if let Some(request) = received.take()
            && let Some(notice) = stream.receive(request, subscriber).map_err(refusal)?
        {
            report(server, peer, notice);
        }
        while let Some((kind, response)) = stream.next_response(subscriber) {
            metrics.count_response(kind, response.resources.len());
            call.send(response).await?;
            if kind == Kind::Endpoints {
                answer_timeout.set(sleep(ANSWER_TIMEOUT));
            }
        }
        tokio::select! {
            // An answer may have arrived in time while another response was sent.
            biased;
            len = call.receive(&server.requests) => {
                let Some(len) = len? else { return Ok(()) };
                server.pace().await;
                received = Some(call.decode(len)?);
            }
            () = &mut answer_timeout, if stream.awaits_answer(Kind::Endpoints) => {
                let text = format!("the client has not acknowledged its endpoints for {ANSWER_TIMEOUT:?}");
                return Err(Status::deadline_exceeded(text));
            }
            () = subscriber.changed() => {}
        }
    }
}

fn report(server: &Server, peer: &Peer, notice: Notice) {
    match notice {
        Notice::Rejected { kind, reason } => {
            server.agent.metrics.xds().count_rejection(kind);
            let detail = format!("{}: {reason}", kind.label());
            server.rejection_log.warn("an xDS client has rejected a response", peer, &detail);
        }
        Notice::UnknownType(url) => {
            server.failure_log.warn(
                "an xDS client waits for a type that the agent does not serve",
                peer,
                &url,
            );
        }
    }
}
