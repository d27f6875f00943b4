//! The one rule for reading history: a role must have had the right then, and at all times since.
//!
//! The catalog stores no dates of grants. So a reader takes the changes of a relation, its parents and
//! the roles involved since its moment, and replays them. If the catalog has not changed, it sends no
//! message. It never reads the changes of other objects, which any role can make numerous and large.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::KeyChange;
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Acl, Catalog, Object, ObjectId, Privileges, Relation, RelationUse, View};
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

/// The rights on some relations from one moment to the present.
///
/// - `changes` has every change of a `followed` object above `since` and up to `until`, in commit order.
/// - `present` is right for those of them without a change, throughout that period.
pub struct PastRights {
    store: Store,
    share: Share,
    since: Timestamp,
    until: Timestamp,
    present: Arc<Catalog>,
    followed: BTreeSet<Oid>,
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

/// How a reader reaches a relation. Through another role's view, it needs no right on the relation's schema.
#[derive(Clone, Copy, PartialEq)]
enum Approach {
    ByName,
    ThroughView,
}

impl PastRights {
    /// Begins at a moment, with its catalog. The changes count towards the share.
    pub fn new(store: Store, share: Share, since: Timestamp, catalog: Arc<Catalog>) -> Self {
        let (followed, changes, memory) = Default::default();
        Self { store, share, since, until: since, present: catalog, followed, changes, memory }
    }

    /// Learns all that the checks of these relations need, up to this catalog or a later one. Dropping
    /// the future loses nothing.
    ///
    /// # Errors
    /// 72000 before the kept history, 53200 if the changes do not fit into memory, and 58000.
    pub async fn learn(
        &mut self,
        reader: Reader,
        objects: impl IntoIterator<Item = Oid>,
        latest: &Catalog,
    ) -> Result<()> {
        let mut wanted =
            BTreeSet::from_iter(objects.into_iter().chain([reader.user, reader.login]));
        if self.present.version().committed < latest.version().committed {
            let present = self.store.confirmed_catalog().await?;
            let until = self.store.node().timestamp().await;
            let until = until.map_err(|error| self.store.explain_past(error.into()))?;
            // A long feed must not collect the objects that are gone.
            self.followed.retain(|oid| {
                present.object(ObjectId::Oid(*oid)).is_some()
                    || self.present.object(ObjectId::Oid(*oid)).is_some()
                    || self.changes.iter().any(|change| change.id == ObjectId::Oid(*oid))
            });
            self.read(&self.followed.clone(), self.since.max(self.until), until).await?;
            (self.present, self.until) = (present, until);
        }
        // The changes can reveal former parents and groups, which have changes too.
        loop {
            wanted = self.with_parents_and_groups(wanted);
            let new = &wanted - &self.followed;
            if new.is_empty() {
                return Ok(());
            }
            self.read(&new, self.since, self.until).await?;
            self.followed.extend(new);
        }
    }

    async fn read(
        &mut self,
        objects: &BTreeSet<Oid>,
        after: Timestamp,
        until: Timestamp,
    ) -> Result<()> {
        let ids = objects.iter().flat_map(|oid| [ObjectId::Oid(*oid), ObjectId::Properties(*oid)]);
        let all_keys = ids.flat_map(|id| [keys::object(id), keys::last_rights(id)]);
        let mut spans = Vec::from_iter(all_keys.map(|key| Span::of_key(&key)));
        spans.sort();
        let store = &self.store;
        let mut pages = store.node().transactions().changes(spans, after, until);
        let mut changes = Vec::new();
        let mut memory = Reservation::default();
        while let Some(page) = pages.next_page().await.map_err(|error| store.explain_past(error))? {
            // Last rights are deleted after a while, which changes no right.
            for change in
                page.iter().filter(|change| change.new.is_some() || is_definition(&change.key))
            {
                let change = Change::decode(change)?;
                memory.grow(change.bytes, &self.share)?;
                changes.push(change);
            }
        }
        self.memory.record(self.memory.bytes() + memory.bytes(), &self.share);
        self.changes.extend(changes);
        // The last rights of an object follow its removal, which the replay ignores.
        self.changes.make_contiguous().sort_by_key(|change| (change.at, change.new.is_some()));
        Ok(())
    }

    /// Adds the schemas, databases and groups that these objects have had, as far as they are known.
    fn with_parents_and_groups(&self, mut objects: BTreeSet<Oid>) -> BTreeSet<Oid> {
        let mut level = objects.clone();
        while !level.is_empty() {
            work::spend(self.changes.len() + level.len());
            let changes = self.changes.iter().filter(|change| change.concerns(&level));
            let former =
                changes.flat_map(|change| change.old.iter().chain(&change.new)).flat_map(above);
            let present = level.iter().filter_map(|oid| self.present.object(ObjectId::Oid(*oid)));
            let next = Vec::from_iter(former.chain(present.flat_map(|object| above(&object))));
            level = next.into_iter().filter(|oid| objects.insert(*oid)).collect();
        }
        objects
    }

    /// Moves its moment forward, if this one is later.
    pub fn advance(&mut self, since: Timestamp) {
        self.since = self.since.max(since);
        while let Some(change) = self.changes.pop_front_if(|change| change.at <= since) {
            self.memory.record(self.memory.bytes() - change.bytes, &self.share);
        }
    }

    /// Checks that the reader may see whole rows of a table.
    ///
    /// # Errors
    /// 42501.
    pub fn check_table(&self, reader: Reader, table: Oid) -> Result<()> {
        self.check(reader, table, None, Approach::ByName, |stage| {
            stage
                .relation
                .map_or(Ok(()), |relation| stage.catalog.check_table_rights(reader.user, relation))
        })
    }

    /// Whether these grants would always have let the reader read a large object, which this table stores.
    pub(crate) fn permits_large_object(
        &self,
        reader: Reader,
        database: Oid,
        table: Oid,
        grants: &Acl,
    ) -> bool {
        // No role has a right on the table's schema.
        let checked = self.check(reader, table, None, Approach::ThroughView, |stage| {
            let rights = stage.catalog.rights(reader.user, database);
            if rights.is_superuser() || rights.granted(grants).contains(Privileges::SELECT) {
                Ok(())
            } else {
                Err(rights.refusal(table))
            }
        });
        checked.is_ok()
    }

    /// Checks what a plan reads from one relation. The plan was made with this catalog.
    pub(crate) fn check_use(
        &self,
        reader: Reader,
        used: &RelationUse,
        planned: &Catalog,
    ) -> Result<()> {
        let relation = planned.relation(used.oid);
        let Some(relation) = relation.filter(|relation| !matches!(relation, Relation::Sequence(_)))
        else {
            return Ok(());
        };
        let read =
            [RelationUse { privileges: used.privileges & Privileges::SELECT, ..used.clone() }];
        // A reader could create a view of its own just to get past the schema.
        let rights = planned.rights_near(reader.user, relation);
        let approach = match used.view_owner {
            Some(owner) if !rights.acts_as(owner) => Approach::ThroughView,
            _ => Approach::ByName,
        };
        self.check(reader, used.oid, Some(planned), approach, |stage| {
            if let Relation::View(view) = relation
                && let Some(detail) = stage.objection_to(view, used)
                && !stage.catalog.rights_near(reader.user, relation).acts_as(view.owner)
            {
                return Err(planned.rights(reader.user, 0).refusal(used.oid).with_detail(detail));
            }
            stage.catalog.check_rights(reader.user, &read)?;
            stage.check_policies(reader.user, used, planned)
        })
    }

    fn check(
        &self,
        reader: Reader,
        oid: Oid,
        planned: Option<&Catalog>,
        approach: Approach,
        check_stage: impl Fn(&Stage<'_>) -> Result<()>,
    ) -> Result<()> {
        // A superuser may take any role, whatever it was then.
        let login =
            if self.present.is_superuser(reader.login) { reader.user } else { reader.login };
        let way_to = |catalog: &Catalog| {
            let way = Way::to(oid, Reader { login, ..reader }, catalog)?;
            Some(Way {
                may_use_schema: way.may_use_schema || approach == Approach::ThroughView,
                ..way
            })
        };
        let mut first_way = planned.and_then(way_to);
        let checked = self.replay(oid, |stage| {
            check_stage(stage)?;
            let is_unchanged = match way_to(stage.catalog) {
                Some(way) => {
                    stage.catalog.role(reader.user).is_some()
                        && *first_way.get_or_insert(way) == way
                }
                // No commit has the schema, if one transaction has created and dropped it.
                None => stage.relation.is_none() || first_way.is_none(),
            };
            if is_unchanged {
                Ok(())
            } else {
                Err(stage.catalog.rights(reader.user, 0).refusal(oid))
            }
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
            work::spend(commit.len());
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

    /// The changes of the followed roles, and of the relation, its schemas and its database with their
    /// grants.
    fn changes_around(&self, oid: Oid) -> Vec<&Change> {
        let objects = self.with_parents_and_groups([oid].into());
        self.changes
            .iter()
            .filter(|change| change.is_of_role() || change.concerns(&objects))
            .collect()
    }
}

impl Change {
    fn decode(KeyChange { at, old, new, .. }: &KeyChange) -> Result<Self> {
        let decode =
            |value: Option<&[u8]>| value.map(|bytes| decode_object(bytes, None)).transpose();
        let stored_bytes: usize = old.iter().chain(new).map(|value| value.len()).sum();
        let old = decode(old.as_deref())?;
        let new = decode(new.as_deref())?;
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
    /// The rows of another table, the body of a routine or any part of the catalog can also give or take
    /// a right. The replay does not see those changes, so it accepts only policies that depend on none.
    fn check_policies(&self, user: Oid, used: &RelationUse, planned: &Catalog) -> Result<()> {
        let policies = self.catalog.read_policies(user, used).unwrap_or_default();
        let mut conditions = policies.iter().flat_map(|policy| &policy.using);
        if let Some(Relation::Table(table)) = self.relation
            && (used.policy_reads_catalog
                || conditions.any(|sql| {
                    !(sql.bindings.is_empty() && sql.routines.is_empty() && sql.casts.is_empty())
                }))
        {
            let detail =
                "A policy that uses tables, routines or the catalog applies only to the present.";
            return Err(table.policy_refusal().with_detail(detail));
        }
        self.catalog.check_planned_policies(user, used, planned)
    }

    /// Why only its owner may read a view in the past.
    fn objection_to(&self, view: &View, used: &RelationUse) -> Option<&'static str> {
        if !self.has_definition(view) {
            // Another definition may have hidden some of these rows.
            return Some(
                "The view has changed since that moment, so only its owner may read it there.",
            );
        }
        // As for a policy, the replay does not see a row that has given or taken the right.
        used.view_asks_session.then_some(
            "The view depends on the session, so only its owner may read it in the past.",
        )
    }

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

/// The objects through which this one gets or grants rights.
fn above(object: &Object) -> Vec<Oid> {
    match object {
        Object::Table(table) => vec![table.schema],
        Object::View(view) => vec![view.schema],
        Object::Schema(schema) => Vec::from_iter(schema.database),
        Object::Role(role) => role.memberships.iter().map(|membership| membership.group).collect(),
        _ => Vec::new(),
    }
}
