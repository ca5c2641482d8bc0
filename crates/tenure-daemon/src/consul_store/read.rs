//! Reads single keys and prefixes (*trees*) of Consul's KV store from the cluster.

use hyper::StatusCode;
use tenure_client::{Get, KeyRange, etcdserverpb::RangeResponse, kv::records, mvccpb::KeyValue};

use super::{
    Store,
    batches::revision,
    entry::{Entry, name},
    keys,
};
use crate::problem::{Problem, Result};

/// The agent has a list in memory several times: as records, as entries and as JSON.
const LIST_BYTES_MAX: usize = 128 << 20;

/// The trees of a transaction are planned on the thread that renews leases.
const TREES_BYTES_MAX: usize = 32 << 20;

/// A list with a separator skips the rest of a folder after this many records.
const PAGE_LEN: i64 = 1000;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Selection<'a> {
    Key(&'a str),
    Tree(&'a str),
    /// Only the names in a tree. Those that go on after the separator are cut there.
    Names {
        prefix: &'a str,
        separator: Option<&'a str>,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Found {
    /// In the order of their keys.
    pub(crate) entries: Vec<Entry>,
    pub(crate) revision: i64,
}

impl<'a> Selection<'a> {
    /// The key or the prefix.
    pub(crate) fn path(self) -> &'a str {
        let (Selection::Key(path) | Selection::Tree(path) | Selection::Names { prefix: path, .. }) = self;
        path
    }

    pub(crate) fn is_list(self) -> bool {
        !matches!(self, Selection::Key(_))
    }

    pub(crate) fn range(self) -> KeyRange {
        if self.is_list() { keys::tree(self.path()) } else { keys::entry(self.path()) }
    }

    /// The folder under which a key with this prefix is listed, if it is not listed by itself.
    pub(crate) fn folder(self, key: &str) -> Option<&str> {
        let Selection::Names { prefix, separator: Some(separator) } = self else { return None };
        Some(&key[..prefix.len() + key[prefix.len()..].find(separator)? + separator.len()])
    }
}

impl Store {
    /// With `is_stale`, it also works without a leader.
    pub(crate) async fn read(&self, selection: Selection<'_>, is_stale: bool) -> Result<Found> {
        let get = |range| if is_stale { Get::new(range).serializable() } else { Get::new(range) };
        let latest = self.watches.latest();
        let found = match selection {
            Selection::Key(key) if !is_stale => {
                let response = self.usual.reads.read(vec![get(selection.range()).into()]).await?;
                self.recent.note_lock(key, records(&response, 0), None);
                Found {
                    entries: Entry::decode(records(&response, 0)).collect(),
                    revision: revision(&response),
                }
            }
            Selection::Key(_) | Selection::Tree(_) => entries(&self.list(get(selection.range())).await?),
            Selection::Names { separator: None, .. } => {
                entries(&self.list(get(selection.range()).keys_only()).await?)
            }
            Selection::Names { .. } => Box::pin(self.folders(selection, get)).await?,
        };
        if found.revision < latest && !is_stale {
            self.watches.start_again();
        }
        self.watches.note(found.revision);
        Ok(found)
    }

    /// Its cost does not depend on the size of the folders.
    async fn folders(&self, selection: Selection<'_>, get: impl Fn(KeyRange) -> Get) -> Result<Found> {
        let mut range = selection.range();
        let mut found = Found::default();
        loop {
            let page =
                self.list(get(range.clone()).keys_only().limit(PAGE_LEN).revision(found.revision)).await?;
            if found.revision == 0 {
                found.revision = page.header.unwrap_or_default().revision;
            }
            for key in page.kvs.iter().filter_map(|record| name(&record.key)) {
                let key = selection.folder(&key).unwrap_or(&key);
                if found.entries.last().is_none_or(|last| last.key != key) {
                    found.entries.push(Entry { key: key.to_owned(), ..Entry::default() });
                }
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(found) };
            let folder = found.entries.last().and_then(|entry| selection.folder(&entry.key));
            let after_folder = folder.map(|folder| keys::tree(folder).range_end).unwrap_or_default();
            range.key = after_folder.max([&last.key[..], b"\0"].concat().into());
        }
    }

    /// Refuses a transaction whose trees are too large. A tree counts as often as it is asked for.
    pub(super) async fn check_trees(&self, prefixes: Vec<&str>) -> Result<()> {
        let mut rest = TREES_BYTES_MAX;
        for prefix in prefixes {
            let tree = self.client.get_at_most(Get::new(keys::tree(prefix)), TREES_BYTES_MAX).await?;
            let size = |record: &KeyValue| size_of::<Entry>() + record.key.len() + record.value.len();
            rest =
                tree.and_then(|tree| rest.checked_sub(tree.kvs.iter().map(size).sum())).ok_or_else(|| {
                    let text = format!(
                        "the trees of the transaction are larger than {} MiB; use ?recurse",
                        TREES_BYTES_MAX >> 20
                    );
                    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
                })?;
        }
        Ok(())
    }

    async fn list(&self, get: Get) -> Result<RangeResponse> {
        Box::pin(self.client.get_at_most(get, LIST_BYTES_MAX)).await?.ok_or_else(|| {
            let text = format!(
                "the list is larger than {} MiB; use a longer prefix, or ?keys",
                LIST_BYTES_MAX >> 20
            );
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
        })
    }
}

fn entries(response: &RangeResponse) -> Found {
    Found {
        entries: Entry::decode(&response.kvs).collect(),
        revision: response.header.unwrap_or_default().revision,
    }
}
