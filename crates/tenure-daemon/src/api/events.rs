//! The HTTP route for the timeline, like `tenure events`. It returns a page, or follows new events as a stream.

use futures_util::{StreamExt, stream};
use tenure_client::{LeaseId, events::ListEventsRequest};
use tenure_reports::events::{self as timeline, Follower, Masking, Timeline, filter};

use super::secrets::Secrets;
use crate::{
    http::{
        call::{Call, Response, invalid_parameter},
        events::{self, Event},
        live::{self, One},
        pages::Paging,
    },
    problem::Result,
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let request = request(&call)?;
    if events::is_wanted(&call) {
        return follow(call, request).await;
    }
    live::respond(&call, move |agent| {
        let request = request.clone();
        async move { Ok(One(timeline::list(&agent.client, request, Masking::On).await?)) }
    })
    .await
}

fn request(call: &Call) -> Result<ListEventsRequest> {
    let query = &call.query;
    let kinds = query.all("kind").collect::<Vec<_>>().join(",");
    let period = filter::period(query.parsed("since")?, query.parsed("until")?);
    Ok(ListEventsRequest {
        kinds: filter::kinds(&kinds).map_err(|why| invalid_parameter("kind", why))?,
        name: query.short("name")?,
        lease: query.parsed::<LeaseId>("lease")?.map_or(0, |id| id.0),
        hidden_prefixes: Secrets::of(call).prefixes(),
        ungrouped: query.switch("ungrouped")?,
        limit: Paging::limit(query)? as u32,
        after: query.text("after").unwrap_or_default().to_owned(),
        before: query.text("page").or(query.text("before")).unwrap_or_default().to_owned(),
        ..period.map_err(|why| invalid_parameter("until", why))?
    })
}

/// The ID of each message is its position, so the caller can resume at any agent.
async fn follow(call: Call, mut request: ListEventsRequest) -> Result<Response> {
    if let Some(name) = ["until", "before", "page"].into_iter().find(|name| call.query.text(name).is_some()) {
        return Err(invalid_parameter(name, "cannot be used with a stream, which has no end"));
    }
    if let Some(position) = call.headers.get("last-event-id").filter(|id| !id.is_empty()) {
        request.after = String::from_utf8_lossy(position.as_bytes()).into_owned();
        // Browsers repeat the URL, but its age referred to their first request.
        request.age_ms_max = 0;
    }
    let (first, follower) = Follower::start(&call.agent.client, request, Masking::On).await?;
    events::respond(
        &call,
        stream::iter([Ok(message(&first))]).chain(stream::try_unfold(follower, next_message)),
    )
}

async fn next_message(mut follower: Follower) -> Result<Option<(Event, Follower)>> {
    loop {
        let news = follower.poll().await?;
        if !news.entries.is_empty() || !news.gaps.is_empty() {
            return Ok(Some((message(&news), follower)));
        }
    }
}

fn message(timeline: &Timeline) -> Event {
    Event::with_id(&timeline.position, timeline)
}
