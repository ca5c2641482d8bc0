//! A fake member. It responds as the test's script says, and can be killed together with its connections in the middle
//! of a stream.

use std::{
    collections::VecDeque,
    net::{SocketAddr, TcpListener},
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::{Duration, Instant},
};

use tenure_client::etcdserverpb::{
    self as pb, auth_server, cluster_server, kv_server, lease_server, maintenance_server,
    watch_request::RequestUnion, watch_server,
};
use tenure_proto::leases::{calls_server::CallsServer, leases_server::LeasesServer};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    codegen::BoxStream,
    metadata::MetadataMap,
    transport::{Server, server::TcpIncoming},
};

mod auth;
mod calls;
mod cluster;
mod leases;
mod tls;

pub use auth::Guard;
pub use cluster::Change;
pub use leases::Table;
pub use tls::{Ca, Identity, Secured};

/// How the member responds, and which requests it has received.
#[derive(Debug, Default)]
pub struct Script {
    /// The TTL in responses to renewals. With `None`, the member does not respond to renewals.
    pub renewal_ttl_s: Option<i64>,
    /// The TTLs in the first responses, before `renewal_ttl_s` applies.
    pub renewal_ttls_s: VecDeque<i64>,
    /// The lease ID in responses to renewals, instead of the requested one.
    pub renewal_id: Option<i64>,
    pub renewals: Vec<Instant>,
    /// Number of opened streams for renewals and watches, and how many of them required a leader.
    pub streams: usize,
    pub streams_with_leader: usize,
    pub connections: usize,
    /// The headers of the last call, except for calls of the services Maintenance and Auth.
    pub headers: MetadataMap,
    /// The error for all KV requests, if set.
    pub kv_refusal: Option<Status>,
    pub kv_requests: usize,
    /// The keys that the next read finds. Later reads find none.
    pub next_read: Vec<tenure_client::mvccpb::KeyValue>,
    /// The delay before a read is answered.
    pub kv_delay: Duration,
    /// The `grpc-timeout` of the last put.
    pub put_timeout: Option<String>,
    /// The committed and the applied index in the status.
    pub indexes: (u64, u64),
    /// The cluster ID in response headers.
    pub cluster_id: u64,
    /// The revision in response headers.
    pub revision: i64,
    /// The first messages of each watch, after `created`.
    pub watch_answers: Vec<pb::WatchResponse>,
    pub watch_starts: Vec<i64>,
    /// Ends each watch after these messages, like a member that shuts down.
    pub watch_ends: bool,
    /// The error with which the next watch ends after its answers.
    pub watch_error: Option<Status>,
    /// The error for all watches, if set.
    pub watch_refusal: Option<Status>,
    pub members: Vec<pb::Member>,
    /// What happens to membership changes, and how many were requested.
    pub change: Change,
    pub changes: usize,
    pub table: Table,
    pub guard: Guard,
    pub multiplexing: calls::Multiplexing,
}

#[derive(Clone)]
struct Member(Arc<Mutex<Script>>);

impl Member {
    fn script(&self) -> MutexGuard<'_, Script> {
        self.0.lock().expect("no test panics while it holds the script")
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        let script = self.script();
        let Script { cluster_id, revision, .. } = *script;
        Some(pb::ResponseHeader { cluster_id, revision, ..Default::default() })
    }

    fn opened<T>(&self, request: &Request<T>) {
        let mut script = self.script();
        script.streams += 1;
        script.streams_with_leader +=
            usize::from(request.metadata().get("hasleader").is_some_and(|value| value == "true"));
    }

    fn kv_answer<T>(&self, answer: T) -> Result<Response<T>, Status> {
        let mut script = self.script();
        script.kv_requests += 1;
        match &script.kv_refusal {
            Some(status) => Err(Status::new(status.code(), status.message())),
            None => Ok(Response::new(answer)),
        }
    }
}

#[tonic::async_trait]
impl kv_server::Kv for Member {
    async fn range(&self, _: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let delay = self.script().kv_delay;
        tokio::time::sleep(delay).await;
        let kvs = std::mem::take(&mut self.script().next_read);
        self.kv_answer(pb::RangeResponse { kvs, ..Default::default() })
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let timeout = request.metadata().get("grpc-timeout");
        self.script().put_timeout = timeout.map(|value| value.to_str().expect("text").to_owned());
        self.kv_answer(pb::PutResponse::default())
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        self.kv_answer(pb::TxnResponse::default())
    }
}

#[tonic::async_trait]
impl lease_server::Lease for Member {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let ttl = request.into_inner().ttl;
        Ok(Response::new(pb::LeaseGrantResponse { header: self.header(), id: 7, ttl, ..Default::default() }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::LeaseKeepAliveResponse>>, Status> {
        self.opened(&request);
        let member = self.clone();
        let answers = request.into_inner().filter_map(move |request| {
            let id = request.ok()?.id;
            let mut script = member.script();
            script.renewals.push(Instant::now());
            let id = script.renewal_id.unwrap_or(id);
            let ttl = script.renewal_ttls_s.pop_front().or(script.renewal_ttl_s)?;
            drop(script);
            Some(Ok(pb::LeaseKeepAliveResponse { header: member.header(), id, ttl }))
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

#[tonic::async_trait]
impl watch_server::Watch for Member {
    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
        self.opened(&request);
        if let Some(status) = &self.script().watch_refusal {
            return Err(Status::new(status.code(), status.message()));
        }
        let (sender, answers) = mpsc::channel(16);
        let member = self.clone();
        tokio::spawn(async move {
            let mut requests = request.into_inner();
            while let Some(Ok(request)) = requests.next().await {
                let Some(RequestUnion::CreateRequest(create)) = request.request_union else { continue };
                let header = member.header();
                let mut messages = vec![pb::WatchResponse { header, created: true, ..Default::default() }];
                {
                    let mut script = member.script();
                    script.watch_starts.push(create.start_revision);
                    messages.append(&mut script.watch_answers);
                }
                for message in messages {
                    let _ = sender.send(Ok(message)).await;
                }
                let error = member.script().watch_error.take();
                if let Some(error) = error {
                    let _ = sender.send(Err(error)).await;
                }
                if member.script().watch_ends {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }
}

#[tonic::async_trait]
impl maintenance_server::Maintenance for Member {
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let (raft_index, raft_applied_index) = self.script().indexes;
        Ok(Response::new(pb::StatusResponse {
            raft_index,
            raft_applied_index,
            header: self.header(),
            version: "3.7.3".into(),
            ..Default::default()
        }))
    }
}

/// A running fake member. It has its own runtime and thread, because only the end of the runtime closes all its
/// connections.
pub struct Fake {
    member: Member,
    address: SocketAddr,
    running: Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>,
}

impl Fake {
    pub fn start(script: Script) -> Fake {
        let member = Member(Arc::new(Mutex::new(script)));
        let listener = TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
        listener.set_nonblocking(true).expect("a socket can be told so");
        let address = listener.local_addr().expect("it is bound");
        let guard = || {
            let member = member.clone();
            move |request: Request<()>| {
                member.script().headers = request.metadata().clone();
                member.admit(request)
            }
        };
        let router = Server::builder()
            .add_service(kv_server::KvServer::with_interceptor(member.clone(), guard()))
            .add_service(lease_server::LeaseServer::with_interceptor(member.clone(), guard()))
            .add_service(watch_server::WatchServer::with_interceptor(member.clone(), guard()))
            .add_service(cluster_server::ClusterServer::with_interceptor(member.clone(), guard()))
            .add_service(maintenance_server::MaintenanceServer::new(member.clone()))
            .add_service(CallsServer::new(member.clone()))
            .add_service(auth_server::AuthServer::new(member.clone()))
            .add_service(LeasesServer::with_interceptor(member.clone(), guard()));
        let counted = member.clone();
        let count = move |connection| {
            counted.script().connections += 1;
            connection
        };
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("the machine has room for a runtime").block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).expect("it does not block");
                tokio::select! {
                    _ = router.serve_with_incoming(TcpIncoming::from(listener).map(count)) => (),
                    _ = stopped => (),
                }
            });
        });
        Fake { member, address, running: Some((stop, thread)) }
    }

    pub fn endpoint(&self) -> String {
        self.address.to_string()
    }

    pub fn script(&self) -> MutexGuard<'_, Script> {
        self.member.script()
    }

    /// Stops responding until the returned value is dropped. As with a paused process, the kernel still accepts
    /// connections.
    pub fn hang(&self) -> Hang {
        let member = self.member.clone();
        let (hangs, is_hanging) = std::sync::mpsc::channel();
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        let thread = thread::spawn(move || {
            // Each response needs the lock on the script, and the member has only one thread.
            let _script = member.script();
            let _ = hangs.send(());
            let _ = resumed.recv();
        });
        is_hanging.recv_timeout(crate::WAIT_TIMEOUT).expect("the thread takes the script");
        Hang(Some((resume, thread)))
    }

    /// Closes all connections and the port.
    pub fn kill(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            let _ = stop.send(());
            thread.join().expect("the member does not panic");
        }
    }
}

/// The member hangs until this is dropped.
pub struct Hang(Option<(std::sync::mpsc::Sender<()>, thread::JoinHandle<()>)>);

impl Drop for Hang {
    fn drop(&mut self) {
        if let Some((resume, thread)) = self.0.take() {
            drop(resume);
            thread.join().expect("the thread does not panic");
        }
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.kill();
    }
}
