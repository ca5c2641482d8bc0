//! Tests of the memory usage, which is not visible from outside.

use alloc::string::ToString;

use super::*;

/// Numbers in no particular order, the same in each run.
fn scattered(count: u64) -> impl Iterator<Item = i64> {
    (1..=count).map(|n| (n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1) as i64)
}

fn table(count: u64) -> (LeaseTable, Vec<LeaseId>) {
    let mut table = LeaseTable::new(Nanos(0));
    let mut ids = Vec::new();
    for (n, id) in scattered(count).map(LeaseId).enumerate() {
        // Each tenth lease is a child of the previous one.
        let parent = if n % 10 == 9 { ids[n - 1] } else { LeaseId::NONE };
        let ttl = Nanos::from_millis(1_000 + (n as u64 % 977) * 50);
        table.grant(LeaseTerms { parent, ..LeaseTerms::new(id, ttl) }, Nanos(0)).expect("the id is new");
        table.attach(Bytes::from(id.0.to_string()), LeaseId::NONE, id);
        ids.push(id);
    }
    (table, ids)
}

#[test]
fn what_many_leases_needed_is_given_back_when_few_are_left() {
    let (mut table, ids) = table(40_000);
    // Moves some of them to `ready`. The others stay in the wheel.
    table.next_due(Nanos::from_millis(20_000));
    let slab = table.slab.capacity();
    let index = table.index.capacity();
    assert!(slab >= 40_000 && index >= 40_000);
    let rows: BTreeMap<LeaseId, LeaseRow> = table.rows().into_iter().map(|row| (row.terms.id, row)).collect();
    for (n, &id) in ids.iter().enumerate() {
        if n % 50 != 8 {
            table.end(id);
        }
        if n % 1_999 == 0 {
            table.assert_invariants();
        }
    }
    table.assert_invariants();
    // One parent in fifty is left. Its child has ended too.
    assert_eq!(table.len(), 800);
    assert!(table.slab.capacity() * 8 <= slab, "{} slots of {slab} are left", table.slab.capacity());
    assert!(table.index.capacity() * 4 <= index, "{} places of {index} are left", table.index.capacity());
    for row in table.rows() {
        assert_eq!(rows.get(&row.terms.id), Some(&row), "moving a lease changed it");
        assert_eq!(table.keys(row.terms.id), [Bytes::from(row.terms.id.0.to_string())]);
    }

    // The table grows again. No slot may be used twice.
    for id in scattered(50_000).skip(40_000).map(LeaseId) {
        table.grant(LeaseTerms::new(id, Nanos::from_millis(5_000)), Nanos(0)).expect("the id is new");
    }
    table.assert_invariants();
    let mut ended = 0;
    while let Some((id, _)) = table.next_due(Nanos::from_millis(100_000)) {
        ended += table.end(id).len();
    }
    assert_eq!(ended, 10_800);
    table.assert_invariants();
    assert!(table.slab.capacity() <= 1_024);
}

#[test]
fn ids_stay_in_order_while_their_chunks_split_and_join() {
    let (mut table, ids) = table(3_000);
    for part in ids.chunks(300) {
        let sorted: Vec<LeaseId> = table.rows().iter().map(|row| row.terms.id).collect();
        for (place, id) in sorted.iter().enumerate() {
            assert_eq!(table.group(Group::All, Some(*id)).next(), sorted.get(place + 1).copied());
        }
        part.iter().for_each(|id| drop(table.end(*id)));
        table.assert_invariants();
    }
}
