//! The open objects of a transaction.
//!
//! As in PostgreSQL, a descriptor for reading keeps showing what the opening statement saw. One for
//! writing shows the newest state. Rights count only when it is opened. It ends with its transaction, or
//! with a rollback to an earlier savepoint. No rollback moves its position.

use quorate_range_txn::{Isolation, Vantage};
use quorate_sql_resources::{Reservation, on_demand};
use quorate_sql_schema::Privileges;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::pages::SIZE_MAX;
use super::{LargeObject, LargeObjects};

/// What a descriptor permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    Read,
    /// Writing always includes reading.
    Write,
}

/// The origin of a seek.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whence {
    Start,
    Current,
    End,
}

#[derive(Default)]
pub(crate) struct Descriptors {
    /// By their numbers.
    slots: Vec<Option<Descriptor>>,
    /// No lower slot is free.
    first_free: usize,
    /// How many were ever opened.
    opened_count: u64,
    /// A transaction can keep only so many views of its own writes, so readers share the latest.
    last_vantage: Option<Vantage>,
    memory: Reservation,
}

on_demand!(Descriptors);

#[derive(Clone)]
struct Descriptor {
    oid: Oid,
    position: u64,
    /// `None` if it is open for writing.
    frozen: Option<View>,
    /// How many were opened before it.
    ordinal: u64,
}

/// An object at one moment.
#[derive(Clone)]
struct View {
    vantage: Vantage,
    object: LargeObject,
}

impl Descriptors {
    pub(crate) fn opened_count(&self) -> u64 {
        self.opened_count
    }

    pub(crate) fn close_since(&mut self, opened_count: u64) {
        if opened_count < self.opened_count {
            self.close_if(|descriptor| descriptor.ordinal >= opened_count);
        }
    }

    pub(super) fn close_all_of(&mut self, object: Oid) {
        self.close_if(|descriptor| descriptor.oid == object);
    }

    fn close_if(&mut self, test: impl Fn(&Descriptor) -> bool) {
        for (number, slot) in self.slots.iter_mut().enumerate() {
            if slot.take_if(|descriptor| test(descriptor)).is_some() {
                self.first_free = self.first_free.min(number);
            }
        }
    }
}

impl LargeObjects<'_> {
    /// Returns the lowest free number as the new descriptor.
    ///
    /// # Errors
    /// 42704 and 42501.
    pub async fn open(&mut self, oid: Oid, mode: OpenMode) -> Result<i64> {
        let (frozen, needed) = match mode {
            OpenMode::Read => (Some(self.statement_view(oid).await?), Privileges::SELECT),
            OpenMode::Write => (None, Privileges::SELECT | Privileges::UPDATE),
        };
        let object = match &frozen {
            Some(view) => view.object.clone(),
            None => self.latest(oid).await?,
        };
        self.check_privileges(&object, needed).await?;

        let Descriptors { slots, first_free, opened_count, memory, .. } =
            self.transaction.descriptors.make();
        let number = (*first_free..slots.len()).find(|number| slots[*number].is_none());
        let number = number.unwrap_or(slots.len());
        if number == slots.len() {
            // The list doubles as it grows.
            memory.grow(2 * size_of::<Descriptor>(), &self.transaction.access.share)?;
            slots.push(None);
        }
        slots[number] = Some(Descriptor { oid, position: 0, frozen, ordinal: *opened_count });
        *first_free = number + 1;
        *opened_count += 1;
        Ok(number as i64)
    }

    /// The calls on a descriptor fail with 42704 if it is not open.
    pub fn close(&mut self, number: i64) -> Result<()> {
        self.descriptor(number)?;
        let descriptors = self.transaction.descriptors.make();
        descriptors.slots[number as usize] = None;
        descriptors.first_free = descriptors.first_free.min(number as usize);
        Ok(())
    }

    /// Reads at most so many bytes from the position on, and moves past them.
    pub async fn read(&mut self, number: i64, length: u64) -> Result<Vec<u8>> {
        let start = self.descriptor(number)?.position;
        let View { vantage, object } = self.view_of(number).await?;
        let bytes = self.read_bytes(&vantage, &object, start..start.saturating_add(length)).await?;
        self.descriptor(number)?.position += bytes.len() as u64;
        Ok(bytes)
    }

    /// Writes at the position, and moves past the bytes.
    pub async fn write(&mut self, number: i64, bytes: &[u8]) -> Result<()> {
        let Descriptor { oid, position, .. } = *self.writable(number)?;
        self.write_bytes(oid, position, bytes).await?;
        self.descriptor(number)?.position += bytes.len() as u64;
        Ok(())
    }

    /// Returns the new position, which may lie beyond the end.
    pub async fn seek(&mut self, number: i64, offset: i64, whence: Whence) -> Result<i64> {
        let position = self.descriptor(number)?.position;
        let origin = match whence {
            Whence::Start => 0,
            Whence::Current => position,
            Whence::End => self.view_of(number).await?.object.size,
        };
        let target = origin.cast_signed().wrapping_add(offset);
        self.descriptor(number)?.position = checked_offset(target, "seek")?;
        Ok(target)
    }

    /// Cuts the object, or extends it with zeros.
    pub async fn truncate(&mut self, number: i64, size: i64) -> Result<()> {
        let oid = self.writable(number)?.oid;
        self.set_size(oid, checked_offset(size, "truncation")?).await
    }

    fn descriptor(&mut self, number: i64) -> Result<&mut Descriptor> {
        let slots = &mut self.transaction.descriptors.make().slots;
        let slot = usize::try_from(number).ok().and_then(|number| slots.get_mut(number));
        slot.and_then(Option::as_mut).ok_or_else(|| {
            let message = format!("invalid large-object descriptor: {number}");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    fn writable(&mut self, number: i64) -> Result<&Descriptor> {
        let descriptor = self.descriptor(number)?;
        if descriptor.frozen.is_none() {
            return Ok(descriptor);
        }
        let message = format!("large object descriptor {number} was not opened for writing");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
    }

    async fn view_of(&mut self, number: i64) -> Result<View> {
        let Descriptor { oid, frozen, .. } = self.descriptor(number)?.clone();
        if let Some(view) = frozen {
            return Ok(view);
        }
        let vantage = self.keys().latest_vantage().await;
        let vantage = self.explained(vantage)?;
        Ok(View { object: self.seen_from(&vantage, oid).await?, vantage })
    }

    async fn statement_view(&mut self, oid: Oid) -> Result<View> {
        let earlier = self.transaction.descriptors.make().last_vantage.take();
        let vantage = self.keys().statement_vantage(earlier).await;
        let vantage = self.explained(vantage)?;
        self.transaction.descriptors.make().last_vantage = Some(vantage.clone());
        // The commit validates no read from a vantage.
        if self.keys().isolation() == Isolation::Serializable {
            self.find(oid).await?;
        }
        Ok(View { object: self.seen_from(&vantage, oid).await?, vantage })
    }
}

fn checked_offset(offset: i64, purpose: &str) -> Result<u64> {
    u64::try_from(offset).ok().filter(|offset| *offset <= SIZE_MAX).ok_or_else(|| {
        SqlError::invalid_parameter(format!("invalid large object {purpose} target: {offset}"))
    })
}
