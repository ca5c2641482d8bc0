//! Keeps the allocators from using up `ulimit -d` and `ulimit -v` with memory that they only reserve. Nothing would be left for stacks and
//! LMDB. Without these limits, reservations cost nothing, and the defaults are faster.

#![expect(unsafe_code, reason = "the allocators offer their options in C only")]

use std::ffi::{c_int, c_long};

use rustix::process::{Resource, getrlimit};

// From `mi_option_t` in mimalloc.h.
const ARENA_EAGER_COMMIT: c_int = 4;
const ARENA_RESERVE_KIB: c_int = 23;
const PAGE_COMMIT_ON_DEMAND: c_int = 40;

unsafe extern "C" {
    /// A variable `MIMALLOC_…` has precedence. Not thread-safe.
    fn mi_option_set_default(option: c_int, value: c_long);
}

/// mimalloc reserves 1 GiB at the first allocation, which Rust's runtime makes before `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = fit_to_limits;

extern "C" fn fit_to_limits() {
    let is_limited = |resource| getrlimit(resource).current.is_some();
    // SAFETY: there is only one thread yet, and the functions take only numbers.
    unsafe {
        if is_limited(Resource::Data) {
            // Memory counts only once it is writable.
            mi_option_set_default(ARENA_EAGER_COMMIT, 0);
            // Otherwise, each thread takes up to 4 MiB for each size of its buffers.
            mi_option_set_default(PAGE_COMMIT_ON_DEMAND, 1);
        }
        if is_limited(Resource::As) {
            mi_option_set_default(ARENA_RESERVE_KIB, 32 << 10);
            // glibc reserves 64 MiB for each thread, although it serves little more than LMDB.
            #[cfg(target_env = "gnu")]
            libc::mallopt(libc::M_ARENA_MAX, 1);
        }
    }
}
