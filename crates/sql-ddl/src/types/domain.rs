//! CREATE DOMAIN and ALTER DOMAIN.

use std::collections::BTreeSet;

use quorate_sql_bind::{Purpose, compile_domain_check};
use quorate_sql_parser::ast::ExprKind;
use quorate_sql_parser::ddl::{CreateDomain, DomainChange, DomainConstraint, ObjectKind, Renaming};
use quorate_sql_parser::{Expr, QualifiedName, Sourced};
use quorate_sql_schema::{Check, Column, Constraint, Domain, Object};
use quorate_sql_types::{Category, Oid, Result, SqlError, Type};

use super::stored_values::{DomainRule, reindex_domain, validate_domain};
use super::{new_type_oid, open_type, reserve_new_type, use_type};
use crate::collation::use_collation;
use crate::errors::vanished;
use crate::header::alter_header;
use crate::names::generate_domain_constraint_name;
use crate::parts::Statement;
use crate::table::bind_table_expression;
use crate::table::column::typed_column;

/// A descriptor on its way to the catalog. The transaction has claimed or created the domain.
struct DomainEditor<'a, 'b> {
    statement: &'a mut Statement<'b>,
    domain: Domain,
}

pub(crate) async fn create_domain(
    statement: &mut Statement<'_>,
    create: &CreateDomain,
) -> Result<()> {
    let schema = reserve_new_type(&mut statement.writer, &create.name).await?;
    let name = create.name.name.clone();
    let untyped = Column::new(0, &name, Type::UNKNOWN);
    let Column { ty: base, typmod, collation, .. } = typed_column(
        statement.lookup(),
        statement.host,
        untyped,
        &create.base,
        create.collation.as_ref(),
    )?;
    if matches!(base.category(), Category::Pseudo | Category::Unknown) {
        return Err(error!(DATATYPE_MISMATCH, "\"{base}\" is not a valid base type for a domain"));
    }
    let oid = new_type_oid(&mut statement.writer).await?;
    if base.leaf().is_user_defined() && base.leaf().is_range() {
        return Err(SqlError::unsupported("a domain over a user's range type"));
    }
    if Type::of_domain(oid, base).is_none() {
        return Err(SqlError::unsupported("a domain over an array of a domain over an array"));
    }
    use_type(&mut statement.writer, base, oid).await?;
    use_collation(&mut statement.writer, collation).await?;
    let default = statement.catalog().domain_chain(base).next().and_then(|own| own.default.clone());
    if let Some(inherited) = &default {
        statement.locks().keep_needs_of(inherited).await?;
    }
    let owner = statement.user();
    let not_null = None;
    let checks = Vec::new();
    let domain =
        Domain { oid, schema, name, owner, base, typmod, collation, default, not_null, checks };
    let mut editor = DomainEditor { statement, domain };
    if let Some(default) = &create.default {
        editor.set_default(Some(default)).await?;
    }
    for constraint in &create.constraints {
        editor.add_constraint(constraint).await?;
    }
    editor.save();
    Ok(())
}

pub(crate) async fn alter_domain(
    statement: &mut Statement<'_>,
    name: &QualifiedName,
    change: &DomainChange,
) -> Result<()> {
    let oid = open_type(statement.locks(), ObjectKind::Domain, name).await?;
    let domain = Domain::clone(statement.catalog().domain(oid).ok_or_else(|| vanished(oid))?);
    let former = enforced_constraints(&domain);
    let mut editor = DomainEditor { statement, domain };
    match change {
        DomainChange::Header(change) => {
            return alter_header(&mut statement.writer, statement.host, oid, change).await;
        }
        DomainChange::Default(default) => editor.set_default(default.as_deref()).await?,
        DomainChange::AddConstraint(new) => {
            if let Some(added) = editor.add_constraint(new).await?.filter(|_| new.is_valid) {
                editor.validate(added).await?;
            }
        }
        DomainChange::DropNotNull => editor.domain.not_null = None,
        DomainChange::DropConstraint(part) => match editor.find(&part.name) {
            Err(error) if part.if_exists => return statement.notices.skip(error),
            found => editor.domain.remove_constraint(found?),
        },
        DomainChange::RenameConstraint(names) => editor.rename_constraint(names)?,
        DomainChange::Validate(name) => {
            let constraint = editor.find(name)?;
            let Some(check) = editor.domain.checks.iter_mut().find(|own| own.oid == constraint)
            else {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    "constraint \"{name}\" is not a check constraint"
                ));
            };
            check.is_valid = true;
            editor.validate(constraint).await?;
        }
    }
    let has_other_constraints = enforced_constraints(&editor.domain) != former;
    editor.save();
    if has_other_constraints {
        reindex_domain(statement, oid).await?;
    }
    Ok(())
}

fn enforced_constraints(domain: &Domain) -> BTreeSet<Oid> {
    domain.constraints().map(|(oid, _)| oid).collect()
}

impl DomainEditor<'_, '_> {
    fn save(mut self) {
        self.domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
        self.statement.writer.put(Object::Domain(self.domain.into()));
    }

    fn find(&self, name: &str) -> Result<Oid> {
        let domain = &self.domain.name;
        self.domain.constraint_named(name).ok_or_else(|| {
            error!(UNDEFINED_OBJECT, "constraint \"{name}\" of domain \"{domain}\" does not exist")
        })
    }

    fn check_unused(&self, name: &str) -> Result<()> {
        let domain = &self.domain.name;
        self.domain.constraint_named(name).map_or(Ok(()), |_| {
            Err(error!(
                DUPLICATE_OBJECT,
                "constraint \"{name}\" for domain \"{domain}\" already exists"
            ))
        })
    }

    async fn set_default(&mut self, source: Option<&Sourced<Expr>>) -> Result<()> {
        self.domain.default = None;
        if let Some(source) = source.filter(|source| source.tree.kind != ExprKind::Null) {
            let table = self.domain.as_table(self.statement.catalog());
            let column = Column { name: self.domain.name.clone(), ..table.columns[0].clone() };
            let described = bind_table_expression(
                &mut self.statement.writer,
                self.statement.host,
                &table,
                source,
                Purpose::Default(&column),
            );
            self.domain.default = Some(described.await?.sql);
        }
        Ok(())
    }

    /// Returns its OID, or `None` for a NOT NULL that the domain already has.
    async fn add_constraint(&mut self, new: &DomainConstraint) -> Result<Option<Oid>> {
        if new.condition.is_none() && self.domain.not_null.is_some() {
            return Ok(None);
        }
        let label = if new.condition.is_some() { "check" } else { "not_null" };
        let name = match &new.name {
            Some(name) => self.check_unused(name).map(|()| name.clone())?,
            None => generate_domain_constraint_name(self.statement.catalog(), &self.domain, label),
        };
        let oid = self.statement.writer.new_oid().await?;
        let Some(source) = &new.condition else {
            self.domain.not_null = Some(Constraint { oid, name, ..Constraint::default() });
            return Ok(Some(oid));
        };
        let table = self.domain.as_table(self.statement.catalog());
        let condition = bind_table_expression(
            &mut self.statement.writer,
            self.statement.host,
            &table,
            source,
            Purpose::DomainCheck,
        )
        .await?
        .sql;
        self.statement.bind(|scope| compile_domain_check(&self.domain, &condition, scope))?;
        let columns = Vec::new();
        let is_valid = new.is_valid;
        self.domain.checks.push(Check {
            oid,
            name,
            condition,
            columns,
            is_valid,
            no_inherit: false,
            is_unenforced: false,
        });
        Ok(Some(oid))
    }

    fn rename_constraint(&mut self, Renaming { old, new }: &Renaming) -> Result<()> {
        self.find(old)?;
        self.check_unused(new)?;
        let checks = self.domain.checks.iter_mut().map(|check| &mut check.name);
        let names = checks.chain(self.domain.not_null.iter_mut().map(|own| &mut own.name));
        names.filter(|name| *name == old).for_each(|name| name.clone_from(new));
        Ok(())
    }

    async fn validate(&mut self, constraint: Oid) -> Result<()> {
        let rule = match self.domain.checks.iter().find(|check| check.oid == constraint) {
            Some(Check { condition, .. }) => DomainRule::Check(
                self.statement
                    .bind(|scope| compile_domain_check(&self.domain, condition, scope))?,
            ),
            None => DomainRule::NotNull,
        };
        validate_domain(self.statement, self.domain.ty(), &rule).await
    }
}
