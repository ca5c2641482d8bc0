//! The file format of bbolt, etcd's storage engine: named *buckets* of sorted rows, each a B+ tree of pages.
//!
//! ```text
//! file    = meta page | meta page | other pages
//! page    = number u64 | kind u16 | count of elements u16 | count of overflow pages u32 | elements | their keys and values
//! branch element = distance to its key u32 | key length u32 | child page u64
//! leaf element   = flags u32 | distance to its key u32 | key length u32 | value length u32
//! bucket  = root page u64 | sequence u64 | its only leaf page, if the root page is 0 (an inline bucket)
//! ```
//!
//! The buckets are the rows of the tree whose root the meta page names. Numbers are little-endian. Only meta pages have a checksum.

mod reader;
mod writer;

use bytes::{Buf, BufMut};

pub(super) use self::reader::{Database, Row};
pub(super) use self::writer::{Tree, Writer};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// The page size on most machines. bbolt reads it from the file, so this one works on all.
const USUAL_PAGE_BYTES: usize = 4096;
const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
/// The used part of a meta page, with its header and checksum.
const META_BYTES: usize = HEADER_BYTES + 64;
const META_PAGE_COUNT: u64 = 2;

const KIND_BRANCH: u16 = 1;
const KIND_LEAF: u16 = 2;
const KIND_META: u16 = 4;
/// The flag of a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 1;
/// In place of the page that lists the free pages. bbolt then finds them when it opens the file.
const NO_FREE_LIST: u64 = u64::MAX;

/// Whether a file that begins with these bytes is a bbolt file, even if it is cut off or its first page is damaged.
pub(in crate::backup) fn is_bolt(begin: &[u8]) -> bool {
    let has_magic = |page: usize| {
        begin.get(page + HEADER_BYTES..).is_some_and(|meta| meta.starts_with(&MAGIC.to_le_bytes()))
    };
    let has_header = !begin.is_empty() && begin.iter().zip(Header::of_meta(0).encode()).all(|(a, b)| *a == b);
    let is_zeroed = begin.starts_with(&[0; HEADER_BYTES]);
    has_header || has_magic(0) || (is_zeroed && has_magic(USUAL_PAGE_BYTES))
}

/// Puts valid meta pages before any bytes, for tests and fuzz targets. The first page of these bytes is the root.
pub fn with_meta_pages(page_bytes: u32, pages: &[u8]) -> Vec<u8> {
    let page_count = META_PAGE_COUNT + (pages.len() as u64).div_ceil(page_bytes.into());
    let mut file = Vec::new();
    for number in 0..META_PAGE_COUNT {
        file.extend(
            Meta { page_bytes, root: META_PAGE_COUNT, page_count, transaction: number }.encode(number),
        );
        file.resize(file.len().next_multiple_of(page_bytes as usize), 0);
    }
    file.extend(pages);
    file.resize(file.len().next_multiple_of(page_bytes as usize), 0);
    file
}

/// The start of a page.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Header {
    number: u64,
    kind: u16,
    element_count: u16,
    /// How many of the following pages belong to this one.
    overflow_count: u32,
}

impl Header {
    fn of_meta(number: u64) -> Header {
        Header { number, kind: KIND_META, element_count: 0, overflow_count: 0 }
    }

    fn decode(page: &[u8]) -> Option<Header> {
        let mut page = page.get(..HEADER_BYTES)?;
        Some(Header {
            number: page.get_u64_le(),
            kind: page.get_u16_le(),
            element_count: page.get_u16_le(),
            overflow_count: page.get_u32_le(),
        })
    }

    fn encode(self) -> Vec<u8> {
        let mut page = Vec::new();
        page.put_u64_le(self.number);
        page.put_u16_le(self.kind);
        page.put_u16_le(self.element_count);
        page.put_u32_le(self.overflow_count);
        page
    }
}

/// A meta page. Commits write the two in turns.
#[derive(Clone, Copy)]
struct Meta {
    page_bytes: u32,
    root: u64,
    /// The file may be longer.
    page_count: u64,
    transaction: u64,
}

impl Meta {
    fn decode(page: &[u8; META_BYTES]) -> Result<Meta, &'static str> {
        let (mut fields, sum) = page[HEADER_BYTES..].split_last_chunk().expect("a meta page is longer");
        if checksum(fields) != u64::from_le_bytes(*sum) {
            return Err("the checksum of a meta page does not match");
        }
        if (fields.get_u32_le(), fields.get_u32_le()) != (MAGIC, VERSION) {
            return Err("a meta page has an unknown format");
        }
        let page_bytes = fields.get_u32_le();
        let _flags = fields.get_u32_le();
        let [root, _sequence, _free_list, page_count, transaction] = [(); 5].map(|()| fields.get_u64_le());
        if !page_bytes.is_power_of_two() || page_bytes < 512 {
            return Err("a meta page has an impossible page size");
        }
        Ok(Meta { page_bytes, root, page_count, transaction })
    }

    fn encode(self, number: u64) -> Vec<u8> {
        let mut page = Header::of_meta(number).encode();
        for field in [MAGIC, VERSION, self.page_bytes, 0] {
            page.put_u32_le(field);
        }
        for field in [self.root, 0, NO_FREE_LIST, self.page_count, self.transaction] {
            page.put_u64_le(field);
        }
        page.put_u64_le(checksum(&page[HEADER_BYTES..]));
        page
    }
}

/// FNV-1a with 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests;
