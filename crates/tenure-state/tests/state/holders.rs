//! Leases that only their holder renews, releases, and broken claims.

use tenure_state::applied::{EndCause, Renewed, Reply};
use tenure_state::command::{Access, Break, Broken, LeaseDetails, LeaseTerms, NewLease, Renewal, Write};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use crate::store::{Store, below, claiming, holder_only, ids, lease, plain, release};

fn set_ttl(leases: &[i64], secs: u64) -> Write {
    Write::renew(Renewal { ids: ids(leases), ttl: Some(Nanos::from_secs(secs)), at_least: Nanos::ZERO })
}

fn break_claim(token: i64) -> Write {
    Write::Break(Break {
        resource: "r".into(),
        lease: LeaseId(1),
        token: Revision(token),
        reason: "stuck".into(),
        reason_lease: LeaseId::NONE,
    })
}

#[test]
fn only_the_renewal_id_renews_a_holder_only_lease_or_changes_its_ttl() {
    let mut store = Store::new();
    store.grant(holder_only(1));
    store.grant(plain(2));
    store.now_ms = 1000;
    assert_eq!(store.step(&[1]), [Renewed { id: LeaseId(1), remaining: None, is_whole: false }]);
    assert_eq!(store.refused(set_ttl(&[2, 1], 9)), Refusal::PermissionDenied);
    assert_eq!(store.state.may_renew(None, &ids(&[1])), Err(Refusal::PermissionDenied));
    assert!(store.try_grant(holder_only(1)).is_ok_and(|granted| granted.existed));
    assert_eq!(store.try_grant(plain(1)), Err(Refusal::LeaseDiffers));
    assert_eq!([store.times(1), store.times(2)], [Some((2000, 2000)); 2]);

    assert_eq!(
        store.step(&[-1]),
        [Renewed { id: LeaseId(-1), remaining: Some(Nanos::from_secs(2)), is_whole: true }]
    );
    store.done(set_ttl(&[-1], 9));
    assert_eq!(store.times(1), Some((9000, 10_000)));
}

#[test]
fn neither_a_parent_nor_a_child_renews_a_holder_only_lease() {
    let mut store = Store::new();
    let untimed = NewLease::new(LeaseTerms::new(LeaseId(4), Nanos::ZERO));
    for lease in [plain(1), below(1, holder_only(2)), below(2, plain(3)), below(2, untimed)] {
        store.grant(lease);
    }
    store.now_ms = 1000;
    store.step(&[1, 2, 3, 4]);
    assert_eq!(
        [1, 2, 3].map(|id| store.times(id)),
        [3000, 2000, 2000].map(|deadline| Some((2000, deadline)))
    );
    store.now_ms = 1500;
    assert!(store.step(&[-2, 1, 3]).iter().all(|renewed| renewed.is_whole));
    assert_eq!([1, 2, 3].map(|id| store.times(id)), [Some((2000, 3500)); 3]);
}

#[test]
fn a_renewal_id_means_one_lease_and_serves_only_for_renewals() {
    let mut store = Store::new();
    store.grant(holder_only(1));
    let renewed_as = |id| lease(2, LeaseDetails { renewal_id: LeaseId(id), ..LeaseDetails::default() });
    for taken in [plain(-1), renewed_as(-1), renewed_as(1), renewed_as(2)] {
        assert_eq!(store.try_grant(taken), Err(Refusal::LeaseExists));
    }
    assert_eq!(store.refused(Write::Revoke { id: LeaseId(-1) }), Refusal::LeaseNotFound);
    store.done(Write::Revoke { id: LeaseId(1) });
    store.grant(renewed_as(-1));
}

#[test]
fn a_release_without_the_renewal_id_is_a_revocation() {
    let (released, revoked) =
        (EndCause::Released { reason: "done".into() }, EndCause::Revoked { reason: "done".into() });
    for (write, expected) in [
        (release(&[3], &[]), vec![released.clone()]),
        (release(&[1, 9], &[-1]), vec![released, EndCause::ParentRevoked]),
        (release(&[1], &[-3, 1]), vec![revoked.clone(), EndCause::ParentRevoked]),
        (Write::RevokeAll { ids: ids(&[3]), reason: "done".into() }, vec![revoked]),
    ] {
        let mut store = Store::new();
        for lease in [holder_only(1), below(1, plain(2)), plain(3)] {
            store.grant(lease);
        }
        assert_eq!(store.causes(write), expected);
    }
}

#[test]
fn a_break_deletes_only_the_claim_with_its_token_and_the_lease_keeps_the_reason() {
    let mut store = Store::with_ann(&[("r/", Access::Read)]);
    store.grant(claiming(1, "r"));
    store.user = Some("ann");
    assert_eq!(store.refused(break_claim(2)), Refusal::PermissionDenied);
    (store.user, store.now_ms) = (Some("root"), 700);
    for (token, is_broken, revision) in [(1, false, 2), (2, true, 3), (2, false, 3)] {
        assert_eq!(store.done(break_claim(token)), Reply::Break { is_broken, revision: Revision(revision) });
    }
    assert!(!store.step(&[1])[0].is_whole);
    let ended = store.apply(release(&[1], &[])).ended.remove(0);
    let (reason, by, at) = ("stuck".into(), "root".into(), Nanos::from_millis(700));
    let broken = Broken { resource: "r".into(), token: Revision(2), reason, by, at };
    assert_eq!(
        store.state.with_seen_keys(Some("ann"), &ended).terms.details().broken.as_deref(),
        Some(&broken)
    );
    assert_eq!(Store::with_ann(&[]).state.with_seen_keys(Some("ann"), &ended).terms.details().broken, None);
}

#[test]
fn the_retry_of_a_grant_finds_its_lease_after_a_break() {
    let mut store = Store::new();
    store.grant(claiming(1, "r"));
    store.done(break_claim(2));
    assert!(store.try_grant(claiming(1, "r")).is_ok_and(|granted| granted.existed));
    assert_eq!(store.state.lease_key_count(LeaseId(1)), 0);
}
