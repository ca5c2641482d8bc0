//! `Calls.Multiplex`: many concurrent calls on one stream. The [`Dispatcher`] counts each of them, and the gate checks it, so logins,
//! limits, metrics and the audit log need no code here. The stream itself is not counted.
//!
//! This file reads the client's messages, and starts and cancels calls. [`request`] converts a call, [`task`] runs it with one of the
//! [`methods`], and [`batch`] collects the results for the next message.

mod batch;
mod methods;
mod request;
mod task;

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use rustc_hash::FxBuildHasher;
use tenure_proto::leases as pb;
use tenure_proto::leases::calls_server::{self, CallsServer};
use tenure_proto::multiplex::MESSAGE_BYTES_MAX;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use self::batch::Batch;
use self::request::{Supported, Template};
use self::task::{Output, Runner};
use crate::calls::Dispatcher;
use crate::calls::caller::Slot;
use crate::edge::{Context, encoded_body};

/// The most unanswered calls on all streams of a connection. It limits the memory for their small requests and responses.
const CALLS_MAX: u32 = 256;
/// With a lower `--max-concurrent-streams`, the client needs its few streams for renewals and watches.
const CONCURRENT_STREAMS_MIN: u32 = 100;
/// A stream lets other connections run after it has read this many calls, cancellations and items of metadata.
const READ_COST_MAX: usize = 1024;
/// What a message itself adds to that count.
const MESSAGE_COST: usize = 8;

pub(crate) struct Calls {
    ctx: Context,
}

impl Calls {
    pub(crate) fn server(ctx: Context) -> CallsServer<Calls> {
        CallsServer::new(Calls { ctx })
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl calls_server::Calls for Calls {
    async fn multiplex(
        &self,
        request: Request<Streaming<pb::MultiplexRequest>>,
    ) -> Result<Response<BoxStream<pb::MultiplexResponse>>, Status> {
        let streams_max = self.ctx.limits.max_concurrent_streams;
        if streams_max < CONCURRENT_STREAMS_MIN {
            return Err(Status::failed_precondition(format!(
                "tenure: multiplexing needs a --max-concurrent-streams of at least {CONCURRENT_STREAMS_MIN}; use ordinary calls"
            )));
        }
        let (metadata, mut extensions, requests) = request.into_parts();
        let dispatcher: Dispatcher = extensions.remove().expect("each call of this method gets a dispatcher");
        dispatcher.connection.require_direct()?;
        let template = Template::new(metadata.as_ref(), extensions);
        let (runner, outputs) = Runner::new(self.ctx.clone(), dispatcher, template);
        let multiplexer = Box::new(Multiplexer {
            requests,
            outputs,
            stopped: self.ctx.stopped(),
            runner: Arc::new(runner),
            running: HashMap::default(),
            calls_max: CALLS_MAX.min(streams_max),
            has_sent_ready: false,
            last_id: 0,
            read_cost: 0,
            end: None,
        });
        let data = stream::try_unfold(multiplexer, async |mut multiplexer| {
            Ok(Some((multiplexer.next().await?, multiplexer)))
        });
        Ok(encoded_body::respond(encoded_body::of(data)))
    }
}

/// One stream. It is polled only while the client reads, so a client that does not read starts no more calls.
struct Multiplexer {
    requests: Streaming<pb::MultiplexRequest>,
    outputs: mpsc::UnboundedReceiver<Output>,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    runner: Arc<Runner>,
    /// The unanswered calls, by ID.
    running: HashMap<u64, Running, FxBuildHasher>,
    calls_max: u32,
    has_sent_ready: bool,
    last_id: u64,
    /// See [`READ_COST_MAX`].
    read_cost: usize,
    /// Set when no more messages are read. The stream ends with this status after the last result.
    end: Option<Status>,
}

struct Running {
    task: JoinHandle<()>,
    slot: Slot,
}

impl Multiplexer {
    /// Returns the next message, or the status that ends the stream.
    async fn next(&mut self) -> Result<Bytes, Status> {
        let mut batch = Batch::default();
        while batch.is_empty() {
            if let Some(end) = self.end.take_if(|_| self.running.is_empty()) {
                return Err(end);
            }
            if self.read_cost >= READ_COST_MAX {
                self.read_cost = 0;
                tokio::task::yield_now().await;
            }
            tokio::select! {
                biased;
                () = &mut self.stopped, if self.end.is_none() => self.close(Status::ok(""), &mut batch),
                request = self.requests.message(), if self.end.is_none() => match request {
                    Ok(Some(request)) => self.receive(request, &mut batch),
                    Ok(None) => self.end = Some(Status::ok("")),
                    Err(status) => self.close(status, &mut batch),
                },
                output = self.outputs.recv() => self.answer(output.expect("the runner has a sender"), &mut batch),
            }
            while !batch.is_full()
                && let Ok(output) = self.outputs.try_recv()
            {
                self.answer(output, &mut batch);
            }
        }
        batch.encode()
    }

    fn receive(&mut self, request: pb::MultiplexRequest, batch: &mut Batch) {
        if !self.has_sent_ready {
            self.has_sent_ready = true;
            batch.message.ready = Some(pb::MultiplexReady { max_calls: self.calls_max });
        }
        self.read_cost += MESSAGE_COST + request.cancel.len();
        for call in request.calls {
            if call.id <= self.last_id {
                let text = format!(
                    "tenure: the ID of a call must be higher than {}, but is {}",
                    self.last_id, call.id
                );
                return self.close(Status::invalid_argument(text), batch);
            }
            self.last_id = call.id;
            self.read_cost += 1 + call.metadata.len();
            match self.start(call) {
                Some(running) => drop(self.running.insert(self.last_id, running)),
                None => batch.add(pb::CallResult { id: self.last_id, declined: true, ..Default::default() }),
            }
        }
        for id in request.cancel {
            if let Some(Running { task, slot }) = self.running.remove(&id) {
                task.abort();
                batch.add(task::failed(id, &Status::cancelled("context canceled")));
                batch.held.slots.push(slot);
            }
        }
    }

    /// Returns `None` if the call is declined.
    fn start(&self, call: pb::Call) -> Option<Running> {
        let call = Supported::new(call)?;
        let Dispatcher { connection, metrics, .. } = &self.runner.dispatcher;
        let slot = connection.take_slot(self.calls_max, call.call.request.len())?;
        metrics.multiplexed_calls.inc();
        Some(Running { task: tokio::spawn(Arc::clone(&self.runner).run(call)), slot })
    }

    fn answer(&mut self, output: Output, batch: &mut Batch) {
        let Output { result, delivery, .. } = output;
        if !self.running.contains_key(&result.id) {
            // The call was cancelled, and has its result.
            return;
        }
        if !result.more {
            batch.held.slots.extend(self.running.remove(&result.id).map(|running| running.slot));
        }
        batch.held.deliveries.extend(delivery);
        batch.add(result);
    }

    fn close(&mut self, end: Status, batch: &mut Batch) {
        self.end = Some(end);
        batch.message.closing = Some(pb::MultiplexClosing { last_id: self.last_id });
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.running.values().for_each(|running| running.task.abort());
    }
}
