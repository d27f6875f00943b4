//! Prints the definitions of objects as PostgreSQL does.

mod partition;
pub(crate) mod routine;
pub(crate) mod trigger;

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_sql_bind::{
    Purpose, Scope, Style, print_expression, print_index_key, print_operator, print_view,
};
use quorate_sql_schema::{
    Check, Column, ColumnId, Deferral, Domain, ExclusionOperator, ForeignKey, Index, IndexColumn,
    IndexKind, KeyAction, Relation, Rule, StoredSql, Table, View, part_oid,
};
use quorate_sql_types::{Oid, Result, quote_identifier, quote_literal};

use crate::SqlText;

/// The kinds of `pg_node_tree`. Such a value only names its expression, and `pg_get_expr` prints it.
/// A search in its text fails, unless the value is in braces.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tree {
    Default,
    Check,
    Keys,
    Predicate,
    Filter,
    Using,
    WithCheck,
    Body,
    Condition,
    PartitionKey,
    Bound,
}

impl Tree {
    /// `part` is the number of a column, or the OID of a constraint, index, policy or publication.
    pub(crate) fn of(self, table: &Table, part: impl Display) -> String {
        format!("{self:?} {} {part}", table.oid)
    }

    /// `Keys` or `Predicate` for each index of a table. Queries for duplicate indexes compare these as text.
    /// So each value names the first index with the same expressions.
    pub(crate) fn of_indexes(self, text: SqlText<'_>, table: &Table) -> Vec<String> {
        let has_rivals = table.indexes.iter().filter(|index| index.is_computed()).count() > 1;
        let mut first_with = BTreeMap::new();
        let reference = |index: &Index| {
            let own = self.of(table, index.oid);
            let printed = has_rivals.then(|| text.expression(&own, Style::Plain)?.ok()).flatten();
            match printed {
                Some(printed) => format!("{{{}}}", first_with.entry(printed).or_insert(own)),
                None => format!("{{{own}}}"),
            }
        };
        table.indexes.iter().map(reference).collect()
    }

    /// Appends the texts of an expression that can be replaced, so that a checksum of the value changes too.
    pub(crate) fn with_texts<'s>(
        reference: String,
        texts: impl IntoIterator<Item = &'s StoredSql>,
    ) -> String {
        texts.into_iter().fold(reference, |value, sql| value + " " + sql.text.as_str())
    }

    /// For a routine or a trigger.
    pub(crate) fn of_object(self, oid: Oid) -> String {
        format!("{self:?} {oid} 0")
    }

    /// `part` is the OID of a constraint, or zero.
    pub(crate) fn of_domain(self, domain: &Domain, part: Oid) -> String {
        format!("{self:?} {} {part}", domain.oid)
    }
}

impl<'a> SqlText<'a> {
    pub(crate) fn scope(self) -> Scope<'a> {
        Scope { catalog: self.catalog, path: self.path, format: self.format }
    }

    pub(crate) fn expression(self, tree: &str, style: Style) -> Option<Result<String>> {
        let tree = tree.trim_matches(['{', '}']);
        let [kind, table, part] = Vec::from_iter(tree.split(' ').take(3))[..] else { return None };
        if let Some(routine) = self.objects().routine(table.parse().ok()?) {
            return (kind == "Default").then(|| self.routine_defaults(routine));
        }
        if let Some(own) = self.catalog.statistics_object(table.parse().ok()?) {
            return Some(self.statistics_expressions(own.oid, style).map(|all| all.join(", ")));
        }
        let domain = self.catalog.domain(table.parse().ok()?);
        if let Some(domain) = domain.filter(|own| self.objects().is_listed(own.schema)) {
            return match domain.checks.iter().find(|check| Ok(check.oid) == part.parse()) {
                Some(check) => Some(self.domain_condition(domain, check, style)),
                None => self.domain_default(domain, style),
            };
        }
        let table: &Table = match self.objects().relation(table.parse().ok()?)? {
            Relation::Table(table) => table,
            Relation::View(view) => &view.as_table(),
            _ => return None,
        };
        let (oid, id) = (part.parse::<Oid>().ok()?, part.parse::<ColumnId>().ok());
        let index = table.indexes.iter().find(|index| index.oid == oid);
        let print = |sql, purpose| print_expression(sql, table, purpose, style, &self.scope());
        match kind {
            "Default" => self
                .column_expression(
                    table,
                    table.columns.iter().find(|column| Some(column.id) == id)?,
                    style,
                )
                .transpose(),
            "Check" => Some(self.condition(
                table,
                table.checks.iter().find(|check| check.oid == oid)?,
                style,
            )),
            "Filter" => {
                Some(print(table.publication_entry(oid)?.filter.as_ref()?, Purpose::RowFilter))
            }
            "Using" => {
                Some(print(self.catalog.policy(table.oid, oid)?.using.as_ref()?, Purpose::Policy))
            }
            "WithCheck" => {
                Some(print(self.catalog.policy(table.oid, oid)?.check.as_ref()?, Purpose::Policy))
            }
            "Bound" => self.partition_bound(table),
            "PartitionKey" => Some(join(
                table.partition_key.as_ref()?.stored_sql().map(|sql| print(sql, Purpose::IndexKey)),
            )),
            "Predicate" => Some(print(index?.predicate.as_ref()?, Purpose::IndexPredicate)),
            _ => {
                let expressions = index?.columns.iter().filter_map(IndexColumn::expression);
                Some(join(expressions.map(|expression| print(&expression.sql, Purpose::IndexKey))))
            }
        }
    }

    /// The column's default, or the expression that generates it.
    pub(crate) fn column_expression(
        self,
        table: &Table,
        column: &Column,
        style: Style,
    ) -> Result<Option<String>> {
        let purpose = if column.generation.is_some() {
            Purpose::Generated(column)
        } else {
            Purpose::Default(column)
        };
        column
            .stored_sql()
            .map(|sql| print_expression(sql, table, purpose, style, &self.scope()))
            .transpose()
    }

    pub(crate) fn condition(self, table: &Table, check: &Check, style: Style) -> Result<String> {
        print_expression(&check.condition, table, Purpose::Check, style, &self.scope())
    }

    pub(crate) fn domain_default(self, domain: &Domain, style: Style) -> Option<Result<String>> {
        let (sql, table) = (domain.default.as_ref()?, domain.as_table(self.catalog));
        Some(print_expression(
            sql,
            &table,
            Purpose::Default(&table.columns[0]),
            style,
            &self.scope(),
        ))
    }

    pub(crate) fn domain_condition(
        self,
        domain: &Domain,
        check: &Check,
        style: Style,
    ) -> Result<String> {
        let table = domain.as_table(self.catalog);
        print_expression(&check.condition, &table, Purpose::DomainCheck, style, &self.scope())
    }

    fn domain_constraint(self, oid: Oid, style: Style) -> Result<Option<String>> {
        let found = self
            .catalog
            .domain_with_constraint(oid)
            .filter(|own| self.objects().is_listed(own.schema));
        let Some(domain) = found else { return Ok(None) };
        let Some(check) = domain.checks.iter().find(|check| check.oid == oid) else {
            return Ok(Some("NOT NULL".into()));
        };
        let condition = self.domain_condition(domain, check, style)?;
        Ok(Some(format!("CHECK ({condition}){}", when(!check.is_valid, " NOT VALID"))))
    }

    pub(crate) fn view_definition(self, oid: Oid, style: Style) -> Result<Option<String>> {
        let print = |view: &View| print_view(view, style, &self.scope());
        match self.objects().relation(oid) {
            Some(Relation::View(view)) => print(view).map(Some),
            Some(Relation::Table(table)) => table.as_view().as_ref().map(print).transpose(),
            _ => Ok(None),
        }
    }

    /// The only rules are those that stand for views.
    pub(crate) fn rule_definition(self, rule: Oid, style: Style) -> Result<Option<String>> {
        let mut views = self
            .catalog
            .relations(self.path.database)
            .filter(|relation| relation.query().is_some());
        let Some(view) = views.find(|view| part_oid(view.oid(), 0) == rule) else {
            return Ok(None);
        };
        let name = self.styled_name(view.schema(), view.name(), style);
        let query = self.view_definition(view.oid(), style)?;
        Ok(query.map(|query| {
            format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}")
        }))
    }

    fn styled_name(self, schema: Oid, name: &str, style: Style) -> String {
        match style {
            Style::Plain => self.qualified_name(schema, name),
            Style::Pretty => self.short_name(schema, name),
        }
    }

    /// The whole statement if `column` is 0, and otherwise the name or expression of that column.
    pub(crate) fn index_definition(
        self,
        oid: Oid,
        column: i64,
        style: Style,
    ) -> Result<Option<String>> {
        let Some(Relation::Index(table, place)) = self.objects().relation(oid) else {
            return Ok(None);
        };
        let index = &table.indexes[*place];
        let key = |key: &IndexColumn| print_index_key(key, table, style, &self.scope());
        if column != 0 {
            let included = index.included.iter().map(|position| Ok(names(table, [*position])));
            let found = index
                .columns
                .iter()
                .map(key)
                .chain(included)
                .nth(usize::try_from(column - 1).unwrap_or(usize::MAX));
            return found.unwrap_or(Ok(String::new())).map(Some);
        }
        let predicate = index
            .predicate
            .as_ref()
            .map(|sql| print_expression(sql, table, Purpose::IndexPredicate, style, &self.scope()));
        Ok(Some(format!(
            "CREATE {}INDEX {} ON {}{} USING {} ({}){}{}{}{}",
            when(index.kind != IndexKind::Plain, "UNIQUE "),
            quote_identifier(&index.name),
            when(table.is_partitioned(), "ONLY "),
            self.styled_name(table.schema, &table.name, style),
            index.declared_method().name(),
            join(
                index
                    .columns
                    .iter()
                    .map(|column| Ok(key(column)? + &key_options(self, table, column)))
            )?,
            included(table, index),
            when(index.has_nulls_not_distinct(), " NULLS NOT DISTINCT"),
            clause(" WITH (", &storage_options(&index.options), ")"),
            clause(" WHERE ", &predicate.transpose()?.unwrap_or_default(), ""),
        )))
    }

    pub(crate) fn constraint_definition(self, oid: Oid, style: Style) -> Result<Option<String>> {
        let holder = self
            .catalog
            .constraint_holder(oid)
            .filter(|holder| self.objects().is_listed(holder.schema()));
        let Some(Relation::Table(table)) = holder else {
            return self.domain_constraint(oid, style);
        };
        let derived = self.catalog.derived_keys(table).find(|key| key.alias.oid == oid);
        let derived = derived.and_then(|key| key.restated(self.catalog));
        let own = table
            .constraints()
            .find(|constraint| constraint.oid == oid)
            .map(|constraint| constraint.rule);
        let Some(rule) = own.or(derived.as_ref().map(Rule::Foreign)) else {
            return Ok(None);
        };
        let text = match rule {
            Rule::NotNull(column) => format!("NOT NULL {}", quote_identifier(&column.name)),
            Rule::Check(check) => format!("CHECK ({})", self.condition(table, check, style)?),
            Rule::Trigger(_) => "TRIGGER".into(),
            Rule::Foreign(key) => self.foreign_key(table, key),
            Rule::Key(index) if index.is_exclusion() => self.exclusion(table, index, style)?,
            Rule::Key(index) => {
                let kind = match index.kind {
                    IndexKind::Primary => "PRIMARY KEY",
                    IndexKind::UniqueWithNulls => "UNIQUE NULLS NOT DISTINCT",
                    IndexKind::Unique | IndexKind::Plain => "UNIQUE",
                };
                format!("{kind} ({}){}", names(table, index.positions()), included(table, index))
            }
        };
        let deferral = match rule.deferral() {
            Deferral::NotDeferrable => "",
            Deferral::InitiallyImmediate => " DEFERRABLE",
            Deferral::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
        };
        let state =
            if rule.is_enforced() { when(!rule.is_valid(), " NOT VALID") } else { " NOT ENFORCED" };
        Ok(Some(text + when(rule.says_no_inherit(), " NO INHERIT") + deferral + state))
    }

    fn exclusion(self, table: &Table, index: &Index, style: Style) -> Result<String> {
        let part = |column: &IndexColumn| {
            let key = print_index_key(column, table, style, &self.scope())?;
            let ty = column.compared_type(table);
            let symbol = column.exclusion.map_or("", ExclusionOperator::symbol);
            let operator = print_operator(ty, symbol, ty, &self.scope());
            Ok(format!("{key}{} WITH {operator}", key_options(self, table, column)))
        };
        let predicate = index
            .predicate
            .as_ref()
            .map(|sql| print_expression(sql, table, Purpose::IndexPredicate, style, &self.scope()));
        Ok(format!(
            "EXCLUDE USING {} ({}){}{}{}",
            index.declared_method().name(),
            join(index.columns.iter().map(part))?,
            included(table, index),
            clause(" WITH (", &storage_options(&index.options), ")"),
            clause(" WHERE (", &predicate.transpose()?.unwrap_or_default(), ")"),
        ))
    }

    fn foreign_key(self, table: &Table, key: &ForeignKey) -> String {
        let parent = self.catalog.table(key.parent).expect("a foreign key keeps its parent");
        let of = |table: &Table, ids: &[ColumnId]| {
            names(table, ids.iter().map(|id| table.position_of(*id)))
        };
        let action = |event, action| {
            clause(event, when(action != KeyAction::NoAction, action_words(action)), "")
        };
        format!(
            "FOREIGN KEY ({}) REFERENCES {}({}){}{}{}{}",
            of(table, &key.columns),
            self.short_name(parent.schema, &parent.name),
            of(parent, &key.parent_columns),
            when(key.is_match_full, " MATCH FULL"),
            action(" ON UPDATE ", key.on_update),
            action(" ON DELETE ", key.on_delete),
            clause(" (", &of(table, &key.cleared), ")"),
        )
    }
}

pub(crate) fn action_words(action: KeyAction) -> &'static str {
    match action {
        KeyAction::NoAction => "NO ACTION",
        KeyAction::Restrict => "RESTRICT",
        KeyAction::Cascade => "CASCADE",
        KeyAction::SetNull => "SET NULL",
        KeyAction::SetDefault => "SET DEFAULT",
    }
}

fn key_options(sql_text: SqlText<'_>, table: &Table, key: &IndexColumn) -> String {
    let order = match (key.order.descending, key.order.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    };
    let collation =
        key.collation.and_then(|id| sql_text.catalog.format_collation(sql_text.path, id));
    let schema = match key.class_oid {
        Some(oid) => crate::pg::operator_classes::schema_of(sql_text.objects(), oid),
        None => sql_text
            .catalog
            .extension_schema(sql_text.path.database, key.compared_type(table).base()),
    };
    let class =
        match (&key.class, schema.filter(|own| sql_text.path.searched().all(|oid| oid != *own))) {
            (Some(class), Some(hidden)) => sql_text.qualified_name(hidden, class),
            (class, _) => class.as_deref().map(quote_identifier).unwrap_or_default().into(),
        };
    clause(" COLLATE ", &collation.unwrap_or_default(), "")
        + &clause(" ", &class, "")
        + &clause(" (", &storage_options(&key.class_options), ")")
        + order
}

fn storage_options(options: &[String]) -> String {
    let options =
        options.iter().filter_map(|option| option.split_once('=')).map(|(name, value)| {
            match quote_identifier(value) == value {
                true => format!("{name}={value}"),
                false => format!("{name}={}", quote_literal(value)),
            }
        });
    Vec::from_iter(options).join(", ")
}

fn included(table: &Table, index: &Index) -> String {
    clause(" INCLUDE (", &names(table, index.included.iter().copied()), ")")
}

fn names(table: &Table, positions: impl IntoIterator<Item = usize>) -> String {
    Vec::from_iter(
        positions.into_iter().map(|position| quote_identifier(&table.columns[position].name)),
    )
    .join(", ")
}

fn join(parts: impl Iterator<Item = Result<String>>) -> Result<String> {
    Ok(parts.collect::<Result<Vec<_>>>()?.join(", "))
}

/// Nothing without content.
fn clause(before: &str, content: &str, after: &str) -> String {
    if content.is_empty() { String::new() } else { [before, content, after].concat() }
}

fn when(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}
