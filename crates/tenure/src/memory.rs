//! Returns freed memory to the system.
//!
//! The allocator returns memory a second after it was freed, but only when the program allocates more. A server that has
//! loaded its data and is idle would keep the memory that it used for loading, which can be more than the data takes.

// Links the allocator's C library.
use mimalloc as _;

#[expect(unsafe_code, reason = "the allocator offers this function in C only")]
mod allocator {
    unsafe extern "C" {
        /// Returns all free memory of this thread, and of threads that ended, to the system.
        pub(super) safe fn mi_collect(force: bool);
    }
}

pub(crate) fn return_free_memory() {
    allocator::mi_collect(true);
}

/// For a process with one thread that allocates little between bursts.
pub(crate) async fn keep_returning() {
    loop {
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        return_free_memory();
    }
}
