//! What std does not offer: a clock that keeps running while the machine is suspended, and the user of this process.

use std::time::Duration;

/// Reads the clock through libc, as std does. So tools that replace the time there, such as libfaketime, replace both clocks.
#[cfg(unix)]
#[expect(unsafe_code, reason = "std does not offer this clock")]
pub(crate) fn uptime() -> Duration {
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    let clock = libc::CLOCK_BOOTTIME;
    // Unlike on Linux, this clock includes suspensions on macOS.
    #[cfg(any(feature = "portable", not(target_os = "linux")))]
    let clock = libc::CLOCK_MONOTONIC;
    let mut time = std::mem::MaybeUninit::uninit();
    // SAFETY: The pointer is valid for writes, and a successful call initializes the value.
    let time = unsafe {
        assert_eq!(libc::clock_gettime(clock, time.as_mut_ptr()), 0, "the system has this clock");
        time.assume_init()
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The best clock of std. It may stop while the machine is suspended.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    use std::{sync::LazyLock, time::Instant};
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

#[cfg(unix)]
#[expect(unsafe_code, reason = "std does not offer the user's ID")]
pub(crate) fn user_id() -> u32 {
    // SAFETY: It has no arguments, and cannot fail.
    unsafe { libc::geteuid() }
}
