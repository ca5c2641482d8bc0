//! A server in this process, and short functions to send requests to it.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tenure_proto::etcdserverpb as pb;
use tenure_proto::etcdserverpb::cluster_client::ClusterClient;
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::etcdserverpb::lease_client::LeaseClient;
use tenure_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tenure_server::config::Asked;
use tenure_server::{Config, Server};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The deadline of every wait. Only a test that fails waits so long.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.expect("the wait ends before its deadline")
}

/// The fields are dropped in this order, so that the server has stopped before its directory is deleted.
pub(super) struct Served {
    /// `None` only while it stops.
    server: Option<Server>,
    channel: Channel,
    /// `None` only while it is passed on.
    dir: Option<TempDir>,
}

impl Served {
    /// Starts a server with a new directory. It is the only member.
    pub(super) async fn start() -> Served {
        Served::start_with(&[]).await
    }

    /// The same with additional flags.
    pub(super) async fn start_with(flags: &[&str]) -> Served {
        Served::start_in(tempfile::tempdir().expect("a temporary directory"), flags).await
    }

    async fn start_in(dir: TempDir, flags: &[&str]) -> Served {
        let data_dir = dir.path().join("data").display().to_string();
        let args = ["--data-dir", &data_dir, "--listen-client-urls", "http://127.0.0.1:0", "--bcrypt-cost=4"];
        let args = args.iter().chain(flags).map(|arg| (*arg).to_owned());
        let Ok(Asked::Serve(mut config, _)) = Config::read(args, []) else { panic!("valid flags") };
        config.no_fsync = true;
        config.wal_segment_bytes = 4 << 20;
        config.wal_spare_segments = 0;
        config.ballast_bytes = 0;
        config.runtimes = 1;
        // Blocks until there is a leader, so it must not run on the runtime of the test.
        let started = tokio::task::spawn_blocking(move || Server::start(&config));
        let server = started.await.expect("no panic").expect("it starts");
        let channel = connect(&server).await;
        Served { server: Some(server), channel, dir: Some(dir) }
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.dir.as_ref().expect("it is there").path().join("data")
    }

    /// Host and port.
    pub(super) fn address(&self) -> String {
        let url = self.server.as_ref().expect("it runs").client_urls()[0].to_string();
        url.trim_start_matches("http://").to_owned()
    }

    /// A new connection.
    pub(super) async fn connect(&self) -> Channel {
        connect(self.server.as_ref().expect("it runs")).await
    }

    /// Stops the server and starts it again with the same directory.
    pub(super) async fn restart(self) -> Served {
        self.restart_with(&[]).await
    }

    pub(super) async fn restart_with(mut self, flags: &[&str]) -> Served {
        self.stop().await;
        Served::start_in(self.dir.take().expect("it is there"), flags).await
    }

    pub(super) async fn stop(&mut self) {
        if let Some(server) = self.server.take() {
            tokio::task::spawn_blocking(|| server.stop()).await.expect("no panic");
        }
    }

    pub(super) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    pub(super) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    pub(super) fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel())
    }

    pub(super) fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel())
    }

    pub(super) fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel())
    }

    /// Grants a lease and returns its ID.
    pub(super) async fn grant(&self, ttl: i64) -> i64 {
        let granted = self.lease().lease_grant(pb::LeaseGrantRequest { ttl, id: 0 }).await;
        granted.expect("a lease").into_inner().id
    }

    /// Compacts and returns the revision in the header.
    pub(super) async fn compact(&self, revision: i64) -> Result<i64, Status> {
        let request = pb::CompactionRequest { revision, physical: false };
        let answer = self.kv().compact(request).await?.into_inner();
        Ok(answer.header.expect("a header").revision)
    }

    /// All keys, in order.
    pub(super) async fn keys(&self) -> Vec<String> {
        let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let answer = self.kv().range(all).await.expect("a range").into_inner();
        answer.kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).expect("a text")).collect()
    }

    /// Puts `count` keys, with a hundred in each transaction.
    pub(super) async fn fill(&self, count: usize) {
        let names: Vec<String> = (0..count).map(|number| format!("fill/{number:06}")).collect();
        for names in names.chunks(100) {
            let puts = names.iter().map(|name| op_put(name.clone(), "a value of some length")).collect();
            self.kv().txn(then(puts)).await.expect("a transaction");
        }
    }

    /// Puts `count` values of 1 MiB.
    pub(super) async fn fill_large(&self, count: usize) {
        for number in 0..count {
            let value = Bytes::from(vec![b'v'; 1 << 20]);
            let put = pb::PutRequest { key: format!("large/{number}").into(), value, ..Default::default() };
            self.kv().put(put).await.expect("a put");
        }
    }
}

/// Its connections may carry streams of calls.
pub(super) fn direct(url: String) -> tonic::transport::Endpoint {
    let endpoint = Channel::from_shared(url).expect("a URL");
    endpoint.http2_max_header_list_size(tenure_proto::multiplex::DIRECT_HEADER_LIST_BYTES)
}

pub(super) async fn connect(server: &Server) -> Channel {
    let url = server.client_urls()[0].to_string();
    direct(url).timeout(TEST_TIMEOUT).connect().await.expect("the server listens")
}

#[track_caller]
pub(super) fn check<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.expect_err("an error");
    assert_eq!((status.code(), status.message()), (code, text));
}

pub(super) fn put_of(key: impl Into<Bytes>, value: impl Into<Bytes>) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

pub(super) fn delete_of(key: &'static str, range_end: &'static str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false }
}

/// Puts a key and returns the revision.
pub(super) async fn put(kv: &mut KvClient<Channel>, key: &'static str, value: &'static str) -> i64 {
    let answer = kv.put(put_of(key, value)).await.expect("a put").into_inner();
    answer.header.expect("a header").revision
}

pub(super) async fn get(kv: &mut KvClient<Channel>, key: &'static str) -> pb::RangeResponse {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    kv.range(request).await.expect("a range").into_inner()
}

fn op(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

pub(super) fn op_put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> pb::RequestOp {
    op(pb::request_op::Request::RequestPut(put_of(key, value)))
}

pub(super) fn op_range(key: &'static str) -> pb::RequestOp {
    op(pb::request_op::Request::RequestRange(pb::RangeRequest { key: key.into(), ..Default::default() }))
}

pub(super) fn op_delete(key: &'static str, range_end: &'static str) -> pb::RequestOp {
    del(delete_of(key, range_end))
}

pub(super) fn del(request: pb::DeleteRangeRequest) -> pb::RequestOp {
    op(pb::request_op::Request::RequestDeleteRange(request))
}

pub(super) fn nest(txn: pb::TxnRequest) -> pb::RequestOp {
    op(pb::request_op::Request::RequestTxn(txn))
}

/// A transaction without comparisons.
pub(super) fn then(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}
