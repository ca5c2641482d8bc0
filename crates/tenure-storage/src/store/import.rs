//! Writes the rows of a snapshot or a backup to a new database, which may replace the open one.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use heed::PutFlags;
use tenure_replica::disk::row::{self, Head, RowKey};
use tenure_replica::disk::wal::Origin;
use tenure_replica::membership::Membership;

use super::{Env, FILE, PIECE_BYTES, Store, StoreError, database, open_env, remove_store, store_error};
use crate::dir::Dir;

/// A new database. Its files are deleted when this is dropped, unless they were moved or kept.
pub(crate) struct Import {
    parent: Dir,
    name: &'static str,
    dir: Dir,
    map_bytes: usize,
    sync: bool,
    /// Keys and values that are not written yet, without gaps. `rows` has their lengths.
    batch: Vec<u8>,
    rows: Vec<(usize, usize)>,
    is_kept: bool,
}

impl Import {
    /// Creates an empty database in the directory `name`, and deletes an existing one.
    pub(crate) fn begin(
        parent: &Dir,
        name: &'static str,
        map_bytes: usize,
        sync: bool,
    ) -> Result<Import, StoreError> {
        let failed = |error| {
            store_error(&parent.path().join(name), "cannot make the directory", heed::Error::Io(error))
        };
        let dir = remove_store(parent, name).and_then(|()| parent.create_child(name)).map_err(failed)?;
        // Created first, so that the files are deleted if the database cannot be opened.
        let import = Import {
            parent: parent.clone(),
            name,
            dir,
            map_bytes,
            sync,
            batch: Vec::new(),
            rows: Vec::new(),
            is_kept: false,
        };
        import.open()?;
        Ok(import)
    }

    /// Maps only what the next transaction needs, because the checkpoint may have half of the address space.
    fn open(&self) -> Result<Env, StoreError> {
        let file_bytes = self.dir.file_bytes(FILE).unwrap_or(0) as usize;
        // Rows fill at least a third of their pages.
        let needed = file_bytes + 4 * self.batch.len().max(PIECE_BYTES);
        open_env(&self.dir, needed.min(self.map_bytes), self.sync)
    }

    /// Adds a row, whose key must be greater than all before.
    pub(crate) fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.batch.extend_from_slice(key);
        self.batch.extend_from_slice(value);
        self.rows.push((key.len(), value.len()));
        if self.batch.len() >= PIECE_BYTES { self.write(None) } else { Ok(()) }
    }

    /// Replaces the rows that describe the others, such as their owner and applied index, and makes everything durable.
    pub(crate) fn finish(
        &mut self,
        origin: Origin,
        head: &Head,
        membership: &Membership,
        is_installed: bool,
    ) -> Result<(), StoreError> {
        self.write(Some((origin, head, membership, is_installed)))?;
        let path = self.path();
        self.dir
            .open_to_read(FILE)
            .and_then(|file| file.sync_all())
            .and_then(|()| self.dir.sync())
            .map_err(|error| store_error(&path, "cannot sync", heed::Error::Io(error)))
    }

    fn write(&mut self, last: Option<(Origin, &Head, &Membership, bool)>) -> Result<(), StoreError> {
        let env = &self.open()?;
        let written = (|| {
            let rows = database(env)?;
            let mut txn = env.write_txn()?;
            let mut at = 0;
            for (key_len, value_len) in &self.rows {
                let (key, rest) = self.batch[at..].split_at(*key_len);
                rows.put_with_flags(&mut txn, PutFlags::APPEND, key, &rest[..*value_len])?;
                at += key_len + value_len;
            }
            if let Some((origin, head, membership, is_installed)) = last {
                rows.put(
                    &mut txn,
                    &RowKey::Format.encode(),
                    &row::encode_format(origin, row::format_of(&head.meta)),
                )?;
                rows.put(&mut txn, &RowKey::Membership.encode(), &row::encode_membership(membership))?;
                let installed = RowKey::Installed.encode();
                if is_installed {
                    rows.put(&mut txn, &installed, &row::encode_installed())?;
                } else {
                    rows.delete(&mut txn, &installed)?;
                }
                let head_key = RowKey::Head.encode();
                let is_new = rows.get(&txn, &head_key)?.is_none();
                let head = Head { row_count: rows.len(&txn)? + u64::from(is_new), ..head.clone() };
                rows.put(&mut txn, &head_key, &row::encode_head(&head))?;
            }
            txn.commit()
        })();
        written.map_err(|error| store_error(&self.path(), "cannot write", error))?;
        self.batch.clear();
        self.rows.clear();
        Ok(())
    }

    /// Does not delete the files.
    pub(crate) fn keep(mut self) {
        self.is_kept = true;
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.path().join(FILE)
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        // If files cannot be deleted now, the next use of this directory deletes them.
        if self.is_kept {
            return;
        }
        if let Err(error) = remove_store(&self.parent, self.name) {
            tracing::warn!(dir = %self.dir.path().display(), %error, "cannot delete the remains of a snapshot");
        }
    }
}

impl Store {
    /// Replaces this database by a finished import, which is durable when this returns. Readers of the old one get an error. If this
    /// fails, the process ends, as it is unknown which of the two is on disk.
    pub(crate) fn replace(&self, import: &Import) {
        self.wanted.store(true, Ordering::Release);
        let mut open = self.env.write().expect("nothing panics while it holds this lock");
        self.wanted.store(false, Ordering::Release);
        self.reopen(&mut open, || {
            import.dir.move_to(FILE, &self.dir)?;
            self.dir.sync()?;
            import.dir.sync()
        });
    }
}
