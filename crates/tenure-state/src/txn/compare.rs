//! Evaluates the comparisons of a transaction, over several turns if their ranges have many keys.

use alloc::sync::Arc;
use core::cmp::Ordering;
use core::mem;

use bytes::Bytes;

use super::lease::Verdict;
use crate::State;
use crate::claim::{queue_of, resource_of};
use crate::command::{Compare, CompareResult, CompareTarget, HISTORY_FORMAT};
use crate::effort::{self, Effort};
use crate::fetch::Fetch;
use crate::ids::{LeaseId, Revision};
use crate::record::Record;
use crate::refusal::Refusal;

/// How far a list of comparisons is evaluated.
#[derive(Default)]
pub struct Comparing {
    /// The current comparison, the key to continue with, and whether its range had any key so far.
    place: usize,
    next: Option<Bytes>,
    has_keys: bool,
}

impl Comparing {
    /// Whether each comparison is true for all keys of its range at revision `at`. `None` if `effort` is spent first, or a value
    /// must be fetched. All turns together spend the same on each member.
    pub fn advance(
        &mut self,
        state: &State,
        compares: &[Compare],
        at: Revision,
        effort: &mut Effort,
        fetch: &mut Fetch,
    ) -> Result<Option<bool>, Refusal> {
        while let Some(compare) = compares.get(self.place) {
            if effort.is_spent() {
                return Ok(None);
            }
            state.mvcc.check_readable(at)?;
            if let Some((id, ms)) = state.compared_lease(compare) {
                match self.lease_holds(state, id, ms, effort) {
                    Some(true) => self.place += 1,
                    other => return Ok(other),
                }
                continue;
            }
            let from = self.next.take();
            for (key, record) in state.mvcc.keys_in(&compare.range, from.as_ref(), at) {
                if effort.is_spent() {
                    self.next = Some(key.clone());
                    return Ok(None);
                }
                let Some(holds) = record.map_or(Some(true), |record| holds_with(record, compare, fetch))
                else {
                    fetch.want(state.mvcc.upcoming(&compare.range, key, at));
                    self.next = Some(key.clone());
                    return Ok(None);
                };
                effort.spend(effort::of_key(
                    record.map_or(0, |record| compared_bytes(record, compare, state.format)),
                ));
                if !holds {
                    return Ok(Some(false));
                }
                self.has_keys |= record.is_some();
            }
            if !mem::take(&mut self.has_keys) {
                effort.spend(1);
                if !holds_for(None, compare) {
                    return Ok(Some(false));
                }
            }
            self.place += 1;
        }
        Ok(Some(true))
    }

    /// Whether a lease is active, and has more than `ms` left. `None` if `effort` is spent first.
    fn lease_holds(&mut self, state: &State, id: LeaseId, ms: i64, effort: &mut Effort) -> Option<bool> {
        let claim = match state.has_time_left(id, ms) {
            Verdict::IfFirst(claim) => claim,
            Verdict::Known(holds) => {
                effort.spend(1);
                return Some(holds);
            }
        };
        let resource = resource_of(&claim.key, id).expect("it is a claim");
        let queue = queue_of(&resource);
        let from = self.next.take();
        for (key, record) in state.mvcc.keys_in(&queue, from.as_ref(), state.revision()) {
            if effort.is_spent() {
                self.next = Some(key.clone());
                return None;
            }
            effort.spend(1);
            let older = record.filter(|record| (record.create, &record.key) < (claim.create, &claim.key));
            if older.is_some_and(|older| state.blocks(&resource, older)) {
                return Some(false);
            }
        }
        Some(true)
    }
}

impl State {
    /// Evaluates comparisons at once, on the current keys. `fetch` must have their values.
    pub(crate) fn holds(&self, compares: &[Compare], fetch: &mut Fetch) -> bool {
        let result =
            Comparing::default().advance(self, compares, self.revision(), &mut { Effort::UNLIMITED }, fetch);
        assert!(!fetch.is_waiting(), "the caller has fetched the values");
        result == Ok(Some(true))
    }
}

/// An evicted value is read as a whole. It counts like that on all members, whether they have evicted it or not.
fn compared_bytes(record: &Record, compare: &Compare, format: u32) -> usize {
    let CompareTarget::Value(wanted) = &compare.target else { return 0 };
    let needs_order = matches!(compare.result, CompareResult::Greater | CompareResult::Less);
    if needs_order && format >= HISTORY_FORMAT {
        record.value.len()
    } else {
        wanted.len().min(record.value.len())
    }
}

/// `None` if the value must be fetched first.
fn holds_with(record: &Arc<Record>, compare: &Compare, fetch: &Fetch) -> Option<bool> {
    let CompareTarget::Value(wanted) = &compare.target else { return Some(holds_for(Some(record), compare)) };
    if wanted.len() != record.value.len()
        && matches!(compare.result, CompareResult::Equal | CompareResult::NotEqual)
    {
        return Some(compare.result == CompareResult::NotEqual);
    }
    fetch.get(record).map(|record| holds_for(Some(&record), compare))
}

/// Whether a comparison is true for a current key. `None`: no key of the range exists.
fn holds_for(record: Option<&Record>, compare: &Compare) -> bool {
    // A missing key has no value, so no comparison with its value is true. Its numbers are 0.
    ordering(&compare.target, record).is_some_and(|order| is_wanted(compare.result, order))
}

/// Compares the record with the target.
fn ordering(target: &CompareTarget, record: Option<&Record>) -> Option<Ordering> {
    let number = |of: fn(&Record) -> i64, wanted: &i64| Some(record.map_or(0, of).cmp(wanted));
    match target {
        CompareTarget::Version(wanted) => number(|record| record.version, wanted),
        CompareTarget::Create(wanted) => number(|record| record.create.0, wanted),
        CompareTarget::Mod(wanted) => number(|record| record.at.main.0, wanted),
        CompareTarget::Lease(wanted) => number(|record| record.lease.0, wanted),
        CompareTarget::Value(wanted) => record.map(|record| record.value.inline().cmp(wanted)),
    }
}

fn is_wanted(result: CompareResult, order: Ordering) -> bool {
    match result {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
    }
}
