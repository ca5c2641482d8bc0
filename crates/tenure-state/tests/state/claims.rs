//! Which keys keep a lease from holding its resource.

use tenure_state::applied::Reply;
use tenure_state::command::{CLAIMS_FORMAT, ENQUEUE_FORMAT, LeaseDetails, LeaseTerms, NewLease, Write};
use tenure_state::ids::{LeaseId, Nanos};

use crate::store::{Store, put};

fn lease(id: i64, resource: &'static str) -> NewLease {
    let details = LeaseDetails { resource: resource.into(), ..LeaseDetails::default() };
    NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(60)).with(details))
}

#[test]
fn only_claims_hold_a_resource_once_all_members_know_that() {
    for format in [ENQUEUE_FORMAT, CLAIMS_FORMAT] {
        for (key, of_lease, is_claim) in [
            ("a/17", 0, false),
            ("a/17", 42, false),
            ("a/b/2a", 42, false),
            ("a/2a", 42, true),
            ("a/42", 42, true),
            ("a/read/1766505600000000000", 42, true),
        ] {
            let is_held = is_claim || format < CLAIMS_FORMAT;
            let mut store = Store::of_format(format);
            store.grant(lease(42, ""));
            store.done(Write::Put(put(key, of_lease).validate().unwrap()));
            let if_free = NewLease { only_if_free: true, ..lease(1, "a") };
            let Reply::GrantAll { results, .. } =
                store.done(Write::GrantAll(vec![if_free.validate().unwrap()]))
            else {
                panic!("the reply is of another kind")
            };
            assert_eq!(results[0].is_err(), is_held, "{key} in format {format}");
        }
    }
}
