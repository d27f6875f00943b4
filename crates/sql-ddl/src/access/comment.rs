//! COMMENT.

use quorate_sql_exec::Host;
use quorate_sql_parser::access::{Class, Subject};
use quorate_sql_parser::ddl::ObjectKind;
use quorate_sql_schema::{Address, Extension, Part, Relation};
use quorate_sql_types::{Notice, Oid, Result, SqlError};

use super::policy::find_policy;
use super::role::check_manages;
use super::{claim_properties, object_named, put_properties};
use crate::collation::find_owned_collation;
use crate::errors::wrong_kind;
use crate::parts::{Lookup, Notices, Writer};
use crate::routine::cast::find_owned_cast;
use crate::routine::lookup::find_user_routine;
use crate::search::find_owned_search_object;
use crate::table::statistics::find_statistics;
use crate::trigger::find_trigger;
use crate::types::find_type;

/// For an object with all its parts. Every node keeps them in memory.
const COMMENT_BYTES_MAX: usize = 1 << 20;

pub(super) async fn set_comment(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    subject: &Subject,
    text: &str,
) -> Result<()> {
    // A dump names its database, but may be loaded into another.
    if let Subject::Object(Class::Database, name) = subject
        && let Err(missing) = super::database_oid(writer.catalog(), &name.name)
    {
        notices.push(Notice::warning(missing.code, missing.message.clone()));
        return Ok(());
    }
    // Dumps of PostgreSQL 10 and earlier repeat the description of this built-in extension.
    if let Subject::Extension(name) = subject
        && *name == Extension::always_present().name
    {
        let is_same =
            quorate_sql_functions::Extension::named(name).is_some_and(|own| own.comment == text);
        return is_same
            .then_some(())
            .ok_or_else(|| SqlError::unsupported("a new comment on plpgsql"));
    }
    let mut found = find_subject(writer.lookup(), host, subject)?;
    let mut properties = loop {
        let properties = claim_properties(&mut writer.locks, found.0).await?;
        found = find_subject(writer.lookup(), host, subject)?;
        if found.0 == properties.object {
            break properties;
        }
    };
    properties.comments.insert(found.1, text.into());
    // An empty comment stays only to hide the description that an extension brings along.
    properties.comments.retain(|part, text| !text.is_empty() || matches!(part, Part::Extension(_)));
    if properties.comments.values().map(String::len).sum::<usize>() > COMMENT_BYTES_MAX {
        return Err(error!(
            PROGRAM_LIMIT_EXCEEDED,
            "the comments of one object exceed {COMMENT_BYTES_MAX} bytes"
        ));
    }
    put_properties(writer, properties);
    Ok(())
}

/// An object of the user's, and the part of it.
fn find_subject(lookup: Lookup<'_>, host: &dyn Host, subject: &Subject) -> Result<(Oid, Part)> {
    let (object, part) = match subject {
        Subject::Role(name) => {
            let role = lookup.find_role(name)?;
            return check_manages(lookup, role, "alter").map(|()| (role.oid, Part::Whole));
        }
        Subject::Object(Class::Type, name) => {
            let ty = find_type(lookup, ObjectKind::Type, name)?;
            let address = Address::of_type(ty)
                .filter(|own| lookup.catalog().database_with(own.object).is_some());
            let address =
                address.ok_or_else(|| SqlError::unsupported("a comment on a built-in type"))?;
            (address.object, address.part)
        }
        Subject::DomainConstraint(domain, name) => {
            let oid = object_named(lookup, Class::Domain, domain)?;
            let found = lookup.catalog().domain(oid).and_then(|own| own.constraint_named(name));
            let missing = || {
                error!(UNDEFINED_OBJECT, "constraint \"{name}\" for domain {domain} does not exist")
            };
            (oid, Part::Constraint(found.ok_or_else(missing)?))
        }
        Subject::Object(class, name) => (object_named(lookup, *class, name)?, Part::Whole),
        Subject::Relation(noun, name) => match lookup.find(name)? {
            other if other.noun() != *noun => return Err(wrong_kind(&other, noun)),
            Relation::Index(table, place) => (table.oid, Part::Index(table.indexes[place].oid)),
            relation => (relation.oid(), Part::Whole),
        },
        Subject::Column(relation, name) => {
            let relation = lookup.find(relation)?.oid();
            (relation, Part::Column(lookup.column_named(relation, name)?))
        }
        Subject::Constraint(table, name) => {
            let relation = lookup.find(table)?.oid();
            let mut all =
                lookup.catalog().table(relation).into_iter().flat_map(|table| table.constraints());
            let Some(found) = all.find(|constraint| constraint.name == name) else {
                return Err(error!(
                    UNDEFINED_OBJECT,
                    "constraint \"{name}\" for table \"{table}\" does not exist"
                ));
            };
            (relation, Part::Constraint(found.oid))
        }
        Subject::Routine(class, name) => {
            (find_user_routine(lookup, host, *class, name)?.oid, Part::Whole)
        }
        Subject::Trigger(relation, name) => {
            let relation = lookup.find(relation)?;
            (relation.oid(), Part::Trigger(find_trigger(&relation, name)?.oid))
        }
        Subject::Policy(table, name) => {
            let table = lookup.find(table)?;
            (table.oid(), Part::Policy(find_policy(&table, name)?.oid))
        }
        Subject::LargeObject(_) => unreachable!("its comment is not in the catalog"),
        Subject::Cast(types) => return Ok((find_owned_cast(lookup, host, types)?, Part::Whole)),
        Subject::Search(kind, name) => {
            (find_owned_search_object(lookup, *kind, name)?, Part::Whole)
        }
        Subject::Collation(name) => (find_owned_collation(lookup, host, name)?, Part::Whole),
        Subject::Statistics(name) => (find_statistics(lookup, name)?, Part::Whole),
        Subject::Publication(name) => {
            (lookup.catalog().publication_named(lookup.database(), name)?.oid, Part::Whole)
        }
        Subject::Extension(name) => {
            (lookup.database(), Part::Extension(lookup.find_extension(name)?))
        }
    };
    lookup.require_ownership(object).map(|()| (object, part))
}
