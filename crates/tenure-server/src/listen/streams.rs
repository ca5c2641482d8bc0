//! Works around three limits of the HTTP/2 library, `h2`. It counts certain frames over the whole life of a connection, and closes the
//! connection at a limit. Normal clients send such frames too, so every long-lived connection would eventually be closed.
//!
//! | the library counts | limit | remedy |
//! |---|---|---|
//! | resets for errors, such as a message that follows a cancellation | 1,024 | the limit is off; the guard limits their rate |
//! | empty DATA frames that do not end a stream | 100 | they get a kind that the library ignores |
//! | small DATA frames for a stream that it has reset | about 33,000 | they get the flag END_STREAM, which exempts them |
//!
//! The last two limits cannot be turned off.

use std::collections::BTreeSet;

use super::frame::{DATA, END_STREAM, HEAD_BYTES, HEADERS, Head, RESET};

/// Receivers must ignore frames of unknown kinds.
const IGNORED: u8 = 0xff;

/// A reset has a head and a code.
const RESET_BYTES: usize = HEAD_BYTES + 4;
const NO_ERROR: [u8; 4] = [0, 0, 0, 0];
const CANCEL: [u8; 4] = [0, 0, 0, 8];

/// The library queues resets without a limit while it cannot write. It cannot have more than this many, of about 300 bytes each. Calls
/// count too, and the buffer of a socket has room for fewer, so a pause of the server is no flood.
const QUEUED_RESETS_MAX: usize = 200_000;

/// Follows the frames of a connection in both directions.
#[derive(Default)]
pub(super) struct Streams {
    /// The streams on which the client may send data. The library has more state for each of them.
    open: BTreeSet<u32>,
    /// Whether the last write had to wait.
    is_blocked: bool,
    /// The most bytes of resets that can wait for their write.
    queued_bytes: usize,
    /// The beginning of the frame that is being written.
    start: [u8; RESET_BYTES],
    start_len: usize,
    /// The number of its bytes that follow.
    rest: usize,
}

impl Streams {
    /// The head that the library gets instead of this one from the client.
    pub(super) fn replacement(&self, head: Head) -> Option<Head> {
        if head.kind != DATA || head.flags & END_STREAM != 0 {
            None
        } else if head.payload_bytes == 0 {
            Some(Head { kind: IGNORED, ..head })
        } else {
            (!self.open.contains(&head.stream_id()))
                .then_some(Head { flags: head.flags | END_STREAM, ..head })
        }
    }

    /// Call it once for each frame from the client.
    pub(super) fn received(&mut self, head: Head) {
        let id = head.stream_id();
        if self.is_blocked && (head.kind == HEADERS || head.kind == DATA && !self.open.contains(&id)) {
            self.queued_bytes += RESET_BYTES;
        }
        match (head.kind, head.flags & END_STREAM != 0) {
            (HEADERS, false) => self.open.insert(id),
            (HEADERS | DATA, true) | (RESET, _) => self.open.remove(&id),
            _ => false,
        };
    }

    pub(super) fn blocked(&mut self) {
        self.is_blocked = true;
    }

    /// Returns how many resets for errors these bytes from the server complete.
    pub(super) fn written(&mut self, mut data: &[u8]) -> usize {
        self.is_blocked = false;
        self.queued_bytes = self.queued_bytes.saturating_sub(data.len());
        let mut error_count = 0;
        loop {
            let skipped = self.rest.min(data.len());
            self.rest -= skipped;
            let Some((&byte, more)) = data[skipped..].split_first() else { return error_count };
            data = more;
            self.start[self.start_len] = byte;
            self.start_len += 1;
            let Some((head, code)) = self.start[..self.start_len].split_first_chunk() else { continue };
            let head = Head::read(head);
            if head.kind != RESET {
                self.start_len = 0;
                self.rest = head.payload_bytes;
            } else if self.start_len == RESET_BYTES {
                error_count += usize::from(code != NO_ERROR && code != CANCEL);
                self.open.remove(&head.stream_id());
                self.start_len = 0;
            }
        }
    }

    /// Whether the client keeps sending frames that can cause resets, but does not read.
    pub(super) fn is_flood(&self) -> bool {
        self.queued_bytes > QUEUED_RESETS_MAX * RESET_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(kind: u8, payload_bytes: usize, stream: u32) -> Head {
        Head { payload_bytes, kind, flags: 0, stream: stream.to_be_bytes() }
    }

    #[test]
    fn resets_are_found_wherever_the_written_bytes_are_cut() {
        let reset = |stream, code| [&head(RESET, 4, stream).write()[..], &[0, 0, 0, code]].concat();
        let data = [&head(DATA, RESET_BYTES, 7).write()[..], &reset(7, 1)].concat();
        let wire = [reset(1, 0), data, reset(3, 1), head(4, 0, 0).write().to_vec(), reset(5, 8)].concat();
        for cut in 1..=wire.len() {
            let mut streams = Streams::default();
            [1, 3, 5, 7].into_iter().for_each(|id| streams.received(head(HEADERS, 0, id)));
            assert_eq!(wire.chunks(cut).map(|piece| streams.written(piece)).sum::<usize>(), 1);
            assert_eq!(streams.open, BTreeSet::from([7]));
        }
    }

    #[test]
    fn late_frames_are_a_flood_only_while_nothing_can_be_written() {
        let mut streams = Streams::default();
        for is_blocked in [false, true] {
            streams.is_blocked = is_blocked;
            (0..=QUEUED_RESETS_MAX).for_each(|_| streams.received(head(DATA, 1, 1)));
            assert_eq!(streams.is_flood(), is_blocked);
        }
        streams.written(&[0; RESET_BYTES]);
        assert!(!streams.is_flood());
    }
}
