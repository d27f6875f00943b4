//! COMMENT.

use quorate_sql_parser::access::{Class, Subject};
use quorate_sql_parser::ddl::ObjectKind;
use quorate_sql_schema::{Address, Extension, Part, Relation};
use quorate_sql_types::{Oid, Result, SqlError};

use super::policy::find_policy;
use crate::Context;
use crate::context::wrong_kind;
use crate::trigger::find_trigger;

/// For an object with all its parts. Every node keeps them in memory.
const COMMENT_BYTES_MAX: usize = 1 << 20;

impl Context<'_> {
    pub(super) async fn comment(&mut self, subject: &Subject, text: &str) -> Result<()> {
        // Dumps of PostgreSQL 10 and earlier repeat the description of this built-in extension.
        if let Subject::Extension(name) = subject
            && *name == Extension::always_present().name
        {
            let is_same = quorate_sql_functions::Extension::named(name)
                .is_some_and(|own| own.comment == text);
            return is_same
                .then_some(())
                .ok_or_else(|| SqlError::unsupported("a new comment on plpgsql"));
        }
        let mut found = self.subject(subject)?;
        let mut properties = loop {
            let properties = self.claim_properties(found.0).await?;
            found = self.subject(subject)?;
            if found.0 == properties.object {
                break properties;
            }
        };
        properties.comments.insert(found.1, text.into());
        // An empty comment stays only to hide the description that an extension brings along.
        properties
            .comments
            .retain(|part, text| !text.is_empty() || matches!(part, Part::Extension(_)));
        if properties.comments.values().map(String::len).sum::<usize>() > COMMENT_BYTES_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "the comments of one object exceed {COMMENT_BYTES_MAX} bytes"
            ));
        }
        self.put_properties(properties);
        Ok(())
    }

    /// An object of the user's, and the part of it.
    fn subject(&self, subject: &Subject) -> Result<(Oid, Part)> {
        let (object, part) = match subject {
            Subject::Role(name) => {
                let role = self.find_role(name)?;
                return self.check_manages(role, "alter").map(|()| (role.oid, Part::Whole));
            }
            Subject::Object(Class::Type, name) => {
                let ty = self.find_type(ObjectKind::Type, name)?;
                let address = Address::of_type(ty)
                    .filter(|own| self.catalog().database_with(own.object).is_some());
                let address =
                    address.ok_or_else(|| SqlError::unsupported("a comment on a built-in type"))?;
                (address.object, address.part)
            }
            Subject::DomainConstraint(domain, name) => {
                let oid = self.object_named(Class::Domain, domain)?;
                let found = self.catalog().domain(oid).and_then(|own| own.constraint_named(name));
                let missing = || {
                    error!(
                        UNDEFINED_OBJECT,
                        "constraint \"{name}\" for domain {domain} does not exist"
                    )
                };
                (oid, Part::Constraint(found.ok_or_else(missing)?))
            }
            Subject::Object(class, name) => (self.object_named(*class, name)?, Part::Whole),
            Subject::Relation(noun, name) => match self.find(name)? {
                other if other.noun() != *noun => return Err(wrong_kind(&other, noun)),
                Relation::Index(table, place) => (table.oid, Part::Index(table.indexes[place].oid)),
                relation => (relation.oid(), Part::Whole),
            },
            Subject::Column(relation, name) => {
                let relation = self.find(relation)?.oid();
                (relation, Part::Column(self.column_named(relation, name)?))
            }
            Subject::Constraint(table, name) => {
                let relation = self.find(table)?.oid();
                let mut all =
                    self.catalog().table(relation).into_iter().flat_map(|it| it.constraints());
                let Some(found) = all.find(|it| it.name == name) else {
                    return Err(error!(
                        UNDEFINED_OBJECT,
                        "constraint \"{name}\" for table \"{table}\" does not exist"
                    ));
                };
                (relation, Part::Constraint(found.oid))
            }
            Subject::Routine(class, name) => {
                (self.find_user_routine(*class, name)?.oid, Part::Whole)
            }
            Subject::Trigger(relation, name) => {
                let relation = self.find(relation)?;
                (relation.oid(), Part::Trigger(find_trigger(&relation, name)?.oid))
            }
            Subject::Policy(table, name) => {
                let table = self.find(table)?;
                (table.oid(), Part::Policy(find_policy(&table, name)?.oid))
            }
            Subject::Cast(types) => return Ok((self.own_cast(types)?, Part::Whole)),
            Subject::Search(kind, name) => (self.own_search_object(*kind, name)?, Part::Whole),
            Subject::Collation(name) => (self.own_collation(name)?, Part::Whole),
            Subject::Statistics(name) => (self.find_statistics(name)?, Part::Whole),
            Subject::Publication(name) => {
                (self.catalog().publication_named(self.database, name)?.oid, Part::Whole)
            }
            Subject::Extension(name) => {
                (self.database, Part::Extension(self.find_extension(name)?))
            }
        };
        self.require_ownership(object).map(|()| (object, part))
    }
}
