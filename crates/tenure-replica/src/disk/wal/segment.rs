//! The header of a segment: its owner, its number, and its place in the log.

use tenure_state::ids::COUNT_MAX;
use thiserror::Error;

use crate::disk::checksum::crc32c;
use crate::disk::wal::FORMAT;

/// The header has its own sector, so that later writes do not touch it.
pub const HEADER_BYTES: u64 = 512;

const MAGIC: [u8; 8] = *b"TENUREWL";
const CRC_AT: usize = 80;
const RESTART: u32 = 1;

/// The owner of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub cluster: u64,
    pub member: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub origin: Origin,
    /// Increases by one with each segment. Never used twice in a directory.
    pub number: u64,
    /// The start value of all checksums in this segment.
    pub seed: u64,
    /// The index of the next new entry at the time when the segment was created.
    pub first_index: u64,
    /// Where the records of the previous segment end.
    pub prev_end: u64,
    /// The size of the file. If the file is shorter, something else has truncated it.
    pub capacity: u64,
    /// All earlier segments are obsolete.
    pub restart: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HeaderError {
    #[error("not the header of a log segment")]
    NotASegment,
    #[error("format {found}, but this version of Tenure supports formats up to {FORMAT}")]
    NewerFormat { found: u32 },
    #[error("the checksum of the segment header does not match")]
    Checksum,
    #[error("the header has an impossible index")]
    Count,
}

impl Header {
    /// The seed of a segment. Seeds of the same process differ only within 32 adjacent bits, which CRC32C always detects. Seeds of
    /// different processes have different random salts.
    pub(crate) fn seed(salt: u32, number: u64) -> u64 {
        (u64::from(salt) << 32) | (number & 0xffff_ffff)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES as usize);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&if self.restart { RESTART } else { 0 }.to_le_bytes());
        let numbers = [
            self.origin.cluster,
            self.origin.member,
            self.number,
            self.seed,
            self.first_index,
            self.prev_end,
            self.capacity,
            0,
        ];
        for number in numbers {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        assert_eq!(bytes.len(), CRC_AT);
        bytes.extend_from_slice(&crc32c(&[&bytes]).to_le_bytes());
        bytes.resize(HEADER_BYTES as usize, 0);
        bytes
    }

    /// Decodes the first [`HEADER_BYTES`] of a segment.
    pub fn decode(bytes: &[u8]) -> Result<Header, HeaderError> {
        let Some(bytes) = bytes.get(..HEADER_BYTES as usize) else {
            return Err(HeaderError::NotASegment);
        };
        if bytes[..8] != MAGIC {
            return Err(HeaderError::NotASegment);
        }
        if u32_at(bytes, CRC_AT) != crc32c(&[&bytes[..CRC_AT]]) {
            return Err(HeaderError::Checksum);
        }
        let format = u32_at(bytes, 8);
        if format > FORMAT {
            return Err(HeaderError::NewerFormat { found: format });
        }
        let number = |place: usize| u64_at(bytes, 16 + place * 8);
        if number(2) == 0 || [2, 4, 5, 6].into_iter().any(|place| number(place) > COUNT_MAX) {
            return Err(HeaderError::Count);
        }
        Ok(Header {
            origin: Origin { cluster: number(0), member: number(1) },
            number: number(2),
            seed: number(3),
            first_index: number(4),
            prev_end: number(5),
            capacity: number(6),
            restart: u32_at(bytes, 12) & RESTART != 0,
        })
    }
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were sliced"))
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes were sliced"))
}
