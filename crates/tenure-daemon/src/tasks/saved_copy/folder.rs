//! Reads and writes the files of the saved copy, on another thread. A file has a line with its format, a line of JSON for each record,
//! and a checksum. Records are converted one by one, so no file is in memory as a whole.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, BufRead, BufReader, BufWriter, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use data_encoding::HEXLOWER;
use serde::{Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};
use tenure_agent::atomic_file::{replace_with, sync_parent};
use tokio::{sync::Mutex, task::spawn_blocking};

const FIRST_LINE: &str = "tenure-agent-copy 1\n";
const CHECKSUM: &str = "sha256 ";

pub(super) const MANIFEST: &str = "manifest";
pub(super) const SERVICES: &str = "services";
pub(super) const UNCONFIRMED: &str = "unconfirmed";
pub(super) const NODES: &str = "nodes";
pub(super) const SERVERS: &str = "servers";

/// Names of sets can be longer than names of files, and file systems can ignore case.
pub(super) fn set_file(name: &str) -> String {
    format!("set-{}", HEXLOWER.encode(&Sha256::digest(name)[..16]))
}

/// A job keeps the mutex until it ends, even if its caller is cancelled.
#[derive(Clone)]
pub(super) struct Folder(Arc<Mutex<PathBuf>>);

impl Folder {
    pub(super) fn new(state_dir: &Path) -> Folder {
        Folder(Arc::new(Mutex::new(state_dir.join("copy"))))
    }

    /// `None` if the file is missing or damaged.
    pub(super) async fn read<R: DeserializeOwned, T: Send + 'static>(
        &self,
        name: &str,
        convert: impl Fn(R) -> io::Result<T> + Send + 'static,
    ) -> Option<Vec<T>> {
        let file = name.to_owned();
        match self.run(move |folder| decode(BufReader::new(File::open(folder.join(file))?), convert)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, file = format!("copy/{name}"), "ignoring a file of the saved copy");
                None
            }
            records => records.ok(),
        }
    }

    /// Replaces a file atomically, and returns its size. The iterator runs on the other thread.
    pub(super) async fn write(
        &self,
        name: &str,
        records: impl Iterator<Item: Serialize> + Send + 'static,
    ) -> io::Result<u64> {
        let name = name.to_owned();
        self.run(move |folder| {
            if !folder.exists() {
                DirBuilder::new().mode(0o700).create(folder)?;
            }
            let path = folder.join(name);
            replace_with(&path, |file| encode(BufWriter::new(file), records))?;
            Ok(fs::metadata(path)?.len())
        })
        .await
    }

    /// Deletes all other files durably.
    pub(super) async fn keep_only(&self, names: Vec<String>) -> io::Result<()> {
        self.run(move |folder| {
            if !folder.exists() {
                return Ok(());
            }
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let found = entry.file_name();
                if !names.iter().any(|name| found == **name) {
                    fs::remove_file(entry.path())?;
                }
            }
            sync_parent(&folder.join(MANIFEST))
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let folder = Arc::clone(&self.0).lock_owned().await;
        spawn_blocking(move || job(&folder)).await?
    }
}

fn encode(mut file: impl Write, records: impl Iterator<Item: Serialize>) -> io::Result<()> {
    file.write_all(FIRST_LINE.as_bytes())?;
    let mut hash = Sha256::new();
    let mut line = Vec::new();
    for record in records {
        line.clear();
        serde_json::to_writer(&mut line, &record)?;
        line.push(b'\n');
        hash.update(&line);
        file.write_all(&line)?;
    }
    writeln!(file, "{CHECKSUM}{}", HEXLOWER.encode(&hash.finalize()))?;
    file.flush()
}

fn decode<R: DeserializeOwned, T>(
    mut file: impl BufRead,
    convert: impl Fn(R) -> io::Result<T>,
) -> io::Result<Vec<T>> {
    let mut line = String::new();
    file.read_line(&mut line)?;
    if line != FIRST_LINE {
        return Err(io::Error::other("it is damaged, or has the format of another version"));
    }
    let mut hash = Sha256::new();
    let mut records = Vec::new();
    loop {
        line.clear();
        file.read_line(&mut line)?;
        if let Some(checksum) = line.strip_prefix(CHECKSUM) {
            let is_intact = checksum == format!("{}\n", HEXLOWER.encode(&hash.finalize()));
            return is_intact.then_some(records).ok_or_else(|| io::Error::other("its checksum is wrong"));
        }
        hash.update(&line);
        records.push(convert(serde_json::from_str(&line)?)?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_changed_byte_and_each_truncation_is_found() {
        let records = ["a\nb", "sha256 "];
        let mut file = Vec::new();
        encode(&mut file, records.iter()).unwrap();
        let read = |file: &[u8]| decode::<String, _>(file, Ok);
        assert_eq!(read(&file).unwrap(), records);
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(read(&changed).is_err() && read(&file[..at]).is_err(), "{at}");
        }
    }
}
