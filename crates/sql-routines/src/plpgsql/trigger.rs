//! What a trigger's function knows about its call.

use quorate_sql_bind::TransitionTable;
use quorate_sql_exec::Firing;
use quorate_sql_schema::{Catalog, Operation, Transition, TriggerLevel, TriggerTiming};
use quorate_sql_types::{Array, Oid, Type, Value};

/// The parts of a trigger on which the plans of its function depend.
#[derive(Clone)]
pub(super) struct TriggerSite {
    relation: Oid,
    old_table: Option<String>,
    new_table: Option<String>,
}

impl TriggerSite {
    pub(super) fn of(Firing { trigger, relation, .. }: &Firing<'_>) -> Self {
        let (old_table, new_table) = (trigger.old_table.clone(), trigger.new_table.clone());
        Self { relation: relation.oid(), old_table, new_table }
    }

    pub(super) fn suits(&self, Firing { trigger, relation, .. }: &Firing<'_>) -> bool {
        self.relation == relation.oid()
            && self.old_table == trigger.old_table
            && self.new_table == trigger.new_table
    }

    pub(super) fn transition_table(&self, name: &str) -> Option<TransitionTable> {
        let tables = [(&self.old_table, Transition::Old), (&self.new_table, Transition::New)];
        let (_, side) = tables.into_iter().find(|(own, _)| own.as_deref() == Some(name))?;
        Some(TransitionTable { table: self.relation, side })
    }
}

/// A variable whose name starts with TG_.
pub(super) struct TriggerFact {
    pub(super) name: &'static str,
    pub(super) ty: Type,
    pub(super) value: Reader,
}

type Reader = fn(&Firing<'_>, &Catalog) -> Value;

const fn fact(name: &'static str, ty: Type, value: Reader) -> TriggerFact {
    TriggerFact { name, ty, value }
}

pub(super) static TRIGGER_FACTS: [TriggerFact; 10] = [
    fact("tg_name", Type::NAME, |firing, _| Value::text(&firing.trigger.name)),
    fact("tg_when", Type::TEXT, |firing, _| match firing.trigger.timing {
        TriggerTiming::Before => "BEFORE".into(),
        TriggerTiming::After => "AFTER".into(),
        TriggerTiming::InsteadOf => "INSTEAD OF".into(),
    }),
    fact("tg_level", Type::TEXT, |firing, _| match firing.trigger.level {
        TriggerLevel::Row => "ROW".into(),
        TriggerLevel::Statement => "STATEMENT".into(),
    }),
    fact("tg_op", Type::TEXT, |firing, _| match firing.operation {
        Operation::Insert => "INSERT".into(),
        Operation::Update => "UPDATE".into(),
        Operation::Delete => "DELETE".into(),
        Operation::Truncate => "TRUNCATE".into(),
    }),
    fact("tg_relid", Type::OID, |firing, _| Value::Oid(firing.relation.oid())),
    fact("tg_relname", Type::NAME, |firing, _| firing.relation.name().into()),
    fact("tg_table_name", Type::NAME, |firing, _| firing.relation.name().into()),
    fact("tg_table_schema", Type::NAME, |firing, catalog| {
        catalog.schema(firing.relation.schema()).map(|schema| schema.name.as_str()).into()
    }),
    fact("tg_nargs", Type::INT4, |firing, _| Value::Int(firing.trigger.arguments.len() as i64)),
    fact("tg_argv", Type::TEXT_ARRAY, |firing, _| match &firing.trigger.arguments[..] {
        [] => Value::Null,
        arguments => Array::vector(arguments.iter().map(Value::text).collect()).into(),
    }),
];
