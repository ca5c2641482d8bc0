//! Writes with an ID are applied once, whichever members get their attempts.

use tenure_replica::effect::{Answer, Failure};
use tenure_replica::formats;
use tenure_replica::input::Input;
use tenure_state::applied::Reply;
use tenure_state::command::{STRICT_FORMAT, Write};
use tenure_state::ids::{MemberId, WriteDigest, WriteId};
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, LINEARIZABLE, ms, put};

fn attempt(cluster: &mut Cluster, via: MemberId, write: Write) -> Result<Reply, Failure> {
    let id = WriteId { receipt_count: 0, digest: WriteDigest([1; 16]) };
    let ticket = cluster.ask(via, |ticket| Input::WriteOnce { ticket, id, write: Box::new(write) });
    match cluster.answer(via, ticket)? {
        Answer::Applied(reply) => Ok(reply),
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_member_answers_a_repeat_with_the_first_reply() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let first = attempt(&mut cluster, leader, put("k", 0)).unwrap();
    cluster.kill(leader);
    let next = cluster.leader();
    cluster.put(next, "other", 0).unwrap();
    for id in cluster.others(leader) {
        assert_eq!(attempt(&mut cluster, id, put("k", 0)).as_ref(), Ok(&first));
        assert_eq!(cluster.nodes[&id].replica.state().key(b"k").unwrap().version, 1);
    }
}

#[test]
fn a_late_duplicate_of_a_refused_write_is_refused_too() {
    let mut cluster = Cluster::of(3);
    let via = cluster.follower();
    assert_eq!(attempt(&mut cluster, via, put("k", 7)), Err(Refusal::LeaseNotFound.into()));
    cluster.grant(via, 7, ms(60_000));
    assert_eq!(attempt(&mut cluster, via, put("k", 7)), Err(Refusal::LeaseNotFound.into()));
    assert_eq!(cluster.keys(via, LINEARIZABLE), Ok(Vec::new()));
}

#[test]
fn a_write_with_an_id_is_refused_while_a_member_is_older() {
    let mut cluster = Cluster::with(3, |config| {
        config.entry_format = if config.member == MemberId(3) { STRICT_FORMAT } else { formats::NEWEST };
    });
    cluster.leader();
    assert_eq!(attempt(&mut cluster, MemberId(1), put("k", 0)), Err(Refusal::WriteIdOutdated.into()));
    assert_eq!(cluster.keys(MemberId(1), LINEARIZABLE), Ok(Vec::new()));
}
