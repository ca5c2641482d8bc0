//! Limits the write traffic of the saved copy, because machines at the edge often have flash storage that wears out.

use std::time::Duration;

use tokio::time::Instant;

const BYTES_PER_SECOND: u32 = 16 << 10;

/// After a quiet time, the traffic of this long can be written at once: 8 MiB.
const BURST: Duration = Duration::from_secs(512);

/// Even a small file costs a block, and so does its entry in the directory.
const FILE_OVERHEAD_BYTES: u64 = 8 << 10;

/// A token bucket.
pub(super) struct Budget {
    full_at: Instant,
}

impl Budget {
    pub(super) fn full() -> Budget {
        Budget { full_at: Instant::now() }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.full_at > Instant::now() + BURST
    }

    pub(super) fn spend(&mut self, file_bytes: u64) {
        let time = Duration::from_secs(file_bytes + FILE_OVERHEAD_BYTES) / BYTES_PER_SECOND;
        self.full_at = self.full_at.max(Instant::now()) + time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn constant_changes_cost_a_burst_and_then_the_rate() {
        let mut budget = Budget::full();
        let mut written_at = Vec::new();
        for second in 0..600 {
            if !budget.is_spent() {
                budget.spend((4 << 20) - FILE_OVERHEAD_BYTES);
                written_at.push(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(written_at, [0, 1, 2, 256, 512]);
    }
}
