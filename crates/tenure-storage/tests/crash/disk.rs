//! The content of a disk after the system calls of a process, and after a power loss.
//!
//! Assumes only what POSIX guarantees: data is durable after a sync of its file, and a name after a sync of its directory. Each sector
//! and name that was not synced may be lost or not. As an exception, directories count as durable once they are created.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use tenure_strace::{Call, bytes, strings};

const SECTOR: usize = 512;
/// For up to this many unsynced changes, all subsets are tested. For more changes, a sample of the same size is tested.
pub const SUBSETS_OF: usize = 6;

#[derive(Clone, Default)]
struct File {
    synced: Vec<u8>,
    /// Each with the line of the trace in which it was completed.
    unsynced: Vec<(usize, Write)>,
}

#[derive(Clone)]
enum Write {
    /// Within one sector.
    Bytes(usize, Vec<u8>),
    Length(usize),
    /// The file has at least this length.
    Reserved(usize),
}

impl Write {
    fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Write::Bytes(offset, bytes) => {
                let end = offset + bytes.len();
                if file.len() < end {
                    file.resize(end, 0);
                }
                file[*offset..end].copy_from_slice(bytes);
            }
            Write::Length(length) => file.resize(*length, 0),
            Write::Reserved(length) => file.resize(file.len().max(*length), 0),
        }
    }
}

/// An atomic change of a name.
#[derive(Clone)]
struct Renaming {
    ended: usize,
    gone: Option<PathBuf>,
    there: Option<(PathBuf, usize)>,
}

impl Renaming {
    fn apply(&self, names: &mut BTreeMap<PathBuf, usize>) {
        if let Some(gone) = &self.gone {
            names.remove(gone);
        }
        if let Some((path, file)) = &self.there {
            names.insert(path.clone(), *file);
        }
    }

    fn is_in(&self, dir: &Path) -> bool {
        // If a file moves to another directory, its new name is durable once that directory is synced.
        let path = self.there.as_ref().map(|(path, _)| path).or(self.gone.as_ref());
        path.and_then(|path| path.parent()) == Some(dir)
    }
}

enum Open {
    File { file: usize, offset: usize, synced: bool },
    Dir(PathBuf),
}

/// All files below one directory.
pub struct Disk {
    root: PathBuf,
    files: Vec<File>,
    names: BTreeMap<PathBuf, usize>,
    synced_names: BTreeMap<PathBuf, usize>,
    unsynced_names: Vec<Renaming>,
    open: HashMap<String, Open>,
    /// The standard output of the process since the last time that this was taken.
    pub said: Vec<u8>,
}

/// The content of files by path.
pub type Image = BTreeMap<PathBuf, Vec<u8>>;

impl Disk {
    pub fn new(root: &Path) -> Disk {
        Disk {
            root: root.to_owned(),
            files: Vec::new(),
            names: BTreeMap::new(),
            synced_names: BTreeMap::new(),
            unsynced_names: Vec::new(),
            open: HashMap::new(),
            said: Vec::new(),
        }
    }

    /// Executes a system call. Returns whether it changed the content of the disk, or which part of it is durable.
    pub fn execute(&mut self, call: &Call) -> bool {
        if call.failed() {
            return false;
        }
        match call.name.as_str() {
            "openat" => self.open(call),
            "close" => {
                self.open.remove(call.first());
                false
            }
            "lseek" => {
                if let Some(Open::File { offset, .. }) = self.open.get_mut(call.first()) {
                    *offset = number(Some(&call.result));
                }
                false
            }
            "write" if call.first() == "1" => {
                self.said.extend(strings(&call.arguments).concat());
                true
            }
            "write" | "writev" | "pwrite64" | "pwritev" => self.write(call),
            "ftruncate" => {
                let length = number(call.arguments.rsplit(',').next());
                self.change(call, |_, _| vec![Write::Length(length)])
            }
            "fallocate" => {
                // The first two arguments are the descriptor and the mode.
                let length = call.arguments.split(',').skip(2).map(|part| number(Some(part))).sum();
                self.change(call, |_, _| vec![Write::Reserved(length)])
            }
            "fsync" | "fdatasync" => self.sync(call),
            "rename" | "renameat" => {
                let [from, to] = self.paths(call).try_into().expect("two names");
                let Some(file) = self.names.get(&from).copied() else { return false };
                self.rename(call, Some(from), Some((to, file)))
            }
            "unlink" | "unlinkat" => {
                let [path] = self.paths(call).try_into().expect("one name");
                self.names.contains_key(&path) && self.rename(call, Some(path), None)
            }
            // Directories exist if they contain files.
            "mkdir" | "mkdirat" | "rmdir" => false,
            other => panic!("what does {other} do to a disk?"),
        }
    }

    /// A name is relative to the directory in the argument before it.
    fn paths(&self, call: &Call) -> Vec<PathBuf> {
        let text = |bytes| PathBuf::from(String::from_utf8(bytes).expect("paths of the test are text"));
        let (mut paths, mut base) = (Vec::new(), Path::new(""));
        for argument in call.arguments.split(',').map(str::trim) {
            paths.extend(strings(argument).into_iter().map(|name| base.join(text(name))));
            base = if let Some(Open::Dir(dir)) = self.open.get(argument) { dir } else { Path::new("") };
        }
        paths
    }

    fn open(&mut self, call: &Call) -> bool {
        let path = self.paths(call).remove(0);
        // The descriptor now belongs to another file.
        self.open.remove(&call.result);
        if !path.starts_with(&self.root) {
            return false;
        }
        let has = |flag: &str| call.arguments.contains(flag);
        // Some directories no longer exist after the process has ended.
        if path.is_dir() || (!has("O_CREAT") && !self.names.contains_key(&path)) {
            self.open.insert(call.result.clone(), Open::Dir(path));
            return false;
        }
        let known = self.names.get(&path).copied();
        let file = known.unwrap_or(self.files.len());
        let mut changed = false;
        if known.is_none() {
            self.files.push(File::default());
            changed = self.rename(call, None, Some((path, file)));
        } else if has("O_TRUNC") {
            self.files[file].unsynced.push((call.ended, Write::Length(0)));
            changed = true;
        }
        let synced = has("O_DSYNC") || has("O_SYNC");
        self.open.insert(call.result.clone(), Open::File { file, offset: 0, synced });
        changed
    }

    fn write(&mut self, call: &Call) -> bool {
        let written = number(Some(&call.result));
        let mut data = strings(&call.arguments).concat();
        data.truncate(written);
        assert_eq!(data.len(), written, "strace cut the data of {}", call.name);
        let at = call.name.starts_with('p').then(|| number(call.arguments.rsplit(',').next()));
        self.change(call, |offset, _| {
            let mut at = at.unwrap_or_else(|| {
                *offset += written;
                *offset - written
            });
            let mut sectors = Vec::new();
            let mut rest = data.as_slice();
            while !rest.is_empty() {
                let (sector, more) = rest.split_at(rest.len().min(SECTOR - at % SECTOR));
                sectors.push(Write::Bytes(at, sector.to_vec()));
                (at, rest) = (at + sector.len(), more);
            }
            sectors
        })
    }

    fn change(&mut self, call: &Call, writes: impl FnOnce(&mut usize, usize) -> Vec<Write>) -> bool {
        let Some(Open::File { file, offset, synced }) = self.open.get_mut(call.first()) else { return false };
        let writes = writes(offset, *file);
        let file = &mut self.files[*file];
        file.unsynced.extend(writes.into_iter().map(|write| (call.ended, write)));
        if *synced {
            file.sync(call.ended + 1);
        }
        true
    }

    /// Makes all changes durable that were completed before the sync began.
    fn sync(&mut self, call: &Call) -> bool {
        match self.open.get(call.first()) {
            Some(Open::File { file, .. }) => self.files[*file].sync(call.began),
            Some(Open::Dir(dir)) => {
                let (durable, rest) = std::mem::take(&mut self.unsynced_names)
                    .into_iter()
                    .partition(|name| name.ended < call.began && name.is_in(dir));
                self.unsynced_names = rest;
                let durable: Vec<Renaming> = durable;
                durable.iter().for_each(|name| name.apply(&mut self.synced_names));
            }
            None => return false,
        }
        true
    }

    fn rename(&mut self, call: &Call, gone: Option<PathBuf>, there: Option<(PathBuf, usize)>) -> bool {
        let name = Renaming { ended: call.ended, gone, there };
        name.apply(&mut self.names);
        self.unsynced_names.push(name);
        true
    }

    /// The content that this process and later ones see. A crash of the process loses nothing.
    pub fn seen(&self) -> Image {
        self.image(&self.names, |_| true)
    }

    /// The number of sectors and names that are not durable.
    pub fn unsynced(&self) -> usize {
        self.files.iter().map(|file| file.unsynced.len()).sum::<usize>() + self.unsynced_names.len()
    }

    /// The content after a power loss. `keep` decides which unsynced changes remain.
    pub fn after_power_loss(&self, mut keep: impl FnMut() -> bool) -> Image {
        let mut names = self.synced_names.clone();
        self.unsynced_names.iter().filter(|_| keep()).for_each(|name| name.apply(&mut names));
        self.image(&names, |_| keep())
    }

    fn image(&self, names: &BTreeMap<PathBuf, usize>, mut keep: impl FnMut(&Write) -> bool) -> Image {
        // A file with two names is still one file.
        let mut contents: BTreeMap<usize, Vec<u8>> = BTreeMap::new();
        let mut image = Image::new();
        for (path, file) in names {
            let content = contents.entry(*file).or_insert_with(|| {
                let File { synced, unsynced } = &self.files[*file];
                let mut content = synced.clone();
                unsynced
                    .iter()
                    .filter(|(_, write)| keep(write))
                    .for_each(|(_, write)| write.apply(&mut content));
                content
            });
            let relative = path.strip_prefix(&self.root).expect("only files below it are kept").to_owned();
            image.insert(relative, content.clone());
        }
        image
    }
}

impl File {
    fn sync(&mut self, before: usize) {
        let (durable, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.unsynced).into_iter().partition(|(ended, _)| *ended < before);
        self.unsynced = rest;
        durable.iter().for_each(|(_, write)| write.apply(&mut self.synced));
    }
}

fn number(text: Option<&str>) -> usize {
    text.unwrap_or_default().trim().parse().expect("a number")
}

/// Replaces the content of `root` by an image.
pub fn lay_down(image: &Image, root: &Path) {
    use std::fs::{DirBuilder, OpenOptions, remove_dir_all};
    use std::io::Write;
    use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
    let _ = remove_dir_all(root);
    for dir in ["log", "checkpoint"] {
        DirBuilder::new().recursive(true).mode(0o700).create(root.join(dir)).expect("it is ours");
    }
    for (path, content) in image {
        let path = root.join(path);
        let parent = path.parent().expect("it is below");
        DirBuilder::new().recursive(true).mode(0o700).create(parent).expect("it is ours");
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).expect("new");
        file.write_all(content).expect("there is space");
    }
}

#[test]
fn only_unsynced_data_can_be_lost() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let root = dir.path();
    let name = |name: &str| {
        let path = root.join(name);
        path.to_str().expect("text").bytes().map(|byte| format!("\\x{byte:02x}")).collect::<String>()
    };
    let (a, b, here) = (name("a"), name("b"), name(""));
    let trace = format!(
        "1 openat(AT_FDCWD, \"{a}\", O_RDWR|O_CREAT, 0600) = 3\n\
         1 openat(AT_FDCWD, \"{here}\", O_RDONLY) = 4\n\
         1 pwrite64(3, \"\\x31\\x32\", 2, 0) = 2\n\
         1 fdatasync(3) = 0\n\
         1 fsync(4) = 0\n\
         1 pwrite64(3, \"\\x33\", 1, 511) = 1\n\
         1 rename(\"{a}\", \"{b}\") = 0\n"
    );
    let mut disk = Disk::new(root);
    let calls = tenure_strace::read(&trace);
    assert!(calls.iter().filter(|call| disk.execute(call)).count() == 6);
    assert_eq!(disk.unsynced(), 2);
    let seen = disk.seen();
    assert_eq!(seen.keys().collect::<Vec<_>>(), [Path::new("b")]);
    assert_eq!(seen[Path::new("b")].len(), 512);
    let least = disk.after_power_loss(|| false);
    assert_eq!(least, Image::from([("a".into(), b"12".to_vec())]));
    assert_eq!(disk.after_power_loss(|| true), seen);
    assert_eq!(bytes("\"\\x31\""), b"1");
}
