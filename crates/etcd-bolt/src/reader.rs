//! Reads files page by page.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;

use crate::Error;
use crate::meta::Meta;
use crate::page::{BUCKET_BYTES, HEADER_BYTES, Header, Kind, read_u64};

/// How many bytes of a page are read to check whether it is a meta page.
const META_PAGE_BYTES: usize = 512;
/// The possible offsets of the second meta page, which are the page sizes. Needed if the first is
/// damaged.
const SECOND_META_OFFSETS: [u64; 8] = [512, 1024, 2048, 4096, 8192, 16_384, 32_768, 65_536];

/// An open file. It does not cache any pages.
#[derive(Debug)]
pub struct BoltReader {
    file: File,
    meta: Meta,
}

/// A bucket: a tree of entries. The root bucket of a file contains all others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bucket {
    pub(crate) root: Root,
}

/// The root of a bucket's tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Root {
    Page(u64),
    /// A small bucket has a single page, which is stored inside of its value. The number is that of
    /// the page around it.
    Inline(Bytes, u64),
}

/// A page of a tree. It is within the file.
#[derive(Debug, Clone)]
pub(crate) struct Page {
    /// The number of the page; for an inline page, that of the page around it.
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    pub(crate) count: usize,
    pub(crate) bytes: Bytes,
}

impl BoltReader {
    /// Opens a file by its newest valid meta page. Ignores anything after the last page, such as
    /// the digest of a snapshot.
    ///
    /// # Errors
    /// `Io`; `Foreign` if there is no valid meta page; `Damaged` if pages are missing at the end.
    pub fn open(path: &Path) -> Result<BoltReader, Error> {
        BoltReader::of(File::open(path)?)
    }

    /// Like [`BoltReader::open`], for an open file.
    ///
    /// # Errors
    /// As [`BoltReader::open`].
    pub fn of(file: File) -> Result<BoltReader, Error> {
        let meta = newest_meta(&file)?;
        let length = file.metadata()?.len();
        if meta.pages.checked_mul(u64::from(meta.page_size)).is_none_or(|end| end > length) {
            let reason = format!("the file is shorter than the {} pages declared", meta.pages);
            return Err(Error::damaged(meta.transaction % 2, reason));
        }
        Ok(BoltReader { file, meta })
    }

    /// The root bucket, which contains all others.
    pub fn root(&self) -> Bucket {
        Bucket { root: Root::Page(self.meta.root) }
    }

    /// The size in bytes up to the end of the last page.
    pub fn byte_size(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_size)
    }

    /// The number of pages.
    pub(crate) fn pages(&self) -> u64 {
        self.meta.pages
    }

    /// Reads a page of a tree with its overflow pages. Also returns how many pages these are
    /// together.
    pub(crate) fn page(&self, id: u64) -> Result<(Page, u64), Error> {
        if id < 2 || id >= self.meta.pages {
            return Err(Error::damaged(id, format!("the file has {} pages", self.meta.pages)));
        }
        let page_size = u64::from(self.meta.page_size);
        let offset = id * page_size;
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, offset)?;
        let header = Header::decode(&header).expect("the bytes are a header's");
        if header.id != id {
            return Err(Error::damaged(id, format!("its header has the page id {}", header.id)));
        }
        let page_count = 1 + u64::from(header.overflow);
        if id + page_count > self.meta.pages {
            return Err(Error::damaged(id, "it overflows the file"));
        }
        let bytes = usize::try_from(page_count * page_size)
            .map_err(|_| Error::damaged(id, "it is larger than memory"))?;
        let mut page = vec![0; bytes];
        self.file.read_exact_at(&mut page, offset)?;
        Ok((Page::of(id, Bytes::from(page))?, page_count))
    }
}

impl Page {
    fn of(id: u64, bytes: Bytes) -> Result<Page, Error> {
        let header = Header::decode(&bytes);
        let header = header.ok_or_else(|| Error::damaged(id, "a page header is truncated"))?;
        let kind = match header.kind {
            Some(kind @ (Kind::Branch | Kind::Leaf)) => kind,
            Some(Kind::Meta) | None => {
                return Err(Error::damaged(id, "it is neither branch nor leaf"));
            }
        };
        Ok(Page { id, kind, count: usize::from(header.count), bytes })
    }

    /// Parses the page of an inline bucket.
    pub(crate) fn inline(bytes: Bytes, parent_page: u64) -> Result<Page, Error> {
        let page = Page::of(parent_page, bytes)?;
        match page.kind {
            Kind::Leaf => Ok(page),
            Kind::Branch | Kind::Meta => {
                Err(Error::damaged(parent_page, "an inline bucket's page is not a leaf"))
            }
        }
    }
}

impl Bucket {
    /// Decodes the value of a bucket in a leaf page.
    pub(crate) fn decode(value: &Bytes, page: u64) -> Result<Bucket, Error> {
        let truncated = || Error::damaged(page, "a bucket header is truncated");
        let root = read_u64(value, 0).ok_or_else(truncated)?;
        if value.len() < BUCKET_BYTES {
            return Err(truncated());
        }
        let root = match root {
            0 => Root::Inline(value.slice(BUCKET_BYTES..), page),
            id => Root::Page(id),
        };
        Ok(Bucket { root })
    }
}

fn newest_meta(file: &File) -> Result<Meta, Error> {
    let first = meta_at(file, 0)?;
    let second = match &first {
        Ok(first) => meta_at(file, u64::from(first.page_size))?.ok(),
        // The page size is unknown. The second meta page is valid only at an offset that equals its
        // page size.
        Err(_) => {
            let mut found = None;
            for offset in SECOND_META_OFFSETS {
                let meta = meta_at(file, offset)?.ok();
                found = found.or(meta.filter(|meta| u64::from(meta.page_size) == offset));
            }
            found
        }
    };
    match (first, second) {
        (Ok(first), Some(second)) if second.transaction > first.transaction => Ok(second),
        (Ok(first), _) => Ok(first),
        (Err(_), Some(second)) => Ok(second),
        (Err(reason), None) => Err(Error::Foreign(reason.to_owned())),
    }
}

fn meta_at(file: &File, offset: u64) -> Result<Result<Meta, &'static str>, Error> {
    let mut page = [0; META_PAGE_BYTES];
    let mut read = 0;
    loop {
        match file.read_at(&mut page[read..], offset + read as u64)? {
            0 => return Ok(Meta::decode(&page[..read])),
            bytes => read += bytes,
        }
    }
}
