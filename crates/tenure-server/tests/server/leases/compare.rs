//! Transactions of etcd's API that depend on the time that a lease has left.

use tenure_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use tenure_proto::etcdserverpb::{Compare, TxnRequest};
use tenure_proto::leases::{self as pb, State};

use super::api::{Watch, grant, grant_one, minute, queuing};
use crate::served::{Served, nest, op_put, op_range, then};

fn more_than(id: &str, ms: i64) -> Compare {
    Compare {
        key: format!("\0lease/{id}").into(),
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        target_union: Some(TargetUnion::Version(ms)),
        ..Compare::default()
    }
}

async fn holds(served: &Served, compare: Compare) -> bool {
    let txn = TxnRequest { compare: vec![compare], ..then(vec![op_range("k")]) };
    served.kv().txn(txn).await.expect("an answer").into_inner().succeeded
}

#[tokio::test]
async fn only_an_active_lease_with_enough_time_passes() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    let late = pb::NewLease { ttl_ms: 100, grace_ms: 600_000, ..minute(3) };
    grant(
        &served,
        vec![pb::NewLease { ttl_ms: 600_000, ..minute(0x2a) }, queuing(1, "l"), queuing(2, "l"), late],
    )
    .await;
    watch.until(3, State::Late).await;
    for (id, ms, expected) in [
        ("2a", 0, true),
        ("000000000000002A", 300_000, true),
        ("2a", 600_000, false),
        ("2a", i64::MAX, false),
        ("1", 0, true),
        ("2", 0, false),
        ("3", 0, false),
        ("9", 0, false),
        ("", 0, false),
        ("+2a", 0, false),
        ("1000000000000002a", 0, false),
    ] {
        assert_eq!(holds(&served, more_than(id, ms)).await, expected, "{id} {ms}");
    }
    let equal = Compare { result: CompareResult::Equal.into(), ..more_than("2a", 0) };
    assert!(holds(&served, equal).await, "for other comparisons, the key does not exist");
    assert!(!holds(&served, Compare { range_end: "\0".into(), ..more_than("2a", 1) }).await);
}

#[tokio::test]
async fn a_nested_comparison_guards_its_write() {
    let served = Served::start().await;
    grant_one(&served, minute(1)).await;
    let guarded = |id| nest(TxnRequest { compare: vec![more_than(id, 0)], ..then(vec![op_put(id, "v")]) });
    served.kv().txn(then(vec![guarded("1"), guarded("2")])).await.expect("an answer");
    assert_eq!(served.keys().await, ["1"]);
}
