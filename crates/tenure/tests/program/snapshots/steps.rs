//! Steps of the snapshot tests. They use plain gRPC, because our client would hide errors by retrying.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use tenure_proto::etcdserverpb as pb;
use tonic::transport::Channel;

use crate::harness::{Cluster, Member, eventually, eventually_within};

/// The deadline of waits that include writing or sending many megabytes.
pub const TRANSFER_TIME_MAX: Duration = Duration::from_secs(180);
/// Number of concurrent writes.
const AT_ONCE: usize = 64;

impl Member {
    pub(super) fn kv(&self) -> pb::kv_client::KvClient<Channel> {
        pb::kv_client::KvClient::new(self.channel())
    }

    pub(super) fn maintenance(&self) -> pb::maintenance_client::MaintenanceClient<Channel> {
        pb::maintenance_client::MaintenanceClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    pub(super) fn leases(&self) -> pb::lease_client::LeaseClient<Channel> {
        pb::lease_client::LeaseClient::new(self.channel())
    }

    pub(super) async fn status(&self) -> Option<pb::StatusResponse> {
        let mut maintenance = self.maintenance();
        let asked = maintenance.status(pb::StatusRequest::default());
        let answer = tokio::time::timeout(Duration::from_secs(2), asked).await;
        answer.ok()?.ok().map(tonic::Response::into_inner)
    }

    /// Returns the sum of a metric over all its labels.
    pub(super) async fn metric(&self, name: &str) -> f64 {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let address = self.endpoint.strip_prefix("http://").expect("a URL");
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("it serves");
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("it listens");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("text");
        text.lines()
            .filter(|line| line.starts_with(name) && matches!(line.as_bytes()[name.len()], b'{' | b' '))
            .map(|line| line.rsplit_once(' ').expect("a value").1.parse::<f64>().expect("a number"))
            .sum()
    }

    /// Watches all keys from this revision on. The caller must keep the returned sender, or the stream ends.
    pub(super) async fn watch(
        &self,
        start: i64,
    ) -> (tokio::sync::mpsc::Sender<pb::WatchRequest>, tonic::Streaming<pb::WatchResponse>) {
        let (ask, asked) = tokio::sync::mpsc::channel(1);
        let create = pb::WatchCreateRequest {
            key: b"\0".to_vec().into(),
            range_end: b"\0".to_vec().into(),
            start_revision: start,
            ..Default::default()
        };
        let request = pb::WatchRequest {
            request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
            ..Default::default()
        };
        ask.send(request).await.expect("there is room");
        let mut watch = pb::watch_client::WatchClient::new(self.channel());
        let asked = tokio_stream::wrappers::ReceiverStream::new(asked);
        let mut responses = watch.watch(asked).await.expect("it serves").into_inner();
        let created = responses.message().await.expect("an answer").expect("an answer");
        assert!(created.created, "{created:?}");
        (ask, responses)
    }
}

impl Cluster {
    /// Returns all alarms that this member reports.
    pub(super) async fn alarms(&self, place: usize) -> Vec<pb::AlarmMember> {
        let get = pb::AlarmRequest::default();
        let answer = self.members[place].maintenance().alarm(get).await;
        answer.expect("it serves").into_inner().alarms
    }

    /// Starts a member and waits until it answers. It need not have caught up.
    pub(super) async fn start_again(&mut self, place: usize) {
        self.launch(place, &[]);
        eventually("it answers", async || self.members[place].status().await.is_some()).await;
    }

    /// Starts a member and kills it when it logs this line. Returns `false` if the member caught up with revision
    /// `others` without logging it.
    pub(super) async fn crash_at(&mut self, place: usize, line: &str, others: i64) -> bool {
        self.launch(place, &[]);
        let mut crashed = false;
        let mut looked = Instant::now();
        eventually_within(TRANSFER_TIME_MAX, "it logs the line or catches up", async || {
            crashed = self.log(place).contains(line);
            // Check the log often, to kill the member in time. Ask for its revision only every 5 s, because a starting
            // member answers slowly.
            if crashed || looked.elapsed() < Duration::from_secs(5) {
                return crashed;
            }
            looked = Instant::now();
            let revision = self.members[place].status().await.and_then(|status| status.header);
            revision.is_some_and(|header| header.revision >= others)
        })
        .await;
        self.kill(place);
        crashed
    }

    fn someone_but(&self, away: Option<usize>) -> &Member {
        let mut runs = (0..self.members.len()).filter(|place| Some(*place) != away);
        let place = runs.find(|place| self.members[*place].runs()).expect("somebody runs");
        &self.members[place]
    }

    /// Writes `count` times to keys with this prefix. Returns the highest revision.
    pub(super) async fn put_many(&self, prefix: &str, count: usize, bytes: usize) -> i64 {
        self.put(None, prefix, count, bytes).await
    }

    /// Like `put_many`, but through another member than `away`.
    pub(super) async fn put_elsewhere(&self, away: usize, prefix: &str, count: usize, bytes: usize) -> i64 {
        self.put(Some(away), prefix, count, bytes).await
    }

    async fn put(&self, away: Option<usize>, prefix: &str, count: usize, bytes: usize) -> i64 {
        let kv = self.someone_but(away).kv();
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..AT_ONCE {
            let mut kv = kv.clone();
            let prefix = prefix.to_owned();
            writers.spawn(async move {
                let mut last = 0;
                for n in (writer..count).step_by(AT_ONCE) {
                    let put = pb::PutRequest {
                        key: format!("{prefix}/{}", n % 200).into_bytes().into(),
                        value: vec![n as u8; bytes].into(),
                        ..Default::default()
                    };
                    let done = loop {
                        // During a change of leader, the outcome of a write can be unknown. Then repeat it.
                        match kv.put(put.clone()).await {
                            Ok(done) => break done.into_inner(),
                            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                        }
                    };
                    last = last.max(done.header.expect("a header").revision);
                }
                last
            });
        }
        let revisions =
            tokio::time::timeout(TRANSFER_TIME_MAX, writers.join_all()).await.expect("writes in time");
        revisions.into_iter().max().expect("there are writers")
    }

    /// Number of keys with this prefix in this member's own state.
    pub(super) async fn count_here(&self, place: usize, prefix: &str) -> i64 {
        let mut end = prefix.as_bytes().to_vec();
        *end.last_mut().expect("a prefix") += 1;
        let range = pb::RangeRequest {
            key: prefix.as_bytes().to_vec().into(),
            range_end: end.into(),
            count_only: true,
            serializable: true,
            ..Default::default()
        };
        self.members[place].kv().range(range).await.expect("it serves").into_inner().count
    }

    pub(super) async fn compact(&self, away: Option<usize>, revision: i64) {
        let compact = pb::CompactionRequest { revision, physical: true };
        self.someone_but(away).kv().compact(compact).await.expect("it can be compacted");
    }

    /// Makes all running members except `away` write a checkpoint, so that they can shorten their logs.
    pub(super) async fn checkpoint(&self, away: Option<usize>) {
        for (place, member) in self.members.iter().enumerate() {
            if Some(place) != away && member.runs() {
                drop(self.save(member).await);
            }
        }
    }

    /// Downloads a snapshot, as a client does.
    pub(super) async fn save(&self, member: &Member) -> Vec<u8> {
        let mut stream =
            member.maintenance().snapshot(pb::SnapshotRequest {}).await.expect("it serves").into_inner();
        let mut saved = Vec::new();
        while let Some(part) = stream.message().await.expect("it goes on") {
            saved.extend_from_slice(&part.blob);
        }
        saved
    }

    /// Waits until all running members have the same content at the same revision.
    pub(super) async fn wait_until_equal(&self) {
        let mut seen = BTreeMap::new();
        eventually_within(TRANSFER_TIME_MAX, "all members are equal", async || {
            seen.clear();
            for member in self.members.iter().filter(|member| member.runs()) {
                let mut maintenance = member.maintenance();
                let asked = maintenance.hash_kv(pb::HashKvRequest { revision: 0 });
                let answer = tokio::time::timeout(Duration::from_secs(5), asked).await;
                let Ok(Ok(hash)) = answer else { return false };
                let hash = hash.into_inner();
                seen.insert(
                    member.name.clone(),
                    (hash.header.map(|header| header.revision), hash.compact_revision, hash.hash),
                );
            }
            let mut values = seen.values();
            let first = values.next();
            values.all(|other| Some(other) == first)
        })
        .await;
    }
}
