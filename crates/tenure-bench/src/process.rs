//! CPU time, memory and disk writes of a server's processes.

use std::{ops::Sub, time::Duration};

use anyhow::{Context, Result};

use crate::os;
pub use crate::os::Usage;

impl Usage {
    /// The sum over all processes of a server.
    pub fn of(pids: &[u32]) -> Result<Usage> {
        let mut sum = Usage { written_bytes: Some(0), ..Usage::default() };
        for pid in pids {
            let one = os::usage(*pid).with_context(|| {
                format!("cannot read the server's process {pid}: it has ended, or belongs to another user")
            })?;
            sum.cpu += one.cpu;
            sum.cpu_error += one.cpu_error;
            sum.threads.extend(one.threads);
            sum.written_bytes = sum.written_bytes.zip(one.written_bytes).map(|(sum, written)| sum + written);
            sum.rss_bytes += one.rss_bytes;
            sum.anon_bytes += one.anon_bytes;
        }
        Ok(sum)
    }

    /// The CPU time between two readings. At low load, a server needs only a few ticks per second. So this uses the exact times of
    /// the threads, unless the ticks prove that they are incomplete, because threads have exited.
    pub fn cpu_since(&self, before: &Usage) -> Duration {
        let of_thread = |(id, cpu): (&u32, &Duration)| {
            cpu.saturating_sub(before.threads.get(id).copied().unwrap_or_default())
        };
        let exact: Duration = self.threads.iter().map(of_thread).sum();
        let rounded = self.cpu.saturating_sub(before.cpu);
        if exact.is_zero() || exact + self.cpu_error < rounded { rounded } else { exact }
    }

    /// The bytes that were written to storage devices between two readings.
    pub fn written_bytes_since(&self, before: &Usage) -> Option<u64> {
        Some(self.written_bytes?.saturating_sub(before.written_bytes?))
    }
}

/// The CPU time between two readings.
impl Sub for Usage {
    type Output = Duration;
    fn sub(self, before: Usage) -> Duration {
        self.cpu_since(&before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_exact_unless_threads_have_exited_with_much_of_it() {
        let ms = Duration::from_millis;
        let usage = |cpu: u64, threads: &[(u32, u64)]| Usage {
            cpu: ms(cpu),
            cpu_error: ms(20),
            threads: threads.iter().map(|&(id, cpu)| (id, ms(cpu))).collect(),
            ..Usage::default()
        };
        let before = usage(500, &[(1, 101), (2, 400)]);
        assert_eq!(usage(500, &[(1, 104), (2, 400), (3, 1)]).cpu_since(&before), ms(4));
        assert_eq!(usage(510, &[(1, 114)]).cpu_since(&before), ms(13), "an idle thread has exited");
        assert_eq!(usage(600, &[(1, 114)]).cpu_since(&before), ms(100), "a busy thread has exited");
        assert_eq!(usage(510, &[]).cpu_since(&usage(500, &[])), ms(10), "the kernel has no exact times");
    }

    #[test]
    fn this_process_uses_time_and_memory() {
        let usage = Usage::of(&[std::process::id()]).expect("it is there");
        assert!(usage.rss_bytes > 0 && usage.rss_bytes >= usage.anon_bytes, "{usage:?}");
        assert!(Usage::of(&[u32::MAX]).is_err());
    }
}
