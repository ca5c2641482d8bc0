//! The files of a repository in memory, for the real one and for samples.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Contents by file name. Names are relative to the root and use `/`.
pub struct Repository {
    files: BTreeMap<String, Vec<u8>>,
}

impl Repository {
    /// The repository that contains this test.
    pub fn here() -> &'static Repository {
        static HERE: OnceLock<Repository> = OnceLock::new();
        HERE.get_or_init(|| {
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
            let names = listed_by_git(&root).unwrap_or_else(|| walked(&root));
            let read = |name: String| Some((name.clone(), fs::read(root.join(&name)).ok()?));
            let files: BTreeMap<_, _> = names.into_iter().filter_map(read).collect();
            assert!(files.contains_key("STYLE.md") && files.len() > 100, "the repository was not found");
            Repository { files }
        })
    }

    pub fn of(sample: &[(&str, &str)]) -> Repository {
        let file = |(name, text): &(&str, &str)| (name.to_string(), text.as_bytes().to_vec());
        Repository { files: sample.iter().map(file).collect() }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    pub fn has_folder(&self, name: &str) -> bool {
        let below = format!("{}/", name.trim_end_matches('/'));
        self.files.keys().any(|file| file.starts_with(&below))
    }

    /// The name and size of each file.
    pub fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.files.iter().map(|(name, bytes)| (name.as_str(), bytes.len()))
    }

    /// The name and content of each text file.
    pub fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().filter_map(|(name, bytes)| Some((name.as_str(), str::from_utf8(bytes).ok()?)))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.files.get(name)?).ok()
    }

    /// Our Rust code, without generated files.
    pub fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        let ours = |name: &str| name.starts_with("crates/") || name.starts_with("dev/");
        self.texts().filter(move |(name, _)| ours(name) && name.ends_with(".rs"))
    }
}

/// All files that are committed or would be added by `git add`.
fn listed_by_git(root: &Path) -> Option<Vec<String>> {
    let listing = Command::new("git")
        // The repository may belong to another user.
        .args(["-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(root)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    let listing = String::from_utf8(listing.stdout).ok()?;
    Some(listing.split_terminator('\0').map(str::to_string).collect())
}

/// Lists the files of a copy without git.
fn walked(root: &Path) -> Vec<String> {
    let mut names = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder)).expect("a folder of the repository can be listed") {
            let entry = entry.expect("an entry of a folder can be read");
            let path = folder.join(entry.file_name());
            let ignored = ["target", ".git", ".compat", "node_modules"]
                .contains(&entry.file_name().to_string_lossy().as_ref());
            match entry.file_type().expect("an entry has a type").is_dir() {
                true if !ignored => folders.push(path),
                false => names.push(path.to_string_lossy().replace('\\', "/")),
                true => {}
            }
        }
    }
    names
}
