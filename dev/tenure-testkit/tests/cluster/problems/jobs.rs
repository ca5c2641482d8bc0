//! Jobs that fail, time out, overlap, hang, or lose their runners.

use std::{future::pending, time::Duration};

use tenure_agent::cron::{self, Job, Missed, Schedule, Stop};
use tenure_client::{Client, events::ListEventsRequest};
use tenure_reports::jobs::{self, Outcome};
use tenure_testkit::simulate;
use tokio::time::{Instant, sleep};

use super::Watched;

const SUCCESS: Outcome = Outcome::Exited { code: 0 };

async fn open(client: &Client) -> Job {
    let schedule = Schedule::parse("10s", "UTC").expect("a schedule");
    Job::open(client, "tick", schedule, Missed::Skip, "host").await.expect("it opens")
}

async fn run_once(job: &mut Job, seconds: u64, code: i32) {
    let run = job.next().await.expect("it exists");
    let work = async {
        sleep(Duration::from_secs(seconds)).await;
        code
    };
    job.perform(run, work).await.expect("it exists");
}

async fn results(client: &Client) -> Vec<Outcome> {
    jobs::runs(client, "tick").await.expect("it exists").into_iter().map(|run| run.result).collect()
}

async fn failure_event_count(client: &Client) -> usize {
    let request = ListEventsRequest { kinds: vec!["job_failed".into()], ..ListEventsRequest::default() };
    client.list_events(request).await.expect("a page").entries.len()
}

#[test]
fn a_run_ends_the_problems_of_a_job() {
    simulate(async || {
        let watched = Watched::start(1).await;
        let mut job = open(&watched.cluster.admin()).await;
        run_once(&mut job, 0, 3).await;
        watched.expect(2, &["job_failed tick"]).await;
        run_once(&mut job, 0, 0).await;
        assert_eq!(watched.expect(35, &["job_missed tick"]).await["problems"][0]["count"], 2);
        let run = job.next().await.unwrap();
        watched.expect(2, &[]).await;
        watched.expect(60, &["job_hung tick"]).await;
        run.end(0).await.unwrap();
        run_once(&mut job, 0, 0).await;
        watched.expect(2, &[]).await;
        job.close().await.unwrap();
        watched.expect(2, &["job_without_runner tick"]).await;
    });
}

#[test]
fn skipped_times_are_no_failures_and_hide_none() {
    simulate(async || {
        let watched = Watched::start(1).await;
        let client = watched.cluster.admin();
        let mut job = open(&client).await.no_overlap().timeout(Duration::from_secs(25));
        run_once(&mut job, 1000, 0).await;
        assert_eq!(results(&client).await, [Outcome::TimedOut, Outcome::Skipped, Outcome::Skipped]);
        // The next run, and a skipped time after it, have no result yet.
        tokio::join!(run_once(&mut job, 22, 0), watched.expect(20, &["job_failed tick"]));
        watched.expect(2, &[]).await;
        assert_eq!(results(&client).await[3..], [SUCCESS, Outcome::Skipped, Outcome::Skipped]);
        assert_eq!(cron::status(&client, "tick").await.unwrap().missed, []);
        assert_eq!(failure_event_count(&client).await, 1);
    });
}

#[test]
fn a_run_within_its_time_limit_does_not_hang() {
    simulate(async || {
        let watched = Watched::start(1).await;
        let mut job = open(&watched.cluster.admin()).await.no_overlap().timeout(Duration::from_secs(100));
        let _ignores_its_limit = job.next().await.unwrap();
        tokio::spawn(async move { job.maintain().await });
        watched.expect(155, &[]).await;
        watched.expect(10, &["job_hung tick"]).await;
    });
}

#[test]
fn a_runner_that_is_cut_off_stops_before_the_next_run_starts() {
    simulate(async || {
        let Watched { cluster, .. } = Watched::start(1).await;
        let mut first = open(&cluster.client("a")).await.no_overlap();
        let mut second = open(&cluster.client("b")).await.no_overlap();
        let run = first.next().await.unwrap();
        let stopped = async {
            sleep(Duration::from_secs(25)).await;
            cluster.partition("a");
            assert_eq!(run.must_stop().await, Stop::LostContact);
            Instant::now()
        };
        let started = async {
            run_once(&mut second, 0, 0).await;
            Instant::now()
        };
        let (stopped_at, started_at) = tokio::join!(stopped, started);
        assert!(stopped_at < started_at);
        cluster.heal("a");
        run.end_stopped(Stop::LostContact).await.unwrap();
        assert_eq!(results(&cluster.admin()).await[..2], [Outcome::Lost, Outcome::Skipped]);
        assert_eq!(failure_event_count(&cluster.admin()).await, 1);
    });
}

#[test]
fn the_run_of_a_dead_runner_is_marked_even_after_later_runs() {
    simulate(async || {
        let Watched { cluster, .. } = Watched::start(1).await;
        let doomed = cluster.client("a");
        cluster.spawn("a", async move {
            let mut job = open(&doomed).await;
            let run = job.next().await.unwrap();
            job.perform(run, pending()).await
        });
        sleep(Duration::from_secs(11)).await;
        let client = cluster.admin();
        let mut job = open(&client).await;
        for round in 0..6 {
            run_once(&mut job, 0, 0).await;
            if round == 2 {
                cluster.kill("a");
            }
        }
        assert!(cron::history(&client, "tick").await.unwrap()[0].record.lost);
        assert_eq!(failure_event_count(&client).await, 1);
    });
}

#[test]
fn a_run_that_outlasts_an_outage_of_its_runner_has_not_failed() {
    simulate(async || {
        let Watched { cluster, .. } = Watched::start(1).await;
        let mut job = open(&cluster.client("a")).await;
        let outage = async {
            sleep(Duration::from_secs(11)).await;
            cluster.partition("a");
            sleep(Duration::from_secs(20)).await;
            cluster.heal("a");
        };
        tokio::join!(run_once(&mut job, 60, 0), outage);
        assert_eq!(results(&cluster.admin()).await, [SUCCESS]);
        assert_eq!(failure_event_count(&cluster.admin()).await, 0);
    });
}
