//! All kinds of constraints as one list, for the code that describes them.

use quorate_sql_types::Oid;

use crate::{Check, Column, ColumnId, Deferral, ForeignKey, Index, Table, TriggerConstraint};

/// A constraint of any kind.
#[derive(Clone, Copy)]
pub struct NamedRule<'a> {
    pub oid: Oid,
    pub name: &'a str,
    pub rule: Rule<'a>,
}

/// What a constraint demands.
#[derive(Clone, Copy)]
pub enum Rule<'a> {
    NotNull(&'a Column),
    Check(&'a Check),
    /// PRIMARY KEY, UNIQUE or EXCLUDE.
    Key(&'a Index),
    Foreign(&'a ForeignKey),
    /// CREATE CONSTRAINT TRIGGER.
    Trigger(&'a TriggerConstraint),
}

impl Rule<'_> {
    /// The columns of its own table that it constrains.
    pub fn columns(self, table: &Table) -> Vec<ColumnId> {
        match self {
            Self::NotNull(column) => vec![column.id],
            Self::Check(Check { columns, .. }) | Self::Foreign(ForeignKey { columns, .. }) => {
                columns.clone()
            }
            Self::Trigger(_) => Vec::new(),
            Self::Key(index) => index.positions().map(|it| table.columns[it].id).collect(),
        }
    }

    pub fn deferral(self) -> Deferral {
        match self {
            Self::Key(Index { deferral, .. }) | Self::Foreign(ForeignKey { deferral, .. }) => {
                *deferral
            }
            Self::Trigger(constraint) => constraint.deferral,
            Self::NotNull(_) | Self::Check(_) => Deferral::NotDeferrable,
        }
    }

    /// Whether all rows obey it.
    pub fn is_valid(self) -> bool {
        match self {
            Self::Check(Check { is_valid, .. }) | Self::Foreign(ForeignKey { is_valid, .. }) => {
                *is_valid
            }
            Self::NotNull(column) => column.has_no_nulls(),
            Self::Key(_) | Self::Trigger(_) => true,
        }
    }

    /// Whether new rows must obey it.
    pub fn is_enforced(self) -> bool {
        !matches!(
            self,
            Self::Check(Check { is_unenforced: true, .. })
                | Self::Foreign(ForeignKey { is_unenforced: true, .. })
        )
    }

    pub fn says_no_inherit(self) -> bool {
        match self {
            Self::NotNull(column) => column.not_null.as_ref().is_some_and(|own| own.no_inherit),
            Self::Check(check) => check.no_inherit,
            _ => false,
        }
    }
}

impl Table {
    pub fn constraints(&self) -> impl Iterator<Item = NamedRule<'_>> {
        let not_nulls = self.columns.iter().filter_map(|column| {
            let it = column.not_null.as_ref()?;
            Some(NamedRule { oid: it.oid, name: &it.name, rule: Rule::NotNull(column) })
        });
        let checks = self.checks.iter().map(|it| NamedRule {
            oid: it.oid,
            name: &it.name,
            rule: Rule::Check(it),
        });
        let keys = self.indexes.iter().filter_map(|it| {
            Some(NamedRule { oid: it.constraint?, name: &it.name, rule: Rule::Key(it) })
        });
        let foreign = self.foreign_keys.iter().map(|it| NamedRule {
            oid: it.oid,
            name: &it.name,
            rule: Rule::Foreign(it),
        });
        let triggers = self.triggers.iter().filter_map(|trigger| {
            let own = trigger.constraint.as_ref()?;
            Some(NamedRule { oid: own.oid, name: &trigger.name, rule: Rule::Trigger(own) })
        });
        checks.chain(not_nulls).chain(keys).chain(foreign).chain(triggers)
    }
}
