//! Replaces three functions of libc in programs that link this crate. So all code, also std and tokio, follows the simulation unchanged:
//!
//! - `clock_gettime` returns the simulated time.
//! - `getrandom` returns bytes from the seed. They decide IDs, jitter, the order of hash maps and the choices of `select!`.
//! - `epoll_wait` never sleeps. It reports for how long a runtime would have slept.
//!
//! Until [`take_over`] is called, they ask the kernel.

#![expect(unsafe_code, reason = "it defines functions of libc")]

use std::cell::{Cell, RefCell};
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{ptr, slice};

use libc::{c_int, c_uint, c_void};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// 2030-01-01T00:00:00Z.
const FIRST_DATE: Duration = Duration::from_secs(1_893_456_000);
const FIRST_UPTIME: Duration = Duration::from_secs(86_400);
/// Each round of a runtime takes this long. So the time also passes for code that never sleeps.
pub(crate) const ROUND_TIME: Duration = Duration::from_micros(5);

/// Set once the simulation has begun.
static RANDOM: OnceLock<Mutex<StdRng>> = OnceLock::new();
static ELAPSED_NS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
    static BOOT_CLOCK_DIVISOR: Cell<u32> = const { Cell::new(1) };
    static IDLE: Cell<Option<Idle>> = const { Cell::new(None) };
    static IDLE_WAKER: RefCell<Option<Waker>> = const { RefCell::new(None) };
}

/// What a runtime waits for when it has nothing to do.
#[derive(Clone, Copy)]
pub(crate) struct Idle {
    /// It becomes readable when a socket is ready.
    pub(crate) epoll: RawFd,
    /// The time of its next timer.
    pub(crate) until: Duration,
}

/// Begins the only simulation of this process. The thread must be new, because std and `rand` keep a generator for each thread.
pub(crate) fn take_over(seed: u64) {
    assert!(RANDOM.set(Mutex::new(StdRng::seed_from_u64(seed))).is_ok(), "a process runs one simulation");
    IS_SIMULATED.set(true);
    let date = std::time::UNIX_EPOCH.elapsed().ok();
    assert_eq!(date, Some(FIRST_DATE), "the linker has not replaced clock_gettime");
}

pub(crate) fn is_simulated() -> bool {
    IS_SIMULATED.get()
}

/// The time since the simulation began.
pub(crate) fn now() -> Duration {
    Duration::from_nanos(ELAPSED_NS.load(Ordering::Relaxed))
}

pub(crate) fn advance(by: Duration) {
    ELAPSED_NS.fetch_add(by.as_nanos() as u64, Ordering::Relaxed);
}

/// Slows down the clock with which clients compute their deadlines. Call it before they start.
pub(crate) fn slow_down_boot_clock(divisor: u32) {
    BOOT_CLOCK_DIVISOR.set(divisor);
}

/// Ready when the current runtime has nothing more to do.
pub(crate) fn poll_idle(cx: &mut Context<'_>) -> Poll<Idle> {
    let Some(idle) = IDLE.take() else {
        IDLE_WAKER.set(Some(cx.waker().clone()));
        return Poll::Pending;
    };
    Poll::Ready(idle)
}

/// Whether each descriptor is readable now. Negative ones are not.
pub(crate) fn readable(descriptors: impl Iterator<Item = RawFd>) -> impl Iterator<Item = bool> {
    let mut all: Vec<_> =
        descriptors.map(|fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 }).collect();
    // SAFETY: The pointer and the length are those of a vector.
    let result = unsafe { libc::poll(all.as_mut_ptr(), all.len() as libc::nfds_t, 0) };
    assert!(result >= 0, "poll failed: {}", std::io::Error::last_os_error());
    all.into_iter().map(|one| one.revents != 0)
}

fn simulated_time(clock: libc::clockid_t) -> Option<Duration> {
    RANDOM.get()?;
    match clock {
        libc::CLOCK_REALTIME => Some(FIRST_DATE + now()),
        libc::CLOCK_BOOTTIME => Some(FIRST_UPTIME + now() / BOOT_CLOCK_DIVISOR.get()),
        // Other threads pass this time to the kernel when they wait.
        libc::CLOCK_MONOTONIC if IS_SIMULATED.get() => Some(FIRST_UPTIME + now()),
        _ => None,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, result: *mut libc::timespec) -> c_int {
    // SAFETY: The caller passes a valid pointer, as libc requires.
    unsafe {
        let Some(time) = simulated_time(clock) else {
            return libc::syscall(libc::SYS_clock_gettime, clock, result) as c_int;
        };
        (*result).tv_sec = time.as_secs() as _;
        (*result).tv_nsec = time.subsec_nanos() as _;
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, len: usize, flags: c_uint) -> isize {
    let Some(random) = RANDOM.get().filter(|_| len > 0) else {
        // SAFETY: The arguments are those of the caller.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) as isize };
    };
    // SAFETY: The caller passes a buffer of this length. It is initialized before it becomes a slice.
    let bytes = unsafe {
        buffer.cast::<u8>().write_bytes(0, len);
        slice::from_raw_parts_mut(buffer.cast(), len)
    };
    random.lock().expect("filling bytes does not panic").fill_bytes(bytes);
    len.cast_signed()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    epoll: c_int,
    events: *mut libc::epoll_event,
    capacity: c_int,
    timeout_ms: c_int,
) -> c_int {
    // SAFETY: The buffer is that of the caller.
    let wait = |timeout_ms| unsafe { libc::epoll_pwait(epoll, events, capacity, timeout_ms, ptr::null()) };
    if !IS_SIMULATED.get() {
        return wait(timeout_ms);
    }
    let count = wait(0);
    if count != 0 || timeout_ms == 0 {
        advance(ROUND_TIME);
        return count;
    }
    let until = u64::try_from(timeout_ms).map_or(Duration::MAX, |ms| now() + Duration::from_millis(ms));
    IDLE.set(Some(Idle { epoll, until }));
    IDLE_WAKER.take().expect("only the scheduler runs runtimes on this thread").wake();
    // Waking has caused an event. If it stayed, the runtime would seem to have work.
    wait(0)
}
