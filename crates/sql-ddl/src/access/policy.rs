//! Row security. Policies are parts of their table, and each change excludes all its users.

use quorate_sql_bind::Purpose;
use quorate_sql_exec::Host;
use quorate_sql_parser::ddl::{
    self, PolicyChange, PolicyClauses, PolicyStatement, RoleName, RowSecuritySwitch,
};
use quorate_sql_schema::{
    Address, Catalog, Object, Part, Policy, PolicyCommand, Relation, Table, TableLock, Wait, oids,
};
use quorate_sql_types::{Notice, Oid, Result, Severity, SqlError, SqlState};

use crate::errors::wrong_kind;
use crate::parts::{Locks, Notices, Writer};
use crate::table::{Editor, bind_table_expression};

pub(crate) async fn change_policy(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    written: &PolicyStatement,
) -> Result<()> {
    let PolicyStatement { name, table, change } = written;
    match (edit_policy(writer, host, notices, written).await, change) {
        (Err(mut error), PolicyChange::Drop { if_exists: true }) => {
            if error.code == SqlState::UNDEFINED_OBJECT {
                error.message =
                    format!("policy \"{name}\" for relation \"{table}\" does not exist");
            }
            notices.skip(error)
        }
        (result, _) => result,
    }
}

async fn edit_policy(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    written: &PolicyStatement,
) -> Result<()> {
    let PolicyStatement { name, table, change } = written;
    if let PolicyChange::Drop { .. } = change {
        // A missing policy needs neither the lock nor the owner's rights.
        find_policy(&writer.lookup().find(table)?, name)?;
    }
    let relation = writer.locks.open(table, TableLock::AccessExclusive, Wait::Block).await?;
    let mut table = match &relation {
        Relation::Table(table) if table.materialized.is_none() => Table::clone(table),
        other => return Err(wrong_kind(other, "table")),
    };
    let policy = match change {
        PolicyChange::Create { is_restrictive, command, clauses } => {
            let blank = Policy {
                oid: writer.new_oid().await?,
                name: name.clone(),
                command: stored_command(*command),
                is_restrictive: *is_restrictive,
                roles: vec![oids::PUBLIC],
                using: None,
                check: None,
            };
            let policy = with_clauses(writer, host, notices, blank, clauses, &table).await?;
            check_unused(&table, name).map(|()| Some(policy))?
        }
        PolicyChange::Alter(clauses) => {
            let old = find_policy(&relation, name)?.clone();
            Some(with_clauses(writer, host, notices, old, clauses, &table).await?)
        }
        PolicyChange::Rename(new) => {
            check_unused(&table, new)?;
            Some(Policy { name: new.clone(), ..find_policy(&relation, name)?.clone() })
        }
        PolicyChange::Drop { .. } => find_policy(&relation, name).map(|_| None)?,
    };
    table.policies.retain(|old| old.name != *name);
    table.policies.extend(policy);
    table.policies.sort_by(|left, right| left.name.cmp(&right.name));
    writer.put(Object::Table(table.into()));
    Ok(())
}

async fn with_clauses(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    mut policy: Policy,
    clauses: &PolicyClauses,
    table: &Table,
) -> Result<Policy> {
    let PolicyClauses { roles, using, check } = clauses;
    if check.is_some() && matches!(policy.command, PolicyCommand::Select | PolicyCommand::Delete) {
        return Err(error!(SYNTAX_ERROR, "a policy for SELECT or DELETE takes no WITH CHECK"));
    }
    if using.is_some() && policy.command == PolicyCommand::Insert {
        return Err(error!(SYNTAX_ERROR, "a policy for INSERT takes WITH CHECK, but no USING"));
    }
    if let Some(names) = roles {
        policy.roles = policy_roles(&mut writer.locks, notices, names).await?;
    }
    for (source, stored) in [(using, &mut policy.using), (check, &mut policy.check)] {
        if let Some(source) = source {
            *stored = Some(
                bind_table_expression(writer, host, table, source, Purpose::Policy).await?.sql,
            );
        }
    }
    Ok(policy)
}

async fn policy_roles(
    locks: &mut Locks<'_>,
    notices: &mut Notices<'_>,
    names: &[RoleName],
) -> Result<Vec<Oid>> {
    let mut roles = Vec::new();
    for name in names {
        if matches!(name, RoleName::Named(name) if name == "public") {
            if names.len() > 1 {
                let report = SqlError::invalid_parameter(
                    "the policy applies to PUBLIC, so the other roles are left out",
                )
                .with_hint("PUBLIC already includes every role.");
                notices.push(Notice { severity: Severity::Warning, report });
            }
            return Ok(vec![oids::PUBLIC]);
        }
        roles.push(locks.lookup().find_role(name)?.oid);
    }
    locks.depend_on(&roles).await.map(|()| roles)
}

/// The policies of all databases that name a role.
pub(super) fn policies_naming(catalog: &Catalog, role: Oid) -> Vec<Address> {
    let mut found = Vec::new();
    for relation in catalog.all_relations() {
        let Relation::Table(table) = relation else { continue };
        let naming = table.policies.iter().filter(|policy| policy.roles.contains(&role));
        found.extend(naming.map(|policy| relation.address().with(Part::Policy(policy.oid))));
    }
    found
}

/// For DROP OWNED. A policy goes with its last role.
pub(super) async fn remove_from_policies(writer: &mut Writer<'_>, role: Oid) -> Result<()> {
    for Address { object, .. } in policies_naming(writer.catalog(), role) {
        if writer.catalog().database_with(object) == Some(writer.database())
            && writer.locks.lock_access_exclusive(object).await?.is_some()
        {
            let mut table = writer.lookup().table(object)?;
            table.policies.retain_mut(|policy| {
                policy.roles.retain(|named| *named != role);
                !policy.roles.is_empty()
            });
            writer.put(Object::Table(table.into()));
        }
    }
    Ok(())
}

impl Editor<'_, '_> {
    pub(crate) fn switch_row_security(&mut self, switch: RowSecuritySwitch) {
        use RowSecuritySwitch::{Disable, Enable, Force, NoForce};
        let is_on = matches!(switch, Enable | Force);
        match switch {
            Enable | Disable => self.table.has_row_security = is_on,
            Force | NoForce => self.table.forces_row_security = is_on,
        }
    }
}

pub(super) fn find_policy<'a>(relation: &'a Relation, name: &str) -> Result<&'a Policy> {
    let found = if let Relation::Table(table) = relation { table.policy_named(name) } else { None };
    let table = relation.name();
    found.ok_or_else(|| {
        error!(UNDEFINED_OBJECT, "policy \"{name}\" for table \"{table}\" does not exist")
    })
}

fn check_unused(table: &Table, name: &str) -> Result<()> {
    if table.policy_named(name).is_none() {
        return Ok(());
    }
    Err(error!(DUPLICATE_OBJECT, "policy \"{name}\" for table \"{}\" already exists", table.name))
}

fn stored_command(written: ddl::PolicyCommand) -> PolicyCommand {
    match written {
        ddl::PolicyCommand::All => PolicyCommand::All,
        ddl::PolicyCommand::Select => PolicyCommand::Select,
        ddl::PolicyCommand::Insert => PolicyCommand::Insert,
        ddl::PolicyCommand::Update => PolicyCommand::Update,
        ddl::PolicyCommand::Delete => PolicyCommand::Delete,
    }
}
