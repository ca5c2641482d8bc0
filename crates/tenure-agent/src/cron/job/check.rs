//! The periodic check of a job's runner. It reads `/cron-jobs/<job>`, repairs its schedule and its list of runners, marks the runs
//! of dead runners as lost, and reports problems.

use std::{collections::HashSet, mem::discriminant};

use tenure_client::{Compare, Put, SessionState, Txn};

use super::Job;
use crate::cron::{
    clock::Verdict,
    entry::{Entry, Runner, Stored, ended_sessions, has_ended, has_ever_ended},
    error::CronError,
    keys::{encode, job_key, parse, read, run_key},
    notice::JobNotice,
    recent::RecentRuns,
    removal::was_job_removed,
    run::Record,
};

/// The job's entry after a check.
pub struct Checked {
    pub entry: Entry,
    pub mod_revision: i64,
    /// The time of the check.
    pub now: i64,
    /// The job may run only for times after this one.
    pub reached: i64,
    /// The runs that have not ended, and the last ones that have.
    pub runs: Vec<Record>,
}

impl Job {
    pub(super) async fn check(&mut self) -> Result<Checked, CronError> {
        // Asked only once, because many runners that start together need many attempts.
        let mut ended = None;
        loop {
            let kv = read(&self.client, job_key(&self.name)).await?;
            self.ensure_session(kv.is_some()).await?;
            let found = kv.as_ref().and_then(|kv| parse::<Entry>(kv).ok());
            // The keys of runs may be gone too. So a new entry allows only later times.
            let mut entry = found.clone().unwrap_or_else(|| Entry::new(&self.schedule, self.clock.now()));
            let ended = match &ended {
                Some(ended) => ended,
                None => &*ended.insert(self.ended_runners(&entry).await?),
            };
            entry.runners.retain(|runner| *runner == self.runner || !ended.contains(&runner.session));

            let verdict = self.check_clock(&entry).await?;
            let now = self.clock.now();
            let recorded = entry.reached();
            let is_ahead = verdict == Verdict::EntryIsAhead;
            if is_ahead {
                entry.correct_since(now);
            }
            entry.join(&self.runner, &self.schedule, now);

            let mut mod_revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
            if found.as_ref() != Some(&entry) {
                let response = self.client.txn(self.replace(&entry, mod_revision)).await?;
                if !response.succeeded {
                    continue;
                }
                mod_revision = response.header.map_or(0, |header| header.revision);
                self.reporter.written();
            }
            match found {
                Some(found) => self.report_changes(found, &entry),
                None if kv.is_some() || self.stored.is_some() => self.reporter.notify(JobNotice::Recreated),
                None => {}
            }
            self.report_problems(&entry, verdict, recorded);
            self.stored = Some(entry.stored.clone());
            let reached = if is_ahead { entry.reached_before(now) } else { entry.reached() };
            let runs = self.check_runs(&entry).await?;
            return Ok(Checked { entry, mod_revision, now, reached, runs });
        }
    }

    /// Returns the recent runs, and records which of them are lost.
    async fn check_runs(&self, entry: &Entry) -> Result<Vec<Record>, CronError> {
        let recent = RecentRuns::read(&self.client, &[(&self.name, entry)]).await?;
        let mut runs = Vec::new();
        for (kv, mut run) in recent.of(&self.name, entry) {
            if self.has_lost_its_runner(&run).await? {
                run.lost = true;
                let unchanged = Txn::new().when(Compare::mod_revision(kv.key.clone()).equal(kv.mod_revision));
                let mark = unchanged.then(Put::new(kv.key.clone(), encode(&run)).ignore_lease());
                // After an outage, this process still records the result of its own run.
                if self.own_time != Some(run.scheduled) && self.client.txn(mark).await?.succeeded {
                    self.reporter.notify(JobNotice::LostRun { time: run.scheduled, host: run.host.clone() });
                }
            }
            runs.push(run);
        }
        Ok(runs)
    }

    async fn has_lost_its_runner(&self, run: &Record) -> Result<bool, CronError> {
        if run.running_session().is_none() || run.session == self.runner.session {
            Ok(false)
        } else if self.may_overlap {
            Ok(has_ended(&self.client, &run.session).await?)
        } else {
            // This costs more. But otherwise, a user who takes the ID of the lease would block the job.
            Ok(has_ever_ended(&self.client, &run.session).await?)
        }
    }

    /// Replaces a lost session. Fails if the job was removed.
    async fn ensure_session(&mut self, has_key: bool) -> Result<(), CronError> {
        if let Some(session) = &self.session {
            let is_lost = matches!(session.state(), SessionState::Lost(_));
            if (is_lost || !has_key) && was_job_removed(&self.client, session.id(), has_key).await? {
                return Err(CronError::NoJob(self.name.clone()));
            }
            if !is_lost {
                return Ok(());
            }
        }
        let session = self.client.session(self.runner.host.clone()).open().await?;
        self.runner.session = session.id().to_string();
        self.session = Some(session);
        Ok(())
    }

    /// The sessions to remove from the entry. A runner that joins checks all, which limits the list. Later, it only matters whether
    /// the last one with another schedule still runs.
    async fn ended_runners(&self, entry: &Entry) -> Result<HashSet<String>, CronError> {
        if !entry.runners.contains(&self.runner) {
            return Ok(ended_sessions(&self.client, &entry.runners).await?);
        }
        let mut differing: Vec<_> = entry.differing(&self.schedule).collect();
        differing.sort_by_key(|runner| runner.revision);
        let mut ended = HashSet::new();
        while let Some(runner) = differing.pop()
            && has_ever_ended(&self.client, &runner.session).await?
        {
            ended.insert(runner.session.clone());
        }
        Ok(ended)
    }

    /// Without the cluster's time, a runner that is ahead keeps the job until it exits.
    async fn check_clock(&mut self, entry: &Entry) -> Result<Verdict, CronError> {
        let verdict = self.clock.check(&self.client, entry.expected_now()).await?;
        if verdict != Verdict::Undecided {
            return Ok(verdict);
        }
        let last_run = read(&self.client, run_key(&self.name, entry.stored.last)).await?;
        let writer = last_run.and_then(|kv| parse::<Record>(&kv).ok()).map(|record| record.session);
        match writer.filter(|writer| *writer != self.runner.session) {
            Some(other) if !has_ended(&self.client, &other).await? => Ok(Verdict::Undecided),
            _ => Ok(Verdict::EntryIsAhead),
        }
    }

    fn report_changes(&self, found: Entry, entry: &Entry) {
        let Stored { every, zone, last } = found.stored.clone();
        let is_new_run = self.stored.as_ref().is_some_and(|before| before.last != last);
        // Only older programs run times of another schedule. They leave no runners in the entry.
        if is_new_run && found.runners.is_empty() && self.schedule.last(last) != Some(last) {
            self.reporter.notify(JobNotice::Unscheduled { time: last });
        }
        if found.stored != entry.stored {
            self.reporter.notify(JobNotice::ScheduleChanged { every, zone });
        }
    }

    fn report_problems(&mut self, entry: &Entry, verdict: Verdict, recorded: i64) {
        let clock = match verdict {
            Verdict::Plausible => None,
            Verdict::LocalIsWrong { ahead_ms } => Some(JobNotice::WrongClock { ahead_s: ahead_ms / 1000 }),
            Verdict::EntryIsAhead => Some(JobNotice::FutureTime { time: recorded, is_ignored: true }),
            Verdict::Undecided => Some(JobNotice::FutureTime { time: recorded, is_ignored: false }),
        };
        let other = entry.differing(&self.schedule).max_by_key(|runner| runner.revision).cloned();
        let differs = other.map(|Runner { host, every, zone, .. }| JobNotice::ScheduleDiffers {
            host,
            every,
            zone,
            own_applies: entry.has(&self.schedule),
        });
        let finished = self.next_time().is_none().then_some(JobNotice::Finished);
        let problems: Vec<_> = [clock, differs, finished].into_iter().flatten().collect();
        for problem in &problems {
            let is_known = |known: &JobNotice| match problem {
                JobNotice::ScheduleDiffers { .. } => known == problem,
                // The figures of a wrong clock change all the time.
                _ => discriminant(known) == discriminant(problem),
            };
            if !self.problems.iter().any(is_known) {
                self.reporter.notify(problem.clone());
            }
        }
        self.problems = problems;
    }
}
