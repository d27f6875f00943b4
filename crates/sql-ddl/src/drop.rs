//! DROP, with RESTRICT or CASCADE.

use std::collections::BTreeSet;

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{Behavior, DropObjects, ObjectKind};
use quorate_sql_schema::{Object, Relation, Table, TableLock, Wait};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Result, SqlState};

use crate::Context;
use crate::context::{with_article, wrong_kind};
use crate::dependencies::{Target, listing};
use crate::sequence::is_identity;
use crate::table::remove_column;

struct Dependency {
    dependent: Target,
    needs: Target,
}

impl Context<'_> {
    pub(crate) async fn drop_objects(&mut self, drop: &DropObjects) -> Result<()> {
        let mut targets = Vec::new();
        for name in &drop.names {
            let opened = match drop.kind {
                ObjectKind::Database => self.drop_database(&name.name, drop).await.map(|()| None),
                ObjectKind::Publication => self.drop_publication(&name.name).await.map(|()| None),
                ObjectKind::Schema => self.schema_to_drop(&name.name).await.map(Some),
                ObjectKind::Type => self.open_enum(name).await.map(|it| Some(Target::Type(it.oid))),
                ObjectKind::Extension => self.open_extension(&name.name).await.map(|extension| {
                    Some(Target::Extension { database: self.database, extension })
                }),
                kind => self
                    .relation_to_drop(kind, name, TableLock::AccessExclusive)
                    .await
                    .map(|it| Some(Target::Relation(it.oid()))),
            };
            match opened {
                Err(error) if drop.if_exists => self.skip(error)?,
                opened => targets.extend(opened?),
            }
        }
        self.drop_targets(&targets, drop.behavior).await
    }

    async fn schema_to_drop(&mut self, name: &str) -> Result<Target> {
        let oid = self.open_schema(name).await?.oid;
        self.transaction.claim(&[Claim::Existence(oid)]).await?;
        Ok(Target::Schema(oid))
    }

    pub(crate) async fn relation_to_drop(
        &mut self,
        kind: ObjectKind,
        name: &QualifiedName,
        mode: TableLock,
    ) -> Result<Relation> {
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
        let (noun, target) = (relation.noun(), Target::Relation(relation.oid()));
        if noun != kind.noun() {
            let hint =
                format!("Use DROP {} to remove {}.", noun.to_uppercase(), with_article(noun));
            return Err(wrong_kind(&relation, kind.noun()).with_hint(hint));
        }
        let Some(user) = self.required_by(&relation) else { return Ok(relation) };
        let part = self.describe(target);
        Err(error!(DEPENDENT_OBJECTS_STILL_EXIST, "cannot drop {part} because {user} requires it")
            .with_hint(format!("You can drop {user} instead.")))
    }

    /// The constraint or identity column that the relation implements.
    fn required_by(&self, relation: &Relation) -> Option<String> {
        match relation {
            Relation::Index(table, place) if table.indexes[*place].constraint.is_some() => {
                Some(format!(
                    "constraint {} on {}",
                    relation.name(),
                    self.describe(Target::Relation(table.oid))
                ))
            }
            Relation::Sequence(sequence) if is_identity(self.catalog(), sequence) => {
                Some(self.describe(Target::Column(sequence.owned_by?)))
            }
            _ => None,
        }
    }

    /// Drops objects, and all that needs them.
    pub(crate) async fn drop_targets(
        &mut self,
        targets: &[Target],
        behavior: Behavior,
    ) -> Result<()> {
        for target in targets {
            self.lock_target(*target).await?;
        }
        let mut doomed = BTreeSet::from_iter(targets.iter().copied());
        let mut others = self.lock_dependents(targets, &mut doomed).await?;
        others.retain(|it| {
            !it.dependent.wholes(self.catalog()).iter().any(|whole| doomed.contains(whole))
        });
        match behavior {
            _ if others.is_empty() => {}
            Behavior::Restrict => return self.refuse_drop(targets, &others),
            Behavior::Cascade => self.report_cascade(&others),
        }
        for target in &doomed {
            let Some(table) = target.holder(self.catalog()) else { continue };
            if *target == Target::Relation(table) {
                self.check_no_events(table, "DROP TABLE").await?;
            } else if !doomed.contains(&Target::Relation(table))
                && self
                    .catalog()
                    .table(table)
                    .and_then(|it| it.primary_key())
                    .is_some_and(|key| *target == Target::Relation(key.oid))
            {
                // This copies the rows, so it comes while all that their indexes need still exists.
                self.check_no_events(table, "ALTER TABLE").await?;
                Box::pin(self.edit(table)?.drop_primary_key()).await?;
            }
        }
        doomed.into_iter().for_each(|target| self.remove(target));
        Ok(())
    }

    /// Fails like DROP with RESTRICT.
    pub(crate) fn check_unneeded(&self, needs: Target) -> Result<()> {
        let others = Vec::from_iter(
            needs
                .dependents(self.catalog())
                .into_iter()
                .map(|dependent| Dependency { dependent, needs }),
        );
        if others.is_empty() { Ok(()) } else { self.refuse_drop(&[needs], &others) }
    }

    /// Afterwards, no other transaction can change the object, or make another one need it.
    async fn lock_target(&mut self, target: Target) -> Result<()> {
        match (target, target.holder(self.catalog())) {
            (Target::Type(oid), _) => {
                self.transaction.claim(&[Claim::Definition(oid), Claim::Existence(oid)]).await
            }
            (Target::Extension { extension, .. }, _) => {
                self.claim_extensions().await?;
                self.transaction.claim(&[Claim::Existence(extension)]).await
            }
            (_, Some(holder)) => self.seize(holder).await.map(drop),
            (_, None) => Ok(()),
        }
    }

    /// Searches depth first. A locked object can get no new dependent, so the result is complete.
    async fn lock_dependents(
        &mut self,
        targets: &[Target],
        doomed: &mut BTreeSet<Target>,
    ) -> Result<Vec<Dependency>> {
        let direct = |context: &Self, needs: Target| {
            let dependents = needs.dependents(context.catalog()).into_iter();
            dependents.rev().map(move |dependent| Dependency { dependent, needs })
        };
        let version = self.catalog().version();
        let mut pending = Vec::from_iter(targets.iter().flat_map(|target| direct(self, *target)));
        let mut found = Vec::new();
        while let Some(Dependency { dependent, needs }) = pending.pop() {
            self.lock_target(dependent).await?;
            let still_holds = self.catalog().version() == version
                || needs.dependents(self.catalog()).contains(&dependent);
            if still_holds && doomed.insert(dependent) {
                pending.extend(direct(self, dependent));
                found.push(Dependency { dependent, needs });
            }
        }
        Ok(found)
    }

    fn refuse_drop(&self, targets: &[Target], others: &[Dependency]) -> Result<()> {
        let (what, pronoun) = match targets {
            [only @ Target::Relation(oid)] => {
                let key = self.catalog().relation(*oid).and_then(|it| self.required_by(it));
                (key.unwrap_or_else(|| self.describe(*only)), "it")
            }
            [only] => (self.describe(*only), "it"),
            _ => ("desired object(s)".into(), "them"),
        };
        let line = |it: &Dependency| {
            format!("{} depends on {}", self.describe(it.dependent), self.describe(it.needs))
        };
        Err(error!(
            DEPENDENT_OBJECTS_STILL_EXIST,
            "cannot drop {what} because other objects depend on {pronoun}"
        )
        .with_detail(listing(&Vec::from_iter(others.iter().map(line))))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."))
    }

    fn report_cascade(&mut self, others: &[Dependency]) {
        let line = |it: &Dependency| format!("drop cascades to {}", self.describe(it.dependent));
        let lines = Vec::from_iter(others.iter().map(line));
        let mut notice = Notice::new(SqlState::SUCCESSFUL_COMPLETION, &lines[0]);
        if lines.len() > 1 {
            notice.report.message = format!("drop cascades to {} other objects", lines.len());
            notice.report.detail = Some(listing(&lines));
        }
        self.notices.push(notice);
    }

    fn remove(&mut self, target: Target) {
        let holder = target.holder(self.catalog());
        match target {
            Target::Schema(oid) | Target::Type(oid) => self.transaction.remove(oid),
            Target::Extension { extension, .. } => self.remove_extension(extension),
            Target::Relation(oid) if holder == Some(oid) => self.transaction.remove(oid),
            part => {
                // Its whole table may be gone already.
                if let Some(Ok(mut table)) = holder.map(|oid| self.table(oid)) {
                    remove_part(&mut table, part);
                    self.transaction.put(Object::Table(table.into()));
                }
            }
        }
    }
}

fn remove_part(table: &mut Table, part: Target) {
    match part {
        Target::Relation(oid) => table.indexes.retain(|index| index.oid != oid),
        Target::Column(it) => remove_column(table, it.column),
        Target::Default(it) => {
            if let Some(column) = table.columns.iter_mut().find(|column| column.id == it.column) {
                column.default = None;
            }
        }
        Target::Listing { publication, .. } => {
            table.listings.retain(|it| it.publication != publication);
        }
        Target::Constraint { constraint, .. } => {
            table.checks.retain(|it| it.oid != constraint);
            table.foreign_keys.retain(|it| it.oid != constraint);
        }
        Target::Schema(_) | Target::Type(_) | Target::Extension { .. } => {
            unreachable!("{part:?} is no part of a table")
        }
    }
}
