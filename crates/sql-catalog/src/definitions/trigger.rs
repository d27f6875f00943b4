//! Prints triggers.

use quorate_sql_bind::{Style, print_trigger_condition};
use quorate_sql_schema::{
    Deferral, Operation, Relation, Trigger, TriggerConstraint, TriggerLevel, TriggerTiming,
};
use quorate_sql_types::{Oid, Result, quote_identifier};

use super::{clause, when};
use crate::SqlText;

pub(crate) fn timing_words(timing: TriggerTiming) -> &'static str {
    match timing {
        TriggerTiming::Before => "BEFORE",
        TriggerTiming::After => "AFTER",
        TriggerTiming::InsteadOf => "INSTEAD OF",
    }
}

pub(crate) fn level_word(level: TriggerLevel) -> &'static str {
    match level {
        TriggerLevel::Row => "ROW",
        TriggerLevel::Statement => "STATEMENT",
    }
}

pub(crate) fn operation_word(operation: Operation) -> &'static str {
    match operation {
        Operation::Insert => "INSERT",
        Operation::Update => "UPDATE",
        Operation::Delete => "DELETE",
        Operation::Truncate => "TRUNCATE",
    }
}

impl SqlText<'_> {
    pub(crate) fn trigger_definition(self, oid: Oid, style: Style) -> Result<Option<String>> {
        let Some((relation, trigger)) = self.objects().listed_trigger(oid) else { return Ok(None) };
        let columns =
            trigger.columns.iter().filter_map(|id| self.catalog.column(relation.oid(), *id));
        let columns =
            Vec::from_iter(columns.map(|column| quote_identifier(&column.name))).join(", ");
        let events = trigger.operations.iter().map(|&operation| {
            operation_word(operation).to_owned()
                + &clause(" OF ", when(operation == Operation::Update, &columns), "")
        });
        let tables = [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)].into_iter();
        let tables = tables.filter_map(|(side, name)| {
            Some(format!(" {side} TABLE AS {}", quote_identifier(name.as_ref()?)))
        });
        Ok(Some(format!(
            "CREATE {}TRIGGER {} {} {} ON {}{}{} FOR EACH {}{} {}",
            when(trigger.constraint.is_some(), "CONSTRAINT "),
            quote_identifier(&trigger.name),
            timing_words(trigger.timing),
            Vec::from_iter(events).join(" OR "),
            self.styled_name(relation.schema(), relation.name(), style),
            trigger.constraint.as_ref().map(|own| self.constraint_clauses(own)).unwrap_or_default(),
            clause(" REFERENCING", &String::from_iter(tables), ""),
            level_word(trigger.level),
            clause(
                " WHEN (",
                &self.trigger_condition(relation, &trigger, style)?.unwrap_or_default(),
                ")"
            ),
            self.trigger_action(&trigger),
        )))
    }

    fn constraint_clauses(self, constraint: &TriggerConstraint) -> String {
        let other = constraint.referenced.and_then(|oid| self.objects().relation(oid));
        let other = other.map(|own| self.short_name(own.schema(), own.name()));
        let deferral = match constraint.deferral {
            Deferral::NotDeferrable => " NOT DEFERRABLE INITIALLY IMMEDIATE",
            Deferral::InitiallyImmediate => " DEFERRABLE INITIALLY IMMEDIATE",
            Deferral::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
        };
        clause(" FROM ", &other.unwrap_or_default(), "") + deferral
    }

    pub(crate) fn trigger_condition(
        self,
        relation: &Relation,
        trigger: &Trigger,
        style: Style,
    ) -> Result<Option<String>> {
        let print = |sql| print_trigger_condition(sql, relation, style, &self.scope());
        trigger.condition.as_ref().map(print).transpose()
    }

    pub(crate) fn trigger_action(self, trigger: &Trigger) -> String {
        let signature = self.routine_signature(trigger.function).unwrap_or_default();
        let syntax = self.scope().string_syntax();
        let arguments = Vec::from_iter(trigger.arguments.iter().map(|text| syntax.quote(text)));
        format!("EXECUTE FUNCTION {}({})", signature.trim_end_matches("()"), arguments.join(", "))
    }
}
