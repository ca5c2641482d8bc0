//! Invalid entries in the logs of older versions: those that stopped a member are refused, and the others keep their result.

use tenure_state::State;
use tenure_state::applied::{Applied, Progress, Reply};
use tenure_state::command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, Entry, Op, Put, PutLease, Txn,
};
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

fn put(key: &'static str) -> Op {
    Op::Put(Put {
        key: key.into(),
        value: Some("v".into()),
        lease: PutLease::Set(LeaseId::NONE),
        prev: false,
    })
}

/// Compares the empty key, which has never been created.
fn if_created(revision: i64, success: Vec<Op>, failure: Vec<Op>) -> Txn {
    let range = KeyRange::One("".into());
    let compare = Compare { range, result: CompareResult::Equal, target: CompareTarget::Create(revision) };
    Txn { compare: vec![compare], success, failure }
}

/// Applies the first entry of a state.
fn apply(command: Command, quota_bytes: u64) -> Applied {
    assert!(matches!(command, Command::Invalid(_)), "{command:?}");
    let mut state = State::new();
    let Progress::Done(applied) = state.apply(&Entry { quota_bytes, ..Entry::new(1, 1, command) }) else {
        panic!("it is short")
    };
    assert_eq!(state.applied(), 1);
    state.assert_invariants();
    applied
}

#[test]
fn what_could_not_be_applied_is_refused_and_changes_nothing() {
    let proclaim = if_created(0, vec![put("")], vec![]);
    for command in [
        Command::Invalid(None),
        proclaim.clone().into_command(),
        if_created(1, vec![], vec![put("k"), Op::Txn(Box::new(proclaim))]).into_command(),
        Txn { success: vec![put("k"), put("k")], ..Txn::default() }.into_command(),
    ] {
        let applied = apply(command, 0);
        assert_eq!(applied.reply, Err(Refusal::Invalid));
        assert!(applied.changes.is_empty() && applied.events.is_empty());
    }
}

#[test]
fn what_could_be_applied_keeps_its_result() {
    let delete = Op::DeleteRange(DeleteRange { range: KeyRange::One("".into()), prev: false });
    for (txn, succeeded, change_count) in [
        (if_created(0, vec![delete], vec![]), true, 0),
        (if_created(1, vec![put("")], vec![]), false, 0),
        (if_created(1, vec![put("")], vec![put("k")]), false, 1),
        (if_created(0, vec![put("k")], vec![put("")]), true, 1),
    ] {
        let applied = apply(txn.into_command(), 0);
        let Ok(Reply::Txn(reply)) = applied.reply else { panic!("{:?}", applied.reply) };
        assert_eq!((reply.succeeded, applied.changes.len()), (succeeded, change_count));
    }
    // The put that is not executed counts for the quota too.
    let applied = apply(if_created(1, vec![put("")], vec![]).into_command(), 1);
    assert_eq!(applied.reply, Err(Refusal::NoSpace));
}
