//! Real servers that are killed, whose disk fails or fills up, or that start on damaged files or on data of earlier
//! versions. `TENURE_CRASH=full` runs everything. Otherwise, only a sample runs.

mod bad_entries;
mod descriptors;
mod full_disk;
mod kill;
mod old_data;
mod refusals;
mod syscalls;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod ulimits;

fn in_full() -> bool {
    crate::harness::in_full("TENURE_CRASH")
}
