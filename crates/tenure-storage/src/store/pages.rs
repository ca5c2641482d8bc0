//! Reads and checks the file of the checkpoint without LMDB.
//!
//! LMDB maps the file into memory without checking it, so a damaged page number crashes the process without a message. So each start
//! reads all pages here before LMDB opens the file. Each row is returned with its offset. The readable rows of a damaged file are
//! returned too.
//!
//! These are checked:
//! - Both heads are valid.
//! - Each page is at the place that its number says, and its nodes are within the page.
//! - No page is used twice, including free pages, as the next commit would overwrite a free page.
//! - Each key is where a search would look for it.
//! - The number of rows is right.
//!
//! The content of rows is not checked here. Rows have their own checksums.
//!
//! A *head* is one of LMDB's two meta pages, which point to the roots of its trees.

pub(crate) mod find;

use std::cmp::Ordering;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAGIC: u32 = 0xBEEF_C0DE;
const VERSION: u32 = 1;
const PAGE_HEADER: usize = 16;
const NO_PAGE: u64 = u64::MAX;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const OVERFLOW: u16 = 4;
const KINDS: u16 = 0x6f;
/// Marks the tree of free pages.
const INTEGER_KEYS: u16 = 8;
/// The largest depth that LMDB supports.
const DEPTH_MAX: u16 = 32;
/// Marks a value that has its own pages.
const BIG: u16 = 1;

/// A part of the file, in the order of keys.
pub(crate) enum Met<'a> {
    Row {
        /// The offset of the value in the file.
        offset: u64,
        key: &'a [u8],
        value: &'a [u8],
    },
    /// Damage. The rows in the damaged part are skipped.
    Damage { offset: u64, what: String },
}

/// Reads the whole file. An error from `meet` ends this.
pub(crate) fn walk<E: From<io::Error>>(
    path: &Path,
    mut meet: impl FnMut(Met<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let file = File::open(path)?;
    let len = file.metadata()?.len();
    if len == 0 {
        // The first start was interrupted before LMDB wrote anything.
        return Ok(());
    }
    let head = match read_head(&file, len)? {
        Ok(head) => head,
        Err((offset, what)) => return meet(Met::Damage { offset, what }),
    };
    let page_count = head.last_page + 1;
    let words =
        usize::try_from(page_count.min(len / head.page_bytes as u64 + 1) / 64 + 1).unwrap_or(usize::MAX);
    let mut walk = Walk {
        file,
        len,
        page_bytes: head.page_bytes,
        page_count,
        used: vec![0; words],
        rows: 0,
        window: Vec::new(),
        window_at: 0,
    };
    walk.tree(&head.rows, Tree::Rows, &mut meet)?;
    if walk.rows != head.rows.entries {
        let what = format!("there should be {} rows, but {} were found", head.rows.entries, walk.rows);
        meet(Met::Damage { offset: head.offset, what })?;
    }
    walk.tree(&head.free, Tree::Free, &mut meet)
}

struct Head {
    /// Its place in the file.
    offset: u64,
    page_bytes: usize,
    free: TreeHead,
    rows: TreeHead,
    last_page: u64,
    transaction: u64,
}

struct TreeHead {
    flags: u16,
    depth: u16,
    entries: u64,
    root: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tree {
    Rows,
    Free,
}

impl Tree {
    /// Compares keys in the order of this tree. The keys of free pages are numbers.
    fn compare(self, left: &[u8], right: &[u8]) -> Ordering {
        match self {
            Tree::Free if left.len() == 8 && right.len() == 8 => u64_at(left, 0).cmp(&u64_at(right, 0)),
            Tree::Rows | Tree::Free => left.cmp(right),
        }
    }
}

/// The offset of damage in the file, and what is wrong there.
type Damage = (u64, String);

fn read_head(file: &File, len: u64) -> io::Result<Result<Head, Damage>> {
    newer_head(|offset| read_one_head(file, len, offset))
}

/// Returns the newer of the two heads. Commits write them alternately, and can do so between the two reads. So a mismatch is damage only
/// if the next reads find the same.
fn newer_head(
    mut read: impl FnMut(u64) -> io::Result<Result<Head, String>>,
) -> io::Result<Result<Head, Damage>> {
    let mut mismatch = None;
    loop {
        let first = match read(0)? {
            Ok(head) => head,
            Err(what) => return Ok(Err((0, what))),
        };
        let second_at = first.page_bytes as u64;
        let second = match read(second_at)? {
            Ok(head) => head,
            // LMDB would use the first head, which may have the state before the last commit.
            Err(what) => return Ok(Err((second_at, what))),
        };
        if second.page_bytes != first.page_bytes {
            return Ok(Err((second_at, "the two headers have different page sizes".to_owned())));
        }
        let commits = (first.transaction, second.transaction);
        if commits == (0, 0) || commits.0.abs_diff(commits.1) == 1 {
            return Ok(Ok(if commits.1 > commits.0 { second } else { first }));
        }
        if mismatch.replace(commits) == Some(commits) {
            return Ok(Err((0, "the two headers are not from consecutive commits".to_owned())));
        }
    }
}

fn read_one_head(file: &File, len: u64, offset: u64) -> io::Result<Result<Head, String>> {
    let mut page = [0; PAGE_HEADER + 136];
    if offset + page.len() as u64 > len {
        return Ok(Err("the file ends within its header".to_owned()));
    }
    file.read_exact_at(&mut page, offset)?;
    let head = &page[PAGE_HEADER..];
    if u32_at(head, 0) != MAGIC {
        return Ok(Err("this is not the header of an LMDB file".to_owned()));
    }
    if u32_at(head, 4) != VERSION {
        return Ok(Err(format!("unsupported version {} of LMDB's format", u32_at(head, 4))));
    }
    let tree = |at: usize| TreeHead {
        flags: u16_at(head, at + 4),
        depth: u16_at(head, at + 6),
        entries: u64_at(head, at + 32),
        root: u64_at(head, at + 40),
    };
    let page_bytes = u32_at(head, 24) as usize;
    if !page_bytes.is_power_of_two() || !(512..=65_536).contains(&page_bytes) {
        return Ok(Err(format!("impossible page size of {page_bytes} bytes")));
    }
    let last_page = u64_at(head, 120);
    // Free pages at the end may be missing, but not very many.
    if last_page.saturating_mul(page_bytes as u64) > 2 * len + (1 << 30) {
        return Ok(Err(format!("page {last_page} cannot be the last one of a file of {len} bytes")));
    }
    let free = tree(24);
    let rows = tree(72);
    if (free.flags, rows.flags) != (INTEGER_KEYS, 0) {
        return Ok(Err(format!("unexpected types of trees: {:#x} and {:#x}", free.flags, rows.flags)));
    }
    if free.depth > DEPTH_MAX || rows.depth > DEPTH_MAX {
        return Ok(Err(format!("impossible depths of trees: {} and {}", free.depth, rows.depth)));
    }
    Ok(Ok(Head { offset, page_bytes, free, rows, last_page, transaction: u64_at(head, 128) }))
}

struct Walk {
    file: File,
    len: u64,
    page_bytes: usize,
    page_count: u64,
    /// One bit for each page that is referenced.
    used: Vec<u64>,
    rows: u64,
    /// The part of the file that was read last.
    window: Vec<u8>,
    window_at: u64,
}

/// Most pages are in the order of the tree, so reading several at once avoids most system calls.
const WINDOW_BYTES_MAX: usize = 1 << 16;

impl Walk {
    fn tree<E: From<io::Error>>(
        &mut self,
        head: &TreeHead,
        tree: Tree,
        meet: &mut impl FnMut(Met<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        if head.root == NO_PAGE {
            return Ok(());
        }
        let within = Within { depth_left: u32::from(head.depth), low: None, high: None };
        self.subtree(head.root, tree, within, meet)
    }

    fn subtree<E: From<io::Error>>(
        &mut self,
        number: u64,
        tree: Tree,
        within: Within<'_>,
        meet: &mut impl FnMut(Met<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let page = match self.page(number, within.depth_left)? {
            Ok(page) => page,
            Err((offset, what)) => return meet(Met::Damage { offset, what }),
        };
        let at = number * self.page_bytes as u64;
        let nodes: Vec<_> = page.nodes().collect();
        for (index, (node_at, node)) in nodes.iter().enumerate() {
            let offset = at + *node_at as u64;
            let Some(node) = node else {
                let what = "a node that does not lie within its page".to_owned();
                meet(Met::Damage { offset, what })?;
                continue;
            };
            let key = page.key(node);
            if page.is_branch {
                // The first key of a branch stands for all keys before the second one.
                let low = if index == 0 { within.low } else { Some(key) };
                let next = nodes.get(index + 1).and_then(|(_, node)| node.as_ref());
                let high = next.map_or(within.high, |next| Some(page.key(next)));
                let below = Within { depth_left: within.depth_left - 1, low, high };
                self.subtree(node.child, tree, below, meet)?;
                continue;
            }
            let is_low = within.low.is_some_and(|low| tree.compare(key, low).is_lt());
            if is_low || within.high.is_some_and(|high| tree.compare(key, high).is_ge()) {
                let what = "a key that a search would look for elsewhere".to_owned();
                meet(Met::Damage { offset, what })?;
                continue;
            }
            self.leaf(at, &page, node, tree, meet)?;
        }
        Ok(())
    }

    fn leaf<E: From<io::Error>>(
        &mut self,
        page_at: u64,
        page: &Page,
        node: &Node,
        tree: Tree,
        meet: &mut impl FnMut(Met<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let big;
        let (offset, value) = if node.is_big {
            match self.big(&page.bytes, node)? {
                Ok((offset, value)) => {
                    big = value;
                    (offset, big.as_slice())
                }
                Err((offset, what)) => return meet(Met::Damage { offset, what }),
            }
        } else {
            let value = &page.bytes[node.value_at..node.value_at + node.value_len];
            (page_at + node.value_at as u64, value)
        };
        match tree {
            Tree::Rows => {
                self.rows += 1;
                meet(Met::Row { offset, key: page.key(node), value })
            }
            Tree::Free => match self.free(value) {
                Ok(()) => Ok(()),
                Err(what) => meet(Met::Damage { offset, what }),
            },
        }
    }

    /// Reads a page of a tree.
    fn page(&mut self, number: u64, depth_left: u32) -> io::Result<Result<Page, Damage>> {
        let offset = number.saturating_mul(self.page_bytes as u64);
        if let Err(what) = self.take(number, 1) {
            return Ok(Err((offset, what)));
        }
        if offset + self.page_bytes as u64 > self.len {
            return Ok(Err((offset, "the file ends before this page".to_owned())));
        }
        let bytes = self.read_page(offset)?;
        Ok(Page::check(bytes, number, depth_left).map_err(|what| (offset, what)))
    }

    /// Reads a page that is within the file. While pages follow each other, it reads an increasing number at once.
    fn read_page(&mut self, offset: u64) -> io::Result<Vec<u8>> {
        let page_bytes = self.page_bytes as u64;
        let window_end = self.window_at + self.window.len() as u64;
        if offset < self.window_at || offset + page_bytes > window_end {
            // Allows for pages of branches between those of leaves.
            let follows = (window_end..window_end + 4 * page_bytes).contains(&offset);
            let wanted = if follows { (2 * self.window.len()).min(WINDOW_BYTES_MAX) } else { 0 };
            let left = usize::try_from(self.len - offset).unwrap_or(usize::MAX);
            self.window.resize(wanted.max(self.page_bytes).min(left), 0);
            self.window_at = offset;
            self.file.read_exact_at(&mut self.window, offset)?;
        }
        let at = usize::try_from(offset - self.window_at).expect("the page is in the window");
        Ok(self.window[at..at + self.page_bytes].to_vec())
    }

    /// Reads a value that has its own pages.
    fn big(&mut self, page: &[u8], node: &Node) -> io::Result<Result<(u64, Vec<u8>), Damage>> {
        let number = u64_at(page, node.value_at);
        let offset = number.saturating_mul(self.page_bytes as u64);
        let pages = (PAGE_HEADER + node.value_len).div_ceil(self.page_bytes) as u64;
        if let Err(what) = self.take(number, pages) {
            return Ok(Err((offset, what)));
        }
        let end = offset + (PAGE_HEADER + node.value_len) as u64;
        if end > self.len {
            return Ok(Err((offset, "the file ends within this value".to_owned())));
        }
        let mut header = [0; PAGE_HEADER];
        self.file.read_exact_at(&mut header, offset)?;
        let sound = u64_at(&header, 0) == number
            && u16_at(&header, 10) & KINDS == OVERFLOW
            && u64::from(u32_at(&header, 12)) == pages;
        if !sound {
            return Ok(Err((offset, "this page is not the first one of a long value".to_owned())));
        }
        let mut value = vec![0; node.value_len];
        self.file.read_exact_at(&mut value, offset + PAGE_HEADER as u64)?;
        Ok(Ok((offset + PAGE_HEADER as u64, value)))
    }

    /// Checks a list of free pages: their number, then the page numbers.
    fn free(&mut self, list: &[u8]) -> Result<(), String> {
        if list.len() < 8 || !list.len().is_multiple_of(8) || (list.len() / 8 - 1) as u64 != u64_at(list, 0) {
            return Err("a list of free pages has a wrong length".to_owned());
        }
        list.as_chunks::<8>().0.iter().skip(1).try_for_each(|number| self.take(u64_at(number, 0), 1))
    }

    /// Records a reference to these pages. There must be only one.
    fn take(&mut self, first: u64, count: u64) -> Result<(), String> {
        let end = first.saturating_add(count);
        if first < 2 || end > self.page_count {
            return Err(format!(
                "pages {first} to {end} are outside of the file's {} pages",
                self.page_count
            ));
        }
        for number in first..end {
            // Free pages at the end may be missing.
            let word = usize::try_from(number / 64).unwrap_or(usize::MAX);
            let Some(word) = self.used.get_mut(word) else { continue };
            let bit = 1 << (number % 64);
            if *word & bit != 0 {
                return Err(format!("page {number} is used twice"));
            }
            *word |= bit;
        }
        Ok(())
    }
}

/// The place of a page in its tree.
#[derive(Clone, Copy)]
struct Within<'a> {
    /// The number of levels from this one to the leaves.
    depth_left: u32,
    /// All keys are in `low..high`.
    low: Option<&'a [u8]>,
    high: Option<&'a [u8]>,
}

struct Page {
    bytes: Vec<u8>,
    is_branch: bool,
    node_count: usize,
    lower: usize,
}

struct Node {
    key_at: usize,
    key_len: usize,
    value_at: usize,
    value_len: usize,
    is_big: bool,
    /// In a branch.
    child: u64,
}

impl Page {
    fn check(bytes: Vec<u8>, number: u64, depth_left: u32) -> Result<Page, String> {
        let kind = u16_at(&bytes, 10) & KINDS;
        let lower = usize::from(u16_at(&bytes, 12));
        let upper = usize::from(u16_at(&bytes, 14));
        let what = if u64_at(&bytes, 0) != number {
            format!("this page has the number {}, not {number}", u64_at(&bytes, 0))
        } else if kind != BRANCH && kind != LEAF {
            format!("unexpected page type {kind:#x} in a tree")
        } else if lower < PAGE_HEADER || lower % 2 != 0 || lower > upper || upper > bytes.len() {
            "a page whose bounds contradict each other".to_owned()
        } else if (kind == BRANCH) != (depth_left > 1) {
            "the tree is not as deep as its head says".to_owned()
        } else {
            let is_branch = kind == BRANCH;
            return Ok(Page { node_count: (lower - PAGE_HEADER) / 2, lower, bytes, is_branch });
        };
        Err(what)
    }

    fn place_of(&self, index: usize) -> usize {
        usize::from(u16_at(&self.bytes, PAGE_HEADER + 2 * index))
    }

    fn key(&self, node: &Node) -> &[u8] {
        &self.bytes[node.key_at..node.key_at + node.key_len]
    }

    /// Each node with its place. `None` if it is not within the page.
    fn nodes(&self) -> impl Iterator<Item = (usize, Option<Node>)> {
        (0..self.node_count).map(|index| {
            let at = self.place_of(index);
            (at, self.node(at))
        })
    }

    fn node(&self, at: usize) -> Option<Node> {
        const NODE_HEADER: usize = 8;
        let header = self.bytes.get(at..at + NODE_HEADER).filter(|_| at >= self.lower)?;
        let low = u16_at(header, 0);
        let high = u16_at(header, 2);
        let flags = u16_at(header, 4);
        let key_len = usize::from(u16_at(header, 6));
        let number = u64::from(low) | u64::from(high) << 16;
        let key_at = at + NODE_HEADER;
        let value_at = key_at + key_len;
        let value_len = usize::try_from(number).ok()?;
        let is_big = !self.is_branch && flags & BIG != 0;
        let inline = if self.is_branch {
            0
        } else if is_big {
            8
        } else if flags != 0 {
            // Nested trees and several values for a key, which Tenure does not use.
            return None;
        } else {
            value_len
        };
        let child = number | u64::from(flags) << 32;
        let fits = value_at + inline <= self.bytes.len();
        fits.then_some(Node { key_at, key_len, value_at, value_len, is_big, child })
    }
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(bytes[at..at + 2].try_into().expect("two bytes were sliced"))
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were sliced"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes were sliced"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_between_the_reads_of_the_two_heads_are_no_damage() {
        let newer = |commits: &[u64]| {
            let mut commits = commits.iter();
            let tree = || TreeHead { flags: 0, depth: 0, entries: 0, root: 0 };
            let read = |offset| {
                let transaction = *commits.next().expect("it needs no further read");
                Ok(Ok(Head {
                    offset,
                    page_bytes: 4096,
                    free: tree(),
                    rows: tree(),
                    last_page: 1,
                    transaction,
                }))
            };
            newer_head(read).unwrap().ok().map(|head| head.transaction)
        };
        assert_eq!(newer(&[2, 5, 6, 9, 10, 11]), Some(11));
        assert_eq!(newer(&[2, 5, 2, 5]), None);
    }
}
