//! Interrupts the storage after each of its system calls. A process works while strace records its calls. For each call, the test then
//! creates the files that a crash or a power loss after it can leave, and opens the storage on them.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use tenure_replica::effect::{Append, HardState};
use tenure_storage::StorageOptions;
use tenure_testenv::without_strace;

use crate::coverage::in_full;
use crate::disk::{Disk, Image, SUBSETS_OF, lay_down};
use crate::storage::{ORIGIN, entry, judge, open, scratch, sent_by, vote};

const LIVES: u64 = 3;
const BATCHES: u64 = 22;
const WORK_IN: &str = "TENURE_TEST_WORK_IN";

/// All calls that change files or names. Some are not used now, but would be noticed if they were.
const CALLS: &str = "trace=openat,creat,close,lseek,write,writev,pwrite64,pwritev,pwritev2,truncate,ftruncate,fallocate,\
    copy_file_range,sendfile,fsync,fdatasync,sync_file_range,msync,rename,renameat,renameat2,link,linkat,unlink,unlinkat,\
    mkdir,mkdirat,rmdir";

fn options() -> StorageOptions {
    StorageOptions {
        segment_bytes: 8 << 10,
        spare_count: 1,
        ballast_bytes: 4 << 10,
        checkpoint_interval: Duration::from_millis(1),
        ..StorageOptions::small()
    }
}

fn say(what: &str, number: u64) {
    // A single write, recorded in the same trace as those to the disk.
    std::io::stdout().write_all(format!("\n{what} {number}\n").as_bytes()).expect("a pipe");
}

#[test]
#[ignore = "the child of a test below"]
fn child_that_works() {
    let Some(root) = std::env::var_os(WORK_IN) else { return };
    for _ in 0..LIVES {
        let (recovered, running) = open(Path::new(&root), &options()).expect("the directory is sound");
        say("boot", running.storage.identity().boot);
        let mut last = judge(&recovered);
        for batch in 1..=BATCHES {
            let first = last + 1;
            last += 1 + batch % 5;
            let hard_state = (batch % 4 == 0).then(|| vote(last));
            say("submitted", last);
            running.append(Append { batch, entries: (first..=last).map(entry).collect(), hard_state });
            say("acknowledged", last);
            if hard_state.is_some() {
                say("term", vote(last).term);
            }
            if batch % 8 == 0 {
                running.checkpoint(last - 5);
                say("checkpointed", last - 5);
                running.storage.cut(last - 5);
            }
        }
        // Ends without a last commit, like a killed process.
        drop(running);
    }
}

#[test]
#[ignore = "the child of a test below"]
fn child_that_takes_snapshots() {
    let Some(root) = std::env::var_os(WORK_IN) else { return };
    for _ in 0..LIVES {
        let (recovered, running) = open(Path::new(&root), &options()).expect("the directory is sound");
        say("boot", running.storage.identity().boot);
        let mut last = judge(&recovered);
        for batch in 1..=10 {
            let first = last + 1;
            last += 2;
            say("submitted", last);
            running.append(Append {
                batch,
                entries: (first..=last).map(entry).collect(),
                hard_state: Some(vote(last)),
            });
            say("acknowledged", last);
            say("term", vote(last).term);
            match batch {
                // Two snapshots in a row, one after a commit, and one that is dropped.
                3 | 4 | 8 | 10 => {
                    let applied = last + 7;
                    let stream = sent_by(ORIGIN.member + 1, applied);
                    running
                        .storage
                        .receive(ORIGIN.member + 1, &stream)
                        .expect("it is whole, and its place free");
                    if batch == 10 {
                        running.storage.drop_snapshot();
                        continue;
                    }
                    last = applied;
                    say("submitted", last);
                    running.storage.install(last, HardState { commit: last, ..vote(last) });
                    say("acknowledged", last);
                    say("checkpointed", last);
                    say("term", vote(last).term);
                }
                6 => {
                    running.checkpoint(last - 1);
                    say("checkpointed", last - 1);
                    running.storage.cut(last - 1);
                }
                _ => {}
            }
        }
        drop(running);
    }
}

/// What the child process had reported at this point.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Said {
    boot: u64,
    submitted: u64,
    acknowledged: u64,
    term: u64,
    checkpointed: u64,
}

impl Said {
    fn hear(&mut self, text: &[u8]) {
        for line in String::from_utf8_lossy(text).lines() {
            let Some((what, number)) = line.split_once(' ') else { continue };
            let Ok(number) = number.parse() else { continue };
            match what {
                "boot" => self.boot = number,
                "submitted" => self.submitted = number,
                "acknowledged" => self.acknowledged = number,
                "term" => self.term = number,
                "checkpointed" => self.checkpointed = number,
                _ => {}
            }
        }
    }
}

#[test]
fn after_every_system_call_a_start_finds_all_that_was_acknowledged() {
    if without_strace() {
        return;
    }
    let (said, changes, states) = cut_off_everywhere("child_that_works");
    assert!(said.acknowledged > 180 && said.boot == LIVES, "{said:?}");
    assert!(changes > 350 && states > changes, "{changes} changes, {states} states");
}

#[test]
fn after_every_system_call_a_snapshot_is_installed_or_not_and_nothing_is_lost() {
    if without_strace() {
        return;
    }
    let (said, changes, states) = cut_off_everywhere("child_that_takes_snapshots");
    assert!(said.acknowledged >= LIVES * 38 && said.boot == LIVES, "{said:?}");
    assert!(changes > 350 && states > changes, "{changes} changes, {states} states");
}

/// Runs this child, and opens the files that can remain after each of its system calls. Returns its last report, the number of calls that
/// changed something, and the number of different states.
fn cut_off_everywhere(child: &str) -> (Said, usize, usize) {
    let dir = scratch();
    let (root, trace) = (dir.path().join("worked"), dir.path().join("trace"));
    let status = Command::new("strace")
        .args(["-f", "-xx", "-s", "10000000", "--seccomp-bpf", "-e", CALLS, "-e", "signal=none", "-o"])
        .arg(&trace)
        .arg(std::env::current_exe().expect("this test has a file"))
        .args(["--exact", "--ignored", "--nocapture", &format!("every_prefix::{child}")])
        .env(WORK_IN, &root)
        .stdout(Stdio::null())
        .status();
    assert!(status.expect("it was tried").success(), "the process that works failed");
    let calls = tenure_strace::read(&std::fs::read_to_string(&trace).expect("strace wrote it"));

    let mut disk = Disk::new(&root);
    let mut said = Said::default();
    let mut tried = HashSet::new();
    let mut changes = 0;
    let target = dir.path().join("laid-down");
    for call in &calls {
        if !disk.execute(call) {
            continue;
        }
        changes += 1;
        said.hear(&std::mem::take(&mut disk.said));
        for image in images(&disk, call.ended) {
            let mut hasher = DefaultHasher::new();
            (&image, said).hash(&mut hasher);
            if !tried.insert(hasher.finish()) {
                continue;
            }
            lay_down(&image, &target);
            if let Err(why) = start(&target, said) {
                lay_down(&image, &target);
                let kept = dir.keep();
                panic!("line {} of {}: {why}\n{said:?}", call.ended + 1, kept.join("trace").display());
            }
        }
    }
    println!("{changes} system calls, {} states", tried.len());
    (said, changes, tried.len())
}

/// The possible contents of the disk if the process ends or the power is lost now.
fn images(disk: &Disk, seed: usize) -> Vec<Image> {
    let mut images = vec![disk.seen()];
    let unsynced = disk.unsynced();
    let most = if in_full() { 1 << SUBSETS_OF } else { 4 };
    let mut random = (seed as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    for number in 0..most {
        let mut bits = number as u64;
        if unsynced <= SUBSETS_OF && bits >> unsynced != 0 {
            break;
        }
        // The first image has none of the unsynced changes, and the second has all of them. If there are few, every subset is tested.
        images.push(disk.after_power_loss(|| match (number, unsynced <= SUBSETS_OF && in_full()) {
            (0, _) => false,
            (1, false) => true,
            (_, true) => {
                bits = bits.rotate_right(1);
                bits >> 63 == 1
            }
            (_, false) => {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                random & 1 == 1
            }
        }));
    }
    images
}

fn start(root: &Path, said: Said) -> Result<(), String> {
    let options = StorageOptions { unsafe_no_fsync: true, ..options() };
    let (recovered, running) = open(root, &options).map_err(|error| error.to_string())?;
    let last = judge(&recovered);
    let applied = recovered.state.meta().applied;
    let boot = running.storage.identity().boot;
    let right = [
        (last >= said.acknowledged, "what was acknowledged is missing"),
        (last <= said.submitted, "there is more than was ever written"),
        (applied >= said.checkpointed, "the checkpoint is an older one"),
        (recovered.hard_state.term >= said.term, "a vote was forgotten"),
        (boot > said.boot, "this life has the number of an earlier one"),
    ];
    match right.iter().find(|(right, _)| !right) {
        None => Ok(()),
        Some((_, why)) => Err(format!("{why}: entries up to {last}, a checkpoint at {applied}, boot {boot}")),
    }
}
