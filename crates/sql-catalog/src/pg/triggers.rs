//! `pg_trigger`. As in PostgreSQL, each foreign key appears as four internal triggers, which show
//! whether it is enabled. A deferrable unique key appears as one.

use quorate_sql_functions::function_oids;
use quorate_sql_schema::{
    Deferral, Enabled, ForeignKey, Index, IndexKind, KeyAction, Operation, Relation, Table,
    Trigger, TriggerConstraint, TriggerLevel, TriggerTiming,
};
use quorate_sql_types::{Array, Oid, Result, Value};

use crate::definitions::Tree;
use crate::{Objects, Sink, Viewer, emit, fill};

/// An internal trigger has this bit, then the OID of its key, and then its place among the four.
const INTERNAL: Oid = 1 << 31;

pub(crate) fn triggers(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let oid = relation.oid();
    for (child, key) in viewer
        .catalog
        .references_to(oid)
        .filter(|(child, key)| child.inheritance_of(key.oid).is_none())
    {
        [0, 1].into_iter().for_each(|place| internal_row(oid, child, key, place, out));
    }
    if let Relation::Table(table) = relation {
        for key in &table.foreign_keys {
            [2, 3].into_iter().for_each(|place| internal_row(oid, table, key, place, out));
        }
        for index in &table.indexes {
            if let Some(trigger) = recheck_trigger(index) {
                fill!(out, tgisinternal = true, tgconstrindid = index.oid);
                row(oid, &trigger, out);
            }
        }
    }
    for trigger in relation.triggers() {
        let tie = viewer.catalog.table(oid).and_then(|table| table.inheritance_of(trigger.oid));
        fill!(out, tgparentid = tie.map_or(0, |tie| tie.from));
        row(oid, trigger, out);
    }
    Ok(())
}

fn internal_row(relation: Oid, child: &Table, key: &ForeignKey, place: Oid, out: &mut Sink<'_>) {
    if key.is_unenforced {
        return;
    }
    fill!(out, tgisinternal = true, tgconstrindid = key.index);
    row(relation, &internal_trigger(child, key, place), out);
}

fn row(relation: Oid, trigger: &Trigger, out: &mut Sink<'_>) {
    if let Some(TriggerConstraint { oid, deferral, referenced }) = trigger.constraint {
        fill!(
            out,
            tgconstraint = oid,
            tgconstrrelid = referenced.unwrap_or(0),
            tgdeferrable = deferral.is_deferrable(),
            tginitdeferred = deferral == Deferral::InitiallyDeferred
        );
    }
    let arguments = trigger.arguments.iter().flat_map(|text| text.bytes().chain([0]));
    emit!(
        out,
        oid = trigger.oid,
        tgrelid = relation,
        tgname = &trigger.name,
        tgfoid = trigger.function,
        tgtype = type_bits(trigger),
        tgenabled = match trigger.enabled {
            Enabled::Origin => b'O',
            Enabled::Replica => b'R',
            Enabled::Always => b'A',
            Enabled::Never => b'D',
        },
        tgnargs = trigger.arguments.len(),
        tgattr =
            Value::from(Array::vector(trigger.columns.iter().copied().map(Value::from).collect())),
        tgargs = Value::Bytea(arguments.collect()),
        tgqual = trigger
            .condition
            .as_ref()
            .map(|sql| Tree::with_texts(Tree::Condition.of_object(trigger.oid), [sql])),
        tgoldtable = trigger.old_table.as_ref(),
        tgnewtable = trigger.new_table.as_ref(),
    );
}

fn type_bits(trigger: &Trigger) -> i16 {
    let timing = match trigger.timing {
        TriggerTiming::After => 0,
        TriggerTiming::Before => 2,
        TriggerTiming::InsteadOf => 64,
    };
    let operations = trigger.operations.iter().map(|operation| match operation {
        Operation::Insert => 4,
        Operation::Delete => 8,
        Operation::Update => 16,
        Operation::Truncate => 32,
    });
    i16::from(trigger.level == TriggerLevel::Row) + timing + operations.sum::<i16>()
}

/// The first two places are on the parent, and the others on the child.
fn internal_trigger(child: &Table, key: &ForeignKey, place: Oid) -> Trigger {
    let (operation, suffix, action) = match place {
        0 => (Operation::Delete, "del", Some(key.on_delete)),
        1 => (Operation::Update, "upd", Some(key.on_update)),
        2 => (Operation::Insert, "ins", None),
        _ => (Operation::Update, "upd", None),
    };
    let (work, deferral) = match action {
        None => ("check", key.deferral),
        Some(KeyAction::NoAction) => ("noaction", key.deferral),
        Some(KeyAction::Restrict) => ("restrict", Deferral::NotDeferrable),
        Some(KeyAction::Cascade) => ("cascade", Deferral::NotDeferrable),
        Some(KeyAction::SetNull) => ("setnull", Deferral::NotDeferrable),
        Some(KeyAction::SetDefault) => ("setdefault", Deferral::NotDeferrable),
    };
    let (side, other, enabled) = if action.is_some() {
        ('a', child.oid, key.on_parent)
    } else {
        ('c', key.parent, key.on_child)
    };
    let oid = INTERNAL | key.oid << 2 | place;
    Trigger {
        oid,
        name: format!("RI{}{side}_{oid}", Trigger::INTERNAL_INFIX),
        function: function_oids(&format!("RI_FKey_{work}_{suffix}")).pop().unwrap_or(0),
        arguments: Vec::new(),
        timing: TriggerTiming::After,
        level: TriggerLevel::Row,
        operations: vec![operation],
        columns: Vec::new(),
        condition: None,
        old_table: None,
        new_table: None,
        constraint: Some(TriggerConstraint { oid: key.oid, deferral, referenced: Some(other) }),
        enabled,
    }
}

/// `None` unless the index belongs to a deferrable key.
fn recheck_trigger(index: &Index) -> Option<Trigger> {
    let key = index.constraint.filter(|_| index.deferral.is_deferrable())?;
    let oid = INTERNAL | key << 2;
    let kind = if index.kind == IndexKind::Primary { "PK" } else { "Unique" };
    Some(Trigger {
        oid,
        name: format!("{kind}{}{oid}", Trigger::INTERNAL_INFIX),
        function: function_oids("unique_key_recheck").pop().unwrap_or(0),
        arguments: Vec::new(),
        timing: TriggerTiming::After,
        level: TriggerLevel::Row,
        operations: vec![Operation::Insert, Operation::Update],
        columns: Vec::new(),
        condition: None,
        old_table: None,
        new_table: None,
        constraint: Some(TriggerConstraint {
            oid: key,
            deferral: index.deferral,
            referenced: None,
        }),
        enabled: Enabled::Origin,
    })
}

impl<'a> Objects<'a> {
    /// Any row of `pg_trigger`, with its relation.
    pub(crate) fn listed_trigger(self, oid: Oid) -> Option<(&'a Relation, Trigger)> {
        let holder = |part| self.relation(self.catalog.constraint_holder(part)?.oid());
        if oid & INTERNAL == 0 {
            let relation = holder(oid)?;
            return Some((relation, self.catalog.trigger(relation.oid(), oid)?.clone()));
        }
        let (constraint, place) = ((oid - INTERNAL) >> 2, oid % 4);
        let child = self.catalog.table(holder(constraint)?.oid())?;
        if let Some(index) = child.indexes.iter().find(|index| index.constraint == Some(constraint))
        {
            return holder(constraint)
                .zip(recheck_trigger(index).filter(|trigger| trigger.oid == oid));
        }
        let key = child.foreign_keys.iter().find(|key| key.oid == constraint)?;
        let relation = self.relation(if place < 2 { key.parent } else { child.oid })?;
        Some((relation, internal_trigger(child, key, place)))
    }
}
