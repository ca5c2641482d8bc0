//! The smallest server on Tenure's gRPC libraries that `tenure bench get`, `put`, `keepalive` and `clients` can measure. It has no state,
//! so it shows what the libraries and the kernel cost.
//!
//! The profile `release` optimizes this package little, so build it with `cargo rustc --release --example bare -- -C opt-level=3`.
//!
//! Usage: `bare ADDRESS [FILE [OTHER_ADDRESS]...]`. With a file, which must not exist, each put and renewal waits for an fsync on a second
//! thread. With the addresses of other members, it waits for their fsyncs too. Members also listen on the port after their address.
//! They have no leader and no heartbeats, so no cluster can do with fewer messages.
//!
//! Set `MIMALLOC_ALLOW_THP=0` to measure memory, because Tenure uses no huge pages either.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{self, SocketAddr};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, mpsc};
use std::thread;

use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tenure_proto::etcdserverpb as pb;
use tenure_proto::etcdserverpb::kv_server::{Kv, KvServer};
use tenure_proto::etcdserverpb::lease_server::{Lease, LeaseServer};
use tenure_proto::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer};
use tenure_proto::mvccpb::KeyValue;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_stream::StreamExt;
use tonic::codegen::{BoxStream, Service};
use tonic::{Request, Response, Status, Streaming};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const VALUE: &[u8] = &[b'v'; 256];
const RECORD_COUNT: usize = 4096;

type Answer<M> = Result<Response<M>, Status>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let mut args = std::env::args().skip(1);
    let usage = || io::Error::other("usage: bare ADDRESS [FILE [OTHER_ADDRESS]...]");
    let parse = |address: String| address.parse::<SocketAddr>().map_err(|_| usage());
    let (address, path) = (parse(args.next().ok_or_else(usage)?)?, args.next());
    let others = args.map(parse).collect::<io::Result<Vec<_>>>()?;
    let listener = TcpListener::bind(address).await?;
    let bare = Arc::new(Bare { log: path.map(|path| start_log(&path, address, others)).transpose()? });
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let bare = Arc::clone(&bare);
        match request.uri().path().split('/').nth(1) {
            Some("etcdserverpb.KV") => KvServer::from_arc(bare).call(request),
            Some("etcdserverpb.Lease") => LeaseServer::from_arc(bare).call(request),
            _ => MaintenanceServer::from_arc(bare).call(request),
        }
    });
    let mut http = Builder::new(TokioExecutor::new());
    http.auto_date_header(false).max_concurrent_streams(None);
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(http.serve_connection(TokioIo::new(stream), service.clone()));
    }
}

/// The requests that wait for an fsync. Each open stream has at most one.
type Log = mpsc::Sender<oneshot::Sender<()>>;

/// Requests that wait together share a record and its fsync.
fn start_log(path: &str, address: SocketAddr, others: Vec<SocketAddr>) -> io::Result<Log> {
    // An fsync costs less if the file does not grow.
    let mut file = File::create_new(path)?;
    (0..RECORD_COUNT).try_for_each(|_| file.write_all(VALUE))?;
    file.sync_all()?;
    let file = Arc::new(file);
    if !others.is_empty() {
        let (listener, file) = (net::TcpListener::bind(for_members(address))?, Arc::clone(&file));
        thread::spawn(move || {
            for member in listener.incoming().flatten() {
                let file = Arc::clone(&file);
                thread::spawn(move || follow(&file, member));
            }
        });
    }
    let (log, waiting) = mpsc::channel();
    thread::spawn(move || lead(&file, &waiting, &others).expect("the disk and the other members work"));
    Ok(log)
}

fn for_members(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip(), address.port().wrapping_add(1))
}

fn lead(file: &File, waiting: &mpsc::Receiver<oneshot::Sender<()>>, others: &[SocketAddr]) -> io::Result<()> {
    let mut members = Vec::new();
    for (record, first) in waiting.iter().enumerate() {
        // At the start, the others may not listen yet.
        for other in &others[members.len()..] {
            members.push(net::TcpStream::connect(for_members(*other))?);
        }
        let batch: Vec<_> = std::iter::once(first).chain(waiting.try_iter()).collect();
        members.iter_mut().try_for_each(|member| member.write_all(VALUE))?;
        store(file, record)?;
        members.iter_mut().try_for_each(|member| member.read_exact(&mut [0]))?;
        for synced in batch {
            // Fails if the client is gone.
            let _ = synced.send(());
        }
    }
    Ok(())
}

/// Stores and acknowledges the records of another member, until it is gone.
fn follow(file: &File, mut member: net::TcpStream) -> io::Result<()> {
    (0..).try_for_each(|record| {
        member.read_exact(&mut [0; VALUE.len()])?;
        store(file, record)?;
        member.write_all(&[0])
    })
}

fn store(file: &File, record: usize) -> io::Result<()> {
    file.write_all_at(VALUE, (record % RECORD_COUNT * VALUE.len()) as u64)?;
    file.sync_data()
}

#[derive(Clone)]
struct Bare {
    log: Option<Log>,
}

impl Bare {
    /// Returns the response after an fsync, if there is a log.
    async fn durable<M>(&self, response: M) -> Result<M, Status> {
        if let Some(log) = &self.log {
            let (synced, wait) = oneshot::channel();
            // If this fails, the wait fails too.
            let _ = log.send(synced);
            wait.await.map_err(|_| Status::internal("the log has failed"))?;
        }
        Ok(response)
    }
}

fn empty<M: Default>() -> Response<M> {
    Response::new(M::default())
}

#[tonic::async_trait]
impl Kv for Bare {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Answer<pb::RangeResponse> {
        let found = KeyValue { key: request.into_inner().key, value: VALUE.into(), ..Default::default() };
        Ok(Response::new(pb::RangeResponse { kvs: vec![found], count: 1, ..Default::default() }))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        self.durable(empty()).await
    }

    async fn delete_range(&self, _: Request<pb::DeleteRangeRequest>) -> Answer<pb::DeleteRangeResponse> {
        Ok(empty())
    }
}

#[tonic::async_trait]
impl Lease for Bare {
    async fn lease_grant(&self, _: Request<pb::LeaseGrantRequest>) -> Answer<pb::LeaseGrantResponse> {
        Ok(empty())
    }

    async fn lease_revoke(&self, _: Request<pb::LeaseRevokeRequest>) -> Answer<pb::LeaseRevokeResponse> {
        Ok(empty())
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Answer<BoxStream<pb::LeaseKeepAliveResponse>> {
        let bare = self.clone();
        let responses =
            request.into_inner().then(move |renewal| {
                let bare = bare.clone();
                async move {
                    bare.durable(pb::LeaseKeepAliveResponse { header: None, id: renewal?.id, ttl: 1 }).await
                }
            });
        Ok(Response::new(Box::pin(responses)))
    }
}

#[tonic::async_trait]
impl Maintenance for Bare {
    async fn status(&self, _: Request<pb::StatusRequest>) -> Answer<pb::StatusResponse> {
        Ok(empty())
    }
}
