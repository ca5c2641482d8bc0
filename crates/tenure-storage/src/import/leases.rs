//! Arranges the leases of an export in trees, and puts their times on a new lease clock.

use std::collections::{BTreeMap, BTreeSet};

use tenure_state::applied::LeaseRow;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::DEPTH_MAX;

use super::{Gaps, ImportError, Numbered};
use crate::export_format::Lease;

/// `clock` is the time of the export, and at least the age of each lease. A missing lease counts as ended, with all leases below it.
pub(super) fn rows(
    leases: BTreeMap<LeaseId, Numbered<Lease>>,
    clock: Nanos,
    gaps: &mut Gaps,
) -> Result<BTreeMap<LeaseId, LeaseRow>, ImportError> {
    check_renewal_ids(&leases)?;
    let mut by_parent: BTreeMap<LeaseId, Vec<Numbered<Lease>>> = BTreeMap::new();
    for (line, lease) in leases.into_values() {
        by_parent.entry(lease.terms.parent).or_default().push((line, lease));
    }
    let mut rows = BTreeMap::new();
    let mut parents = vec![(LeaseId::NONE, 0, Nanos::MAX)];
    while let Some((parent, depth, end_above)) = parents.pop() {
        for (line, lease) in by_parent.remove(&parent).unwrap_or_default() {
            if depth > DEPTH_MAX {
                let cause = format!("more than {DEPTH_MAX} leases are above this lease");
                return Err(ImportError::Invalid { line, cause });
            }
            let row = row(lease, clock, depth, end_above);
            parents.push((row.terms.id, depth + 1, row.deadline.min(end_above)));
            rows.insert(row.terms.id, row);
        }
    }
    leave_out(by_parent.into_values().flatten().collect(), gaps)?;
    Ok(rows)
}

fn check_renewal_ids(leases: &BTreeMap<LeaseId, Numbered<Lease>>) -> Result<(), ImportError> {
    let mut seen = BTreeSet::new();
    for (line, lease) in leases.values() {
        let id = lease.terms.details().renewal_id;
        if !id.is_none() && (leases.contains_key(&id) || !seen.insert(id)) {
            return Err(ImportError::Invalid {
                line: *line,
                cause: format!("renewal_id {id} is already in use"),
            });
        }
    }
    Ok(())
}

/// Builds the row of a lease. As in a grant, the leases above it and its lifetime limit its times.
fn row(lease: Lease, clock: Nanos, depth: u32, end_above: Nanos) -> LeaseRow {
    let Lease { terms, age, base, deadline } = lease;
    let granted_at = clock - age;
    let cap = end_above.min(terms.lifetime_end(granted_at));
    let on_clock = |time| if terms.is_untimed() { Nanos::MAX } else { cap.min(granted_at + time) };
    LeaseRow { base: on_clock(base), deadline: on_clock(deadline), granted_at, depth, terms }
}

/// Reports the leases that are below no root. Those whose own parent is missing come first, because they are the cause.
fn leave_out(mut orphans: Vec<Numbered<Lease>>, gaps: &mut Gaps) -> Result<(), ImportError> {
    let ids: BTreeSet<LeaseId> = orphans.iter().map(|(_, lease)| lease.terms.id).collect();
    orphans.sort_by_cached_key(|(line, lease)| (ids.contains(&lease.terms.parent), *line));
    for (line, Lease { terms, .. }) in orphans {
        let cause = if ids.contains(&terms.parent) {
            format!("the parents of lease {} lead to no root", terms.id)
        } else {
            format!("parent {} of lease {} is missing", terms.parent, terms.id)
        };
        gaps.add(line, cause, "the lease is left out")?;
    }
    Ok(())
}
