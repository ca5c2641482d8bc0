//! Deduplicates retried writes. A client can give a write an ID, and the state keeps a *receipt* for each of the latest IDs. A write whose
//! receipt exists does nothing, so clients can repeat it.
//!
//! An ID says how many receipts there were before its first attempt. If all later ones are still kept, a missing receipt proves that the
//! write is new. Otherwise, the write is refused. So no duplicate is applied, however late it arrives.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::applied::Receipt;
use crate::fingerprint::{Mix, Sum};
use crate::ids::{WriteDigest, WriteId};
use crate::refusal::Refusal;

/// How many receipts are kept. They take about 6 MiB, and cover a failover of 5 s at 26,000 writes with IDs a second.
pub const RECEIPTS_MAX: u64 = 1 << 17;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    /// The number of the oldest one that is kept.
    first: u64,
    in_order: VecDeque<WriteDigest>,
    digests: BTreeSet<WriteDigest>,
    fingerprint: Sum,
}

impl Receipts {
    /// The rows may have any order.
    pub(crate) fn load(mut rows: Vec<Receipt>) -> Result<Receipts, &'static str> {
        rows.sort_unstable_by_key(|row| row.number);
        let count = rows.last().map_or(0, |row| row.number + 1);
        let mut receipts = Receipts { first: count.saturating_sub(RECEIPTS_MAX), ..Receipts::default() };
        for row in rows {
            if receipts.digests.contains(&row.digest) || receipts.issue(row.digest) != row {
                return Err("a receipt is missing, or exists twice");
            }
        }
        Ok(receipts)
    }

    /// How many were ever issued.
    pub(crate) fn count(&self) -> u64 {
        self.first + self.in_order.len() as u64
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Receipt> {
        (self.first..).zip(&self.in_order).map(|(number, &digest)| Receipt { number, digest })
    }

    pub(crate) fn check_new(&self, id: WriteId) -> Result<(), Refusal> {
        if self.digests.contains(&id.digest) {
            return Err(Refusal::Repeated);
        }
        // A greater count is from data that has been replaced.
        let is_covered = (self.first..=self.count()).contains(&id.receipt_count);
        if is_covered { Ok(()) } else { Err(Refusal::WriteIdOutdated) }
    }

    pub(crate) fn issue(&mut self, digest: WriteDigest) -> Receipt {
        if self.in_order.len() as u64 == RECEIPTS_MAX
            && let Some(oldest) = self.in_order.pop_front()
        {
            self.digests.remove(&oldest);
            self.fingerprint.remove(hash(Receipt { number: self.first, digest: oldest }));
            self.first += 1;
        }
        let receipt = Receipt { number: self.count(), digest };
        self.in_order.push_back(digest);
        self.digests.insert(digest);
        self.fingerprint.add(hash(receipt));
        receipt
    }

    /// Passes nothing if there are none, so that the hash is the same as in versions that know no receipts.
    pub(crate) fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        if self.count() > 0 {
            feed(&self.fingerprint.0.to_le_bytes());
        }
    }
}

fn hash(receipt: Receipt) -> u64 {
    let mut mix = Mix::new();
    mix.word(receipt.number);
    mix.bytes(&receipt.digest.0);
    mix.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(receipt_count: u64, name: u64) -> WriteId {
        WriteId { receipt_count, digest: WriteDigest(u128::from(name).to_be_bytes()) }
    }

    #[test]
    fn a_duplicate_is_refused_even_after_its_receipt_is_gone() {
        let mut issued = Receipts::default();
        let rows: Vec<_> = (0..=RECEIPTS_MAX).map(|name| issued.issue(id(0, name).digest)).collect();
        let loaded = Receipts::load(rows[1..].iter().rev().copied().collect()).unwrap();
        assert_eq!(loaded.fingerprint, issued.fingerprint);
        for receipts in [issued, loaded] {
            assert_eq!(receipts.check_new(id(0, 0)), Err(Refusal::WriteIdOutdated));
            assert_eq!(receipts.check_new(id(0, 1)), Err(Refusal::Repeated));
            assert_eq!(receipts.check_new(id(1, u64::MAX)), Ok(()));
            assert_eq!(receipts.check_new(id(RECEIPTS_MAX + 1, u64::MAX)), Ok(()));
            assert_eq!(receipts.check_new(id(RECEIPTS_MAX + 2, u64::MAX)), Err(Refusal::WriteIdOutdated));
        }
    }

    #[test]
    fn rows_with_a_gap_or_a_duplicate_are_damage() {
        for rows in [[(0, 1), (2, 2)], [(1, 1), (2, 2)], [(0, 1), (1, 1)]] {
            let rows = rows.map(|(number, name)| Receipt { number, digest: id(0, name).digest });
            assert!(Receipts::load(rows.into()).is_err(), "{rows:?}");
        }
    }
}
