//! The part of the walk that covers routines, casts and triggers.

use quorate_sql_types::MonetaryLocale;

use super::Walk;
use crate::DependencyKind::{Automatic, Normal};
use crate::{Address, Part, Routine, RoutineBody, RoutineParameter, Trigger, TriggerConstraint};
use crate::{AggregateSteps, UserAggregate, UserCast};

impl Walk<'_> {
    /// Release 0.5.0 would ignore another monetary locale, also in the function of an index.
    pub(super) fn setting(&mut self, name: &str, value: &str) {
        if name == MonetaryLocale::SETTING
            && MonetaryLocale::parse(value).is_ok_and(|locale| locale != MonetaryLocale::C)
        {
            self.needs_level(4);
        }
    }

    pub(super) fn routine(&mut self, routine: &mut Routine) {
        #[rustfmt::skip]
        let Routine {
            oid, schema, owner, parameters, result, body, settings,
            name: _, kind: _, returns_set: _, volatility: _, is_strict: _, is_security_definer: _,
            is_leakproof: _, parallel: _, cost: _, rows: _,
        } = routine;
        self.header(oid, schema, owner);
        self.needs_type(result);
        settings.iter().for_each(|setting| self.setting(&setting.name, &setting.value));
        for RoutineParameter { ty, default, name: _, mode: _ } in parameters {
            self.needs_type(ty);
            default.iter_mut().for_each(|sql| self.sql(sql));
        }
        match body {
            RoutineBody::PlPgSql(_) | RoutineBody::Sql(_) => {}
            RoutineBody::Return(sql) => self.sql(sql),
            RoutineBody::Atomic(statements) => statements.iter_mut().for_each(|sql| self.sql(sql)),
            RoutineBody::Aggregate(aggregate) => self.aggregate(aggregate),
        }
    }

    fn aggregate(&mut self, aggregate: &mut UserAggregate) {
        let UserAggregate { steps, moving, inverse, combine, extensions, sort_operator: _ } =
            aggregate;
        extensions.iter().for_each(|name| self.needs_extension(name));
        for steps in moving.iter_mut().chain([steps]) {
            let AggregateSteps {
                transition,
                state,
                finish,
                initial: _,
                finish_takes_arguments: _,
                finish_access: _,
                state_bytes: _,
            } = steps;
            finish.iter_mut().chain([transition]).for_each(|oid| self.needs_object(oid, Normal));
            self.needs_type(state);
        }
        inverse.iter_mut().chain(combine).for_each(|oid| self.needs_object(oid, Normal));
    }

    pub(super) fn cast(&mut self, cast: &mut UserCast) {
        let UserCast { oid, database, source, target, function, extension, context: _ } = cast;
        self.renumber([&mut *oid, database]);
        self.at = Address::of(*oid);
        self.needs_type(source);
        self.needs_type(target);
        extension.iter().for_each(|name| self.needs_extension(name));
        function.iter_mut().for_each(|oid| self.needs_object(oid, Normal));
    }

    pub(super) fn trigger(&mut self, trigger: &mut Trigger) {
        #[rustfmt::skip]
        let Trigger {
            oid, function, columns, condition, constraint,
            name: _, arguments: _, timing: _, level: _, operations: _, old_table: _, new_table: _,
            enabled: _,
        } = trigger;
        self.renumber([&mut *oid]);
        self.at.part = Part::Trigger(*oid);
        self.needs_object(function, Normal);
        self.needs(self.at.with(Part::Whole), Automatic);
        let read = condition.iter().flat_map(|sql| &sql.row).map(|column| &column.id);
        for id in columns.iter().chain(read) {
            self.needs(self.at.with(Part::Column(*id)), Normal);
        }
        condition.iter_mut().for_each(|sql| self.sql(sql));
        if let Some(TriggerConstraint { oid: own, referenced, deferral: _ }) = constraint {
            referenced.iter_mut().for_each(|table| self.needs_object(table, Automatic));
            self.renumber([&mut *own]);
            self.internal_part(Part::Constraint(*own), Part::Trigger(*oid));
        }
    }
}
