//! The expressions that belong to a table: defaults, checks, generated columns and index keys.

use quorate_sql_functions::{Role, Volatility};
use quorate_sql_parser::{Sourced, ast, parse_expression};
use quorate_sql_plan::expr::{Expr, Op, Vars};
use quorate_sql_plan::{ColumnCollation, FormatSet};
use quorate_sql_schema::{Column, ColumnId, StoredSql, Table};
use quorate_sql_types::{CastContext, Result, Type, Typmod};

use crate::inline::Inlining;
use crate::names::{Clause, Whole, row_vars, table_entry};
use crate::select::column_name;
use crate::stored::{as_stored, names_of, record};
use crate::styled_text::{hidden_setting, hidden_settings, use_default_settings};
use crate::{Binder, Parameters, Reach, Scope, error, unsupported};

/// The job of an expression. It decides what the expression may contain, and its type.
#[derive(Clone, Copy, Debug)]
pub enum Purpose<'a> {
    Default(&'a Column),
    /// The value of this generated column.
    Generated(&'a Column),
    /// USING in ALTER COLUMN TYPE. This is the new column, while the table has the old one.
    Using(&'a Column),
    Check,
    /// A CHECK of a domain. The table is [`Domain::as_table`](quorate_sql_schema::Domain::as_table).
    DomainCheck,
    /// USING or WITH CHECK of a policy.
    Policy,
    Statistics,
    /// A new part of a partition key. Once stored, it binds like an `IndexKey`.
    PartitionKey,
    IndexKey,
    IndexPredicate,
    FeedFilter,
    /// The WHERE of a published table.
    RowFilter,
}

/// What the whole row means in a check or an index. For other purposes, it is always frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WholeRow {
    /// A value of the table's row type, which gains and loses columns with the table.
    Typed,
    /// A `record` of the columns that the table had at first. Texts of format level 1 have only this,
    /// and their stored keys depend on it.
    Frozen,
}

impl Purpose<'_> {
    fn clause(self) -> Clause {
        match self {
            Self::Default(_) => Clause::Default,
            Self::Policy => Clause::Policy,
            Self::Generated(_) => Clause::OfRow("column generation expressions"),
            Self::Using(_) => Clause::OfRow("transform expressions"),
            Self::Check | Self::DomainCheck => Clause::OfRow("check constraints"),
            Self::Statistics => Clause::OfRow("statistics expressions"),
            Self::PartitionKey => Clause::PARTITION_KEY,
            Self::IndexKey => Clause::OfRow("index expressions"),
            Self::IndexPredicate => Clause::OfRow("index predicates"),
            Self::FeedFilter => Clause::OfRow("feed filters"),
            Self::RowFilter => Clause::OfRow("publication WHERE expressions"),
        }
    }

    /// Each change of a row computes its old key again, so a row that has passed must always pass.
    /// A domain can gain constraints later, so this applies to stored texts too.
    fn check_domains(self, expr: &Expr) -> Result<()> {
        let is_mutable = |part: &Expr| {
            matches!(&part.op, Op::Guard(guards) | Op::Json(_, guards)
                if guards.volatility() != Volatility::Immutable)
        };
        if matches!(self, Self::IndexKey | Self::IndexPredicate) && expr.any(&is_mutable) {
            return Err(unsupported("an index that converts to a domain with a mutable check", 0));
        }
        Ok(())
    }

    /// A filter runs outside any transaction, where no routine can run.
    fn check_routines(self, expr: &Expr) -> Result<()> {
        let place = match self {
            Self::RowFilter if expr.reads_search_objects() => {
                return Err(unsupported(
                    "a user-defined text search configuration in a row filter",
                    0,
                ));
            }
            _ if !expr.calls_routine() => return Ok(()),
            Self::FeedFilter => "a feed filter",
            Self::RowFilter => "a row filter",
            _ => return Ok(()),
        };
        Err(unsupported(format_args!("a user-defined function in {place}"), 0))
    }

    fn check(self, expr: &Expr, table: &Table) -> Result<()> {
        let message = match self {
            Self::Default(_)
            | Self::Using(_)
            | Self::Check
            | Self::DomainCheck
            | Self::Policy
            | Self::Statistics => {
                return Ok(());
            }
            Self::Generated(own) => return check_no_generated_input(expr, own, table),
            // Pruning would compare its bounds with the session's form of the text.
            Self::PartitionKey if hidden_settings(&expr.clone().folded()) != FormatSet::NONE => {
                return Err(unsupported("the text of a float or a bytea in a partition key", 0));
            }
            Self::PartitionKey => "a partition key can call only IMMUTABLE functions",
            Self::IndexKey => "an index expression can call only IMMUTABLE functions",
            Self::IndexPredicate => "the WHERE of an index can call only IMMUTABLE functions",
            Self::FeedFilter => "functions in a feed filter must be marked IMMUTABLE",
            Self::RowFilter if !expr.any(&|part| !counts_as_immutable(part)) => return Ok(()),
            Self::RowFilter => return Err(unsupported("a mutable function in a row filter", 0)),
        };
        require_immutable(expr, message)
    }

    /// Whether an expression that should be immutable has a cast that is not.
    fn has_stable_cast(self, expr: &Expr) -> bool {
        use Purpose::{Generated, IndexKey, IndexPredicate, RowFilter};
        matches!(self, Generated(_) | IndexKey | IndexPredicate | RowFilter)
            && expr.clone().folded().any(&|part| !is_declared_immutable(part))
    }
}

fn check_no_generated_input(expr: &Expr, own: &Column, table: &Table) -> Result<()> {
    for (position, Column { id, name, generation, .. }) in table.columns.iter().enumerate() {
        if (own.id == *id || generation.is_some()) && expr.reads(&|var| var.0 == position) {
            return Err(error!(
                INVALID_OBJECT_DEFINITION,
                0, "a generated column cannot read \"{name}\", which is also generated"
            ));
        }
    }
    Ok(())
}

fn require_immutable(expr: &Expr, message: &str) -> Result<()> {
    let expr = expr.clone().folded();
    if !expr.any(&|part| !counts_as_immutable(part)) {
        return Ok(());
    }
    let error = error!(INVALID_OBJECT_DEFINITION, 0, "{message}");
    // PostgreSQL takes some operations of SQL/JSON for immutable, although they depend on the session.
    let has_json = expr.any(&|part| matches!(part.op, Op::Json(..)) && !counts_as_immutable(part));
    Err(if has_json { error.only_in_quorate() } else { error })
}

fn counts_as_immutable(expr: &Expr) -> bool {
    is_declared_immutable(expr) || hidden_setting(expr) != FormatSet::NONE
}

fn is_declared_immutable(expr: &Expr) -> bool {
    let names_zone =
        matches!(expr.op, Op::Call(function) if function.role() == Some(Role::NamesZone));
    names_zone || expr.op.declared_volatility() == Volatility::Immutable
}

/// An expression that is ready for the catalog.
#[derive(Clone, Debug)]
pub struct Described {
    pub sql: StoredSql,
    /// Whether it should be immutable, but has a cast that reads settings or the catalog.
    pub has_stable_cast: bool,
    /// The type of its result.
    pub ty: Type,
    /// The length or precision of that.
    pub typmod: Typmod,
    /// The collation of that.
    pub collation: ColumnCollation,
    pub columns: Vec<ColumnId>,
    /// Its name as a column of an index, such as `lower` or `expr`.
    pub name: String,
    /// Present if it is only the column at this position.
    pub position: Option<usize>,
}

/// Checks an expression. The table need not be in the catalog.
///
/// # Errors
/// Those of [`plan`](crate::plan()), and 42P17 if the expression does not suit its purpose.
pub fn describe_expression(
    source: &Sourced<ast::Expr>,
    table: &Table,
    purpose: Purpose<'_>,
    whole_row: WholeRow,
    scope: &Scope<'_>,
) -> Result<Described> {
    let (mut recording, (expr, name, collation)) = record(scope, |binder| {
        let row = row_vars(&mut binder.plan, table);
        let expr = binder.row_expression(&source.tree, table, row, purpose, whole_row)?;
        let collation = binder.lookup.declared_collation(&expr);
        Ok((expr, column_name(&binder.text.names, &source.tree), collation))
    })?;
    purpose.check_routines(&expr)?;
    purpose.check(&expr, table)?;
    recording.sql.row =
        names_of(&table.columns).filter(|column| recording.uses(table.oid, column)).collect();
    Ok(Described {
        columns: recording.sql.row.iter().map(|column| column.id).collect(),
        sql: recording.store(&source.text),
        has_stable_cast: purpose.has_stable_cast(&expr),
        ty: expr.ty,
        typmod: expr.typmod,
        collation,
        name: if name == "?column?" { "expr".into() } else { name.into() },
        position: expr.as_var().map(|var| var.0),
    })
}

/// Binds a stored expression, so that each variable is the position of a column. Of the scope, only
/// the catalog matters. Fails like [`plan`](crate::plan()).
pub fn compile_expression(
    sql: &StoredSql,
    table: &Table,
    purpose: Purpose<'_>,
    scope: &Scope<'_>,
) -> Result<Expr> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.inliner.allow(Inlining::Nothing);
    let row = row_vars(&mut binder.plan, table);
    let mut expr = binder.stored_expression(sql, table, row, purpose)?;
    if matches!(purpose, Purpose::IndexKey | Purpose::FeedFilter | Purpose::RowFilter) {
        use_default_settings(&mut expr)?;
    }
    Ok(expr.folded())
}

impl<'a> Binder<'a> {
    /// The value of a column for which a statement gives none.
    pub(crate) fn default_of(&mut self, column: &'a Column) -> Result<Expr> {
        if let Some(identity) = column.identity {
            return self.typer().cast(
                Expr::new(Op::Identity(identity.sequence), Vec::new(), Type::INT8),
                column.ty,
            );
        }
        if column.generation.is_some() {
            return Ok(Expr::null(column.ty));
        }
        let of_domain = || self.lookup.catalog().domain_chain(column.ty).next()?.default.as_ref();
        let Some(sql) = column.default.as_ref().or_else(of_domain) else {
            return self.typer().guarded(
                Expr::null(column.ty),
                CastContext::Assignment,
                Reach::Outer,
            );
        };
        self.within(sql, |binder| {
            binder.open_level(Clause::Default);
            binder.expression_for(&parse_expression(&sql.text)?, Purpose::Default(column))
        })
    }

    pub(crate) fn stored_expression(
        &mut self,
        sql: &'a StoredSql,
        table: &'a Table,
        row: Vars,
        purpose: Purpose<'_>,
    ) -> Result<Expr> {
        self.within(sql, |binder| binder.expression_of_text(sql, table, row, purpose))
    }

    /// The same, if the binder is already within that text.
    pub(crate) fn expression_of_text(
        &mut self,
        sql: &StoredSql,
        table: &'a Table,
        row: Vars,
        purpose: Purpose<'_>,
    ) -> Result<Expr> {
        let whole_row =
            if sql.uses_row_type(table.oid) { WholeRow::Typed } else { WholeRow::Frozen };
        self.row_expression(&parse_expression(&sql.text)?, table, row, purpose, whole_row)
    }

    fn row_expression(
        &mut self,
        expr: &ast::Expr,
        table: &'a Table,
        row: Vars,
        purpose: Purpose<'_>,
        whole_row: WholeRow,
    ) -> Result<Expr> {
        let mut entry = table_entry(&self.lookup, table, row, None);
        if let Some(sql) = self.lookup.stored() {
            let known = as_stored(&entry.columns, &sql.row);
            entry.present = Some(std::mem::replace(&mut entry.columns, known));
        }
        self.printer.show(|out| _ = out.add_range(&table.name, 0, None, &mut entry));
        match (whole_row, purpose) {
            (
                WholeRow::Typed,
                Purpose::Check | Purpose::Policy | Purpose::IndexKey | Purpose::IndexPredicate,
            ) => {
                entry.whole = Whole::OwnRow;
            }
            _ => (entry.present, entry.row_type) = (None, None),
        }
        entry.table_oid.take_if(|_| matches!(purpose, Purpose::Statistics));
        if let Purpose::DomainCheck = purpose {
            entry.table_oid = None;
            for column in &mut entry.columns {
                self.printer.show(|out| out.keyword(&mut column.expr, "VALUE"));
            }
        }
        // USING can name the columns that its statement has dropped, but its whole row lacks them.
        if let (Purpose::Using(_), Some(altered)) =
            (purpose, self.lookup.catalog().table(table.oid))
        {
            let mut kept = entry.columns.clone();
            kept.retain(|column| altered.position(&column.name).is_some());
            entry.present = Some(kept);
        }
        self.open_level(purpose.clause());
        self.level().first_var = row.at(0);
        self.level().entries.push(entry);
        let bound = self.expression_for(expr, purpose)?;
        purpose.check_domains(&bound).map(|()| bound)
    }

    fn expression_for(&mut self, expr: &ast::Expr, purpose: Purpose<'_>) -> Result<Expr> {
        let mut value = self.expr(expr)?;
        match purpose {
            Purpose::Default(column) | Purpose::Using(column) => {
                self.typer().assign(value, column, column.ty)
            }
            Purpose::Generated(column) => {
                // As in PostgreSQL, the cast to the column's type need not be immutable.
                if self.lookup.is_recording() {
                    require_immutable(&value, "generation expression is not immutable")?;
                }
                self.typer().assign(value, column, column.ty)
            }
            Purpose::Check | Purpose::DomainCheck => {
                self.typer().require(value, Type::BOOL, "CHECK")
            }
            Purpose::Policy => self.typer().require(value, Type::BOOL, "POLICY"),
            Purpose::IndexPredicate | Purpose::FeedFilter | Purpose::RowFilter => {
                self.typer().require(value, Type::BOOL, "WHERE")
            }
            Purpose::PartitionKey => Ok(value),
            Purpose::IndexKey | Purpose::Statistics => {
                self.typer().settle(&mut value).map(|()| value)
            }
        }
    }
}
