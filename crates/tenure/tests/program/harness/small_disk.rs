//! A small file system that a test can fill up.

use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
};

use tenure_testenv::succeeds;

/// Unmounted when it is dropped.
pub struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Mounts an ext4 of 32 MB from a file, or a tmpfs if that is not possible. Returns `None` if both fail.
    pub fn mount() -> Option<SmallDisk> {
        let disk = SmallDisk(tempfile::tempdir().expect("a directory"));
        let (image, root) = (disk.0.path().join("image"), disk.root());
        fs::create_dir(&root).expect("a directory");
        let file = File::create(&image).expect("a file");
        file.set_len(32 << 20).expect("a sparse one");
        let (image, root) = (image.to_str().expect("text"), root.to_str().expect("text"));
        // Without blocks that are reserved for root, because the tests may run as root.
        let mounted = succeeds(&["mkfs.ext4", "-q", "-m", "0", image])
            && succeeds(&["mount", "-o", "loop", image, root])
            || succeeds(&["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", root]);
        mounted.then_some(disk)
    }

    pub fn root(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    fn filler(&self) -> PathBuf {
        self.root().join("filler")
    }

    /// Fills the disk with another file until only `leave` bytes are free.
    pub fn fill(&self, leave: u64) {
        let mut file = File::options().create(true).append(true).open(self.filler()).expect("a file");
        let zeros = vec![0; 16 << 10];
        // Stop before the disk is completely full.
        while self.free() > leave {
            file.write_all(&zeros).expect("there is space");
        }
        file.sync_all().expect("it fits");
    }

    fn free(&self) -> u64 {
        let disk = rustix::fs::statvfs(self.root()).expect("it is mounted");
        disk.f_bavail * disk.f_frsize
    }

    pub fn give_back(&self) {
        fs::remove_file(self.filler()).expect("it is there");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A killed server may keep files open for a moment, so detach the file system now and let the kernel unmount it
        // later.
        let _ = Command::new("umount").arg("--lazy").arg(self.root()).stderr(Stdio::null()).status();
    }
}
