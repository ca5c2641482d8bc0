//! The directory with the CA. It collects new files and writes them together, so that a refused command changes nothing.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use anyhow::{Context as _, Result};
use rcgen::KeyPair;
use tempfile::TempPath;
use tenure_text::pem;

use crate::exit::Failure;

pub struct Directory<'a> {
    path: &'a Path,
    /// By path. In this order, each key is written before its certificate.
    new_files: BTreeMap<String, NewFile>,
}

struct NewFile {
    text: String,
    is_secret: bool,
    replaces: bool,
}

impl<'a> Directory<'a> {
    pub fn new(path: &'a Path) -> Result<Directory<'a>, Failure> {
        if path.to_str().is_none() {
            return Err(Failure::Usage("--dir must be valid UTF-8".into()));
        }
        Ok(Directory { path, new_files: BTreeMap::new() })
    }

    pub fn path(&self, name: &str, extension: &str) -> String {
        self.path.join(format!("{name}.{extension}")).display().to_string()
    }

    pub fn has(&self, name: &str, extension: &str) -> bool {
        fs::symlink_metadata(self.path(name, extension)).is_ok()
    }

    /// At least one, in DER.
    pub fn certificates(&self, name: &str) -> Result<Vec<Vec<u8>>, Failure> {
        read(&self.path(name, "pem"), pem::certificates)
    }

    pub fn key(&self, name: &str) -> Result<KeyPair, Failure> {
        let path = self.path(name, "key");
        let key =
            tenure_x509::pkcs8(&read(&path, pem::private_key)?).and_then(|key| KeyPair::try_from(key).ok());
        key.ok_or_else(|| {
            Failure::Usage(format!(
                "{path} must be a key of type P-256, P-384, Ed25519, or RSA with 2048, 3072 or 4096 bits"
            ))
        })
    }

    pub fn add(&mut self, name: &str, extension: &str, text: String) -> Result<(), Failure> {
        if self.has(name, extension) {
            let path = self.path(name, extension);
            return Err(Failure::Conflict(format!("{path} exists; move it away, or set --dir")));
        }
        self.collect(name, extension, text, false)
    }

    pub fn replace(&mut self, name: &str, extension: &str, text: String) -> Result<(), Failure> {
        self.collect(name, extension, text, true)
    }

    fn collect(&mut self, name: &str, extension: &str, text: String, replaces: bool) -> Result<(), Failure> {
        let file = NewFile { text, is_secret: extension == "key", replaces };
        match self.new_files.insert(self.path(name, extension), file) {
            Some(_) => Err(Failure::Usage(format!("the name {name} is given twice"))),
            None => Ok(()),
        }
    }

    pub fn write(&self) -> Result<()> {
        let failed = || format!("cannot write to {}", self.path.display());
        fs::create_dir_all(self.path).with_context(failed)?;
        // If the disk is full, this step fails, and no file has its name yet.
        let drafts = self.new_files.values().map(|file| self.draft(file));
        let drafts = drafts.collect::<io::Result<Vec<_>>>().with_context(failed)?;
        for (draft, (path, file)) in drafts.into_iter().zip(&self.new_files) {
            let renamed = if file.replaces { draft.persist(path) } else { draft.persist_noclobber(path) };
            renamed.map_err(io::Error::from).with_context(|| format!("cannot write {path}"))?;
        }
        File::open(self.path).and_then(|directory| directory.sync_all()).with_context(failed)
    }

    fn draft(&self, file: &NewFile) -> io::Result<TempPath> {
        // Only the owner can read a temporary file.
        let mut draft = tempfile::NamedTempFile::new_in(self.path)?;
        if !file.is_secret {
            draft.as_file().set_permissions(Permissions::from_mode(0o644))?;
        }
        draft.write_all(file.text.as_bytes())?;
        draft.as_file().sync_all()?;
        Ok(draft.into_temp_path())
    }
}

fn read<T>(path: &str, parse: fn(&[u8]) -> Result<T, pem::Error>) -> Result<T, Failure> {
    let bytes = fs::read(path).map_err(|error| Failure::Usage(format!("cannot read {path}: {error}")))?;
    parse(&bytes).map_err(|error| Failure::Usage(error.about(path)))
}
