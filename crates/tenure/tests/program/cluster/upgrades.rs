//! An upgrade under load: one member at a time, with a downgrade before the last member is upgraded.

use std::{thread::sleep, time::Duration};

use super::{check_version, load::Wanted};
use crate::harness::Version;

const BETWEEN: Duration = Duration::from_millis(500);

/// The program that `TENURE_OLD` names. Without it, the current program, which announces the first version of log
/// entries.
fn old() -> Version {
    match std::env::var_os("TENURE_OLD") {
        Some(program) => Version { program: program.into(), flags: Vec::new() },
        None => Version { flags: vec!["--announce-oldest-format".to_owned()], ..Version::current() },
    }
}

#[test]
fn members_that_are_upgraded_and_downgraded() {
    let (old, new) = (old(), Version::current());
    check_version(&old, Wanted::default(), |cluster, _| {
        let upgrade_and_back = [(0, &new), (1, &new), (1, &old), (0, &old)];
        let upgrade = [(2, &new), (0, &new), (1, &new)];
        for (at, version) in upgrade_and_back.into_iter().chain(upgrade) {
            cluster.change(at, version);
            cluster.leader();
            sleep(BETWEEN);
        }
    });
}
