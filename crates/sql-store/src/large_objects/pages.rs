//! Reads, writes and truncates the bytes of an object.

use std::ops::Range;

use quorate_range_txn::{self as txn, Snapshot, Vantage};
use quorate_sql_schema::LargeObjectTable::Pages;
use quorate_sql_schema::Table;
use quorate_sql_types::{Oid, Result, SqlError, Value, announce_size, work};

use super::{LargeObject, LargeObjects, damaged, decode, key_of, rows_from};

/// PostgreSQL's, which `pg_largeobject` shows.
const PAGE_BYTES: u64 = 2048;
/// Pages have numbers of 32 bits.
pub(super) const SIZE_MAX: u64 = i32::MAX as u64 * PAGE_BYTES;
/// The pages in one request.
const BATCH_PAGES: u64 = 512;

impl LargeObjects<'_> {
    /// The bytes that the object has in this range. The vantage must have shown its metadata.
    pub(super) async fn read_bytes(
        &mut self,
        vantage: &Vantage,
        object: &LargeObject,
        wanted: Range<u64>,
    ) -> Result<Vec<u8>> {
        let Range { start, end } = wanted.start..wanted.end.min(object.size);
        if start >= end {
            return Ok(Vec::new());
        }
        let length = usize::try_from(end - start).unwrap_or(usize::MAX);
        announce_size(length)?;
        let hidden = self.schema_for(object.oid).await?;
        let mut bytes = vec![0; length];
        let end_page = end.div_ceil(PAGE_BYTES);
        for first in (start / PAGE_BYTES..end_page).step_by(BATCH_PAGES as usize) {
            let numbers = first..end_page.min(first + BATCH_PAGES);
            let key = |number| key_of(hidden.table(Pages), object.oid, Some(number));
            let keys = Vec::from_iter(numbers.clone().map(key));
            let rows = self.keys().get_from(vantage, &keys).await;
            for (number, row) in numbers.zip(self.explained(rows)?) {
                copy_overlap(&bytes_of(row)?, number * PAGE_BYTES, &mut bytes, start);
            }
            work::yield_now().await;
        }
        Ok(bytes)
    }

    pub(super) async fn write_bytes(&mut self, oid: Oid, start: u64, bytes: &[u8]) -> Result<()> {
        let end = start + bytes.len() as u64;
        if bytes.is_empty() {
            return Ok(());
        }
        if end > SIZE_MAX {
            let message = format!("invalid large object write request size: {}", bytes.len());
            return Err(SqlError::invalid_parameter(message));
        }
        let object = self.lock(oid).await?;
        let hidden = self.schema_for(oid).await?;
        let table = hidden.table(Pages);
        for number in start / PAGE_BYTES..end.div_ceil(PAGE_BYTES) {
            let page_start = number * PAGE_BYTES;
            let is_replaced =
                start <= page_start && object.size.min(page_start + PAGE_BYTES) <= end;
            let mut page = match is_replaced {
                true => Vec::new(),
                false => self.latest_page(table, &object, number).await?,
            };
            page.resize(page.len().max(PAGE_BYTES.min(end - page_start) as usize), 0);
            copy_overlap(bytes, start, &mut page, page_start);
            self.put_page(table, oid, number, page).await?;
            if number % BATCH_PAGES == BATCH_PAGES - 1 {
                work::yield_now().await;
            }
        }
        self.save(&LargeObject { size: object.size.max(end), ..object }).await
    }

    /// As in PostgreSQL, the page with the new end exists afterwards, even if it is empty.
    pub(super) async fn set_size(&mut self, oid: Oid, size: u64) -> Result<()> {
        let object = self.lock(oid).await?;
        let hidden = self.schema_for(oid).await?;
        let (table, last) = (hidden.table(Pages), size / PAGE_BYTES);
        let mut page = self.latest_page(table, &object, last).await?;
        page.resize((size % PAGE_BYTES) as usize, 0);
        self.remove_pages(&object, last + 1).await?;
        self.put_page(table, oid, last, page).await?;
        self.save(&LargeObject { size, ..object }).await
    }

    /// Removes the pages of a locked object from a number on. Only a scan can tell them from holes.
    pub(super) async fn remove_pages(&mut self, object: &LargeObject, first: u64) -> Result<()> {
        if first > object.size / PAGE_BYTES {
            return Ok(());
        }
        let hidden = self.schema_for(object.oid).await?;
        let span = rows_from(hidden.table(Pages), object.oid, Some(first));
        let mut scan = self.open_scan(span, Snapshot::Newest)?;
        while let Some(rows) = self.next_page(&mut scan).await? {
            for row in rows {
                // A copy, since the key is a slice of the whole reply.
                self.remove_row(row.key.to_vec().into()).await?;
            }
        }
        Ok(())
    }

    async fn latest_page(
        &mut self,
        table: &Table,
        object: &LargeObject,
        number: u64,
    ) -> Result<Vec<u8>> {
        if number * PAGE_BYTES >= object.size {
            return Ok(Vec::new());
        }
        let row = self.keys().get_latest(key_of(table, object.oid, Some(number))).await;
        bytes_of(self.explained(row)?)
    }

    async fn put_page(
        &mut self,
        table: &Table,
        oid: Oid,
        number: u64,
        page: Vec<u8>,
    ) -> Result<()> {
        self.put_row(table, &[Value::Oid(oid), number.cast_signed().into(), page.into()]).await
    }
}

/// A hole has none.
fn bytes_of(row: Option<txn::Row>) -> Result<Vec<u8>> {
    let Some(row) = row else { return Ok(Vec::new()) };
    match &decode(&row.value)?[..] {
        [_, _, Value::Bytea(bytes)] if bytes.len() as u64 <= PAGE_BYTES => Ok(bytes.to_vec()),
        _ => Err(damaged()),
    }
}

/// Copies the bytes that two parts of an object have in common. Each comes with its offset in the object.
fn copy_overlap(source: &[u8], source_start: u64, target: &mut [u8], target_start: u64) {
    let start = source_start.max(target_start);
    let end = (source_start + source.len() as u64).min(target_start + target.len() as u64);
    if start < end {
        let within = |offset: u64| (start - offset) as usize..(end - offset) as usize;
        target[within(target_start)].copy_from_slice(&source[within(source_start)]);
    }
}
