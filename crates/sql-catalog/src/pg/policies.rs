//! `pg_policy`, `pg_policies` and `row_security_active`.

use std::collections::BTreeSet;

use quorate_sql_bind::{Purpose, Style, print_expression};
use quorate_sql_functions::Subject;
use quorate_sql_schema::{PolicyCommand, Table, oids};
use quorate_sql_types::{Result, Value};

use crate::definitions::Tree;
use crate::{Sink, Viewer, emit};

pub(crate) fn policies(_: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for policy in &table.policies {
        emit!(
            out,
            oid = policy.oid,
            polname = &policy.name,
            polrelid = table.oid,
            polcmd = match policy.command {
                PolicyCommand::All => b'*',
                PolicyCommand::Select => b'r',
                PolicyCommand::Insert => b'a',
                PolicyCommand::Update => b'w',
                PolicyCommand::Delete => b'd',
            },
            polpermissive = !policy.is_restrictive,
            polroles = policy.roles.clone(),
            polqual = policy
                .using
                .as_ref()
                .map(|sql| Tree::with_texts(Tree::Using.of(table, policy.oid), [sql])),
            polwithcheck = policy
                .check
                .as_ref()
                .map(|sql| Tree::with_texts(Tree::WithCheck.of(table, policy.oid), [sql])),
        );
    }
    Ok(())
}

pub(crate) fn summary(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    let print = |sql| {
        print_expression(sql, table, Purpose::Policy, Style::Plain, &viewer.sql_text().scope())
    };
    let name = |role| {
        if role == oids::PUBLIC { "public".into() } else { viewer.objects().role_name(role) }
    };
    for policy in &table.policies {
        emit!(
            out,
            schemaname = viewer.objects().schema_name(table.schema),
            tablename = &table.name,
            policyname = &policy.name,
            permissive = if policy.is_restrictive { "RESTRICTIVE" } else { "PERMISSIVE" },
            roles = Vec::from_iter(BTreeSet::from_iter(policy.roles.iter().copied().map(name))),
            cmd = format!("{:?}", policy.command).to_uppercase(),
            qual = policy.using.as_ref().map(print).transpose()?,
            with_check = policy.check.as_ref().map(print).transpose()?,
        );
    }
    Ok(())
}

impl Viewer<'_> {
    pub(crate) fn is_row_security_active(self, table: &Value) -> Result<bool> {
        let oid = self.sql_text().subject_oid(Subject::Table, table)?;
        let table = self.objects().relation(oid).and(self.catalog.table(oid));
        Ok(table.is_some_and(|table| self.catalog.is_under_policies(self.user, table)))
    }
}
