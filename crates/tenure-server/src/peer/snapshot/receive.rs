//! Receives a snapshot. If its connection breaks, the sender can resume it on another one for a while.

use std::io;
use std::rc::Rc;
use std::time::Instant;

use bytes::BytesMut;
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_state::ids::MemberId;
use tenure_storage::IncomingError;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{Mutex, watch};
use tokio::time::sleep;

use super::PIECE_BYTES;
use crate::driver::to_loop::ToLoop;
use crate::peer::hello::refuse;
use crate::peer::incoming_snapshot::{IncomingSnapshot, Taken, Written, spawn_writer};
use crate::peer::link::Link;
use crate::peer::roster::Roster;
use crate::peer::socket;

/// Takes the place of the connection number when a transfer is over.
const OVER: u64 = u64::MAX;
const ELSEWHERE: &str = "there is a newer connection for this snapshot";

/// Receives a snapshot, or the rest of one. On success, the snapshot is durable and the loop has been told.
pub(in crate::peer) async fn receive(
    roster: &Roster,
    hello: &pb::Hello,
    stream: &mut Link,
    arrived: BytesMut,
) -> Result<(), pb::Refusal> {
    let from = MemberId(hello.from);
    roster.check_removed(from)?;
    let coming = match join(roster, hello).await {
        Ok(coming) => coming,
        Err(why) => {
            tracing::warn!(member = %from, "refused a snapshot: {why}");
            return Err(refuse(&why));
        }
    };
    let mut newest = coming.newest.subscribe();
    let taken = tokio::select! {
        taken = take(roster, hello, stream, arrived, &coming) => taken,
        _ = newest.wait_for(|newest| *newest != hello.epoch) => return Err(refuse(ELSEWHERE)),
    };
    end(roster, &coming, taken.is_ok()).await;
    match taken {
        Ok((snapshot, bytes, synced)) => {
            roster.metrics.peers.snapshot_saved(coming.began.elapsed(), synced);
            tracing::info!(member = %from, bytes, took = ?coming.began.elapsed(), "received a snapshot");
            // The loop must get the snapshot before the sender gets the confirmation, because the sender's next messages may depend on it.
            roster.tell(ToLoop::Tell(Input::Snapshot(Box::new(snapshot))));
            Ok(())
        }
        Err(why) => {
            tracing::warn!(member = %from, "refused a snapshot: {why}");
            Err(refuse(&why))
        }
    }
}

/// The transfer that this connection belongs to: the current one, or a new one.
async fn join(roster: &Roster, hello: &pb::Hello) -> Result<Rc<IncomingSnapshot>, String> {
    let from = MemberId(hello.from);
    let number = (hello.incarnation, hello.snapshot);
    let before = roster.coming.borrow().clone();
    if let Some(before) = before {
        if before.from == from && before.number >= number {
            let is_newer = before.number == number
                && before.newest.send_if_modified(|newest| {
                    let is_newer = *newest < hello.epoch;
                    *newest = (*newest).max(hello.epoch);
                    is_newer
                });
            return if is_newer { Ok(before) } else { Err(ELSEWHERE.to_owned()) };
        }
        // A transfer from another member continues, unless it has lost its connection.
        if before.from != from && before.written.try_lock().is_err() {
            roster.metrics.peers.snapshot_refused(from);
            return Err(IncomingError::Busy.to_string());
        }
        end(roster, &before, false).await;
    }
    let begun = roster.incoming.begin(from.0).map_err(|error| error.to_string());
    let written = begun.and_then(|receiving| spawn_writer(receiving).map_err(|error| error.to_string()));
    let written = written.inspect_err(|_| roster.metrics.peers.snapshot_refused(from))?;
    let newest = watch::Sender::new(hello.epoch);
    let written = Mutex::new(written);
    let coming = Rc::new(IncomingSnapshot { from, number, began: Instant::now(), newest, written });
    *roster.coming.borrow_mut() = Some(Rc::clone(&coming));
    roster.metrics.peers.receives_snapshot(from);
    Ok(coming)
}

/// Ends a transfer. After this, another snapshot can be received, unless this one is complete.
async fn end(roster: &Roster, coming: &Rc<IncomingSnapshot>, ok: bool) {
    coming.newest.send_replace(OVER);
    if let Ok((snapshot, ..)) = coming.written.lock().await.end().await {
        // The snapshot was complete, and became durable while its connection was given up. The replica must be told here, because it
        // decides when the place for snapshots is free again.
        roster.tell(ToLoop::Tell(Input::Snapshot(Box::new(snapshot))));
    }
    let is_it = |other: &Rc<IncomingSnapshot>| Rc::ptr_eq(other, coming);
    if roster.coming.borrow_mut().take_if(|other| is_it(other)).is_some() {
        roster.metrics.peers.snapshot_received(coming.from, coming.began.elapsed(), ok);
    }
}

/// Reads the rest of the snapshot from this connection. If the connection breaks, waits until another one takes over, or gives up.
async fn take(
    roster: &Roster,
    hello: &pb::Hello,
    stream: &mut Link,
    arrived: BytesMut,
    coming: &IncomingSnapshot,
) -> Taken {
    let stall_max = roster.me.snapshot_stall_max;
    let broken = {
        // The previous connection releases the lock at once.
        let mut written = coming.written.lock().await;
        match read(roster, hello, stream, arrived, &mut written).await {
            Ok(()) => return written.end().await,
            // The data is corrupt.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(error.to_string()),
            Err(error) => error,
        }
    };
    tracing::warn!(member = %coming.from, error = %broken, "lost the connection while receiving a snapshot");
    // Tells the other end, if it is still there.
    let _ = stream.shutdown().await;
    sleep(2 * stall_max).await;
    Err(broken.to_string())
}

/// Passes pieces to the writing thread until the end of the snapshot, or until the thread has failed.
async fn read(
    roster: &Roster,
    hello: &pb::Hello,
    stream: &mut Link,
    mut arrived: BytesMut,
    written: &mut Written,
) -> io::Result<()> {
    let from = MemberId(hello.from);
    let stall_max = roster.me.snapshot_stall_max;
    let me = roster.me.hello(from, hello.epoch, pb::Purpose::Snapshot);
    let me = pb::Hello { have_bytes: written.bytes, ..me };
    let me = pb::Answer { answer: Some(pb::answer::Answer::Hello(me)) };
    socket::write_frame(stream, &me, roster.me.election_timeout).await?;
    socket::prepare(stream.tcp(), stall_max)?;
    if written.bytes == 0 {
        tracing::info!(member = %from, "receiving a snapshot");
    } else {
        tracing::info!(member = %from, from_byte = written.bytes, "resumed receiving a snapshot");
    }
    loop {
        let piece = socket::read_moving_frame(stream, &mut arrived, PIECE_BYTES, stall_max).await?;
        let cut_short = || io::Error::new(io::ErrorKind::UnexpectedEof, "it was closed before the end");
        let piece = piece.ok_or_else(cut_short)?;
        let bytes = piece.len() as u64;
        if let Some(pieces) = &written.pieces {
            // The result of the thread has the reason.
            if pieces.send(piece).await.is_err() {
                return Ok(());
            }
            written.bytes += bytes;
        }
        if bytes == 0 {
            return Ok(());
        }
    }
}
