//! See `TARGETS` in `dev/tenure-fuzz`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tenure_fuzz::run("log_entry", data));
