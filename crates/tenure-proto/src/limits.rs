//! Limits of the `tenure.v1` API. The server enforces them, and clients can check them before they send a request.

use core::time::Duration;

/// The shortest TTL of a lease, in milliseconds. A child lease may also have no TTL, and then ends with its parent.
pub const TTL_MS_MIN: u64 = 100;

/// [`TTL_MS_MIN`] as a duration.
pub const TTL_MIN: Duration = Duration::from_millis(TTL_MS_MIN);

/// The maximum length in bytes of a text in a request, such as the holder of a lease or the reason for revoking it.
pub const TEXT_BYTES_MAX: usize = 256;

/// How long `Events.List` can wait for the rest of a growing group, in addition to `wait_ms`.
pub const EVENT_GROUP_WAIT_MAX: Duration = Duration::from_secs(3);

/// How often a watch stream gets a heartbeat, if its client has asked for them.
pub const HEARTBEAT_INTERVAL_MS: u64 = 2000;
