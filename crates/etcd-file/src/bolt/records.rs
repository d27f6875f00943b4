//! Reads the records of a tree in order.

use std::fmt;
use std::io::{Read, Seek};
use std::mem;

use super::database::{Database, Root};
use super::page::{Element, Header, Page};
use super::read_ahead::ReadAhead;
use crate::error::{Damage, Error};

/// The most memory that the pages of a walk take at a time. A page with its overflow is as long as
/// its longest values, which etcd limits to 1.5 MiB by default.
const WALK_BYTES_MAX: usize = 256 << 20;
/// More levels than bbolt's trees have, even with the longest keys.
const LEVELS_MAX: usize = 40;

/// A key and its value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(missing_docs, reason = "the names say it all")]
pub struct Record<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
}

/// The records of a bucket, in the order of their keys.
pub struct Records<'a, F> {
    database: &'a mut Database<F>,
    ahead: ReadAhead,
    /// The flags that all elements of the leaves have.
    flags: u32,
    /// The path from the root to the current leaf.
    path: Vec<Level>,
    least: LeastKey,
    /// Whether the last record was read, or an error was found.
    has_ended: bool,
    /// The pages that the tree can still have. No page is part of a tree twice.
    pages_left: u64,
}

struct Level {
    number: u64,
    page: Page,
}

/// Where a record was found.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) page: u64,
    pub(super) element: usize,
}

/// The least key that can follow.
struct LeastKey {
    key: Vec<u8>,
    /// Whether the key itself was read, so that only greater ones can follow.
    is_read: bool,
}

impl<F: Read + Seek> Records<'_, F> {
    /// Returns the next record, or `None` after the last one and after an error.
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, Error> {
        Ok(self.next_element()?.map(|(_, Element { key, value, .. })| Record { key, value }))
    }

    pub(super) fn next_element(&mut self) -> Result<Option<(Place, Element<'_>)>, Error> {
        // Unless this call succeeds, it is the last one with an effect.
        if mem::replace(&mut self.has_ended, true) || !self.descend()? {
            return Ok(None);
        }
        let leaf = self.path.last_mut().expect("the path ends at a leaf");
        let element = leaf.page.next;
        let record = leaf.page.next_record().and_then(|record| {
            self.least.pass(record.key, element)?;
            self.least.is_read = true;
            match record.flags {
                flags if flags == self.flags => Ok(record),
                flags => Err(Damage::WrongFlags { element, flags }),
            }
        });
        let page = leaf.number;
        match record {
            Ok(record) => {
                self.has_ended = false;
                Ok(Some((Place { page, element }, record)))
            }
            Err(damage) => Err(Error::Page { page, damage }),
        }
    }

    /// Moves on to a leaf with an unread element. Returns whether there is one.
    fn descend(&mut self) -> Result<bool, Error> {
        while let Some(level) = self.path.last_mut() {
            let element = level.page.next;
            if element == level.page.elements {
                self.path.pop();
                continue;
            }
            if level.page.is_leaf {
                return Ok(true);
            }
            let child = level.page.next_child().and_then(|(key, child)| {
                self.least.pass(key, element)?;
                Ok(child)
            });
            let child = child.map_err(|damage| Error::Page { page: level.number, damage })?;
            self.enter(child)?;
        }
        Ok(false)
    }

    fn enter(&mut self, number: u64) -> Result<(), Error> {
        let page = self.read(number)?;
        let damage = if self.path.len() == LEVELS_MAX {
            Damage::TooDeep { max: LEVELS_MAX }
        } else if page.elements == 0 && !(page.is_leaf && self.path.is_empty()) {
            Damage::Empty
        } else {
            self.path.push(Level { number, page });
            return Ok(());
        };
        Err(Error::Page { page: number, damage })
    }

    /// Reads a page with its overflow.
    fn read(&mut self, number: u64) -> Result<Page, Error> {
        let damaged = |damage| Error::Page { page: number, damage };
        let pages = self.database.meta.pages;
        if number >= pages {
            return Err(damaged(Damage::OutOfRange { pages }));
        }
        let size = self.database.meta.page_size;
        let (file_bytes, file) = (self.database.bytes(), &mut self.database.file);
        let mut read = |page: u64, out: &mut [u8]| {
            self.ahead.read(file, file_bytes, page * u64::from(size), out).map_err(Error::Read)
        };
        let mut bytes = vec![0; size as usize];
        read(number, &mut bytes)?;

        let header = Header::parse(&bytes);
        if header.number != number {
            return Err(damaged(Damage::WrongNumber { found: header.number }));
        }
        let own_pages = u64::from(header.overflow) + 1;
        if own_pages > pages - number {
            return Err(damaged(Damage::OutOfRange { pages }));
        }
        self.pages_left = match self.pages_left.checked_sub(own_pages) {
            Some(left) => left,
            None => return Err(damaged(Damage::ReadBefore)),
        };
        let used: usize = self.path.iter().map(|level| level.page.bytes()).sum();
        let whole = own_pages * u64::from(size);
        if whole > WALK_BYTES_MAX.saturating_sub(used) as u64 {
            return Err(damaged(Damage::TooLarge { max: WALK_BYTES_MAX }));
        }
        bytes.resize(whole as usize, 0);
        read(number + 1, &mut bytes[size as usize..])?;
        Page::parse(bytes).map_err(damaged)
    }
}

impl<'a, F: Read + Seek> Records<'a, F> {
    /// The elements below a root. All in its leaves must have exactly these flags.
    pub(super) fn of(database: &'a mut Database<F>, root: Root, flags: u32) -> Result<Self, Error> {
        let mut records = Self { flags, ..Self::none(database) };
        match root {
            Root::Page(number) => records.enter(number)?,
            Root::Inline { within, bytes } => {
                let page = Page::parse(bytes);
                let page = page.and_then(|page| match page.is_leaf {
                    true => Ok(page),
                    false => Err(Damage::InlineBranch),
                });
                let page = page.map_err(|damage| Error::Page { page: within, damage })?;
                records.path.push(Level { number: within, page });
            }
        }
        Ok(records)
    }

    pub(super) fn none(database: &'a mut Database<F>) -> Self {
        let pages_left = database.meta.pages;
        let least = LeastKey { key: Vec::new(), is_read: true };
        Self {
            database,
            ahead: ReadAhead::default(),
            flags: 0,
            path: Vec::new(),
            least,
            has_ended: false,
            pages_left,
        }
    }
}

impl LeastKey {
    /// Checks the key of an element, which becomes the least key that can follow.
    fn pass(&mut self, key: &[u8], element: usize) -> Result<(), Damage> {
        let ascends = if self.is_read { key > &*self.key } else { key >= &*self.key };
        if !ascends {
            return Err(Damage::Unsorted { element });
        }
        self.key.clear();
        self.key.extend_from_slice(key);
        self.is_read = false;
        Ok(())
    }
}

impl<F> fmt::Debug for Records<'_, F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Records").field("after", &self.least.key).finish_non_exhaustive()
    }
}
