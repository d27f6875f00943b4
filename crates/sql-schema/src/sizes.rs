//! Estimates the memory of the definitions, which every node holds.

use immutable_chunkmap::map::MapS;
use quorate_sql_types::Oid;

use crate::{Catalog, Column, Object, ObjectId, StoredObject};

/// What an object or an index takes beyond its texts: its struct, and its places in the catalog's maps.
const OBJECT_BYTES: usize = 1 << 10;
/// A descriptor has many short strings and lists, which take more room in memory than on disk.
const BYTES_PER_STORED_BYTE: usize = 2;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sizes {
    objects: MapS<ObjectId, usize>,
    total: usize,
}

impl Sizes {
    pub(crate) fn add(&mut self, object: &Object) {
        let part_bytes = match object {
            // Nodes change these all the time, and each table has at most one.
            Object::Statistics(_) => return,
            Object::Table(table) => {
                size_of_val(&table.columns[..]) + table.indexes.len() * OBJECT_BYTES
            }
            Object::View(view) => view.columns.len() * size_of::<Column>(),
            Object::Composite(composite) => composite.columns.len() * size_of::<Column>(),
            _ => 0,
        };
        let stored_bytes = StoredObject::of(object).tagged_length();
        let bytes = OBJECT_BYTES + part_bytes + stored_bytes * BYTES_PER_STORED_BYTE;
        self.objects.insert_cow(object.id(), bytes);
        self.total += bytes;
    }

    pub(crate) fn remove(&mut self, id: ObjectId) {
        if self.objects.get(&id).is_some() {
            self.total -= self.objects.remove_cow(&id).unwrap_or(0);
        }
    }
}

impl Catalog {
    /// About how much memory all definitions take.
    pub fn memory_size(&self) -> usize {
        self.sizes.total
    }

    /// The same for one object. 0 if it does not exist.
    pub fn size_of_object(&self, id: ObjectId) -> usize {
        self.sizes.objects.get(&id).copied().unwrap_or(0)
    }

    /// The same for the objects in a schema, with their grants and comments.
    pub fn size_of_schema(&self, schema: Oid) -> usize {
        let ids = |oid| [ObjectId::Oid(oid), ObjectId::Properties(oid)];
        self.user_oids(schema).chain([schema]).flat_map(ids).map(|id| self.size_of_object(id)).sum()
    }
}
