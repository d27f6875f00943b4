//! Operations as they travel to a range. The planner's [`Op`] has no encoding, and can change freely.

use std::sync::Arc;

use quorate_sql_functions::{Cast, Comparison, Function};
use quorate_sql_plan::expr::{Op, Var};
use quorate_sql_types::{CastContext, Collating, Collation, Oid, SqlError, Typmod, Value};
use serde::{Deserialize, Serialize};

/// A new variant goes at the end. An older range then cannot load the program, and returns its rows.
#[derive(Serialize, Deserialize)]
pub(super) enum SentOp {
    Constant(Value),
    Parameter(usize),
    Var(usize),
    Fail(SqlError),
    Call(Function),
    Compare(Comparison),
    Cast(Cast),
    Fit(Typmod, CastContext),
    And,
    Or,
    Not,
    IsNull,
    IsNotNull,
    IsTrue,
    IsDistinct,
    Case,
    Coalesce,
    Greatest,
    Least,
    Let,
    Operand,
    Any(Function),
    All(Function),
    InSorted,
    Array,
    NestedArray,
    Element,
    Slice,
    WithElement,
    Row(Arc<[String]>),
    Field(usize),
    // The planner never pushes these four. They only keep their numbers.
    Subquery,
    Aggregate,
    Grouping,
    Window,
    Identity(Oid),
    SaturatingCast(Cast),
    Collate(Collation),
    CollatedCall(Function, Collation),
}

/// Takes the variants that are the same in both types.
macro_rules! conversions {
    ($($variant:ident $(($($part:ident),*))?,)*) => {
        impl SentOp {
            /// `None` for an operation that cannot travel.
            pub(super) fn of(op: Op) -> Option<Self> {
                match op {
                    Op::Cast(cast) if cast.saturates() => Some(Self::SaturatingCast(cast)),
                    Op::Call(function) if function.collation() != Collation::C => {
                        Some(Self::CollatedCall(function, function.collation()))
                    }
                    Op::Collate(Collating::Whole(collation)) => Some(Self::Collate(collation)),
                    Op::Collate(Collating::Fields(_)) | Op::Uncollate(_) | Op::MayHold => None,
                    $(Op::$variant $(($($part),*))? => Some(Self::$variant $(($($part),*))?),)*
                    Op::Var(Var(position)) => Some(Self::Var(position)),
                    Op::Subquery(_) | Op::Aggregate { .. } | Op::Grouping(_) | Op::Window(..) => None,
                    Op::Routine(_) | Op::CurrentRow(_) | Op::System(_) | Op::LeafOid(_) => None,
                    Op::Mark(_) | Op::WithSlice | Op::WithField(_) | Op::Guard(_) | Op::Json(..) => None,
                }
            }

            pub(super) fn into_op(self) -> Option<Op> {
                match self {
                    $(Self::$variant $(($($part),*))? => Some(Op::$variant $(($($part),*))?),)*
                    Self::SaturatingCast(cast) => Some(Op::Cast(cast.for_comparison())),
                    Self::Collate(collation) => Some(Op::Collate(Collating::Whole(collation))),
                    Self::CollatedCall(function, collation) => {
                        Some(Op::Call(function.with_collation(collation)))
                    }
                    Self::Var(position) => Some(Op::Var(Var(position))),
                    Self::Subquery | Self::Aggregate | Self::Grouping | Self::Window => None,
                }
            }
        }
    };
}

conversions! {
    Constant(value), Parameter(number), Fail(error), Call(function), Compare(comparison),
    Cast(cast), Fit(typmod, context), And, Or, Not, IsNull, IsNotNull, IsTrue, IsDistinct, Case,
    Coalesce, Greatest, Least, Let, Operand, Any(function), All(function), InSorted, Array,
    NestedArray, Element, Slice, WithElement, Row(names), Field(position), Identity(oid),
}
