//! The clock of the system that keeps running while the machine is suspended.

use std::time::Duration;

#[cfg(unix)]
pub(crate) fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    let clock = ClockId::Boottime;
    // Unlike on Linux, this clock includes suspensions on macOS.
    #[cfg(any(feature = "portable", not(target_os = "linux")))]
    let clock = ClockId::Monotonic;

    clock_gettime(clock).try_into().expect("this clock starts at zero")
}

/// The best clock of std. It may stop while the machine is suspended.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    use std::{sync::LazyLock, time::Instant};
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}
