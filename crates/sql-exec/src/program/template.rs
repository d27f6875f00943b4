//! A program that is encoded once, except for the values that differ between runs.

use quorate_sql_plan::expr::{Evaluator, Expr, Vars};
use quorate_sql_schema::ColumnMap;

use super::{Part, VERSION, flatten};

/// Room for the values of most runs.
const VALUE_BYTES: usize = 64;

/// A program that computes values from a row, as the key of its group.
pub(crate) struct ProgramTemplate {
    code: Vec<u8>,
    holes: Vec<Hole>,
}

/// The place of one instruction with a constant.
struct Hole {
    offset: usize,
    expr: Expr,
}

impl ProgramTemplate {
    /// Postcard writes a `Code` as three lists, each with its length first.
    pub(crate) fn new(filter: &[&Expr], values: &[&Expr], row: Vars) -> Option<Self> {
        let (mut code, mut holes) = (vec![VERSION], Vec::new());
        let calls = &[];
        for exprs in [filter, values, calls] {
            let mut parts = Vec::new();
            for expr in exprs {
                flatten(expr, row, &ColumnMap::IDENTITY, &mut |part| parts.push(part));
            }
            code = postcard::serialize_with_flavor(&parts.len(), code).ok()?;
            for part in parts {
                match part {
                    Part::Known(instruction) => {
                        code = postcard::serialize_with_flavor(&instruction, code).ok()?;
                    }
                    Part::Fixed(expr) => {
                        holes.push(Hole { offset: code.len(), expr: expr.clone() });
                    }
                }
            }
        }
        Some(Self { code, holes })
    }

    /// The code for one run.
    pub(crate) fn fill(&self, evaluator: &mut Evaluator<'_>) -> Option<Vec<u8>> {
        let (mut code, mut copied) = (Vec::with_capacity(self.code.len() + VALUE_BYTES), 0);
        for Hole { offset, expr } in &self.holes {
            code.extend_from_slice(&self.code[copied..*offset]);
            code = postcard::serialize_with_flavor(
                &Part::Fixed(expr).into_instruction(evaluator),
                code,
            )
            .ok()?;
            copied = *offset;
        }
        code.extend_from_slice(&self.code[copied..]);
        Some(code)
    }
}
