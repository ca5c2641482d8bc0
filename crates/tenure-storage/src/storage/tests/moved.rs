//! Another directory takes the path of a running member's directory.

use std::collections::BTreeMap;
use std::fs;

use super::install::stream;
use super::*;

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

#[test]
fn a_directory_that_is_swapped_in_stays_untouched_and_the_own_one_usable() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let [data, old, restored] = ["data", "old", "restored"].map(|name| dir.path().join(name));
    drop(open(&restored));
    let options = StorageOptions { spare_count: 1, ballast_bytes: 4096, ..options() };
    let (_, running) = open_with(&data, &options).expect("it is new");
    running.wait(|input| matches!(input, Input::DiskSpace { full: false }));
    fs::rename(&data, &old).and_then(|()| fs::rename(&restored, &data)).expect("both exist");
    let before = files(&data);

    running.storage.reserve.give_up_ballast();
    // Several segments.
    for index in 1..=200 {
        running.append(index, vec![entry(index)], Some(HardState { term: 1, vote: 0xa1, commit: index }));
    }
    running.checkpoint(100, vec![put(2)]);
    running.checkpoint(190, vec![put(3)]);
    running.storage.cut(190);
    running.storage.retention().write("1\n").expect("there is space");
    let refusals = [
        running.defragment().expect_err("LMDB needs a path").to_string(),
        running
            .storage
            .receive(ORIGIN.member, &stream(&running))
            .map(drop)
            .expect_err("LMDB needs a path")
            .to_string(),
    ];
    assert!(refusals.iter().all(|why| why.contains("moved or replaced")), "{refusals:?}");
    drop(running);

    assert!(files(&data) == before);
    let (recovered, running) = open(&old);
    assert_eq!((recovered.state.applied(), recovered.entries.last()), (190, Some(&entry(200))));
    assert_eq!(running.storage.retention().read().as_deref(), Some("1\n"));
}
