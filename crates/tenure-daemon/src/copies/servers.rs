//! The service `consul`, in which Consul lists its servers. Its instances are the members of the cluster.
//!
//! The cluster does not store these instances, so libraries do not see them. Members have no leases, so each agent
//! checks for itself whether they answer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use hyper::Uri;
use tenure_agent::services::{Health, Instance, Record, Revisions, State};
use tenure_client::{Client, Put, RetryPause};
use tenure_reports::{
    status::{Connections, cluster_through},
    view::Member,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{catalog::Catalog, instance::CheckedInstance};
use crate::local::{DETAILS, Details};

pub(crate) const SERVICE: &str = "consul";

/// An agent asks every member this often while callers use the service. Once a member fails, the pause starts at [`RETRY_PAUSE`], and doubles.
const PAUSE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), PAUSE);

/// The same until the agent has a first list.
const FIRST_RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(4));

/// The longest blocking query. After this time without a caller, the agent asks only this often, and when a caller comes.
const IDLE_AFTER: Duration = Duration::from_secs(600);

/// A change of the members has no revision, so it gives the agent local indexes. This key is in the range of the nodes. Writing it raises
/// the shared indexes of all agents above the local ones.
pub(crate) const CHANGE_KEY: &str = "/consul/node-change";

#[derive(Default)]
pub(crate) struct Servers {
    instances: watch::Sender<Vec<Arc<CheckedInstance>>>,
    /// When a caller last read them. Until the first one, a change needs no new index. So agents start with the same indexes.
    read_at: watch::Sender<Option<Instant>>,
}

impl Servers {
    /// Empty unless [`Servers::run`] has reached the cluster. A member that does not answer is late.
    pub(crate) fn instances(&self) -> Vec<Arc<CheckedInstance>> {
        self.read_at.send_replace(Some(Instant::now()));
        self.instances.borrow().clone()
    }

    /// Like [`Servers::instances`], for the saved copy.
    pub(crate) fn to_save(&self) -> Vec<Arc<CheckedInstance>> {
        self.instances.borrow().clone()
    }

    /// Shows saved members until the cluster has answered.
    pub(crate) fn restore(&self, saved: Vec<Arc<CheckedInstance>>) {
        if self.instances.borrow().is_empty() {
            self.instances.send_replace(saved);
        }
    }

    pub(crate) async fn run(self: Arc<Self>, client: Client, catalog: Arc<Catalog>) {
        // The first list does not wait for a member that hangs.
        let mut retry_pause = FIRST_RETRY_PAUSE;
        let first = loop {
            match client.member_list(false).await {
                Ok(list) => break list.members,
                Err(_) => retry_pause.wait().await,
            }
        };
        let has_changed = self.replace(first.into_iter().map(|member| (member.into(), true)), &catalog);
        let mut unwritten_count = usize::from(has_changed);
        let mut retry_pause = RETRY_PAUSE;
        let mut connections = Connections::default();
        let mut read_at = self.read_at.subscribe();
        loop {
            // An outage keeps the last list, as for all other services.
            if let Ok(cluster) = cluster_through(&client, &connections).await {
                let members = cluster.members.into_iter().map(|one| (one.member, one.status.is_some()));
                unwritten_count += usize::from(self.replace(members, &catalog));
            }
            while unwritten_count > 0
                && !client.put(Put::new(CHANGE_KEY, "")).await.is_err_and(|error| error.is_transient())
            {
                unwritten_count -= 1;
            }
            let all_answer = self.instances.borrow().iter().all(|one| one.state == State::Healthy);
            if all_answer {
                retry_pause.reset();
            }
            if read_at.borrow_and_update().is_none_or(|at| at.elapsed() >= IDLE_AFTER) {
                connections = Connections::default();
                let _ = timeout(IDLE_AFTER, read_at.changed()).await;
            } else {
                sleep(if all_answer { PAUSE } else { retry_pause.take() }).await;
            }
        }
    }

    /// Takes the members, and whether each answers. Returns whether that has caused local indexes.
    fn replace(&self, members: impl Iterator<Item = (Member, bool)>, catalog: &Catalog) -> bool {
        let mut new: Vec<_> = members.filter_map(|(member, answers)| instance(&member, answers)).collect();
        new.sort_by(|one, other| one.id.cmp(&other.id));
        let old = self.instances.send_replace(new.clone());
        let has_changed = old.iter().map(|one| &one.instance).ne(new.iter().map(|one| &one.instance));
        let needs_index = has_changed && self.read_at.borrow().is_some();
        if needs_index {
            let [old, new] = [&old, &new].map(|all| all.iter().map(|one| (&one.id, &one.record.address)));
            catalog.list().note_local_change(SERVICE, old.ne(new));
        }
        needs_index
    }
}

/// `None` for a member that has never started.
fn instance(member: &Member, answers: bool) -> Option<Arc<CheckedInstance>> {
    let url: Uri = member.client_urls.iter().find_map(|url| url.parse().ok())?;
    // This is the default. DNS would answer it with an alias, and without an address.
    let address = match url.host()? {
        "localhost" => "127.0.0.1",
        host => host.trim_matches(['[', ']']),
    };
    let details = Details { uses_node_address: true, ..Details::default() };
    let details = serde_json::to_string(&details).expect("all keys are texts");
    let record = Record {
        address: address.to_owned(),
        port: url.port_u16(),
        tags: Vec::new(),
        meta: BTreeMap::from([(DETAILS.to_owned(), details)]),
        health: Health::Healthy,
        output: String::new(),
    };
    let instance = Instance {
        service: SERVICE.to_owned(),
        id: format!("{SERVICE}@{}", member.name),
        state: if answers { State::Healthy } else { State::Late },
        maintenance: None,
        record,
    };
    // Members have no revisions. These are the same on all agents.
    let revisions = Revisions { create: 1, modify: 1 };
    Some(Arc::new(CheckedInstance { instance, states: Box::default(), revisions, is_unconfirmed: false }))
}
