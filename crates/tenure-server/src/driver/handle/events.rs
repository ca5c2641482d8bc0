//! The methods of [`Handle`] that read what has happened: the timeline, and the last change of a key.

use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::effect::Answer;
use tenure_replica::input::{Consistency, Read};
use tenure_replica::timeline::{Filter, LastChange, Scan, Slice};

use super::{Handle, only};
use crate::driver::to_loop::Answered;

impl Handle {
    /// The first slice of a scan.
    pub(crate) async fn timeline(
        &self,
        scan: Scan,
        filter: &Arc<Filter>,
        consistency: Consistency,
    ) -> Answered<Box<Slice>> {
        let read = Read::Timeline { scan, filter: Arc::clone(filter) };
        self.read(read, consistency, only!(Answer::Timeline(slice) => slice)).await
    }

    pub(crate) async fn last_change(&self, key: Bytes) -> Answered<Box<LastChange>> {
        let response = only!(Answer::LastChange(change) => change);
        self.read(Read::LastChange { key }, Consistency::Linearizable, response).await
    }
}
