//! Looks up single rows directly in LMDB's file, to read evicted values. It does not use LMDB's locks, so reads and commits never wait for
//! each other.
//!
//! Later commits can overwrite the pages that it reads. So the caller checks each row, and repeats a failed search if there was a commit.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::{Head, NO_PAGE, Node, PAGE_HEADER, Page, read_head, u64_at};

/// Searches the rows of one commit.
pub(crate) struct Finder<'a> {
    file: &'a File,
    head: Head,
    /// The pages of the last search with their numbers, from the root on. The next search needs most of them again.
    path: Vec<(u64, Page)>,
}

impl<'a> Finder<'a> {
    /// For the newest commit.
    pub(crate) fn new(file: &'a File) -> io::Result<Finder<'a>> {
        let head = read_head(file, file.metadata()?.len())?.map_err(|(_, what)| io::Error::other(what))?;
        Ok(Finder { file, head, path: Vec::new() })
    }

    /// The number of the commit.
    pub(crate) fn commit(&self) -> u64 {
        self.head.transaction
    }

    /// The value of a row, which must not be longer than `len_max`.
    pub(crate) fn find(&mut self, key: &[u8], len_max: usize) -> io::Result<Option<Vec<u8>>> {
        let mut number = self.head.rows.root;
        if number == NO_PAGE {
            return Ok(None);
        }
        for level in 0..self.head.rows.depth {
            self.visit(number, level)?;
            let (_, page) = &self.path[usize::from(level)];
            let node =
                last_up_to(page, key).ok_or_else(|| io::Error::other(format!("page {number} is damaged")))?;
            if !page.is_branch {
                return (page.key(&node) == key).then(|| self.value(page, &node, len_max)).transpose();
            }
            number = node.child;
        }
        Err(io::Error::other("the tree has no leaves"))
    }

    fn visit(&mut self, number: u64, level: u16) -> io::Result<()> {
        if self.path.get(usize::from(level)).is_none_or(|(known, _)| *known != number) {
            let bytes = self.read(number, 0, self.head.page_bytes)?;
            let page = Page::check(bytes, number, (self.head.rows.depth - level).into())
                .map_err(io::Error::other)?;
            self.path.truncate(level.into());
            self.path.push((number, page));
        }
        Ok(())
    }

    fn value(&self, page: &Page, node: &Node, len_max: usize) -> io::Result<Vec<u8>> {
        if node.value_len > len_max {
            Err(io::Error::other("the row is too long"))
        } else if node.is_big {
            self.read(u64_at(&page.bytes, node.value_at), PAGE_HEADER, node.value_len)
        } else {
            Ok(page.bytes[node.value_at..][..node.value_len].to_vec())
        }
    }

    fn read(&self, page: u64, skip: usize, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let offset = page.saturating_mul(self.head.page_bytes as u64).saturating_add(skip as u64);
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }
}

/// The last node whose key is at most `key`, or else the first one. `None` if the page is damaged.
fn last_up_to(page: &Page, key: &[u8]) -> Option<Node> {
    let node = |index| page.node(page.place_of(index));
    let mut low = 0;
    let mut high = page.node_count.checked_sub(1)?;
    while low < high {
        let middle = (low + high).div_ceil(2);
        if page.key(&node(middle)?) <= key { low = middle } else { high = middle - 1 }
    }
    node(low)
}
