//! Sets `cfg(unoptimized)` for debug builds, and links them for a fixed address.
//!
//! Without a fixed address, the loader applies 300,000 relocations at each start, and the tests start the program thousands of times.
//! Release builds stay position-independent, so that their addresses are random.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_debug = variable("PROFILE") == "debug";
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if is_debug {
        println!("cargo::rustc-cfg=unoptimized");
    }
    let uses_glibc = variable("TARGET").ends_with("-linux-gnu");
    let is_static = variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static");
    if is_debug && uses_glibc && !is_static {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
