//! The warning of a debug build, so that nobody deploys or measures one by mistake.

/// `None` in an optimized build. The optimization level of this crate would say nothing about that of the server.
pub fn warning() -> Option<&'static str> {
    cfg!(unoptimized).then_some(
        "this build of Tenure is unoptimized and slow; for production and benchmarks, build it with --release",
    )
}
