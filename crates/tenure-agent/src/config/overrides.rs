//! Sets and ends overrides: values that replace or create configuration items for a limited time. Each override has its own lease,
//! which is never renewed. The field `holder` of the lease stores the author and the note.

use std::{collections::BTreeSet, time::Duration};

use serde_json::Value;
use tenure_client::{
    Compare, Delete, Get, LeaseId, Put, Txn,
    kv::records,
    leases::{Lease, ListRequest, NewLease, State},
};

use super::{
    Author, Complete, ConfigError, ConfigSet, EXTENDS, invalid,
    items::get,
    keys::{NEW, new_item_key, overrides_key},
};
use crate::names;

const VALUE_BYTES_MAX: usize = 512 * 1024;

/// An override that the cluster has deleted because its time was over.
#[derive(Debug, Clone)]
pub struct Expired {
    pub item: String,
    /// The author and the note.
    pub by: String,
    pub lease: LeaseId,
    pub set_at_unix_ms: i64,
    pub expired_at_unix_ms: i64,
    pub set: String,
}

impl ConfigSet {
    /// Replaces the value of an existing item until the returned lease ends.
    pub async fn override_item(
        &self,
        by: &Author,
        item: &str,
        value: &Value,
        time: Duration,
    ) -> Result<LeaseId, ConfigError> {
        if get(&self.read().await?.items(), item).is_none() {
            return Err(self.no_item(item));
        }
        self.put_for(by, item, value, time).await
    }

    /// Gives an item a value until the returned lease ends. An item that is not published exists only for this time. The set must exist.
    pub async fn put_for(
        &self,
        by: &Author,
        item: &str,
        value: &Value,
        time: Duration,
    ) -> Result<LeaseId, ConfigError> {
        let encoded = value.to_string();
        if encoded.len() > VALUE_BYTES_MAX {
            let what = format!("the value of {item}");
            return Err(ConfigError::TooLarge { what, bytes: encoded.len(), max: VALUE_BYTES_MAX });
        }
        let key = overrides_key(&self.name, item);
        let mark = new_item_key(&self.name, item);
        let mut lease = None;
        loop {
            let published = Complete::read_published(&self.client, &self.name).await?;
            self.check_revision(published.layers[0].mod_revision)?;
            let is_new = get(&published.items(), item).is_none();
            if is_new {
                check_new_name(item).map_err(|why| invalid("item", item, why))?;
            }
            let id = match lease {
                Some(id) => id,
                None => *lease.insert(self.client.grant_anywhere(new_lease(by, time)).await?),
            };
            let mut txn = published
                .unchanged(Txn::new())
                .then(Get::key(key.clone()))
                .then(Put::new(key.clone(), encoded.clone()).lease(id));
            if is_new {
                txn = txn.then(Put::new(mark.clone(), "").lease(id));
            }
            let done = self.client.txn(txn).await?;
            if done.succeeded {
                if let Some(old) = records(&done, 0).first() {
                    self.end_if_unused(item, LeaseId(old.lease), "replaced by another override").await?;
                }
                return Ok(id);
            }
        }
    }

    /// Like [`ConfigSet::put_for`], but if the set does not exist, it first publishes it without items.
    pub async fn create_and_put_for(
        &self,
        by: &Author,
        item: &str,
        value: &Value,
        time: Duration,
    ) -> Result<LeaseId, ConfigError> {
        match self.put_for(by, item, value, time).await {
            Err(ConfigError::NoSet(_)) => check_new_name(item).map_err(|why| invalid("item", item, why))?,
            result => return result,
        }
        self.publish(by, |_| Ok(())).await?;
        ConfigSet { expected_revision: None, ..self.clone() }.put_for(by, item, value, time).await
    }

    /// Ends an override early. Then the item has its published value again, or is gone if it has none.
    pub async fn end_override(&self, item: &str) -> Result<(), ConfigError> {
        let deleted = self.client.delete(Delete::key(overrides_key(&self.name, item)).prev_kv()).await?;
        let Some(old) = deleted.prev_kvs.first() else {
            return Err(ConfigError::NoOverride { set: self.name.clone(), item: item.to_owned() });
        };
        self.end_if_unused(item, LeaseId(old.lease), "the override was ended").await
    }

    /// Ends an override only if it still has this lease. If another one has replaced it, the error is [`ConfigError::Changed`].
    pub async fn end_override_with(&self, item: &str, lease: LeaseId) -> Result<(), ConfigError> {
        let key = overrides_key(&self.name, item);
        let txn = Txn::new().when(Compare::lease(key.clone()).equal(lease.0)).then(Delete::key(key));
        if !self.client.txn(txn).await?.succeeded {
            return Err(ConfigError::Changed(self.name.clone()));
        }
        self.end_if_unused(item, lease, "the override was ended").await
    }

    /// The expired overrides, the oldest first. The cluster remembers at least the last 10,000 of all sets. etcd does not support this.
    pub async fn expired(&self) -> Result<Vec<Expired>, ConfigError> {
        let prefix = overrides_key(&self.name, "");
        let request =
            ListRequest { key_prefix: prefix.clone().into(), ended: true, ..ListRequest::default() };
        let mut expired = Vec::new();
        let mut pages = self.client.lease_pages(request);
        while let Some(page) = pages.next().await? {
            for lease in page.iter().filter(|lease| lease.state() == State::Expired) {
                let names = lease.keys.iter().filter_map(|key| key.strip_prefix(prefix.as_bytes()));
                let items: BTreeSet<_> =
                    names.map(|name| name.strip_prefix(NEW.as_bytes()).unwrap_or(name)).collect();
                expired.extend(items.into_iter().map(|item| Expired {
                    item: String::from_utf8_lossy(item).into_owned(),
                    set: self.name.clone(),
                    by: lease.holder.clone(),
                    lease: LeaseId(lease.id),
                    set_at_unix_ms: lease.granted_at_unix_ms,
                    expired_at_unix_ms: lease.end.as_ref().map_or(0, |end| end.at_unix_ms),
                }));
            }
        }
        expired.reverse();
        Ok(expired)
    }

    /// Other programs may have attached more keys to the lease, including some that this user may not read.
    async fn end_if_unused(&self, item: &str, id: LeaseId, reason: &str) -> Result<(), ConfigError> {
        let request = ListRequest { ids: vec![id.0], keys: true, ..ListRequest::default() };
        let mark = new_item_key(&self.name, item);
        let is_unused = |lease: &Lease| {
            lease.end.is_none() && lease.key_count == u32::from(lease.keys.iter().any(|key| *key == mark))
        };
        match self.client.list_leases(request).await {
            Ok(page) if page.leases.first().is_some_and(is_unused) => {
                match self.client.revoke_all(&[id], reason).await {
                    // It is reserved for another user, and expires by itself.
                    Err(error) if error.is_permission_denied() => {}
                    revoked => drop(revoked?),
                }
            }
            Err(error) if !error.needs_upgrade() => return Err(error.into()),
            _ => {}
        }
        Ok(())
    }
}

fn check_new_name(item: &str) -> Result<(), &'static str> {
    if item == EXTENDS || item.starts_with(NEW) {
        return Err("is reserved, so it cannot be set for a limited time");
    }
    names::check_last(item)
}

fn new_lease(by: &Author, time: Duration) -> NewLease {
    let Author { author, note } = by;
    let holder = if note.is_empty() { author.clone() } else { format!("{author}: {note}") };
    let ttl_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    NewLease { ttl_ms, holder, ..NewLease::default() }
}
