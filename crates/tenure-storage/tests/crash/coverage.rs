//! Whether the tests run all cases or a sample.

/// Whether to test all cases, as `just long` does. Plain `cargo test` has time for a sample.
pub fn in_full() -> bool {
    std::env::var("TENURE_CRASH").is_ok_and(|value| value == "full")
}
