//! Builds a bucket's tree from sorted keys. Each page is written once, when it is full.

use std::io::Write;

use crate::node::{Node, bucket_value, leaf_takes};
use crate::page::{ELEMENT_BYTES, Kind, PAGE_SIZE};
use crate::{Error, LeafRun, RunLayout};

/// The minimum number of elements in a branch, as in bbolt.
const BRANCH_MINIMUM: usize = 2;

/// Numbers pages and writes them in that order.
pub(crate) struct Pages<'s> {
    /// `None` while the file is measured.
    sink: Option<&'s mut dyn Write>,
    next: u64,
    /// The page being written. Its allocation is reused.
    buffer: Vec<u8>,
}

impl<'s> Pages<'s> {
    /// The first page that is written has the number `next`.
    pub(crate) fn new(sink: Option<&'s mut dyn Write>, next: u64) -> Pages<'s> {
        Pages { sink, next, buffer: Vec::new() }
    }

    /// The number of the page after the last.
    pub(crate) fn end(&self) -> u64 {
        self.next
    }

    /// Writes whole pages that have their numbers.
    pub(crate) fn write_encoded(&mut self, pages: &[u8]) -> Result<(), Error> {
        self.next += (pages.len() / PAGE_SIZE) as u64;
        Ok(self.sink.as_mut().map_or(Ok(()), |sink| sink.write_all(pages))?)
    }

    /// Counts pages of this many bytes.
    pub(crate) fn skip(&mut self, bytes: usize) -> Result<(), Error> {
        self.next += (bytes / PAGE_SIZE) as u64;
        if self.sink.is_some() && bytes > 0 { Err(Error::Changed) } else { Ok(()) }
    }

    fn write(&mut self, node: &Node) -> Result<u64, Error> {
        let id = self.next;
        self.buffer.clear();
        node.encode(id, &mut self.buffer)?;
        self.buffer.resize(self.buffer.len().next_multiple_of(PAGE_SIZE), 0);
        if let Some(sink) = &mut self.sink {
            sink.write_all(&self.buffer)?;
        }
        self.next += 1 + u64::from(node.overflow()?);
        // Values of megabytes are rare, so a large buffer is not kept.
        self.buffer.shrink_to(16 * PAGE_SIZE);
        Ok(id)
    }
}

/// The right edge of a tree: one unfinished page for each level.
#[derive(Debug)]
pub(crate) struct Tree {
    leaf: Node,
    /// From the leaves' parents up. Invariant: a level exists once the one below wrote a page.
    branches: Vec<Node>,
    last_key: Vec<u8>,
}

impl Tree {
    pub(crate) fn new() -> Tree {
        Tree { leaf: Node::new(Kind::Leaf), branches: Vec::new(), last_key: Vec::new() }
    }

    /// Appends a pair, or a bucket if `flags` says so.
    pub(crate) fn push(
        &mut self,
        flags: u32,
        key: &[u8],
        value: &[u8],
        pages: &mut Pages<'_>,
    ) -> Result<(), Error> {
        // `last_key` starts empty, so this also rejects an empty first key.
        if key <= self.last_key.as_slice() {
            return Err(Error::Unordered);
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        let added = ELEMENT_BYTES + key.len() + value.len();
        if !leaf_takes(self.leaf.len(), self.leaf.byte_size(), added) {
            self.write_leaf(pages)?;
        }
        self.leaf.push(u64::from(flags), key, value)
    }

    /// Appends the pairs of a run, and writes its pages.
    pub(crate) fn push_run(
        &mut self,
        mut run: LeafRun,
        pages: &mut Pages<'_>,
    ) -> Result<(), Error> {
        self.begin_run(&run.layout, pages)?;
        let first = pages.end();
        pages.write_encoded(run.finish(first)?)?;
        self.end_run(&run.layout, first, pages)
    }

    /// Must be called before the pages of a run are written.
    pub(crate) fn begin_run(
        &mut self,
        run: &RunLayout,
        pages: &mut Pages<'_>,
    ) -> Result<(), Error> {
        let Some(first) = run.leaves.first() else { return Ok(()) };
        if first.first_key <= self.last_key {
            return Err(Error::Unordered);
        }
        self.last_key.clone_from(&run.last_key);
        self.write_leaf(pages)
    }

    /// Appends the leaves of a run, which were written from page `first` on.
    pub(crate) fn end_run(
        &mut self,
        run: &RunLayout,
        first: u64,
        pages: &mut Pages<'_>,
    ) -> Result<(), Error> {
        let mut id = first;
        for leaf in &run.leaves {
            self.push_branch(0, &leaf.first_key, id, pages)?;
            id += leaf.pages() as u64;
        }
        Ok(())
    }

    /// Writes the remaining pages, and returns the bucket's value for the parent tree.
    pub(crate) fn finish(mut self, pages: &mut Pages<'_>) -> Result<Vec<u8>, Error> {
        if self.branches.is_empty() && self.leaf.is_inline() {
            let mut value = bucket_value(0);
            self.leaf.encode(0, &mut value)?;
            return Ok(value);
        }
        Ok(bucket_value(self.finish_pages(pages)?))
    }

    /// Writes the remaining pages, and returns the root page.
    pub(crate) fn finish_pages(&mut self, pages: &mut Pages<'_>) -> Result<u64, Error> {
        if self.branches.is_empty() {
            return pages.write(&self.leaf);
        }
        self.write_leaf(pages)?;
        let mut level = 0;
        while level + 1 < self.branches.len() {
            self.write_branch(level, pages)?;
            level += 1;
        }
        let root = &mut self.branches[level];
        if root.len() < BRANCH_MINIMUM
            && let Some((_, only_leaf)) = root.pop()
        {
            return Ok(only_leaf);
        }
        pages.write(root)
    }

    fn write_leaf(&mut self, pages: &mut Pages<'_>) -> Result<(), Error> {
        if self.leaf.len() == 0 {
            return Ok(());
        }
        let id = pages.write(&self.leaf)?;
        let first_key = self.leaf.first_key().to_vec();
        self.leaf.clear();
        self.push_branch(0, &first_key, id, pages)
    }

    fn write_branch(&mut self, level: usize, pages: &mut Pages<'_>) -> Result<(), Error> {
        let id = pages.write(&self.branches[level])?;
        let first_key = self.branches[level].first_key().to_vec();
        self.branches[level].clear();
        self.push_branch(level + 1, &first_key, id, pages)
    }

    /// Appends a page to the branch of a level. Before a full branch is written, its last element
    /// moves to the next branch, which then has the minimum even if nothing follows.
    fn push_branch(
        &mut self,
        level: usize,
        key: &[u8],
        page: u64,
        pages: &mut Pages<'_>,
    ) -> Result<(), Error> {
        if level == self.branches.len() {
            self.branches.push(Node::new(Kind::Branch));
        }
        let branch = &mut self.branches[level];
        if branch.len() > BRANCH_MINIMUM && !branch.fits(key.len(), 0) {
            let (last_key, last_page) = branch.pop().expect("it has more than the minimum");
            self.write_branch(level, pages)?;
            self.branches[level].push(last_page, &last_key, &[])?;
        }
        self.branches[level].push(page, key, &[])
    }
}
