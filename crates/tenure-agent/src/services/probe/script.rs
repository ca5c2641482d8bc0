//! A probe without I/O, for tests with a paused clock.

use std::future::pending;

use tenure_testenv::timeline::Timeline;

#[derive(Debug, Clone)]
pub(in crate::services) struct Script {
    /// One character for each run: `+` passes, `-` fails, and `?` hangs. The last one repeats.
    pub(in crate::services) results: &'static str,
    /// When each run began.
    pub(in crate::services) runs: Timeline,
}

impl Script {
    /// The output begins like that of a warning, which must have no effect.
    pub(super) async fn run(&self) -> Result<String, String> {
        let run = self.runs.mark();
        let output = format!("[warning] run {run}");
        match self.results.as_bytes()[run.min(self.results.len() - 1)] {
            b'+' => Ok(output),
            b'-' => Err(output),
            _ => pending().await,
        }
    }
}
