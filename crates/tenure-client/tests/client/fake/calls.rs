//! The fake member's `Calls.Multiplex`.

use tenure_proto::leases::{Call, MultiplexReady, MultiplexRequest, MultiplexResponse, calls_server};
use tokio_stream::StreamExt;
use tonic::{Request, Response, Status, Streaming, codegen::BoxStream};

use super::Member;

#[derive(Debug, Default)]
pub struct Multiplexing {
    /// Answers the calls of a message. With `None`, the member lacks the method.
    pub respond: Option<fn(&[Call]) -> MultiplexResponse>,
    /// The number of calls in each message that had any.
    pub call_counts: Vec<usize>,
}

#[tonic::async_trait]
impl calls_server::Calls for Member {
    async fn multiplex(
        &self,
        request: Request<Streaming<MultiplexRequest>>,
    ) -> Result<Response<BoxStream<MultiplexResponse>>, Status> {
        self.script().multiplexing.respond.ok_or(Status::unimplemented(""))?;
        let member = self.clone();
        let mut ready = Some(MultiplexReady { max_calls: 256 });
        let responses = request.into_inner().map(move |request| {
            let calls = request?.calls;
            if calls.is_empty() {
                return Ok(MultiplexResponse { ready: ready.take(), ..Default::default() });
            }
            let multiplexing = &mut member.script().multiplexing;
            multiplexing.call_counts.push(calls.len());
            Ok(multiplexing.respond.expect("no test removes it")(&calls))
        });
        Ok(Response::new(Box::pin(responses)))
    }
}
