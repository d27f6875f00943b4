//! Replaces the call of a simple SQL function with its body.
//!
//! The binder only attaches the body to the call, and folding substitutes it. So GROUP BY and the
//! printer see the call, while the planner sees the body, both in conditions and in indexes.

use quorate_sql_schema::Routine;

use super::{Expr, Op};

/// The most operations in a body, with the bodies that it has inlined itself.
const BODY_SIZE_MAX: usize = 500;
/// The most operations in an argument that the body reads more than once.
const REPEATED_SIZE_MAX: usize = 16;

/// The expression that a function returns, if that can replace its call. Each parameter stands for an
/// argument.
#[derive(Clone, Debug, Default)]
pub struct InlineBody(Option<Expr>);

/// A call computes the same with and without it.
impl PartialEq for InlineBody {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

fn uses(body: &Expr, argument: usize) -> usize {
    let mut count = 0;
    body.walk(&mut |part| count += usize::from(part.op == Op::Parameter(argument)));
    count
}

/// Whether each argument can take the places of its parameter.
fn accepts(body: &Expr, args: &[Expr]) -> bool {
    args.iter().enumerate().all(|(place, arg)| {
        let is_cheap = || arg.size() <= REPEATED_SIZE_MAX && !arg.calls_routine();
        // A `Let` of the body would capture an operand.
        !arg.any(&|part| part.op == Op::Operand)
            && (uses(body, place) <= 1 || arg.is_repeatable() && is_cheap())
    })
}

impl InlineBody {
    /// `None` if the body would not behave like the routine on these arguments.
    pub fn new(body: Expr, routine: &Routine, args: &[Expr]) -> Option<Self> {
        let body = body.folded();
        let breaks_promise = |part: &Expr| match &part.op {
            Op::Parameter(_) | Op::Constant(_) | Op::Field(_) => false,
            op => {
                op.declared_volatility() > routine.volatility
                    || routine.is_strict && !op.is_strict()
            }
        };
        let is_equivalent = body.size() <= BODY_SIZE_MAX
            && !body.any(&breaks_promise)
            && (!routine.is_strict || (0..args.len()).all(|place| uses(&body, place) > 0))
            && accepts(&body, args);
        is_equivalent.then_some(Self(Some(body)))
    }

    /// The body with the arguments in it. It needs folding again.
    pub(super) fn applied_to(&self, args: &[Expr]) -> Option<Expr> {
        // The error of a constant argument counts, even if the body ignores that argument.
        let has_failed = args.iter().any(|arg| matches!(arg.op, Op::Fail(_)));
        let mut body = self.0.as_ref().filter(|_| !has_failed)?.clone();
        body.replace(&mut |part| match part.op {
            Op::Parameter(place) => args.get(place).cloned(),
            _ => None,
        });
        Some(body)
    }
}
