//! Responses that come from the cluster. As a stream of events, they are read again and again, and sent if they differ.
//!
//! No watch reports everything that they show: renewals, for example, cause no events.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use hyper::header::HeaderValue;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{
    call::{Builder, Call, Response, json},
    events::{self, Event},
    pages::Page,
};
use crate::serve::{context::Context, problem::Result};

const PAUSE_MIN: Duration = Duration::from_millis(200);

/// The pause after a read is at least this many times its duration, so that a stream of an expensive list does not load the cluster.
const PAUSE_PER_READ: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A response, or an event with the same content.
pub(in crate::serve) trait Document: Send + 'static {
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
pub(in crate::serve) struct One<T>(pub(in crate::serve) T);

impl<T: Serialize + Send + 'static> Document for One<T> {
    fn response(&self) -> Response {
        json(&self.0)
    }

    fn event(&self) -> Event {
        Event::new(&self.0)
    }
}

pub(in crate::serve) async fn respond<D, F>(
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
    let changes =
        stream::try_unfold((Arc::clone(&call.agent), read, first.clone()), async |(agent, read, sent)| {
            let mut pause = PAUSE_MIN;
            loop {
                sleep(pause).await;
                let began = Instant::now();
                let event = read(Arc::clone(&agent)).await?.event();
                pause = (began.elapsed() * PAUSE_PER_READ).clamp(PAUSE_MIN, PAUSE_MAX);
                if event != sent {
                    sleep(pause - PAUSE_MIN).await;
                    return Ok(Some((event.clone(), (agent, read, event))));
                }
            }
        });
    events::respond(call, stream::iter([Ok(first)]).chain(changes))
}
