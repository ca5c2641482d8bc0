//! Opens data directories, and refuses others.

use tenure_replica::disk::checksum::crc32c;
use tenure_testenv::skip;

use super::*;

const ORIGIN: Origin = Origin { cluster: 0xc1, member: 0xa1 };

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir().expect("a place for temporary files")
}

fn refusal(root: &Path) -> DirError {
    DataDir::open(root).expect_err("it is not to be used")
}

#[test]
fn a_new_directory_is_private_and_remembers_whose_it_is() {
    let parent = temporary();
    let root = parent.path().join("a/b");
    let mut dir = DataDir::open(&root).expect("it can be made");
    assert!(!root.join("identity").exists(), "it is nobody's before it is claimed");
    dir.claim(ORIGIN).expect("it can be written");
    assert_eq!(owner_of(&root).expect("it is sound"), None, "no member was started on it yet");
    dir.started(7).expect("it can be written");
    drop(dir);
    assert_eq!(owner_of(&root).expect("it is sound"), Some(ORIGIN));
    let dir = DataDir::open(&root).expect("it is known");
    assert_eq!(dir.identity, DirIdentity { origin: ORIGIN, boot: 1, segment: 7 });
    for (name, mode) in
        [("", 0o700), ("log", 0o700), ("checkpoint", 0o700), ("identity", 0o600), ("LOCK", 0o600)]
    {
        let meta = fs::metadata(root.join(name)).expect("it was made");
        assert_eq!(meta.mode() & 0o777, mode, "{name}");
    }
}

#[test]
fn a_start_that_does_not_count_leaves_the_directory_as_often_started_as_before() {
    let root = temporary();
    let mut dir = DataDir::open(root.path()).expect("it can be made");
    dir.claim(ORIGIN).expect("it can be written");
    for (segment, counts, boot) in [(1, false, 1), (2, true, 2), (3, false, 2), (4, false, 2), (5, true, 3)] {
        dir.started(segment).expect("it can be written");
        if !counts {
            dir.take_back_start().expect("it can be written");
        }
        drop(dir);
        dir = DataDir::open(root.path()).expect("it is known");
        assert_eq!(dir.identity, DirIdentity { origin: ORIGIN, boot, segment });
    }
}

/// Creates the files of a member that has run in this directory.
fn used(root: &Path) {
    let mut dir = DataDir::open(root).expect("it is empty");
    dir.claim(ORIGIN).expect("it can be written");
    dir.started(1).expect("it can be written");
    assert_eq!(dir.open_to_others().expect("it is there"), None);
}

/// Starts on a directory and returns the warning.
fn warning(root: &Path) -> String {
    let dir = DataDir::open(root).expect("it is accepted");
    assert_eq!(dir.identity.boot, 1, "the data is there");
    dir.open_to_others().expect("it is there").expect("a warning")
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("it is ours");
}

#[test]
fn an_empty_directory_that_is_ours_is_made_private() {
    let dir = temporary();
    set_mode(dir.path(), 0o755);
    drop(DataDir::open(dir.path()).expect("it is empty"));
    assert_eq!(fs::metadata(dir.path()).expect("it is there").mode() & 0o777, 0o700);
}

#[test]
fn a_volume_that_was_mounted_with_fs_group_is_accepted_with_a_warning() {
    let dir = temporary();
    used(dir.path());
    // As the kubelet does at every mount: g+rwX, and setgid on directories.
    for name in ["", "log", "checkpoint"] {
        set_mode(&dir.path().join(name), 0o2770);
    }
    for name in ["identity", "LOCK"] {
        set_mode(&dir.path().join(name), 0o660);
    }
    let warning = warning(dir.path());
    assert_eq!(warning.matches("mode 770").count(), 3, "{warning}");
    assert!(warning.contains("chmod -R go= "), "{warning}");
}

#[test]
fn directories_that_others_can_write_are_accepted_with_a_warning() {
    for mode in [0o770, 0o777] {
        let dir = temporary();
        used(dir.path());
        set_mode(dir.path(), mode);
        let warning = warning(dir.path());
        assert_eq!(warning.matches("mode ").count(), 1, "{warning}");
        assert!(warning.contains(&format!("mode {mode:o}")), "{warning}");
    }
}

#[test]
fn an_identity_says_what_is_written_and_nothing_else() {
    let identity = DirIdentity { origin: ORIGIN, boot: 3, segment: 4 };
    let text = identity.encode();
    let parse = |text: &str| {
        let (body, _) = text.rsplit_once("crc ").expect("it has a checksum");
        let sealed = format!("{body}crc {:08x}\n", crc32c(&[body.as_bytes()]));
        identity::parse(Path::new("identity"), sealed.into_bytes())
    };
    assert_eq!(parse(&text).expect("it is sound"), identity);
    for (written, other) in [
        ("format 1", "format 0"),
        ("format 1", "format 01"),
        ("boot 3", "boot +3"),
        ("boot 3", "boot  3"),
        ("segment 4\n", "segment 4\nand more\n"),
        ("cluster 0", "cluster "),
    ] {
        let changed = text.replace(written, other);
        assert_ne!(changed, text);
        assert!(matches!(parse(&changed), Err(DirError::DamagedIdentity { .. })), "{changed}");
    }
}

#[test]
fn a_directory_with_only_lost_and_found_counts_as_empty() {
    let dir = temporary();
    fs::create_dir(dir.path().join("lost+found")).expect("it can be made");
    drop(DataDir::open(dir.path()).expect("it is as good as empty"));
    // The log and the checkpoint can have their own file systems.
    for sub in ["log", "checkpoint"] {
        fs::create_dir(dir.path().join(sub).join("lost+found")).expect("it can be made");
    }
    let mut again = DataDir::open(dir.path()).expect("nothing of an earlier life is there");
    again.claim(ORIGIN).expect("it can be written");
}

#[test]
fn somebody_elses_directory_is_refused_and_left_alone() {
    let dir = temporary();
    fs::write(dir.path().join("letters.txt"), "dear").expect("it can be written");
    let error = refusal(dir.path());
    assert!(matches!(&error, DirError::Foreign { found, .. } if found == "letters.txt"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).expect("it is there").count(), 1);

    let dir = temporary();
    fs::create_dir_all(dir.path().join("member/wal")).expect("it can be made");
    assert!(refusal(dir.path()).to_string().contains("etcd"));
    assert_eq!(fs::read_dir(dir.path()).expect("it is there").count(), 1);
}

#[test]
fn a_directory_that_lost_its_identity_is_damaged() {
    for name in ["log/0000000000000001.wal", "log/spare-1", "checkpoint/data.mdb"] {
        let dir = temporary();
        drop(DataDir::open(dir.path()).expect("it is empty"));
        fs::write(dir.path().join("identity.new"), "half of one").expect("it can be written");
        drop(DataDir::open(dir.path()).expect("nothing was put into it yet"));
        fs::write(dir.path().join(name), "something").expect("it can be written");
        let error = refusal(dir.path());
        assert!(error.is_damage(), "{error}");
        let text = error.to_string();
        assert!(text.contains("/identity is missing") && text.contains(name), "{text}");
        assert!(text.contains("never decrease") && text.contains("tenure export"), "{text}");
        assert!(!dir.path().join("identity").exists());
    }
}

#[test]
fn a_file_is_no_directory() {
    let dir = temporary();
    let path = dir.path().join("file");
    fs::write(&path, "").expect("it can be written");
    for path in [path.clone(), path.join("below")] {
        let error = refusal(&path);
        assert!(matches!(error, DirError::NotADirectory { .. }), "{error}");
        assert!(error.to_string().contains("is not a directory"), "{error}");
    }
}

#[test]
fn a_directory_that_cannot_be_written_is_said_to_be_so() {
    let dir = temporary();
    // Root can write despite the mode, but not to a read-only mount.
    let mount = |arguments: &[&str]| {
        let mut command = std::process::Command::new(arguments[0]);
        command.args(&arguments[1..]).arg(dir.path()).stderr(std::process::Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    let mounted = mount(&["mount", "-t", "tmpfs", "-o", "ro,mode=0700", "tmpfs"]);
    if !mounted {
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o500)).expect("it is ours");
    }
    // `open` corrects the mode of its own directory, but not that of the parent.
    let root = if mounted { dir.path().to_owned() } else { dir.path().join("data") };
    let refused = DataDir::open(&root);
    if mounted {
        assert!(mount(&["umount"]));
    } else if rustix::process::geteuid().is_root() {
        return skip("no read-only file system can be mounted here");
    }
    let error = refused.expect_err("it is not to be used");
    assert!(matches!(error, DirError::ReadOnly { .. } | DirError::NotPermitted { .. }), "{error}");
    assert!(error.to_string().contains("must be writable by user"), "{error}");
}

#[test]
fn another_users_directory_is_accepted_with_a_warning() {
    let dir = temporary();
    used(dir.path());
    if !rustix::process::geteuid().is_root()
        || std::os::unix::fs::chown(dir.path(), Some(4711), None).is_err()
    {
        return skip("the owner of a directory cannot be changed here");
    }
    let warning = warning(dir.path());
    assert!(warning.contains("(user 4711, ") && warning.contains("chown -R 0 "), "{warning}");
}

#[test]
fn a_directory_that_is_in_use_is_refused() {
    let dir = temporary();
    let mut open = DataDir::open(dir.path()).expect("it is empty");
    open.claim(ORIGIN).expect("it can be written");
    let error = refusal(dir.path()).to_string();
    assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
    assert!(matches!(DataDir::open_read_only(dir.path(), |_| None), Err(DirError::Locked { .. })));
    drop(open);
    DataDir::open(dir.path()).expect("it is free again");
}

#[test]
fn no_flipped_bit_gives_a_directory_another_identity() {
    let dir = temporary();
    DataDir::open(dir.path()).expect("it is empty").claim(ORIGIN).expect("it can be written");
    let path = dir.path().join("identity");
    let sound = fs::read(&path).expect("it is there");
    for byte in 0..sound.len() {
        for bit in 0..8 {
            let mut damaged = sound.clone();
            damaged[byte] ^= 1 << bit;
            fs::write(&path, &damaged).expect("it can be written");
            let error = refusal(dir.path());
            assert!(matches!(error, DirError::DamagedIdentity { .. }), "bit {bit} of byte {byte}: {error}");
        }
    }
    let newer = String::from_utf8(sound).expect("it is text").replace("format 1", "format 2");
    let body = newer.split("crc").next().expect("the first part is always there");
    let newer = format!("{body}crc {:08x}\n", crc32c(&[body.as_bytes()]));
    fs::write(&path, newer).expect("it can be written");
    assert!(matches!(refusal(dir.path()), DirError::NewerFormat { found: 2, .. }));
}
