//! The one rule for reading history: a role must have had the right then, and at all times since.
//!
//! The catalog stores no dates of grants. So a reader takes the catalog's changes since its moment, and
//! replays those that concern a relation. Usually there are none, and then it sends no message.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_range_txn::KeyChange;
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Catalog, Object, ObjectId, Privileges, Relation, RelationUse, View};
use quorate_sql_types::{Oid, Result, SqlError, work};

use crate::Store;
use crate::format::keys;
use crate::history::is_definition;
use crate::schema::decode_object;

/// About how much larger a descriptor is in memory than on disk.
const BYTES_PER_STORED_BYTE: usize = 4;

/// A session that reads history.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    /// The role whose rights count.
    pub user: Oid,
    /// The role that has logged in.
    pub login: Oid,
}

/// The rights of all roles from one moment to the present.
///
/// - `changes` has every change of a definition above `since` and up to `until`, in commit order.
/// - `present` is right for all other objects throughout that period.
pub struct PastRights {
    store: Store,
    share: Share,
    since: Timestamp,
    until: Timestamp,
    present: Arc<Catalog>,
    changes: VecDeque<Change>,
    memory: Reservation,
}

struct Change {
    at: Timestamp,
    id: ObjectId,
    old: Option<Object>,
    new: Option<Object>,
    bytes: usize,
}

/// What a relation and all roles were at one moment.
struct Stage<'a> {
    catalog: &'a Catalog,
    /// `None` before its creation. After a drop, it stays as it was.
    relation: Option<&'a Relation>,
    is_dropped: bool,
}

/// The rights that only a login, SET ROLE or the lookup of a name checks. A valid statement can lack
/// them, for example below a view. So they need not hold, but they must not have changed.
#[derive(Clone, Copy, PartialEq)]
struct Way {
    may_connect: bool,
    may_take_role: bool,
    may_use_schema: bool,
}

impl PastRights {
    /// Begins at a moment, with its catalog. The changes count towards the share.
    pub fn new(store: Store, share: Share, since: Timestamp, catalog: Arc<Catalog>) -> Self {
        let (changes, memory) = Default::default();
        Self { store, share, since, until: since, present: catalog, changes, memory }
    }

    /// Whether it knows all changes up to this catalog.
    pub fn knows(&self, catalog: &Catalog) -> bool {
        self.present.version().committed >= catalog.version().committed
    }

    /// Reads the changes up to now. Dropping the future loses nothing.
    ///
    /// # Errors
    /// 72000 before the kept history, 53200 if they do not fit into memory, and 58000.
    pub async fn catch_up(&mut self) -> Result<()> {
        let (store, after) = (&self.store, self.since.max(self.until));
        let present = store.confirmed_catalog().await?;
        let until = store.node().timestamp().await.map_err(|it| store.explain_past(it.into()))?;
        let spans = vec![keys::all_objects(), keys::all_last_rights()];
        let mut pages = store.node().transactions().changes(spans, after, until);
        let (mut changes, mut memory) = (Vec::new(), Reservation::default());
        while let Some(page) = pages.next_page().await.map_err(|it| store.explain_past(it))? {
            let counts = |change: &&KeyChange| {
                is_definition(&change.key) || (is_last_rights(&change.key) && change.new.is_some())
            };
            for change in page.iter().filter(counts) {
                let change = Change::decode(change)?;
                memory.grow(change.bytes, &self.share)?;
                changes.push(change);
            }
        }
        // The last rights of an object follow its removal, which the replay ignores.
        changes.sort_by_key(|change| (change.at, change.new.is_some()));
        self.memory.record(self.memory.bytes() + memory.bytes(), &self.share);
        self.changes.extend(changes);
        (self.present, self.until) = (present, until);
        Ok(())
    }

    /// Moves its moment forward, if this one is later.
    pub fn advance(&mut self, since: Timestamp) {
        self.since = self.since.max(since);
        while let Some(change) = self.changes.pop_front_if(|it| it.at <= since) {
            self.memory.record(self.memory.bytes() - change.bytes, &self.share);
        }
    }

    /// Checks that the reader may see whole rows of a table.
    ///
    /// # Errors
    /// 42501.
    pub fn check_table(&self, reader: Reader, table: Oid) -> Result<()> {
        self.check(reader, table, None, |stage| {
            stage.relation.map_or(Ok(()), |it| stage.catalog.check_table_rights(reader.user, it))
        })
    }

    /// Checks what a plan reads from one relation. The plan was made with this catalog.
    pub(crate) fn check_use(
        &self,
        reader: Reader,
        used: &RelationUse,
        planned: &Catalog,
    ) -> Result<()> {
        let relation = planned.relation(used.oid);
        let Some(relation) = relation.filter(|it| !matches!(it, Relation::Sequence(_))) else {
            return Ok(());
        };
        let read =
            [RelationUse { privileges: used.privileges & Privileges::SELECT, ..used.clone() }];
        self.check(reader, used.oid, Some(planned), |stage| {
            // Another definition may have hidden some of these rows.
            if let Relation::View(view) = relation
                && !stage.has_definition(view)
                && !stage.catalog.rights_near(reader.user, relation).acts_as(view.owner)
            {
                let detail =
                    "The view has changed since that moment, so only its owner may read it there.";
                return Err(planned.rights(reader.user, 0).refusal(used.oid).with_detail(detail));
            }
            stage.catalog.check_rights(reader.user, &read)
        })
    }

    fn check(
        &self,
        reader: Reader,
        oid: Oid,
        planned: Option<&Catalog>,
        check_stage: impl Fn(&Stage<'_>) -> Result<()>,
    ) -> Result<()> {
        // A superuser may take any role, whatever it was then.
        let login =
            if self.present.is_superuser(reader.login) { reader.user } else { reader.login };
        let way_to = |catalog: &Catalog| Way::to(oid, Reader { login, ..reader }, catalog);
        let mut first_way = planned.and_then(way_to);
        let checked = self.replay(oid, |stage| {
            check_stage(stage)?;
            let Some(way) = way_to(stage.catalog) else { return Ok(()) };
            if stage.catalog.role(reader.user).is_none() || *first_way.get_or_insert(way) != way {
                return Err(stage.catalog.rights(reader.user, 0).refusal(oid));
            }
            Ok(())
        });
        checked.map_err(|refusal| {
            refusal.with_hint("To read the past, a role must have had its rights ever since.")
        })
    }

    /// Visits the first moment, and then each commit that can change a right on the relation.
    fn replay(&self, oid: Oid, mut visit: impl FnMut(&Stage<'_>) -> Result<()>) -> Result<()> {
        let changes = self.changes_around(oid);
        let mut catalog = Arc::clone(&self.present);
        for change in changes.iter().rev() {
            let catalog = Arc::make_mut(&mut catalog);
            match &change.old {
                Some(object) => catalog.put(object.clone()),
                None => catalog.remove(change.id),
            }
        }
        let mut is_dropped = false;
        visit(&Stage { catalog: &catalog, relation: catalog.relation(oid), is_dropped })?;
        for commit in changes.chunk_by(|one, next| one.at == next.at) {
            let catalog = Arc::make_mut(&mut catalog);
            for change in commit {
                match &change.new {
                    Some(object) => catalog.put(object.clone()),
                    None if change.is_of_role() => catalog.remove(change.id),
                    // A dropped object keeps its owner and its grants, but roles still change.
                    None => is_dropped |= change.id == ObjectId::Oid(oid),
                }
            }
            visit(&Stage { catalog, relation: catalog.relation(oid), is_dropped })?;
        }
        Ok(())
    }

    /// The changes of all roles, and of the relation, its schemas and its database with their grants.
    fn changes_around(&self, oid: Oid) -> Vec<&Change> {
        let mut objects = BTreeSet::from([oid]);
        let mut level = objects.clone();
        while !level.is_empty() {
            work::spend(self.changes.len());
            let changes = self.changes.iter().filter(|it| it.concerns(&level));
            let former = changes.flat_map(|it| it.old.iter().chain(&it.new)).filter_map(parent_of);
            let present = level.iter().filter_map(|oid| self.present.owned(*oid)?.parent);
            level = former.chain(present).collect();
            objects.extend(&level);
        }
        self.changes.iter().filter(|it| it.is_of_role() || it.concerns(&objects)).collect()
    }
}

impl Change {
    fn decode(KeyChange { at, old, new, .. }: &KeyChange) -> Result<Self> {
        let decode = |value: Option<&[u8]>| value.map(|it| decode_object(it, None)).transpose();
        let stored_bytes: usize = old.iter().chain(new).map(|value| value.len()).sum();
        let (old, new) = (decode(old.as_deref())?, decode(new.as_deref())?);
        let id = old.as_ref().or(new.as_ref()).map(Object::id);
        Ok(Self {
            at: *at,
            id: id.ok_or_else(|| SqlError::corrupt("change of a descriptor"))?,
            old,
            new,
            bytes: size_of::<Self>() + BYTES_PER_STORED_BYTE * stored_bytes,
        })
    }

    fn is_of_role(&self) -> bool {
        matches!(self.old.as_ref().or(self.new.as_ref()), Some(Object::Role(_)))
    }

    fn concerns(&self, objects: &BTreeSet<Oid>) -> bool {
        matches!(self.id, ObjectId::Oid(oid) | ObjectId::Properties(oid) if objects.contains(&oid))
    }
}

impl Stage<'_> {
    /// The owner and the options decide whose rights the query has, so they belong to it.
    fn has_definition(&self, view: &View) -> bool {
        let Some(Relation::View(own)) = self.relation else { return false };
        !self.is_dropped
            && own.query == view.query
            && own.owner == view.owner
            && own.options == view.options
    }
}

impl Way {
    /// `None` unless the relation belongs to a database.
    fn to(oid: Oid, Reader { user, login }: Reader, catalog: &Catalog) -> Option<Self> {
        let schema = catalog.schema(catalog.relation(oid)?.schema())?;
        let database = schema.database?;
        let of_login = catalog.rights(login, database);
        Some(Self {
            may_connect: of_login.on(database).contains(Privileges::CONNECT),
            may_take_role: of_login.can_become(user),
            may_use_schema: catalog
                .rights(user, database)
                .on(schema.oid)
                .contains(Privileges::USAGE),
        })
    }
}

fn is_last_rights(key: &[u8]) -> bool {
    keys::all_last_rights().contains(key)
}

fn parent_of(object: &Object) -> Option<Oid> {
    match object {
        Object::Table(table) => Some(table.schema),
        Object::View(view) => Some(view.schema),
        Object::Schema(schema) => schema.database,
        _ => None,
    }
}
