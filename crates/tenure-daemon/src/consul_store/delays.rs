//! Consul's lock delay: after the session that held a key has ended, no session can acquire the key for some time.
//!
//! Acquiring a key writes a delay record without a lease, and releasing the key deletes it. An agent that finds the record of an ended
//! session attaches it to a lease that lasts for the rest of the delay.

use std::{collections::HashMap, time::Duration};

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tenure_client::{
    Compare, Delete, Get, KeyRange, Put, Txn,
    etcdserverpb::RequestOp,
    leases::{Lease, ListRequest, NewLease},
    limits::TTL_MS_MIN,
    mvccpb::KeyValue,
};
use tokio::time::sleep;

use super::{Store, keys::DELAYS, session::Session};
use crate::problem::Result;

/// How many delays a sweep handles at a time.
const PAGE_LEN: i64 = 100;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Delay {
    /// The lease of the session.
    lease: i64,
    delay_ms: u64,
}

impl Delay {
    pub(super) fn of(session: &Session) -> Option<Delay> {
        let delay_ms = session.lock_delay().as_nanos().div_ceil(1_000_000) as u64;
        (delay_ms > 0).then(|| Delay { lease: session.id.lease().0, delay_ms })
    }

    pub(super) fn is_running(record: &KeyValue) -> bool {
        record.lease != 0
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are texts")
    }

    fn decode(record: &KeyValue) -> Delay {
        serde_json::from_slice(&record.value).unwrap_or_default()
    }
}

impl Store {
    /// Starts the delays of all ended sessions. Otherwise, their records would stay until somebody wants the key.
    pub(crate) async fn sweep_delays(&self) -> Result<()> {
        let mut range = KeyRange::prefix(DELAYS);
        loop {
            let page = self.client.get(Get::new(range.clone()).limit(PAGE_LEN)).await?.kvs;
            let Some(last) = page.last() else { return Ok(()) };
            range.key = [&last.key[..], b"\0"].concat().into();
            let mut due: Vec<_> = page.iter().filter(|record| !Delay::is_running(record)).collect();
            let live = self.leases(&due, false).await?;
            due.retain(|record| !live.contains_key(&Delay::decode(record).lease));
            self.start_delays(&due).await?;
        }
    }

    /// If the cluster does not know when a session has ended, its full delay starts now. If it has not ended, the key was deleted with
    /// its prefix, and has no delay.
    pub(super) async fn start_delays(&self, records: &[&KeyValue]) -> Result<()> {
        let live = &self.leases(records, false).await?;
        let ended = &self.leases(records, true).await?;
        let start = async |record: &&KeyValue| {
            let Delay { lease, delay_ms } = Delay::decode(record);
            let delay_ms = if live.contains_key(&lease) { 0 } else { delay_ms };
            let ago_ms = ended.get(&lease).and_then(|lease| lease.end.as_ref()).map_or(0, |end| end.ago_ms);
            self.start_delay(record, delay_ms.saturating_sub(ago_ms)).await
        };
        try_join_all(records.iter().map(start)).await.map(drop)
    }

    async fn start_delay(&self, record: &KeyValue, rest_ms: u64) -> Result<()> {
        let key = &record.key;
        let change: RequestOp = if rest_ms < TTL_MS_MIN {
            sleep(Duration::from_millis(rest_ms)).await;
            Delete::key(key.clone()).into()
        } else {
            let lease = NewLease {
                ttl_ms: rest_ms,
                holder: "consul lock delay".into(),
                forget: true,
                ..NewLease::default()
            };
            let lease = self.client.grant_lease(lease).await?.id;
            Put::new(key.clone(), record.value.clone()).lease(lease).into()
        };
        let is_same = Compare::mod_revision(key.clone()).equal(record.mod_revision);
        match self.client.txn(Txn::new().when(is_same).then(change)).await {
            // The delay is over. The next attempt finds that.
            Err(error) if error.is_lease_not_found() => Ok(()),
            done => Ok(done.map(drop)?),
        }
    }

    /// The leases of the sessions in these records, by their IDs.
    async fn leases(&self, records: &[&KeyValue], ended: bool) -> Result<HashMap<i64, Lease>> {
        let ids: Vec<_> =
            records.iter().map(|record| Delay::decode(record).lease).filter(|id| *id != 0).collect();
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let leases = self
            .client
            .lease_pages(ListRequest { ids, ended, ages: ended, ..ListRequest::default() })
            .collect()
            .await?;
        Ok(leases.into_iter().map(|lease| (lease.id, lease)).collect())
    }
}
