//! Follows the timeline with long polls. The only state is a position, so any member can answer the next poll.

use std::{mem, time::Duration};

use tenure_client::{Client, ClientError, events::ListEventsRequest};
use tokio::time::sleep;

use super::{Gap, Masking, PAGE_LEN_MAX, Timeline, filter::pin_age, list};

const WAIT_MS: u32 = 10_000;

/// The pause after a poll without entries, which may have ended at once.
const PAUSE: Duration = Duration::from_millis(200);

/// Returns each event once, the oldest first. A group that keeps growing can arrive as several entries.
#[derive(Debug)]
pub struct Follower {
    client: Client,
    request: ListEventsRequest,
    masking: Masking,
    /// The gaps of the last response.
    gaps: Vec<Gap>,
    pause: Duration,
}

impl Follower {
    /// Also returns the first entries: those after `request.after` if it is set, and otherwise the newest ones.
    pub async fn start(
        client: &Client,
        mut request: ListEventsRequest,
        masking: Masking,
    ) -> Result<(Timeline, Follower), ClientError> {
        let resumes = !request.after.is_empty();
        request.oldest_first = resumes;
        let mut first = list(client, request.clone(), masking).await?;
        if resumes {
            first.next_page = None;
        } else {
            first.entries.reverse();
        }
        pin_age(&mut request, first.now_unix_ms);
        let request = ListEventsRequest {
            after: first.position.clone(),
            oldest_first: true,
            wait_ms: WAIT_MS,
            limit: PAGE_LEN_MAX,
            ..request
        };
        let gaps = first.gaps.clone();
        Ok((first, Follower { client: client.clone(), request, masking, gaps, pause: Duration::ZERO }))
    }

    /// Waits up to 10 s for new entries and gaps. It is cancel-safe, and can be called again after an error. That call does not wait
    /// for events, so the caller learns at once that the cluster is back.
    pub async fn poll(&mut self) -> Result<Timeline, ClientError> {
        sleep(self.pause).await;
        self.pause = PAUSE;
        let news = list(&self.client, self.request.clone(), self.masking).await;
        self.request.wait_ms = if news.is_ok() { WAIT_MS } else { 0 };
        let mut news = Timeline { next_page: None, ..news? };
        self.request.after.clone_from(&news.position);
        let known = mem::replace(&mut self.gaps, news.gaps.clone());
        news.gaps.retain(|gap| !gap.is_among(&known));
        if !news.entries.is_empty() {
            self.pause = Duration::ZERO;
        }
        Ok(news)
    }
}
