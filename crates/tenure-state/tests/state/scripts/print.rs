//! Prints replies, events and rows as readable lines.

use tenure_state::applied::{
    Change, EndCause, EndedLease, LeaseRow, OpReply, PutReply, RangeReply, Renewed, Reply, Shown, TxnReply,
};
use tenure_state::command::LeaseDetails;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::members::Member;
use tenure_state::record::{Event, Record};

/// `a=1 v1 created@2 @2.0 lease=7`
pub fn record(record: &Record, shown: Shown) -> String {
    let mut line = text(&record.key);
    if shown == Shown::All {
        line += &format!("={}", text(record.value.inline()));
    }
    line += &format!(" v{} created@{} @{}", record.version, record.create, record.at);
    if shown != Shown::KeyOnly && !record.lease.is_none() {
        line += &format!(" lease={}", record.lease.0);
    }
    line
}

pub fn event(event: &Event) -> String {
    let prev = match &event.prev {
        Some(prev) => format!("was {}", text(prev.value.inline())),
        None => "no prev".to_string(),
    };
    if event.record.is_tombstone() {
        format!("event DELETE {} @{} ({prev})", text(&event.record.key), event.record.at)
    } else {
        format!("event PUT {} ({prev})", record(&event.record, Shown::All))
    }
}

/// Records are not printed, because each is also in an event.
pub fn change(change: &Change) -> Option<String> {
    match change {
        Change::Record(_) => None,
        Change::RecordGone(at) => Some(format!("row {at} gone")),
        Change::Lease(row) => Some(format!("row {}", lease(row))),
        Change::LeaseGone(id) => Some(format!("row lease {} gone", id.0)),
        Change::LeaseEnded(lease) => Some(format!("row {}", ended(lease))),
        Change::Archived(lease) => Some(format!("row archived {}", ended(lease))),
        Change::EndedGone(number) => Some(format!("row ended #{number} gone")),
        Change::ArchivedGone(number) => Some(format!("row archived #{number} gone")),
        Change::Member(changed) => Some(format!("row {}", member(changed))),
        Change::MemberGone(id) => Some(format!("row member {id} removed")),
        Change::Event(event) => Some(format!("row {event:?}")),
        Change::EventGone(number) => Some(format!("row event #{number} gone")),
        Change::Receipt(receipt) => Some(format!("row {receipt:?}")),
        Change::Auth(row) => Some(format!("row {row:?}")),
    }
}

pub fn member(member: &Member) -> String {
    let mut line = format!("member {}", member.id);
    if !member.name.is_empty() {
        line += &format!(" {}", member.name);
    }
    line += &format!(" peers={}", member.peer_urls.join(","));
    if !member.client_urls.is_empty() {
        line += &format!(" clients={}", member.client_urls.join(","));
    }
    if member.is_learner { line + " learner" } else { line }
}

pub fn lease(row: &LeaseRow) -> String {
    let mut line = format!("lease {}", row.terms.id.0);
    if !row.terms.is_untimed() {
        line += &format!(" ttl={} deadline={}", time(row.terms.ttl), time(row.deadline));
    }
    if row.base != row.deadline {
        line += &format!(" base={}", time(row.base));
    }
    if !row.terms.parent.is_none() {
        line += &format!(" parent={} depth={}", row.terms.parent.0, row.depth);
    }
    let LeaseDetails { holder, resource, grace, lifetime, forget, .. } = row.terms.details();
    for (name, value) in [("holder", holder.as_bytes()), ("on", resource)] {
        if !value.is_empty() {
            line += &format!(" {name}={}", text(value));
        }
    }
    for (name, value) in [("grace", grace), ("lifetime", lifetime)] {
        if !value.is_zero() {
            line += &format!(" {name}={}", time(*value));
        }
    }
    if *forget { line + " forget" } else { line }
}

/// `ended #2 lease 1 at 5s rev=3: not renewed since 2s, keys a locks/a/1(token 2)`
pub fn ended(lease: &EndedLease) -> String {
    let mut line = format!(
        "ended #{} lease {} at {} rev={}: ",
        lease.number,
        lease.terms.id.0,
        time(lease.ended_at),
        lease.revision
    );
    line += &match &lease.cause {
        EndCause::NotRenewed => "not renewed".to_string(),
        EndCause::LifetimeOver => "its lifetime was over".to_string(),
        EndCause::Revoked { reason } if reason.is_empty() => "revoked".to_string(),
        EndCause::Revoked { reason } => format!("revoked ({reason})"),
        EndCause::Released { reason } => format!("released ({reason})"),
        EndCause::Exited { machine } => format!("exited on {machine}"),
        EndCause::ParentExpired => "its parent expired".to_string(),
        EndCause::ParentRevoked => "its parent was revoked".to_string(),
    };
    if let Some(renewed_at) = lease.renewed_at() {
        line += &format!(", last renewed at {}", time(renewed_at));
    }
    if !lease.keys.is_empty() {
        line += ", keys";
    }
    for key in &lease.keys {
        line += &format!(" {}", text(&key.key));
        if key.token > Revision::ZERO {
            line += &format!("(token {})", key.token);
        }
    }
    line
}

fn renewed(renewed: &Renewed) -> String {
    let id = renewed.id.0;
    match renewed.remaining {
        Some(remaining) if renewed.is_whole => format!("renewed {id}: {} left", time(remaining)),
        Some(remaining) => format!("renewed {id}: {} left, not whole", time(remaining)),
        None => format!("renewed {id}: not found"),
    }
}

pub fn reply(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Nothing | Reply::TakeOver => vec!["ok".to_string()],
        Reply::Put(reply) => put(reply),
        Reply::DeleteRange(reply) => {
            let mut lines = vec![format!("ok rev={} deleted={}", reply.revision, reply.deleted)];
            lines.extend(reply.prevs.iter().map(|prev| format!("prev {}", record(prev, Shown::All))));
            lines
        }
        Reply::Txn(reply) => txn(reply),
        Reply::Compact { revision }
        | Reply::Revoke { revision }
        | Reply::Auth { revision }
        | Reply::AllowCaches { revision } => {
            vec![format!("ok rev={revision}")]
        }
        Reply::Break { is_broken, revision } => vec![format!("ok rev={revision} broken={is_broken}")],
        Reply::Scrub { more } => vec![if *more { "ok, more is left" } else { "ok" }.to_string()],
        Reply::Grant { id, ttl, revision } => {
            vec![format!("ok rev={revision} lease {} ttl={}", id.0, time(*ttl))]
        }
        Reply::GrantAll { results, revision } => {
            let mut lines = vec![format!("ok rev={revision}")];
            lines.extend(results.iter().map(|result| match result {
                Ok(granted) if granted.existed => format!("lease {} existed", granted.id.0),
                Ok(granted) => format!("lease {} granted", granted.id.0),
                Err(refusal) => format!("refused: {refusal}"),
            }));
            lines
        }
        Reply::Renewed { renewed: leases, revision, .. } => {
            let mut lines = vec![format!("ok rev={revision}")];
            lines.extend(leases.iter().map(renewed));
            lines
        }
        Reply::RevokeAll { not_found, revision } => {
            let mut lines = vec![format!("ok rev={revision}")];
            lines.extend(not_found.iter().map(|id| format!("lease {} not found", id.0)));
            lines
        }
        Reply::LeaseStep(reply) => {
            let mut lines = vec![if reply.more { "ok, more is due" } else { "ok" }.to_string()];
            lines.extend(reply.renewed.iter().map(renewed));
            let ended = reply.ended.iter();
            lines.extend(ended.map(|(id, deadline)| format!("ended {}, due at {}", id.0, time(*deadline))));
            lines
        }
        Reply::Alarms { alarms, revision } => {
            let mut lines = vec![format!("ok rev={revision}")];
            lines.extend(alarms.iter().map(|(member, alarm)| format!("alarm {alarm:?} of {member}")));
            lines
        }
        Reply::Members { members, revision } => {
            let mut lines = vec![format!("ok rev={revision}")];
            lines.extend(members.iter().map(member));
            lines
        }
    }
}

fn put(reply: &PutReply) -> Vec<String> {
    let mut lines = vec![format!("ok rev={}", reply.revision)];
    lines.extend(reply.prev.iter().map(|prev| format!("prev {}", record(prev, Shown::All))));
    lines
}

pub fn range(reply: &RangeReply) -> Vec<String> {
    let more = if reply.more { " more" } else { "" };
    let mut lines = vec![format!("ok rev={} count={}{more}", reply.revision, reply.count)];
    lines.extend(reply.records.iter().map(|found| record(found, reply.shown)));
    lines
}

pub fn txn(reply: &TxnReply) -> Vec<String> {
    let taken = if reply.succeeded { "succeeded" } else { "failed" };
    let mut lines = vec![format!("{taken} rev={}", reply.revision)];
    for response in &reply.responses {
        let (name, answer) = match response {
            OpReply::Range(reply) => ("get", range(reply)),
            OpReply::Put(reply) => ("put", put(reply)),
            OpReply::DeleteRange(found) => ("del", self::reply(&Reply::DeleteRange(found.clone()))),
            OpReply::Txn(reply) => ("txn", txn(reply)),
        };
        let mut answer = answer.into_iter();
        lines.push(format!("  {name}: {}", answer.next().expect("every answer has a first line")));
        lines.extend(answer.map(|line| format!("    {line}")));
    }
    lines
}

pub fn text(bytes: &[u8]) -> String {
    if bytes.is_empty() { "''".to_string() } else { String::from_utf8_lossy(bytes).replace('\0', "\\0") }
}

pub fn time(time: Nanos) -> String {
    if time.0.is_multiple_of(1_000_000_000) {
        format!("{}s", time.as_secs())
    } else {
        format!("{}ms", time.as_millis())
    }
}
