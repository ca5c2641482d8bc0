//! Reads the metadata in which a client says how long the renewals of a stream may wait. etcd's messages have no field for that.

use std::mem;

use tenure_state::ids::Nanos;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Its value is `ALL` or `FIRST,LATER`. A retry opens a stream and must not wait, but the later renewals on that stream may.
const HEADER: &str = "tenure-max-delay-ms";

#[derive(Debug)]
pub(crate) struct StreamDelays {
    next: Nanos,
    later: Nanos,
}

impl StreamDelays {
    /// `None` if the client does not say.
    pub(crate) fn of(metadata: &MetadataMap) -> Result<Option<StreamDelays>, Status> {
        let Some(value) = metadata.get(HEADER) else { return Ok(None) };
        let delays = value.to_str().ok().and_then(StreamDelays::parse).ok_or_else(|| {
            Status::invalid_argument(format!(
                "tenure: {HEADER} must be one or two numbers of milliseconds, such as 200 or 0,200"
            ))
        })?;
        Ok(Some(delays))
    }

    fn parse(text: &str) -> Option<StreamDelays> {
        let delay = |ms: &str| ms.trim().parse::<u32>().ok().map(|ms| Nanos::from_millis(ms.into()));
        let (first, later) = text.split_once(',').unwrap_or((text, text));
        Some(StreamDelays { next: delay(first)?, later: delay(later)? })
    }

    /// The delay of the stream's next batch of requests.
    pub(super) fn advance(&mut self) -> Nanos {
        mem::replace(&mut self.next, self.later)
    }
}
