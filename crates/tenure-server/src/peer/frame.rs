//! Frames split a stream of bytes into messages. This file does no I/O, so it can be tested without a socket.
//!
//! A frame has the length of its body and the CRC32C of the body, with four bytes each in little endian, and then the body. TCP's checksum
//! has only 16 bits, which is too weak for the log. The two highest bits of the length mark a piece of a longer body. Complete bodies may
//! come between its pieces.

use bytes::{Buf, Bytes, BytesMut};
use tenure_replica::disk::checksum::crc32c;
use thiserror::Error;

const HEAD_BYTES: usize = 8;
/// The body is a piece of a longer one.
const PIECE: u32 = 1 << 31;
/// The flag of a piece that more pieces follow.
const MORE: u32 = 1 << 30;
/// Smaller bodies are copied out of the read buffer. Log entries are kept for long, and must not keep a whole buffer of heartbeats in
/// memory.
const COPIED_BYTES_MAX: usize = 4 << 10;

/// The stream is corrupt or has no frames. Nothing after this point can be trusted.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum FrameError {
    #[error(
        "it does not use Tenure's peer protocol, but probably HTTP; is it etcd, or does it need an https:// URL?"
    )]
    Text,
    #[error("a message of {len} bytes exceeds the maximum of {max}")]
    TooLarge { len: usize, max: usize },
    #[error("the checksum of a message does not match")]
    Checksum,
}

pub(super) fn put(out: &mut Vec<u8>, body: &[u8]) {
    put_flagged(out, body, 0);
}

/// Writes the next piece of a long body.
pub(super) fn put_piece(out: &mut Vec<u8>, piece: &[u8], is_last: bool) {
    put_flagged(out, piece, if is_last { PIECE } else { PIECE | MORE });
}

fn put_flagged(out: &mut Vec<u8>, body: &[u8], flags: u32) {
    let len = u32::try_from(body.len()).ok().filter(|len| *len < MORE);
    let len = len.expect("whoever sends keeps to the limit of a message");
    out.extend_from_slice(&(len | flags).to_le_bytes());
    out.extend_from_slice(&checksum(body, flags).to_le_bytes());
    out.extend_from_slice(body);
}

/// Includes the flags, because wrong flags do not change the body. A wrong length does, so the checksum detects it, too.
fn checksum(body: &[u8], flags: u32) -> u32 {
    if flags == 0 { crc32c(&[body]) } else { crc32c(&[&flags.to_le_bytes(), body]) }
}

/// Takes the next body from the data that has arrived; `None` if it is incomplete. Does not allocate memory for announced data.
pub(super) fn take(arrived: &mut BytesMut, max: usize) -> Result<Option<Bytes>, FrameError> {
    take_flagged(arrived, max, 0)
}

/// Like [`take`], if the frame has these flags.
fn take_flagged(arrived: &mut BytesMut, max: usize, flags: u32) -> Result<Option<Bytes>, FrameError> {
    let Some(mut head) = arrived.get(..HEAD_BYTES) else { return Ok(None) };
    let len = (head.get_u32_le() ^ flags) as usize;
    let sum = head.get_u32_le();
    if len > max {
        let is_text = arrived[..HEAD_BYTES].iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ');
        return Err(if is_text { FrameError::Text } else { FrameError::TooLarge { len, max } });
    }
    let Some(body) = arrived.get(HEAD_BYTES..HEAD_BYTES + len) else { return Ok(None) };
    if checksum(body, flags) != sum {
        return Err(FrameError::Checksum);
    }
    if len <= COPIED_BYTES_MAX {
        let body = Bytes::copy_from_slice(body);
        arrived.advance(HEAD_BYTES + len);
        return Ok(Some(body));
    }
    arrived.advance(HEAD_BYTES);
    Ok(Some(arrived.split_to(len).freeze()))
}

/// The received part of a long body.
#[derive(Default)]
pub(super) struct Pieces {
    begun: BytesMut,
}

impl Pieces {
    /// Like [`take`], for streams where bodies can come in pieces.
    pub(super) fn take(&mut self, arrived: &mut BytesMut, max: usize) -> Result<Option<Bytes>, FrameError> {
        loop {
            let flags = arrived.get(..4).map_or(0, |mut head| head.get_u32_le() & (PIECE | MORE));
            if flags & PIECE == 0 {
                return take(arrived, max);
            }
            let Some(piece) = take_flagged(arrived, max - self.begun.len(), flags)? else { return Ok(None) };
            self.begun.extend_from_slice(&piece);
            if flags & MORE == 0 {
                return Ok(Some(self.begun.split().freeze()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            let bodies: Vec<Vec<u8>> = (0..random.random_range(1..20))
                .map(|_| {
                    let max = if random.random_bool(0.1) { 20_000 } else { 100 };
                    let len = random.random_range(0..max);
                    (0..len).map(|_| random.random()).collect()
                })
                .collect();
            let mut stream = Vec::new();
            for body in &bodies {
                put(&mut stream, body);
            }
            let mut arrived = BytesMut::new();
            let mut taken = Vec::new();
            let mut rest = &stream[..];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(random.random_range(1..=rest.len().min(5000)));
                arrived.extend_from_slice(now);
                rest = later;
                while let Some(body) = take(&mut arrived, 20_000).unwrap() {
                    taken.push(body.to_vec());
                }
            }
            assert_eq!(taken, bodies);
            assert!(arrived.is_empty());
        }
    }

    #[test]
    fn garbage_is_refused_or_waited_on_and_never_grows_the_buffer() {
        let mut random = StdRng::seed_from_u64(2);
        for _ in 0..20_000 {
            let len = random.random_range(0..64);
            let mut arrived: BytesMut =
                (0..len).map(|_| random.random::<u8>()).collect::<Vec<_>>()[..].into();
            let capacity = arrived.capacity();
            let _ = take(&mut arrived, 1 << 20);
            assert!(arrived.capacity() <= capacity);
        }
    }

    #[test]
    fn any_changed_bit_is_found() {
        let mut whole = Vec::new();
        let mut piece = Vec::new();
        let mut last = Vec::new();
        put(&mut whole, b"a body");
        put_piece(&mut piece, b"a body", false);
        put_piece(&mut last, b"a body", true);
        for stream in [whole, piece, last] {
            for bit in 0..stream.len() * 8 {
                let mut broken = stream.clone();
                broken[bit / 8] ^= 1 << (bit % 8);
                let mut pieces = Pieces::default();
                let taken = pieces.take(&mut BytesMut::from(&broken[..]), 1 << 10);
                assert!(!matches!(taken, Ok(Some(_))), "bit {bit}: {taken:?}");
                assert!(pieces.begun.is_empty(), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_long_body_comes_in_pieces_with_others_between_and_no_longer_than_it_may_be() {
        let mut stream = Vec::new();
        put_piece(&mut stream, &[1; 5000], false);
        put(&mut stream, b"between");
        put_piece(&mut stream, &[2; 5000], false);
        put_piece(&mut stream, b"", true);
        put(&mut stream, b"behind");
        let mut pieces = Pieces::default();
        let mut arrived = BytesMut::from(&stream[..]);
        let mut next = || pieces.take(&mut arrived, 10_000).unwrap();
        assert_eq!(next().as_deref(), Some(&b"between"[..]));
        assert_eq!(next(), Some([[1; 5000], [2; 5000]].concat().into()));
        assert_eq!(next().as_deref(), Some(&b"behind"[..]));
        assert_eq!(next(), None);
        let mut pieces = Pieces::default();
        assert!(pieces.take(&mut stream[..].into(), 9_999).is_ok(), "what is between");
        let mut rest = BytesMut::from(&stream[5000 + HEAD_BYTES + 7 + HEAD_BYTES..]);
        assert_eq!(pieces.take(&mut rest, 9_999), Err(FrameError::TooLarge { len: 5000, max: 4999 }));
    }

    #[test]
    fn a_frame_that_is_too_long_is_refused_by_its_head() {
        let mut stream = Vec::new();
        put(&mut stream, &[7; 100]);
        let head = &stream[..HEAD_BYTES];
        assert_eq!(take(&mut head.into(), 100), Ok(None));
        assert_eq!(take(&mut head.into(), 99), Err(FrameError::TooLarge { len: 100, max: 99 }));
        assert_eq!(take(&mut b"GET /raft/stream"[..].into(), 1 << 20), Err(FrameError::Text));
    }
}
