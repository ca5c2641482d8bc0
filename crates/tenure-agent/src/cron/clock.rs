//! Decides the current time for a scheduled job. There are three sources: this machine's clock, the job's last run, and the cluster's
//! clock. Usually the first two agree. Otherwise, the cluster decides, so that one wrong clock can neither stop a job nor repeat old
//! runs.

use std::{
    ops::RangeInclusive,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use tenure_client::{Client, ClientError, leases::NewLease};

/// Clocks agree if they differ by at most this.
pub const SKEW_S_MAX: i64 = 5;

/// While the cluster's clock differs, it is read again after this time, because somebody may have corrected it.
const DIFFERENCE_AGE_MAX: Duration = Duration::from_secs(60);

/// The lease that shows the cluster's time must outlast the request that grants it.
const PROBE_TTL_MS: u64 = 60_000;

/// The wall clock of this machine.
pub fn local_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// No clock is known to be wrong.
    Plausible,
    /// The clock of this machine is wrong, by this much.
    LocalIsWrong { ahead_ms: i64 },
    /// A clock that was ahead has written the job's entry.
    EntryIsAhead,
    /// The entry is ahead or this machine is behind. etcd does not tell its time.
    Undecided,
}

#[derive(Debug, Default)]
pub struct Clock {
    correction_ms: i64,
    compared: Option<Comparison>,
}

/// A comparison of this machine's clock with that of the cluster.
#[derive(Debug, Clone, Copy)]
struct Comparison {
    at: Instant,
    local_ms: i64,
    /// How far this machine is ahead: 0 if the clocks agree, and `None` on etcd.
    ahead_ms: Option<i64>,
}

impl Clock {
    /// The time of this machine, or that of the cluster if the last check found this machine wrong.
    pub fn now_ms(&self) -> i64 {
        local_ms() + self.correction_ms
    }

    pub fn now(&self) -> i64 {
        self.now_ms() / 1000
    }

    /// Checks this machine's clock against the time that the job's entry suggests, in seconds.
    pub async fn check(
        &mut self,
        client: &Client,
        expected: RangeInclusive<i64>,
    ) -> Result<Verdict, ClientError> {
        let verdict = if expected.contains(&(local_ms() / 1000)) {
            Verdict::Plausible
        } else {
            let compared = match self.compared.filter(Comparison::is_current) {
                Some(compared) => compared,
                None => *self.compared.insert(Comparison::make(client).await?),
            };
            // Missed runs are no reason to trust a clock again that was already found wrong.
            let end = if self.correction_ms == 0 { *expected.end() } else { i64::MAX };
            judge(local_ms() / 1000, compared.ahead_ms, &(*expected.start()..=end))
        };
        self.correction_ms = if let Verdict::LocalIsWrong { ahead_ms } = verdict { -ahead_ms } else { 0 };
        Ok(verdict)
    }
}

/// Decides about an unexpected `local` time. If it is too late, times may simply have been missed.
fn judge(local: i64, ahead_ms: Option<i64>, expected: &RangeInclusive<i64>) -> Verdict {
    let start = *expected.start();
    let end = *expected.end();
    let Some(ahead_ms) = ahead_ms else {
        return if local < start { Verdict::Undecided } else { Verdict::Plausible };
    };
    let cluster = local - ahead_ms / 1000;
    let is_cluster_closer = local < start && cluster.abs_diff(end) < local.abs_diff(start);
    if local < start && cluster < start {
        Verdict::EntryIsAhead
    } else if ahead_ms != 0 && (expected.contains(&cluster) || is_cluster_closer) {
        Verdict::LocalIsWrong { ahead_ms }
    } else {
        Verdict::Plausible
    }
}

impl Comparison {
    /// The date of a new lease is the cluster's time.
    async fn make(client: &Client) -> Result<Comparison, ClientError> {
        let at = Instant::now();
        let sent_ms = local_ms();
        let probe = NewLease { ttl_ms: PROBE_TTL_MS, forget: true, ..NewLease::default() };
        let ahead_ms = match client.grant_lease(probe).await {
            Ok(granted) => {
                let cluster_ms = granted.lease.granted_at_unix_ms;
                // The lease was granted at some time during the request. A slow answer must not look like a wrong clock.
                let ahead_ms = cluster_ms.max(sent_ms).min(local_ms()) - cluster_ms;
                client.revoke_all(&[granted.id], "a job has read the clock").await?;
                Some(if agree(ahead_ms) { 0 } else { ahead_ms })
            }
            Err(error) if error.needs_upgrade() => None,
            Err(error) => return Err(error),
        };
        Ok(Comparison { at, local_ms: sent_ms, ahead_ms })
    }

    fn is_current(&self) -> bool {
        let age = self.at.elapsed();
        let jump_ms = local_ms() - self.local_ms - age.as_millis() as i64;
        agree(jump_ms) && (self.ahead_ms == Some(0) || age < DIFFERENCE_AGE_MAX)
    }
}

fn agree(difference_ms: i64) -> bool {
    difference_ms.abs() <= SKEW_S_MAX * 1000
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    #[test]
    fn two_clocks_outvote_the_third() {
        for (case, local, cluster, verdict) in [
            ("times were missed", 9000, Some(9000), Plausible),
            ("times were missed, and the cluster is behind", 9000, Some(100), Plausible),
            ("times were missed, and the cluster is ahead", 9000, Some(99_000), Plausible),
            ("times were missed, on etcd", 9000, None, Plausible),
            ("this machine is ahead", 9000, Some(5050), LocalIsWrong { ahead_ms: 3_950_000 }),
            ("this machine is behind", 100, Some(5050), LocalIsWrong { ahead_ms: -4_950_000 }),
            ("it is behind, and times were missed", 100, Some(6000), LocalIsWrong { ahead_ms: -5_900_000 }),
            ("it is a little behind, and the cluster far ahead", 4990, Some(99_000), Plausible),
            ("another machine was ahead", 100, Some(100), EntryIsAhead),
            ("another machine was ahead, on etcd", 100, None, Undecided),
        ] {
            let ahead_ms = cluster.map(|cluster| (local - cluster) * 1000);
            assert_eq!(judge(local, ahead_ms, &(5000..=5100)), verdict, "{case}");
        }
    }
}
