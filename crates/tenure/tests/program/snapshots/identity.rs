//! Tests the history ID, which tells whether backups come from the same cluster history. Also tests that a backup is marked if it was
//! taken without a quorum.

use std::{collections::BTreeSet, fs, path::Path};

use tenure_proto::etcdserverpb::{SnapshotRequest, maintenance_client::MaintenanceClient};

use crate::harness::{Cluster, Endpoints, QUICK, block_on, wait_for};

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Waits until all running members have one, and checks that they agree.
fn history_id(cluster: &Cluster) -> String {
    let mut ids = BTreeSet::new();
    for member in cluster.members.iter().filter(|member| member.runs()) {
        ids.insert(wait_for("it has a history ID", || {
            let status = block_on(async { member.client().upgrade_status().await });
            status.ok().map(|status| status.history_id).filter(|id| !id.is_empty())
        }));
    }
    assert_eq!(ids.len(), 1, "{ids:?}");
    ids.pop_first().expect("there is one")
}

#[test]
fn each_restore_import_and_forced_recovery_has_a_new_history_id_even_if_formats_are_held() {
    let mut cluster = Cluster::start_durable(3, &[&QUICK[..], &["--hold-formats"]].concat());
    let (first, backup, export) = (history_id(&cluster), cluster.file("backup"), cluster.file("export"));
    cluster.done(&["snapshot", "save", text(&backup)]);
    assert_eq!(cluster.json(&["snapshot", "status", text(&backup)])["history_id"], first);
    cluster.stop(0);
    cluster.done(&["export", text(&cluster.data_dir(0)), "--out", text(&export)]);
    cluster.restart(0);
    assert_eq!(history_id(&cluster), first);

    let mut seen = BTreeSet::from([first]);
    for _ in 0..2 {
        cluster.restore(&backup, &["--keep-revision"]);
        assert!(seen.insert(history_id(&cluster)));
    }
    cluster.restore_with(&["import"], &export, &[]);
    assert!(seen.insert(history_id(&cluster)));
    (0..3).for_each(|at| cluster.kill(at));
    cluster.force(0).expect("the others are down");
    cluster.members[0].done(&["put", "k", "v"]);
    assert!(seen.insert(history_id(&cluster)));
}

#[test]
fn a_survivor_serves_a_marked_backup_but_not_to_our_commands() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.members[0].done(&["put", "k", "v"]);
    (1..3).for_each(|at| cluster.kill(at));
    let (survivor, backup) = (&cluster.members[0], cluster.file("backup"));
    let bytes = block_on(async {
        let started = MaintenanceClient::new(survivor.channel()).snapshot(SnapshotRequest {}).await;
        let (mut parts, mut bytes) = (started.expect("it needs no quorum").into_inner(), Vec::new());
        while let Some(part) = parts.message().await.expect("it is complete") {
            bytes.extend_from_slice(&part.blob);
        }
        bytes
    });
    fs::write(&backup, bytes).expect("a file");
    let status = survivor.json(&["snapshot", "status", text(&backup)]);
    assert!(status["possibly_stale"] == true && status["keys"] == 1, "{status}");
    let (code, _, said) =
        survivor.run(&["snapshot", "restore", text(&backup), "--data-dir", text(&cluster.file("restored"))]);
    assert!(code == Some(0) && said.contains("possibly stale"), "{said}");
    for command in ["save", "rotate"] {
        let (code, said) = survivor.fails(&["snapshot", command, text(&cluster.file(command))]);
        assert!(code == 69 && !said.contains("possibly stale"), "{said}");
    }
}
