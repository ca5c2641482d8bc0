//! Transactions: comparisons, then one of two branches, all at one revision.
//!
//! All comparisons, also those of nested transactions, see the state before the first write. [`plan`] evaluates them, and finds every reason
//! to refuse the transaction. Then [`execute`] carries out the chosen operations.

mod compare;
mod execute;
mod lease;
mod plan;

pub use self::compare::Comparing;
pub(crate) use self::execute::Executing;
pub use self::execute::READ_RECORDS_MAX;
pub use self::lease::lease_of_key;
pub use self::plan::{KEYS_READ_MAX, check_revision};
use crate::State;
use crate::command::{Op, Txn, Write};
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
    pub(crate) fn salvage(&self, txn: Option<&Txn>) -> Result<Write, Refusal> {
        let harmless = txn.filter(|txn| !self.puts_empty_key(txn));
        harmless.and_then(Txn::despite_empty_keys).map(Write::Txn).ok_or(Refusal::Invalid)
    }

    fn puts_empty_key(&self, txn: &Txn) -> bool {
        txn.branch(self.holds(&txn.compare)).iter().any(|op| match op {
            Op::Put(put) => put.key.is_empty(),
            Op::Txn(nested) => self.puts_empty_key(nested),
            Op::Range(_) | Op::DeleteRange(_) => false,
        })
    }
}
