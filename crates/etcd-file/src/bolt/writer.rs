//! Writes a database from sorted records.

use std::io::{self, BufWriter, Write};

use super::meta::Meta;
use super::page::{BUCKET, FREE_LIST, Header};
use super::tree::{KEY_BYTES_MAX, PAGE_SIZE, Pages, Tree, VALUE_BYTES_MAX};
use crate::error::Error;

/// The two meta pages.
const META_PAGES: u64 = 2;
/// Small writes are joined up to this length.
const BUFFER_BYTES: usize = 256 << 10;

/// Receives the content of a new database, in ascending order: a bucket, its records, the next
/// bucket.
///
/// Of each tree, one page per level is in memory.
pub struct Writer<'a> {
    pages: Pages<'a>,
    /// The tree that lists the buckets.
    buckets: Tree,
    bucket: Option<Bucket>,
}

struct Bucket {
    name: Vec<u8>,
    records: Tree,
    last_key: Vec<u8>,
}

/// Where the trees of a database end, known before the database is written.
///
/// The first pages of a database refer to the last ones. So a database can be written to a pipe or
/// a connection only after its content was measured.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Layout {
    meta: Meta,
}

impl Layout {
    /// Measures a database with this content.
    pub fn measure<E: From<Error>>(
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<Self, E> {
        write_trees(&mut io::sink(), fill)
    }

    /// The length of the database.
    pub fn bytes(&self) -> u64 {
        self.meta.pages * PAGE_SIZE as u64
    }

    /// Writes the database. The content must be the same as when it was measured.
    pub fn write<E: From<Error>>(
        &self,
        out: &mut dyn Write,
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.write_metas(out).map_err(Error::Write)?;
        if write_trees(out, fill)? != *self {
            return Err(Error::ContentChanged.into());
        }
        Ok(())
    }

    fn write_metas(&self, out: &mut dyn Write) -> io::Result<()> {
        // The next commit replaces the meta page with the lower number.
        let older = Meta { transaction: self.meta.transaction - 1, ..self.meta };
        out.write_all(&self.meta.to_page(0))?;
        out.write_all(&older.to_page(1))
    }
}

/// Writes all pages after the two meta pages.
fn write_trees<E: From<Error>>(
    out: &mut dyn Write,
    fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
) -> Result<Layout, E> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let mut free_list = Vec::with_capacity(PAGE_SIZE);
    Header { number: META_PAGES, flags: FREE_LIST, elements: 0, overflow: 0 }.write(&mut free_list);
    free_list.resize(PAGE_SIZE, 0);
    out.write_all(&free_list).map_err(Error::Write)?;

    let pages = Pages::new(&mut out, META_PAGES + 1);
    let mut writer = Writer { pages, buckets: Tree::default(), bucket: None };
    fill(&mut writer)?;
    writer.end_bucket()?;
    let Writer { mut pages, buckets, .. } = writer;
    let root = buckets.finish(&mut pages)?;
    let (page_size, pages) = (PAGE_SIZE as u32, pages.next());
    out.flush().map_err(Error::Write)?;
    Ok(Layout { meta: Meta { page_size, root, free_list: META_PAGES, pages, transaction: 2 } })
}

impl Writer<'_> {
    /// Begins a bucket. Its name must be greater than those before it.
    pub fn begin_bucket(&mut self, name: &[u8]) -> Result<(), Error> {
        let before = self.bucket.as_ref().map_or(&[][..], |bucket| &bucket.name);
        check_key(name, before)?;
        self.end_bucket()?;
        let (name, last_key) = (name.to_vec(), Vec::new());
        self.bucket = Some(Bucket { name, records: Tree::default(), last_key });
        Ok(())
    }

    /// Adds a record to the bucket. Its key must be greater than those before it.
    ///
    /// # Panics
    ///
    /// If no bucket was begun.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let bucket = self.bucket.as_mut().expect("a record needs a bucket");
        check_key(key, &bucket.last_key)?;
        if value.len() > VALUE_BYTES_MAX {
            return Err(Error::ValueTooLong { bytes: value.len(), max: VALUE_BYTES_MAX });
        }
        bucket.last_key.clear();
        bucket.last_key.extend_from_slice(key);
        bucket.records.add(&mut self.pages, 0, key, value)
    }

    /// Adds the bucket to the tree of buckets: its root page, its sequence, which etcd does not
    /// use, and the whole page if it is short.
    fn end_bucket(&mut self) -> Result<(), Error> {
        let Some(Bucket { name, records, .. }) = self.bucket.take() else { return Ok(()) };
        let inline = records.inline(PAGE_SIZE / 4);
        let root = match &inline {
            Some(_) => 0,
            None => records.finish(&mut self.pages)?,
        };
        let sequence = 0_u64;
        let mut value = [root.to_le_bytes(), sequence.to_le_bytes()].concat();
        value.extend(inline.unwrap_or_default());
        self.buckets.add(&mut self.pages, BUCKET, &name, &value)
    }
}

fn check_key(key: &[u8], before: &[u8]) -> Result<(), Error> {
    if key.len() > KEY_BYTES_MAX {
        return Err(Error::KeyTooLong { bytes: key.len(), max: KEY_BYTES_MAX });
    }
    if key <= before {
        return Err(Error::KeyNotAscending { key: key.to_vec() });
    }
    Ok(())
}
