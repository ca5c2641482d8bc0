//! Finds the configuration sets that applications cannot read. Sets can be large, so a set is read again only after a change.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use tenure_agent::{
    config::{Complete, ConfigError, keys::set_key},
    names,
};
use tenure_client::{Client, ClientError, Get, mvccpb::KeyValue};

use super::{
    problem::{Detail, Problem},
    report::Findings,
    unchecked::Obstacle,
};

const SET_COUNT_MAX: usize = 10_000;

/// Limits the memory for parsed sets.
const CONCURRENT_READS_MAX: usize = 8;

/// The revisions at which sets were last written, by name.
type Revisions = BTreeMap<String, i64>;

/// What earlier checks have found.
#[derive(Default)]
pub struct Sets {
    listed: Revisions,
    /// For each set: the revisions of itself and of the sets that it extends, or why it is unreadable.
    results: BTreeMap<String, Result<Revisions, String>>,
}

impl Sets {
    pub async fn check(&mut self, client: &Client) -> Result<Findings, ClientError> {
        let keys = client.get(Get::prefix(set_key("")).keys_only().limit(SET_COUNT_MAX as i64)).await?;
        self.forget_changed(keys.kvs.iter().filter_map(name_and_revision).collect());
        self.read_missing(client).await?;
        let problems = self.results.iter().filter_map(|(set, result)| {
            Some(Problem::new(set, Detail::SetUnreadable { error: result.as_ref().err()?.clone() }))
        });
        Ok(Findings::new(
            problems.collect(),
            keys.more.then_some(Obstacle::Truncated { checked: SET_COUNT_MAX }),
        ))
    }

    /// A change of any set may repair an unreadable one.
    fn forget_changed(&mut self, listed: Revisions) {
        if listed != self.listed {
            let is_current =
                |read: &Revisions| read.iter().all(|(set, revision)| listed.get(set) == Some(revision));
            self.results.retain(|_, result| result.as_ref().is_ok_and(is_current));
            self.listed = listed;
        }
    }

    async fn read_missing(&mut self, client: &Client) -> Result<(), ClientError> {
        let missing: Vec<_> =
            self.listed.keys().filter(|set| !self.results.contains_key(*set)).cloned().collect();
        let mut reads = stream::iter(missing)
            .map(|set| async move { (Complete::read(client, vec![set.clone()]).await, set) })
            .buffer_unordered(CONCURRENT_READS_MAX);
        while let Some((read, set)) = reads.next().await {
            let result = match read {
                Ok(complete) => {
                    Ok(complete.layers.into_iter().map(|one| (one.set, one.mod_revision)).collect())
                }
                Err(ConfigError::Client(error)) => return Err(error),
                // It has just been deleted, or the read of its parent reports the missing permission.
                Err(ConfigError::NoSet(_) | ConfigError::ParentDenied { .. }) => continue,
                // The message of the parser can quote the value, which may be large or secret.
                Err(ConfigError::Damaged { set, .. }) => {
                    Err(format!("the content of {set} is not a JSON object"))
                }
                Err(error) => Err(error.to_string()),
            };
            self.results.insert(set, result);
        }
        Ok(())
    }
}

/// `None` for the key of another program, such as `/config/shop/port`.
fn name_and_revision(kv: &KeyValue) -> Option<(String, i64)> {
    let name = str::from_utf8(&kv.key).ok()?.strip_prefix(&set_key(""))?;
    names::check(name).is_ok().then(|| (name.to_owned(), kv.mod_revision))
}
