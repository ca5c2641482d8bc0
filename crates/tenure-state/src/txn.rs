//! Transactions: comparisons, then one of two branches, all at one revision.
//!
//! All comparisons, also those of nested transactions, see the state before the first write. [`plan`] evaluates them, and finds every reason
//! to refuse the transaction. Then [`execute`] carries out the chosen operations.

mod compare;
mod execute;
mod lease;
mod plan;

use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::compare::Comparing;
pub(crate) use self::execute::Executing;
pub use self::execute::READ_RECORDS_MAX;
pub use self::lease::lease_of_key;
pub use self::plan::{KEYS_READ_MAX, check_revision};
use crate::State;
use crate::command::{CompareTarget, Op, Txn, Write};
use crate::fetch::Fetch;
use crate::record::Record;
use crate::refusal::Refusal;

impl Txn {
    /// Whether neither branch can write. As in etcd, a nested transaction counts as a write.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| matches!(op, Op::Range(_)))
    }

    pub fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.success } else { &self.failure }
    }
}

impl State {
    /// What a [`Command::Invalid`](crate::command::Command::Invalid) does. Older versions logged transactions with empty keys, and applied
    /// them unless they had to put such a key. Those keep their result, because an older member may apply them too.
    ///
    /// `None` if values must be fetched first.
    pub(crate) fn salvage(&self, txn: Option<&Txn>, fetch: &mut Fetch) -> Result<Option<Write>, Refusal> {
        let txn = txn.ok_or(Refusal::Invalid)?;
        let compared = self.compared_values(txn);
        if compared.iter().any(|record| fetch.get(record).is_none()) {
            fetch.want_all(compared);
            return Ok(None);
        }
        let harmless = if self.puts_empty_key(txn, fetch) { None } else { txn.despite_empty_keys() };
        harmless.map(|txn| Some(Write::Txn(txn))).ok_or(Refusal::Invalid)
    }

    fn compared_values(&self, txn: &Txn) -> Vec<&Arc<Record>> {
        let of_values =
            txn.compare.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_)));
        let keys = of_values.flat_map(|compare| self.mvcc.keys_in(&compare.range, None, self.revision()));
        let mut records: Vec<_> = keys.filter_map(|(_, record)| record).collect();
        for op in txn.success.iter().chain(&txn.failure) {
            if let Op::Txn(nested) = op {
                records.extend(self.compared_values(nested));
            }
        }
        records
    }

    fn puts_empty_key(&self, txn: &Txn, fetch: &mut Fetch) -> bool {
        txn.branch(self.holds(&txn.compare, fetch)).iter().any(|op| match op {
            Op::Put(put) => put.key.is_empty(),
            Op::Txn(nested) => self.puts_empty_key(nested, fetch),
            Op::Range(_) | Op::DeleteRange(_) => false,
        })
    }
}
