//! Streams one table from both sides.

use std::cell::RefCell;

use futures_util::future::try_join;

use super::reprint::{Reprinter, UnstableColumn};
use super::tally::{Row, Tally};
use crate::quote::list;
use crate::side::Session;
use crate::table::Table;
use crate::{Result, Server};

pub(super) struct Sessions {
    pub(super) source: Session,
    pub(super) target: Session,
    /// The moment at which to read the source.
    pub(super) snapshot: Option<String>,
}

pub(super) struct Reader<'a> {
    table: &'a Table,
    /// The select list, with the key first.
    fields: Vec<String>,
    /// Without a key, all fields identify a row.
    key_fields: usize,
    reprinter: Option<Reprinter>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        let key = table.key.iter().map(|place| table.columns[*place].name.clone());
        let others = table.columns.iter().enumerate();
        let others = others.filter(|(place, _)| !table.key.contains(place)).map(|(_, column)| {
            // Files need not cross the network. A text could have another hash in each encoding.
            match column.type_name.as_str() {
                "bytea" => format!("sha256({})", column.name),
                _ => column.name.clone(),
            }
        });
        let fields = Vec::from_iter(key.chain(others).chain(table.generated.iter().cloned()));
        let key_fields = if table.key.is_empty() { fields.len() } else { table.key.len() };
        Self { table, fields, key_fields, reprinter: None }
    }

    pub(super) fn key(&self) -> String {
        list(&self.fields[..self.key_fields]).replace('"', "")
    }

    /// From now on, the target prints the source's values of these columns.
    pub(super) fn reprint(&mut self, columns: &[UnstableColumn]) {
        self.reprinter = Some(Reprinter::new(&self.fields, columns));
    }

    /// Adds all rows of both sides to `tally`.
    pub(super) async fn read<T: Tally>(&self, sessions: &mut Sessions, tally: T) -> Result<T> {
        let Sessions { source, target, snapshot } = sessions;
        let (fields, table) = (list(&self.fields), &self.table.name);
        let copy = format!("COPY (SELECT {fields} FROM ONLY {table}) TO STDOUT");
        let tally = RefCell::new(tally);
        let of_source = |line: &[u8]| tally.borrow_mut().add(Server::Source, self.row(line));
        let of_target = |line: &[u8]| tally.borrow_mut().add(Server::Target, self.row(line));
        // The source's lock ends with its part, however long the target takes.
        if let Some(snapshot) = snapshot {
            source.begin_at(snapshot).await?;
        }
        let read_and_commit = format!("{copy}; COMMIT");
        if let Some(reprinter) = &self.reprinter {
            source.start(&read_and_commit)?;
            reprinter.stream(source, target, of_source).await?;
            stream(target, &copy, of_target).await?;
        } else {
            let of_source = stream(source, &read_and_commit, of_source);
            try_join(of_source, stream(target, &copy, of_target)).await?;
        }
        Ok(tally.into_inner())
    }

    fn row<'l>(&self, whole: &'l [u8]) -> Row<'l> {
        let key = whole.split(|byte| *byte == b'\t').take(self.key_fields);
        let with_tabs: usize = key.map(|field| field.len() + 1).sum();
        Row { key: &whole[..with_tabs.saturating_sub(1)], whole }
    }
}

async fn stream(session: &mut Session, copy: &str, take: impl Fn(&[u8])) -> Result<()> {
    session.start(copy)?;
    while let Some(line) = session.next_data().await? {
        take(line.strip_suffix(b"\n").unwrap_or(&line));
    }
    Ok(())
}
