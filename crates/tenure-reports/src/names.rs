//! Lists the names of configuration sets, locks, services and jobs, for shell completion. It reads no values.

use bytes::Bytes;
use tenure_agent::{config::keys::set_key, cron::keys::JOBS, services::INSTANCES};
use tenure_client::{Client, ClientError, Get, KeyRange, leases::ListQueuesRequest};

/// More names than a person would choose from.
const NAMES_MAX: u16 = 1000;

/// What a name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A configuration set.
    Set,
    /// A lock or an election that has a holder. etcd cannot list them.
    Lock,
    /// A service that has an instance.
    Service,
    /// A scheduled job.
    Job,
}

/// All names with this beginning, or `None` if there are more than 1,000.
pub async fn starting_with(
    client: &Client,
    kind: Kind,
    start: &str,
) -> Result<Option<Vec<Bytes>>, ClientError> {
    match kind {
        Kind::Set => in_folder(client, &set_key(""), start).await,
        Kind::Service => in_folder(client, INSTANCES, start).await,
        Kind::Job => in_folder(client, JOBS, start).await,
        Kind::Lock => {
            let prefix = start.to_owned().into();
            let request =
                ListQueuesRequest { prefix, limit: NAMES_MAX.into(), ..ListQueuesRequest::default() };
            let page = client.list_queues(request).await?;
            Ok(page
                .next_page
                .is_empty()
                .then(|| page.queues.into_iter().map(|queue| queue.resource).collect()))
        }
    }
}

/// The parts of keys between `folder` and the next slash.
async fn in_folder(client: &Client, folder: &str, start: &str) -> Result<Option<Vec<Bytes>>, ClientError> {
    let mut rest = KeyRange::prefix(format!("{folder}{start}"));
    let mut names = Vec::new();
    loop {
        let page =
            client.get(Get::new(rest.clone()).keys_only().serializable().limit(NAMES_MAX.into())).await?;
        for kv in page.kvs {
            let path = kv.key.slice(folder.len()..);
            let slash = path.iter().position(|byte| *byte == b'/');
            names.push(path.slice(..slash.unwrap_or(path.len())));
            rest.key = match slash {
                // The next page skips the other instances of this service.
                Some(slash) => KeyRange::prefix(kv.key.slice(..=folder.len() + slash)).range_end,
                None => [&kv.key[..], b"\0"].concat().into(),
            };
        }
        names.dedup();
        if names.len() > NAMES_MAX.into() {
            return Ok(None);
        }
        if !page.more {
            return Ok(Some(names));
        }
    }
}
