//! Encodes changes as `pgoutput` does.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::BufMut as _;
use quorate_range_placement::Timestamp;
use quorate_sql_feed::{Side, SpilledValues};
use quorate_sql_schema::{Catalog, Message, Operation, Table, oids};
use quorate_sql_store::{Identities, Lsn};
use quorate_sql_types::{
    self as types, FormatSettings, Oid, Result, Type, Typmod, Value, binary, check_sent_size,
    pieces, text,
};

use crate::position::transaction_id;
use crate::selection::{Choice, Selection};
use crate::spool::{PART_BYTES, Spool};
use crate::value_format::ValueFormat;

const NO_FLAGS: u8 = 0;
/// A flag of a truncation.
const RESTART_IDENTITY: u8 = 2;
const RELATION: u8 = b'R';
const TYPE: u8 = b'Y';
const MESSAGE: u8 = b'M';
/// A logical message has its position after its kind and its flags.
const MESSAGE_POSITION: Range<usize> = 2..10;
/// The kinds of tuples.
const NEW_ROW: u8 = b'N';
const OLD_ROW: u8 = b'O';
const OLD_KEY: u8 = b'K';
/// Replaces a large value that an update has kept.
const UNCHANGED_VALUE: u8 = b'u';

pub(crate) struct Encoder {
    selection: Selection,
    is_binary: bool,
    format: FormatSettings,
    catalog: Arc<Catalog>,
    /// For that catalog.
    choices: BTreeMap<Oid, Arc<Choice>>,
    /// The last description that the consumer has received of each table.
    described: BTreeMap<Oid, Description>,
    /// One message names them all, since they may reference each other.
    truncated: Vec<Oid>,
    /// The messages of the transaction, without descriptions.
    change_count: u64,
    pub(crate) spool: Spool,
}

/// One row of a change.
struct Tuple<'a> {
    kind: u8,
    table: &'a Table,
    choice: &'a Choice,
    row: &'a [Value],
    spilled: Option<&'a SpilledValues>,
}

struct Description {
    message: Vec<u8>,
    is_current: bool,
}

impl Encoder {
    pub(crate) fn new(
        selection: Selection,
        is_binary: bool,
        format: FormatSettings,
        spool: Spool,
    ) -> Self {
        let (catalog, choices, described, truncated) = Default::default();
        Self {
            selection,
            is_binary,
            format,
            catalog,
            choices,
            described,
            truncated,
            change_count: 0,
            spool,
        }
    }

    pub(crate) fn use_catalog(&mut self, catalog: Arc<Catalog>) {
        if !Arc::ptr_eq(&self.catalog, &catalog) {
            self.choices.clear();
            self.described.retain(|oid, _| catalog.table(*oid).is_some());
            self.described.values_mut().for_each(|it| it.is_current = false);
            self.catalog = catalog;
        }
    }

    /// Returns the number of changes in the spool.
    pub(crate) fn end(&mut self) -> Result<u64> {
        self.push_truncation(Identities::Continue).map(|()| std::mem::take(&mut self.change_count))
    }

    pub(crate) fn truncate(&mut self, table: &Table) -> Result<()> {
        let choice = self.choice(table)?;
        if choice.has(Operation::Truncate) {
            self.describe(table, &choice)?;
            self.truncated.push(table.oid);
        }
        Ok(())
    }

    pub(crate) fn change(
        &mut self,
        table: &Table,
        old: Option<&[Value]>,
        new: Option<&[Value]>,
        spilled: Option<&SpilledValues>,
    ) -> Result<()> {
        let Some(operation) = operation_of(old, new) else { return Ok(()) };
        // A row that enters a filter is inserted, and a row that leaves it is deleted.
        let choice = self.choice(table)?;
        let (old, new) = (choice.admit(operation, old)?, choice.admit(operation, new)?);
        let mut message = vec![match operation_of(old, new) {
            Some(Operation::Insert) => b'I',
            Some(Operation::Update) => b'U',
            Some(_) => b'D',
            None => return Ok(()),
        }];
        message.put_u32(table.oid);
        self.push_truncation(Identities::Continue)?;
        self.describe(table, &choice)?;
        let tuple = |kind, row| Tuple { kind, table, choice: &choice, row, spilled };
        match (old, new, table.identity_index()) {
            (None, ..) => {}
            (Some(old), Some(new), Some(key))
                if key.positions().all(|at| old[at].is_identical(&new[at])) => {}
            (Some(old), _, key) => {
                self.put_tuple(&tuple(key.map_or(OLD_ROW, |_| OLD_KEY), old), &mut message)?;
            }
        }
        if let Some(new) = new {
            self.put_tuple(&tuple(NEW_ROW, new), &mut message)?;
        }
        self.change_count += 1;
        self.spool.push(&message)
    }

    /// Returns whether the stream has this message. The sender fills in its position.
    pub(crate) fn logical_message(&mut self, logical: &Message) -> Result<bool> {
        if !self.selection.has_messages || logical.database != self.selection.database {
            return Ok(false);
        }
        let mut message = vec![MESSAGE, logical.is_transactional.into()];
        message.put_u64(0);
        self.put_string(&logical.prefix, &mut message)?;
        message.put_u32(logical.content.len() as u32);
        message.put_slice(&logical.content);
        self.push_truncation(Identities::Continue)?;
        self.change_count += 1;
        self.spool.push(&message).map(|()| true)
    }

    fn choice(&mut self, table: &Table) -> Result<Arc<Choice>> {
        if let Some(known) = self.choices.get(&table.oid) {
            return Ok(Arc::clone(known));
        }
        let choice = Arc::new(self.selection.choice(&self.catalog, table)?);
        self.choices.insert(table.oid, Arc::clone(&choice));
        Ok(choice)
    }

    pub(crate) fn push_truncation(&mut self, identities: Identities) -> Result<()> {
        if self.truncated.is_empty() {
            return Ok(());
        }
        let mut message = vec![b'T'];
        message.put_u32(self.truncated.len() as u32);
        message.put_u8(match identities {
            Identities::Continue => NO_FLAGS,
            Identities::Restart => RESTART_IDENTITY,
        });
        self.truncated.drain(..).for_each(|oid| message.put_u32(oid));
        self.change_count += 1;
        self.spool.push(&message)
    }

    /// Consumers query the catalog after each description, so an equal one is not repeated.
    fn describe(&mut self, table: &Table, choice: &Choice) -> Result<()> {
        let known = self.described.get(&table.oid);
        if known.is_some_and(|it| it.is_current) {
            return Ok(());
        }
        let mut message = self.named(RELATION, table.oid, table.schema, &table.name)?;
        message.put_u8(table.replica_identity.letter());
        message.put_u16(choice.positions.len() as u16);
        for &position in &choice.positions {
            let column = &table.columns[position];
            message.put_u8(table.identifies_by(position).into());
            self.put_string(&column.name, &mut message)?;
            message.put_u32(column.ty.oid());
            message.put_i32(column.typmod.0);
        }
        if known.is_none_or(|it| it.message != message) {
            for ty in choice.positions.iter().map(|at| table.columns[*at].ty) {
                // A subscriber learns the name of a domain's base.
                let (base, _) = self.catalog.base_type(ty, Typmod::NONE);
                let named = self
                    .catalog
                    .type_name(self.selection.database, base)
                    .filter(|_| !ty.is_in_pg_catalog());
                let Some((schema, name)) = named else { continue };
                self.spool.push(&self.named(TYPE, ty.oid(), schema, &name)?)?;
            }
            self.spool.push(&message)?;
        }
        self.described.insert(table.oid, Description { message, is_current: true });
        Ok(())
    }

    fn named(&self, kind: u8, oid: Oid, schema: Oid, name: &str) -> Result<Vec<u8>> {
        let mut message = vec![kind];
        message.put_u32(oid);
        self.put_string(
            self.catalog
                .schema(schema)
                .filter(|_| schema != oids::PG_CATALOG)
                .map_or("", |schema| &schema.name),
            &mut message,
        )?;
        self.put_string(name, &mut message)?;
        Ok(message)
    }

    fn put_string(&self, text: &str, out: &mut Vec<u8>) -> Result<()> {
        out.put_slice(&self.format.client_encoding.encode(text)?);
        out.put_u8(0);
        Ok(())
    }

    /// Moves the message to the spool whenever it is long, so that only one value is in memory.
    fn put_tuple(&mut self, tuple: &Tuple<'_>, out: &mut Vec<u8>) -> Result<()> {
        let &Tuple { kind, table, choice, row, spilled } = tuple;
        let side = if kind == NEW_ROW { Side::New } else { Side::Old };
        out.put_u8(kind);
        out.put_u16(choice.positions.len() as u16);
        for &position in &choice.positions {
            if row[position].is_null() || (kind == OLD_KEY && !table.identifies_by(position)) {
                out.put_u8(b'n');
                continue;
            }
            let ty = table.columns[position].ty;
            let read = spilled.map(|values| values.read(side, position)).transpose()?.flatten();
            match read.as_ref().unwrap_or(&row[position]) {
                Value::Unread(_) => out.put_u8(UNCHANGED_VALUE),
                value if pieces::can_grow(value, ty) => self.put_in_pieces(value, ty, out)?,
                value => self.put_value(value, ty, out)?,
            }
            check_sent_size(self.spool.open_bytes() + out.len())?;
            if out.len() > PART_BYTES {
                self.spool.append(&std::mem::take(out))?;
            }
        }
        Ok(())
    }

    fn put_value(&self, value: &Value, ty: Type, out: &mut Vec<u8>) -> Result<()> {
        let format = ValueFormat::new(&self.catalog, self.selection.database, self.format.clone());
        out.put_u8(if self.is_binary { b'b' } else { b't' });
        out.put_u32(0);
        let start = out.len();
        let output = if self.is_binary { binary::output } else { text::output };
        output(value, ty, &format, out)?;
        if !self.is_binary {
            self.format.client_encoding.encode_appended(out, start)?;
        }
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    /// Like `put_value`, in little memory. The length comes first, so a long value is printed twice.
    fn put_in_pieces(&mut self, value: &Value, ty: Type, out: &mut Vec<u8>) -> Result<()> {
        let format = ValueFormat::new(&self.catalog, self.selection.database, self.format.clone());
        let (is_binary, encoding) = (self.is_binary, self.format.client_encoding);
        let print = |sink: pieces::Sink<'_>| {
            if is_binary {
                return pieces::binary(value, ty, &format, sink);
            }
            pieces::text(value, ty, &format, &mut |piece| {
                sink(&encoding.encode(text::from_utf8(piece)?)?)
            })
        };
        out.put_u8(if is_binary { b'b' } else { b't' });
        out.put_u32(0);
        let (start, mut length) = (out.len(), 0);
        print(&mut |piece| {
            length += piece.len();
            if length <= PART_BYTES {
                out.put_slice(piece);
            }
            check_sent_size(length)
        })?;
        out[start - 4..start].copy_from_slice(&(length as u32).to_be_bytes());
        if length <= PART_BYTES {
            return Ok(());
        }
        out.truncate(start);
        print(&mut |piece| {
            out.put_slice(piece);
            if out.len() > PART_BYTES { self.spool.append(&std::mem::take(out)) } else { Ok(()) }
        })
    }
}

fn operation_of(old: Option<&[Value]>, new: Option<&[Value]>) -> Option<Operation> {
    match (old, new) {
        (None, None) => None,
        (None, Some(_)) => Some(Operation::Insert),
        (Some(_), Some(_)) => Some(Operation::Update),
        (Some(_), None) => Some(Operation::Delete),
    }
}

pub(crate) fn is_description(message: &[u8]) -> bool {
    matches!(message[0], RELATION | TYPE)
}

/// Changes only a logical message.
pub(crate) fn set_position(message: &mut [u8], position: Lsn) {
    if message[0] == MESSAGE {
        message[MESSAGE_POSITION].copy_from_slice(&position.0.to_be_bytes());
    }
}

pub(crate) fn put_begin(at: Timestamp, out: &mut Vec<u8>) {
    out.put_u8(b'B');
    out.put_u64(at.0);
    out.put_i64(commit_time(at));
    out.put_u32(transaction_id(at));
}

pub(crate) fn put_commit(at: Timestamp, out: &mut Vec<u8>) {
    out.put_slice(&[b'C', NO_FLAGS]);
    out.put_u64(at.0);
    out.put_u64(Lsn::after(at).0);
    out.put_i64(commit_time(at));
}

fn commit_time(at: Timestamp) -> i64 {
    types::Timestamp::from_unix_micros(at.unix_ms().cast_signed() * 1000).0
}
