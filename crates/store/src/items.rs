//! Stores the host's items: any number of named values without a history. Unlike system rows, they
//! are not kept in memory, and a batch writes only the changed ones.
//!
//! ```text
//! key   the name
//! row   checksum u32, of the name and what follows | content
//! ```
//!
//! Their tally is a system row. Table and tally exist only after the first item, so a store without
//! items keeps the format of earlier builds.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use quorate_codec::Decoder;
use quorate_kv::{RecordId, Revision};

use crate::checksum::{CHECKSUM_BYTES, checksum, seal, unsealed, verified};
use crate::engine::{Fault, Tables, View};
use crate::error::{Damage, Part, StoreError};
use crate::store::seal_system;
use crate::tally::Tally;

/// The number of the system row with the tally.
pub(crate) const TALLY_ROW: u64 = u64::MAX;

/// The name and the content of an item. Writing empty content removes the item.
pub type Item = (Vec<u8>, Vec<u8>);

type SystemRows = BTreeMap<u64, Vec<u8>>;

/// The tally in verified system rows. A malformed one counts as empty, and so matches no items.
pub(crate) fn tally(system: &SystemRows) -> Tally {
    let decode = |row: &Vec<u8>| Tally::decode(&mut Decoder::new(&row[CHECKSUM_BYTES..])).ok();
    system.get(&TALLY_ROW).and_then(decode).unwrap_or_default()
}

/// The record ID that stands for an item in a [`Tally`].
pub(crate) fn counted(name: &[u8]) -> RecordId {
    RecordId::first_of(Revision(checksum(&[name]).into()))
}

/// Writes and removes items, and updates their tally in the file and in `system`.
pub(crate) fn write(
    tables: &mut Tables<'_>,
    system: &mut SystemRows,
    items: &[Item],
) -> Result<(), Fault> {
    if items.is_empty() {
        return Ok(());
    }
    let mut tally = tally(system);
    for (name, content) in items {
        let row = (!content.is_empty()).then(|| {
            let mut row = unsealed(content.len());
            row.extend_from_slice(content);
            seal(name, &mut row);
            tally.add(counted(name), row.len());
            row
        });
        if let Some(bytes) = tables.set_item(name, row.as_deref())? {
            tally.remove(counted(name), bytes);
        }
    }
    let mut content = Vec::new();
    tally.encode(&mut content);
    let row = seal_system(TALLY_ROW, &content);
    tables.set_system(TALLY_ROW, Some(&row))?;
    system.insert(TALLY_ROW, row);
    Ok(())
}

/// Reads and verifies all items, ordered by name.
pub(crate) fn read(view: &View, system: &SystemRows) -> Result<Vec<Item>, StoreError> {
    let (mut items, mut found) = (Vec::new(), Tally::default());
    let corrupt = |damage| view.engine().corrupt(Part::Items, damage);
    view.walk_items(&[], |name, row| {
        items.push((name.to_vec(), verified(name, row).map_err(corrupt)?.to_vec()));
        found.add(counted(name), row.len());
        Ok(ControlFlow::Continue(()))
    })?;
    if found == tally(system) { Ok(items) } else { Err(corrupt(Damage::Count)) }
}
