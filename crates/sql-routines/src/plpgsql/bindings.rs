//! What a program's expressions mean under one catalog, search path and role.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_functions::{Function, FunctionContext};
use quorate_sql_plan::expr::{Evaluator, Expr, Op, Stop};
use quorate_sql_schema::{Catalog, RowLayouts};
use quorate_sql_types::{Array, Result, Type, Typmod, Value};

use super::frame::Frame;
use super::numbers;
use super::program::{Expression, Program};
use super::shape::{Shape, Shapes};
use crate::Runtime;

/// Calls share it. A call that adds to it gets its own copy, so evaluation needs no lock.
#[derive(Clone)]
pub(super) struct Bindings {
    pub(super) program: Arc<Program>,
    pub(super) scope_version: u64,
    /// By the ID of the expression.
    pub(super) expressions: Vec<Binding>,
    pub(super) conversions: BTreeMap<Conversion, Arc<Bound>>,
    pub(super) shapes: Shapes,
    /// The shapes with which a frame starts.
    pub(super) declared_shapes: Vec<Option<Arc<Shape>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Conversion {
    pub(super) from: Type,
    pub(super) to: Type,
    pub(super) typmod: Typmod,
}

#[derive(Clone)]
pub(super) enum Binding {
    /// The expression has not run yet.
    Missing,
    Simple(Arc<Bound>),
    NeedsQuery,
}

/// A simple expression that is ready to run.
pub(super) struct Bound {
    pub(super) value: Expr,
    /// For [`Store::Element`].
    pub(super) subscripts: Vec<Expr>,
    /// Present for an assignment whose value needs no further conversion.
    pub(super) store: Option<Store>,
    /// Whether it calls a routine, or a later conversion might.
    pub(super) may_wait: bool,
    /// Whether its value is the result of its only call, so that it needs no second evaluation.
    pub(super) is_plain_call: bool,
    /// The work of [`Bound::on_numbers`].
    pub(super) steps: usize,
    /// The variables of the type `record` that it reads or changes.
    pub(super) records: Vec<SeenRecord>,
    /// See [`Expr::add_consulted_rows`].
    pub(super) consulted_rows: RowLayouts,
}

pub(super) struct SeenRecord {
    pub(super) slot: usize,
    pub(super) shape: Option<Arc<Shape>>,
}

/// How an assignment changes its variable.
pub(super) enum Store {
    Whole {
        slot: usize,
    },
    Field {
        slot: usize,
        position: usize,
    },
    Element {
        slot: usize,
    },
    /// `a := a || x`. The value is `x`.
    Append {
        slot: usize,
        function: Function,
    },
    /// The operand of CASE.
    Operand {
        slot: usize,
        shape: Arc<Shape>,
    },
}

impl Bindings {
    pub(super) fn new(program: Arc<Program>, runtime: &dyn Runtime) -> Self {
        let (mut shapes, catalog) = (Shapes::default(), runtime.scope().catalog);
        let declared_shapes = program.slots.iter().map(|slot| {
            shapes.add_type(slot.declared.ty, catalog);
            shapes.of_type(slot.declared.ty).cloned()
        });
        Self {
            declared_shapes: declared_shapes.collect(),
            scope_version: runtime.scope_version(),
            expressions: vec![Binding::Missing; program.expression_count],
            conversions: BTreeMap::new(),
            shapes,
            program,
        }
    }

    /// The expression's binding, if that is simple and suits the frame's records.
    #[inline]
    pub(super) fn simple(&self, expression: &Expression, frame: &Frame<'_>) -> Option<&Arc<Bound>> {
        let Binding::Simple(bound) = &self.expressions[expression.id] else { return None };
        // The binding can come from a call whose frame had hidden slots.
        let is_kept = |seen: &SeenRecord| frame.shapes.get(seen.slot) == Some(&seen.shape);
        bound.records.iter().all(is_kept).then_some(bound)
    }
}

impl Bound {
    pub(super) fn new(value: Expr, catalog: &Catalog) -> Self {
        let mut consulted_rows = RowLayouts::default();
        value.add_consulted_rows(&mut consulted_rows, catalog);
        let (may_wait, steps) = (value.calls_routine(), value.size() / 8);
        let is_plain_call =
            matches!(value.op, Op::Routine(_)) && !value.args.iter().any(Expr::calls_routine);
        Self {
            value,
            subscripts: Vec::new(),
            store: None,
            may_wait,
            is_plain_call,
            steps,
            records: Vec::new(),
            consulted_rows,
        }
    }

    /// Makes it an assignment.
    pub(super) fn with_store(self, store: Option<Store>) -> Self {
        Self { may_wait: self.may_wait || store.is_none(), store, ..self }
    }

    /// A shortcut for [`Bound::evaluate`], which often applies.
    #[inline]
    pub(super) fn on_numbers(&self, slots: &[Value], subscripts: &mut Vec<Value>) -> Option<Value> {
        if !self.subscripts.is_empty() {
            subscripts.clear();
            for subscript in &self.subscripts {
                subscripts.push(Value::Int(numbers::integer(subscript, slots)?));
            }
        }
        numbers::value(&self.value, slots)
    }

    /// Leaves the values of its subscripts in that list.
    #[inline]
    pub(super) fn evaluate(
        &self,
        evaluator: &mut Evaluator<'_>,
        subscripts: &mut Vec<Value>,
    ) -> Result<Value, Stop> {
        if !self.subscripts.is_empty() {
            subscripts.clear();
            for subscript in &self.subscripts {
                subscripts.push(evaluator.value(subscript)?);
            }
        }
        evaluator.value(&self.value)
    }
}

impl Store {
    #[inline]
    pub(super) fn apply(
        &self,
        value: Value,
        subscripts: &[Value],
        frame: &mut Frame<'_>,
        context: &mut dyn FunctionContext,
    ) -> Result<()> {
        match self {
            Self::Whole { slot } => frame.store(*slot, value),
            Self::Field { slot, position } => frame.store_field(*slot, *position, value),
            Self::Element { slot } => frame.store_element(*slot, subscripts, value),
            Self::Operand { slot, shape } => frame.store_as(*slot, value, shape),
            Self::Append { slot, function } => {
                let array = &frame.values()[*slot];
                if let Some(&[only]) = array.as_array().map(Array::dimensions) {
                    return frame.store_element(*slot, &[(only.upper() + 1).into()], value);
                }
                frame.store(*slot, function.call(&[array.clone(), value], context)?)
            }
        }
    }
}
