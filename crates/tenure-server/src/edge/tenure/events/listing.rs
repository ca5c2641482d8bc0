//! Serves one call of `Events.List`: reads the timeline slice by slice until the page is complete, and waits for new events if the client
//! asks for that. The member keeps nothing between calls.

use std::sync::Arc;
use std::time::Duration;

use tenure_proto::leases as pb;
use tenure_proto::limits::EVENT_GROUP_WAIT_MAX;
use tenure_replica::effect::Header;
use tenure_replica::input::Consistency;
use tenure_replica::timeline::{Cursor, Event, Filter, Kind, Scan, Slice};
use tenure_state::ids::HistoryId;
use tenure_state::timeline::{Gap, GapCause};
use tokio::sync::SemaphorePermit;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

use super::from_proto::Query;
use super::page::Page;
use super::position::Position;
use super::shared_facts::OUTAGE_KINDS;
use super::to_proto::{self, is_over};
use crate::calls::response_memory::FREE_BYTES;
use crate::clock::unix_ms;
use crate::edge::large::Weighed;
use crate::edge::tenure::to_proto::Describer;
use crate::edge::{Context, errors};

/// A waiting call looks for new events this often. So a busy timeline does not cause a read for each event.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// It also reads this often without new events. If this member is cut off, the read fails, and the client moves to another member.
const READ_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// A waiting call returns a group once it has not grown for this long.
const QUIET: Duration = Duration::from_millis(400);

struct Listing<'a> {
    ctx: &'a Context,
    query: Query,
    header: Header,
    history_id: Option<HistoryId>,
    /// What remains to be read.
    scan: Scan,
    page: Page,
    gaps: Vec<Gap>,
    /// The memory for the events of the page. Each permit has [`FREE_BYTES`].
    permits: Vec<SemaphorePermit<'a>>,
}

pub(super) async fn respond(ctx: &Context, query: Query) -> Result<Response<pb::ListEventsResponse>, Status> {
    let wait_until = Instant::now() + query.wait;
    let (header, head) = head(ctx, &query).await?;
    let mut listing = Listing::new(ctx, query, header, &head);
    let has_room = listing.read().await?;
    if has_room && !listing.query.wait.is_zero() {
        tokio::select! {
            waited = listing.wait(wait_until) => waited?,
            () = ctx.stopped() => return Err(errors::stopped()),
        }
    }
    listing.respond(head.end).await
}

/// An empty slice, which has the current end of the timeline. The slices up to this end need no further confirmation by the leader.
async fn head(ctx: &Context, query: &Query) -> Result<(Header, Box<Slice>), Status> {
    ctx.handle
        .timeline(Scan::default(), &query.filter, Consistency::Linearizable)
        .await
        .map_err(errors::failure)
}

async fn slice(ctx: &Context, scan: Scan, filter: &Arc<Filter>) -> Result<Slice, Status> {
    // The main loop can answer before this task waits. A long scan would then keep the thread from renewals.
    yield_now().await;
    let (_, slice) =
        ctx.handle.timeline(scan, filter, Consistency::Serializable).await.map_err(errors::failure)?;
    Ok(*slice)
}

impl<'a> Listing<'a> {
    fn new(ctx: &'a Context, mut query: Query, header: Header, head: &Slice) -> Listing<'a> {
        let Slice { history_id, end, .. } = *head;
        let is_foreign = |position: &Position| !position.is_in(history_id, end);
        let resolve = |position: &Option<Position>, default| match position {
            None => Position::at(history_id, default),
            Some(position) if is_foreign(position) => Position::at(history_id, Cursor::default()),
            Some(position) => Position { history_id, ..position.clone() },
        };
        let after = resolve(&query.after, Cursor::default());
        let before = resolve(&query.before, end);
        let mut gaps = Vec::new();
        if query.after.iter().chain(&query.before).any(is_foreign) {
            gaps.push(skip_to_restore(Arc::make_mut(&mut query.filter), &head.gaps));
        }
        let scan = Scan { after: after.cursor, before: before.cursor, oldest_first: query.oldest_first };
        let page = Page::new(&query, if query.oldest_first { after } else { before });
        Listing { ctx, query, header, history_id, scan, page, gaps, permits: Vec::new() }
    }

    /// Reads the rest of the scan. Returns false if the page is complete before that.
    async fn read(&mut self) -> Result<bool, Status> {
        let mut admitted = None;
        loop {
            let Slice { events, next, gaps, .. } = slice(self.ctx, self.scan, &self.query.filter).await?;
            // Events can be dropped between two slices.
            gaps.into_iter().for_each(|gap| self.note_gap(gap));
            let has_room = events.into_iter().all(|event| self.page.add(event));
            while self.permits.len() < self.event_bytes() / FREE_BYTES {
                self.permits.push(self.ctx.response_memory.admit_waiting(FREE_BYTES)?);
            }
            match next {
                Some(next) if has_room => self.scan.skip_to(next),
                _ => return Ok(has_room),
            }
            if admitted.is_none() {
                admitted = Some(self.ctx.long_scans.admit().await);
            }
        }
    }

    fn event_bytes(&self) -> usize {
        self.page.event_count * size_of::<Event>()
    }

    /// Keeps a gap if it may lack events that the rest of the scan would return.
    fn note_gap(&mut self, mut gap: Gap) {
        let Filter { kinds, unix_ms: dates, .. } = &*self.query.filter;
        gap.kinds.retain(|name| kinds.iter().any(|kind| kind.name() == *name));
        let last_missing = Cursor { ended: gap.last_ended, event: gap.last_event };
        let is_unread = self.scan.after == Cursor::default() || last_missing.exceeds(self.scan.after);
        let reaches_scan = !is_over(&gap) || (is_unread && gap.until_unix_ms >= *dates.start());
        if reaches_scan && gap.since_unix_ms <= *dates.end() && !gap.kinds.is_empty() {
            self.gaps.retain(|known| {
                (known.cause, &known.kinds, known.since_unix_ms) != (gap.cause, &gap.kinds, gap.since_unix_ms)
            });
            self.gaps.push(gap);
        }
    }

    /// Waits for the first entry or gap, and then until the groups have stopped growing.
    async fn wait(&mut self, until: Instant) -> Result<(), Status> {
        while self.page.entries.is_empty() && !self.gaps.iter().any(is_over) {
            if Instant::now() >= until || !self.read_new(until).await? {
                return Ok(());
            }
        }
        let latest = Instant::now() + EVENT_GROUP_WAIT_MAX;
        let mut until = Instant::now();
        let mut known_count = 0;
        loop {
            if self.page.growing_count() != known_count {
                known_count = self.page.growing_count();
                until = latest.min(Instant::now() + QUIET);
            }
            if Instant::now() >= until || !self.read_new(until).await? {
                return Ok(());
            }
        }
    }

    /// Waits until the timeline has grown, but not beyond `until`. Then it continues like [`Listing::read`].
    async fn read_new(&mut self, until: Instant) -> Result<bool, Status> {
        let until = until.min(Instant::now() + READ_INTERVAL_MAX);
        loop {
            sleep(POLL_INTERVAL.min(until - Instant::now())).await;
            if Instant::now() >= until
                || self.ctx.handle.published_status().timeline_end() != self.scan.before
            {
                break;
            }
        }
        let (header, head) = head(self.ctx, &self.query).await?;
        self.header = header;
        self.scan.after = self.scan.before;
        self.scan.before = head.end;
        self.read().await
    }

    /// All outages, oldest first, if a group of the page needs them.
    async fn outages(&self) -> Result<Vec<Event>, Status> {
        let filter = Arc::new(Filter::of_kinds(OUTAGE_KINDS.map(Kind::Other).into()));
        let is_needed =
            self.page.entries.iter().any(|events| events.len() > 1 && events[0].kind.is_of_silence());
        let mut next = is_needed.then(Cursor::default);
        let mut outages = Vec::new();
        while let Some(after) = next {
            let found =
                slice(self.ctx, Scan { after, before: Cursor::END, oldest_first: true }, &filter).await?;
            outages.extend(found.events);
            next = found.next;
        }
        Ok(outages)
    }

    /// `end` is the end of the timeline at the start of the call.
    async fn respond(self, end: Cursor) -> Result<Response<pb::ListEventsResponse>, Status> {
        let Listing { ctx, history_id, scan, .. } = self;
        let outages = self.outages().await?;
        let next_page = self.page.next_page();
        let position = match &next_page {
            _ if !scan.oldest_first => Position::at(history_id, end),
            Some(next_page) => next_page.clone(),
            None => Position::at(history_id, scan.before.max(scan.after)),
        };
        let response = pb::ListEventsResponse {
            header: Some(ctx.header(self.header)),
            entries: Vec::new(),
            next_page: next_page.map(|position| position.to_string()).unwrap_or_default(),
            position: position.to_string(),
            gaps: self.gaps.iter().map(to_proto::gap).collect(),
            now_unix_ms: unix_ms().cast_signed(),
        };
        let held = ctx.response_memory.take(self.page.bytes).await?;
        let describer = Describer::new(ctx, ctx.handle.published_status().lease_clock());
        let entry = move |mut events: Vec<Event>| {
            if !scan.oldest_first {
                events.reverse();
            }
            to_proto::entry(&events, history_id, &outages, &describer)
        };
        let make = move |page: Page| pb::ListEventsResponse {
            entries: page.entries.into_iter().map(entry).collect(),
            ..response
        };
        let bytes = self.page.bytes + self.event_bytes();
        Weighed::new(self.page, bytes).respond(held, make).await
    }
}

/// For a reader whose position is from other data, so that its numbers mean nothing. Only the events since the restore are certainly new
/// to this reader. Returns the gap for the others.
fn skip_to_restore(filter: &mut Filter, gaps: &[Gap]) -> Gap {
    let restored_at = gaps.iter().find(|gap| gap.cause == GapCause::Restored).map(|gap| gap.until_unix_ms);
    if let Some(at) = restored_at {
        filter.unix_ms = (at + 1).max(*filter.unix_ms.start())..=*filter.unix_ms.end();
    }
    Gap {
        cause: GapCause::Restored,
        kinds: filter.kinds.iter().map(|kind| kind.name()).collect(),
        since_unix_ms: 0,
        until_unix_ms: restored_at.unwrap_or_else(unix_ms),
        last_event: 0,
        last_ended: 0,
    }
}
