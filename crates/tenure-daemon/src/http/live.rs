//! Responses that are read from the cluster, and not from the agent's copies. If the caller asks for server-sent events, the agent
//! polls the cluster, and sends each result that differs from the last.
//!
//! A watch cannot replace the polling: renewals, for example, cause no events.

use std::{sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt, TryFutureExt, stream};
use hyper::header::HeaderValue;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{
    call::{Builder, Call, Response, json},
    events::{self, Event},
    pages::Page,
};
use crate::{context::Context, problem::Result};

const PAUSE_MIN: Duration = Duration::from_millis(200);

/// The pause after a read is at least this many times its duration, so that a stream of an expensive list does not load the cluster.
const PAUSE_PER_READ: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A response, or an event with the same content.
pub(crate) trait Document: Send + 'static {
    fn response(&self) -> Response;
    fn event(&self) -> Event;
}

impl<T: Serialize + Send + 'static> Document for Page<T> {
    fn response(&self) -> Response {
        self.respond()
    }

    fn event(&self) -> Event {
        Event::new(&self.rows)
    }
}

/// A document that is no list.
pub(crate) struct One<T>(pub(crate) T);

impl<T: Serialize + Send + 'static> Document for One<T> {
    fn response(&self) -> Response {
        json(&self.0)
    }

    fn event(&self) -> Event {
        Event::new(&self.0)
    }
}

pub(crate) async fn respond<D, F>(
    call: &Call,
    read: impl Fn(Arc<Context>) -> F + Send + Sync + 'static,
) -> Result<Response>
where
    D: Document,
    F: Future<Output = Result<D>> + Send + 'static,
{
    let began = Instant::now();
    let first = read(Arc::clone(&call.agent)).await?;
    if !events::is_wanted(call) {
        // With this header, callers can space their reads in the same way.
        let timing = format!("cluster;dur={:.1}", began.elapsed().as_secs_f64() * 1e3);
        let timing = HeaderValue::try_from(timing).expect("it is visible ASCII");
        return Ok(first.response().with("server-timing", timing));
    }
    let first = first.event();
    let agent = Arc::clone(&call.agent);
    let read = move || read(Arc::clone(&agent)).map_ok(|document| document.event());
    events::respond(call, stream::iter([Ok(first.clone())]).chain(changes(first, read)))
}

/// Reads again and again, and yields each event that differs from the one before. The first error ends the stream.
fn changes<F>(first: Event, read: impl Fn() -> F) -> impl Stream<Item = Result<Event>>
where
    F: Future<Output = Result<Event>>,
{
    stream::try_unfold((read, first, PAUSE_MIN), async |(read, sent, mut pause)| {
        loop {
            sleep(pause).await;
            let began = Instant::now();
            let event = read().await?;
            pause = (began.elapsed() * PAUSE_PER_READ).clamp(PAUSE_MIN, PAUSE_MAX);
            if event != sent {
                return Ok(Some((event.clone(), (read, event, pause))));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Problem;
    use tenure_testenv::timeline::Timeline;

    /// Each read takes `read_ms`, and returns the next of `values`, or an error after them. Returns when the reads began, and when the
    /// events and the error were sent.
    async fn times(read_ms: u64, values: &[u8]) -> (Vec<u64>, Vec<u64>) {
        let reads = Timeline::new();
        let read = || async {
            let value = values.get(reads.mark());
            sleep(Duration::from_millis(read_ms)).await;
            value.map(Event::new).ok_or_else(|| Problem::unavailable("no leader"))
        };
        let sent = changes(Event::new(&0), read).map(|_| reads.now_ms()).collect().await;
        (reads.marks_ms(), sent)
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_is_sent_as_soon_as_it_was_read() {
        assert_eq!(times(300, &[1, 2]).await, (vec![200, 5500, 10_800], vec![500, 5800, 11_100]));
    }

    #[tokio::test(start_paused = true)]
    async fn only_changes_are_sent_and_slow_reads_are_rare() {
        assert_eq!(times(1, &[0, 1, 1]).await, (vec![200, 401, 602, 803], vec![402, 804]));
        assert_eq!(times(50, &[0, 1, 1]).await.0, [200, 1250, 2300, 3350]);
    }
}
