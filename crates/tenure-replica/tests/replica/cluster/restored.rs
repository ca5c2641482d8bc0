//! The jump of the revision in a cluster that was restored from a backup.

use tenure_replica::effect::WatchOutput;
use tenure_replica::ids::StreamId;
use tenure_replica::input::{Input, WatchCreate, WatchInput};
use tenure_state::ids::{MemberId, Nanos, Revision};
use tenure_state::key::KeyRange;

use super::hand::{Cluster, Disk, member, put};

const UNIX_MS: u64 = 1_800_000_000_000;
/// The earlier cluster cannot have got further.
const LOST: Revision = Revision(1_800_000_000_000_000);

/// Starts the first `running` of three restored members.
fn restored(running: u64) -> Cluster {
    let mut cluster = Cluster::of(0);
    (1..=running).for_each(|id| start(&mut cluster, MemberId(id)));
    cluster
}

fn start(cluster: &mut Cluster, id: MemberId) {
    let disk = Disk { start: (1..=3).map(member).collect(), is_restored: true, ..Disk::default() };
    cluster.boot(id, disk, 1);
    set_clock(cluster, id);
}

/// Each member's clock shows another time.
fn set_clock(cluster: &mut Cluster, id: MemberId) {
    cluster.turn(id, vec![Input::Date { unix_ms: UNIX_MS + id.0 * 60_000 }]);
}

fn created(cluster: &Cluster, id: MemberId, key: &str) -> Option<Revision> {
    cluster.nodes[&id].replica.state().key(key.as_bytes()).map(|record| record.create)
}

#[test]
fn a_majority_jumps_and_a_member_that_is_restored_later_agrees() {
    let mut cluster = restored(2);
    let leader = cluster.leader();
    cluster.until_done(leader, || put("a", 0));
    start(&mut cluster, MemberId(3));
    cluster.until("it has caught up", |cluster| created(cluster, MemberId(3), "a") > Some(LOST));
    cluster.assert_equal();
}

#[test]
fn nothing_is_written_before_the_jump_whenever_the_first_leader_crashes() {
    for steps in 0..16 {
        let mut cluster = restored(3);
        let leading =
            |cluster: &mut Cluster| cluster.ids().into_iter().find(|id| cluster.status(*id).is_leader);
        cluster.until("there is a leader", |cluster| leading(cluster).is_some());
        let first = leading(&mut cluster).expect("it was just elected");
        for id in cluster.ids() {
            cluster.ask(id, |ticket| Input::Write { ticket, write: put("a", 0) });
        }
        cluster.run(Nanos(steps * 500_000));
        let jumped = cluster.nodes[&first].replica.state().compacted();
        cluster.kill(first);
        let second = cluster.leader();
        cluster.until_done(second, || put("a", 0));
        cluster.restart(first);
        set_clock(&mut cluster, first);
        cluster.until("it has caught up", |cluster| created(cluster, first, "a").is_some());
        assert!(created(&cluster, first, "a") > Some(LOST), "{steps} steps");
        cluster.assert_equal();
        if jumped > LOST {
            assert_eq!(cluster.nodes[&second].replica.state().compacted(), jumped, "it jumps only once");
        }
    }
}

#[test]
fn the_jump_cancels_resumed_watches_but_not_new_ones() {
    let (mut cluster, member) = (restored(3), MemberId(1));
    let (resumed, new) = (1, 2);
    for (id, start) in [(resumed, 500), (new, 0)] {
        let range = KeyRange::One("a".into());
        let create =
            WatchCreate { id, range, start, puts: true, deletes: true, prev: false, progress: false };
        cluster.turn(member, vec![Input::Watch { stream: StreamId(1), request: WatchInput::Create(create) }]);
    }
    cluster.leader();
    cluster.until_done(member, || put("a", 0));
    match &cluster.nodes[&member].watched[2..] {
        [WatchOutput::Compacted { id: cancelled, compacted }, WatchOutput::Events { id, .. }] => {
            assert_eq!((*cancelled, *id), (resumed, new));
            assert!(*compacted > LOST);
        }
        other => panic!("{other:?}"),
    }
}
