//! The format of snapshots: all rows of a checkpoint at one applied index, as one stream of bytes.
//!
//! ```text
//! head  = "TENURESN" | version of the format u32
//! rows  = key length u8, never 0 | value length u32 | key | value, in the order of the keys
//! end   = 0 u8 | zeros up to a multiple of 512 bytes
//! ```
//!
//! Numbers are little-endian. The format has no checksums, owner or index, because the rows contain them: each row has a checksum, the
//! first one contains the owner, and the second one the applied index and the number of rows.

use thiserror::Error;

const MAGIC: &[u8; 8] = b"TENURESN";
const HEAD_BYTES: usize = MAGIC.len() + size_of::<u32>();
/// The size of the key length and value length of a row.
const LENGTHS_BYTES: usize = 5;

/// The version of this format. Newer versions are refused with an error that names the version. Rows have their own version.
pub const FORMAT: u32 = 1;

/// The size of a snapshot is a multiple of this, because etcd's clients check that.
pub const BLOCK_BYTES: u64 = 512;

/// Encodes rows. Appends its output to the given buffer.
#[derive(Debug)]
pub struct Writer {
    bytes: u64,
}

impl Writer {
    pub fn begin(out: &mut Vec<u8>) -> Writer {
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        Writer { bytes: HEAD_BYTES as u64 }
    }

    /// Adds a row with the key and value from the checkpoint.
    pub fn row(&mut self, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        let key_bytes = u8::try_from(key.len()).expect("keys of rows are short");
        assert!(key_bytes > 0, "a row has a key, or it would be the end");
        let value_bytes = u32::try_from(value.len()).expect("a value is bounded by the size of a request");
        out.push(key_bytes);
        out.extend_from_slice(&value_bytes.to_le_bytes());
        out.extend_from_slice(key);
        out.extend_from_slice(value);
        self.bytes += (LENGTHS_BYTES + key.len() + value.len()) as u64;
    }

    pub fn end(self, out: &mut Vec<u8>) {
        let zeros = BLOCK_BYTES - self.bytes % BLOCK_BYTES;
        out.resize(out.len() + zeros as usize, 0);
    }
}

/// A limit above the size of any value. The key and value of a user come in one request, which has at most 1 GiB.
pub const VALUE_BYTES_MAX: usize = (1 << 30) + 4096;

/// Why a stream is not a complete snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("it does not start like a Tenure snapshot")]
    NotASnapshot,
    #[error("it has format {found}, but this version of Tenure supports formats up to {FORMAT}")]
    NewerFormat { found: u32 },
    #[error("damaged at offset {offset}: impossible size of a value: {bytes} bytes")]
    TooLarge { offset: u64, bytes: usize },
    #[error("damaged at offset {offset}: there is data after its end")]
    BehindEnd { offset: u64 },
    #[error("it is incomplete: it ends after {bytes} bytes")]
    Unfinished { bytes: u64 },
}

/// Decodes a stream from pieces of any size. Keeps at most one incomplete row in memory. Does not check the content of rows.
#[derive(Debug, Default)]
pub struct Reader {
    /// The start of an incomplete part.
    rest: Vec<u8>,
    /// The number of decoded bytes.
    offset: u64,
    at: At,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum At {
    #[default]
    Head,
    Rows,
    End,
}

impl Reader {
    pub fn new() -> Reader {
        Reader::default()
    }

    /// Adds the next piece. Calls `row` for each row, with its offset in the stream, its key and its value.
    pub fn take<E: From<SnapshotError>>(
        &mut self,
        piece: &[u8],
        mut row: impl FnMut(u64, &[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.rest.is_empty() {
            let taken = self.take_apart(piece, &mut row)?;
            self.rest.extend_from_slice(&piece[taken..]);
            return Ok(());
        }
        let mut rest = std::mem::take(&mut self.rest);
        rest.extend_from_slice(piece);
        let taken = self.take_apart(&rest, &mut row)?;
        rest.drain(..taken);
        self.rest = rest;
        Ok(())
    }

    /// Returns the number of bytes that were decoded.
    fn take_apart<E: From<SnapshotError>>(
        &mut self,
        bytes: &[u8],
        row: &mut impl FnMut(u64, &[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let mut left = bytes;
        loop {
            let taken = match self.at {
                At::Head => match left.split_at_checked(HEAD_BYTES) {
                    None => {
                        // Reports other data at once, without waiting for a complete head.
                        let begins = left.iter().zip(MAGIC).all(|(byte, right)| byte == right);
                        if begins { break } else { return Err(SnapshotError::NotASnapshot.into()) }
                    }
                    Some((head, _)) => {
                        check_head(head)?;
                        self.at = At::Rows;
                        HEAD_BYTES
                    }
                },
                At::Rows => match *left {
                    [0, ..] => {
                        self.at = At::End;
                        1
                    }
                    [key_bytes, a, b, c, d, ..] => {
                        let value_bytes = u32::from_le_bytes([a, b, c, d]) as usize;
                        if value_bytes > VALUE_BYTES_MAX {
                            let offset = self.offset;
                            return Err(SnapshotError::TooLarge { offset, bytes: value_bytes }.into());
                        }
                        let key_end = LENGTHS_BYTES + usize::from(key_bytes);
                        let Some(framed) = left.get(..key_end + value_bytes) else { break };
                        row(self.offset, &framed[LENGTHS_BYTES..key_end], &framed[key_end..])?;
                        framed.len()
                    }
                    _ => break,
                },
                At::End => {
                    let zeros = (BLOCK_BYTES - self.offset % BLOCK_BYTES) % BLOCK_BYTES;
                    if left.len() as u64 > zeros || left.iter().any(|byte| *byte != 0) {
                        return Err(SnapshotError::BehindEnd { offset: self.offset }.into());
                    }
                    self.offset += left.len() as u64;
                    return Ok(bytes.len());
                }
            };
            self.offset += taken as u64;
            left = &left[taken..];
        }
        Ok(bytes.len() - left.len())
    }

    /// The number of bytes so far.
    pub fn bytes(&self) -> u64 {
        self.offset + self.rest.len() as u64
    }

    /// Call this after the last piece. Fails if the snapshot is incomplete.
    pub fn finish(self) -> Result<(), SnapshotError> {
        if self.at == At::End && self.offset.is_multiple_of(BLOCK_BYTES) {
            return Ok(());
        }
        Err(SnapshotError::Unfinished { bytes: self.bytes() })
    }
}

fn check_head(head: &[u8]) -> Result<(), SnapshotError> {
    let (magic, format) = head.split_at(MAGIC.len());
    if magic != MAGIC {
        return Err(SnapshotError::NotASnapshot);
    }
    let found = u32::from_le_bytes(format.try_into().expect("the head is its magic and four bytes"));
    if found > FORMAT { Err(SnapshotError::NewerFormat { found }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Rows = Vec<(Vec<u8>, Vec<u8>)>;

    fn written(rows: &Rows) -> Vec<u8> {
        let mut out = Vec::new();
        let mut writer = Writer::begin(&mut out);
        for (key, value) in rows {
            writer.row(key, value, &mut out);
        }
        writer.end(&mut out);
        out
    }

    /// The rows that a reader returns for these pieces.
    fn read<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Result<Rows, SnapshotError> {
        let mut reader = Reader::new();
        let mut rows = Vec::new();
        for piece in pieces {
            reader.take::<SnapshotError>(piece, |_, key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                Ok(())
            })?;
        }
        reader.finish()?;
        Ok(rows)
    }

    proptest! {
        #[test]
        fn what_was_written_is_read_in_whatever_pieces_it_comes(
            rows in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 1..20), prop::collection::vec(any::<u8>(), 0..700)), 0..8),
            cuts in prop::collection::vec(1..600_usize, 1..40),
        ) {
            let stream = written(&rows);
            let mut left = &stream[..];
            let mut pieces = Vec::new();
            for cut in cuts.iter().cycle() {
                let (piece, rest) = left.split_at((*cut).min(left.len()));
                pieces.push(piece);
                left = rest;
                if left.is_empty() {
                    break;
                }
            }
            prop_assert_eq!(read(pieces), Ok(rows));
        }

        #[test]
        fn garbage_is_refused_and_never_taken_for_whole(
            mut stream in prop::collection::vec(any::<u8>(), 0..2_000),
            begins in any::<bool>(),
        ) {
            if begins && stream.len() >= HEAD_BYTES {
                stream[..HEAD_BYTES].copy_from_slice(&written(&Vec::new())[..HEAD_BYTES]);
            }
            // A stream is only valid if a writer would have written the same.
            if let Ok(rows) = read(stream.chunks(7)) {
                prop_assert_eq!(written(&rows), stream);
            }
        }
    }

    #[test]
    fn a_snapshot_that_breaks_off_anywhere_is_not_whole() {
        let stream = written(&vec![(vec![1], vec![2; 600]), (vec![2], vec![])]);
        for len in 0..stream.len() {
            let broken = read([&stream[..len]]);
            assert_eq!(broken, Err(SnapshotError::Unfinished { bytes: len as u64 }), "{len}");
        }
        assert!(read([&stream[..]]).is_ok());
    }

    #[test]
    fn what_is_no_snapshot_says_why() {
        let whole = written(&vec![(vec![1], vec![2])]);
        let longer = [&whole[..], &[0]].concat();
        assert_eq!(read([&longer[..]]), Err(SnapshotError::BehindEnd { offset: 20 }));
        let mut padded = whole.clone();
        *padded.last_mut().expect("it is long") = 1;
        assert_eq!(read([&padded[..]]), Err(SnapshotError::BehindEnd { offset: 20 }));
        let mut newer = whole.clone();
        newer[8] = 2;
        assert_eq!(read([&newer[..]]), Err(SnapshotError::NewerFormat { found: 2 }));
        let mut large = whole;
        large[13..17].copy_from_slice(&u32::MAX.to_le_bytes());
        let bytes = u32::MAX as usize;
        assert_eq!(read([&large[..]]), Err(SnapshotError::TooLarge { offset: 12, bytes }));
        assert_eq!(read([&b"SQLite"[..]]), Err(SnapshotError::NotASnapshot));
        assert_eq!(read([&b"SQLite format 3\0"[..]]), Err(SnapshotError::NotASnapshot));
    }

    #[test]
    fn a_snapshot_is_whole_blocks_and_ends_with_a_zero_at_least() {
        for value_bytes in [0, 1, 100, 486, 487, 488, 489, 490, 5_000] {
            let mut out = vec![7; 3];
            let mut writer = Writer::begin(&mut out);
            writer.row(&[1, 2], &vec![9; value_bytes], &mut out);
            writer.row(&[3], &[], &mut out);
            writer.end(&mut out);
            let snapshot = &out[3..];
            assert_eq!(snapshot.len() as u64 % BLOCK_BYTES, 0, "{value_bytes}");
            assert_eq!(&snapshot[..12], b"TENURESN\x01\0\0\0");
            assert_eq!(snapshot[12], 2);
            assert_eq!(snapshot[13..17], (value_bytes as u32).to_le_bytes());
            let rest = &snapshot[19 + value_bytes..];
            assert_eq!(rest[..6], [1, 0, 0, 0, 0, 3]);
            assert!(rest.len() > 6 && rest[6..].iter().all(|byte| *byte == 0));
        }
    }
}
