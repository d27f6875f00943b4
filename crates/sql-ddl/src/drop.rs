//! DROP: finds and opens its targets.

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{DropObjects, ObjectKind};
use quorate_sql_schema::{Address, Part, Relation, TableLock, Wait};
use quorate_sql_types::{Result, SqlState};

use crate::Context;
use crate::context::{with_article, wrong_kind};
use crate::removal::Removal;

impl Context<'_> {
    pub(crate) async fn drop_objects(&mut self, drop: &DropObjects) -> Result<()> {
        let mut targets = Vec::new();
        for name in &drop.names {
            let opened = match drop.kind {
                ObjectKind::Database => self.drop_database(&name.name, drop).await.map(|()| None),
                ObjectKind::Publication => self.drop_publication(&name.name).await.map(|()| None),
                ObjectKind::Collation => {
                    self.open_collation(name).await.map(|oid| Some(Address::of(oid)))
                }
                kind @ (ObjectKind::SearchConfiguration | ObjectKind::SearchDictionary) => {
                    self.open_search_object(kind, name).await.map(|oid| Some(Address::of(oid)))
                }
                ObjectKind::Statistics => {
                    self.open_statistics(name).await.map(|own| Some(Address::of(own.oid)))
                }
                ObjectKind::Schema => {
                    self.open_schema(&name.name).await.map(|schema| Some(Address::of(schema.oid)))
                }
                ObjectKind::Type | ObjectKind::Domain => {
                    self.type_to_drop(drop.kind, name).await.map(Some)
                }
                ObjectKind::Extension => self.open_extension(&name.name).await.map(|extension| {
                    Some(Address { object: self.database, part: Part::Extension(extension) })
                }),
                kind => self
                    .relation_to_drop(kind, name, TableLock::AccessExclusive)
                    .await
                    .map(|relation| Some(relation.address())),
            };
            match opened {
                Err(error) if drop.if_exists => self.skip(error)?,
                opened => targets.extend(opened?),
            }
        }
        Removal::new(self).run(&targets, drop.behavior).await
    }

    pub(crate) async fn relation_to_drop(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
        mode: TableLock,
    ) -> Result<Relation> {
        if kind == ObjectKind::Table {
            self.lock_above(name, mode).await?;
        }
        let relation = match self.open(name, mode, Wait::Block).await {
            Err(mut error) if error.code == SqlState::UNDEFINED_TABLE => {
                error.message = format!("{} \"{}\" does not exist", kind.noun(), name.name);
                if kind == ObjectKind::Index {
                    error.code = SqlState::UNDEFINED_OBJECT;
                }
                return Err(error);
            }
            result => result?,
        };
        let noun = relation.noun();
        if noun != kind.noun() {
            let hint =
                format!("Use DROP {} to remove {}.", noun.to_uppercase(), with_article(noun));
            return Err(wrong_kind(&relation, kind.noun()).with_hint(hint));
        }
        self.check_droppable(relation.address()).map(|()| relation)
    }

    /// Refuses what exists only to implement something else.
    pub(crate) fn check_droppable(&self, target: Address) -> Result<()> {
        let Some(user) = self.implemented_by(target) else { return Ok(()) };
        let [part, user] = [target, user].map(|address| self.describe(address));
        Err(error!(DEPENDENT_OBJECTS_STILL_EXIST, "cannot drop {part} because {user} requires it")
            .with_hint(format!("You can drop {user} instead.")))
    }
}
