//! Filters and aggregates that travel to a range.
//!
//! The code is a version byte, then a [`Code`] in postcard. Expressions are flat lists in prefix
//! order, so decoding bounds their depth before it recurses.

mod sent_op;
mod template;

use indexmap::IndexMap;
use quorate_sql_functions::{AggregateState, Function};
use quorate_sql_plan::expr::{Evaluator, Expr, Op, Var, Vars};
use quorate_sql_plan::tree::{PUSHED_DEPTH_MAX, Scan};
use quorate_sql_schema::{ColumnMap, Program, Pushed, Row};
use quorate_sql_types::{FormatSettings, Result, SqlError, Type, Value};
use serde::{Deserialize, Serialize};

use self::sent_op::SentOp;
pub(crate) use self::template::ProgramTemplate;
use crate::Hasher;
use crate::run::Run;

const VERSION: u8 = 1;

/// A program as it follows the version byte.
#[derive(Serialize, Deserialize)]
pub struct SentProgram(Code<Vec<Instruction>>);

/// `L` is a list of expressions: flat in a message, and as trees once it is loaded.
#[derive(Serialize, Deserialize)]
struct Code<L> {
    filter: L,
    keys: L,
    calls: Vec<Call<L>>,
}

#[derive(Serialize, Deserialize)]
struct Call<L> {
    function: Function,
    args: L,
    filter: L,
}

/// An operation, whose arguments follow it. A variable is the position of a column.
#[derive(Serialize, Deserialize)]
struct Instruction {
    op: SentOp,
    ty: Type,
    arg_count: usize,
}

/// The program of a scan, with the present values of parameters and outer rows.
pub(crate) fn compile(
    scan: &Scan,
    columns: &ColumnMap,
    run: &mut Run<'_>,
) -> Result<Option<Pushed>> {
    if scan.filter.is_empty() && scan.aggregate.is_none() {
        return Ok(None);
    }
    let mut evaluator = Evaluator::new(&run.state.row.0, &run.state.parameters, run.host);
    let mut flat = |exprs: &mut dyn Iterator<Item = &Expr>| {
        let mut list = Vec::new();
        let add = &mut |part: Part<'_>| list.push(part.into_instruction(&mut evaluator));
        exprs.for_each(|expr| flatten(expr, scan.vars, columns, add));
        list
    };
    let mut code =
        Code { filter: flat(&mut scan.filter.iter()), keys: Vec::new(), calls: Vec::new() };
    if let Some(aggregate) = &scan.aggregate {
        code.keys = flat(&mut aggregate.keys.iter().map(|key| &key.expr));
        for call in &aggregate.calls {
            let (args, filter) = (flat(&mut call.args.iter()), flat(&mut call.filter.iter()));
            let function = call.spec.function.built_in().ok_or_else(malformed)?;
            code.calls.push(Call { function, args, filter });
        }
    }
    let bytes = SentProgram(code).encode()?;
    Ok(Some(if scan.aggregate.is_some() {
        Pushed::Aggregate(bytes)
    } else {
        Pushed::Filter(bytes)
    }))
}

impl SentProgram {
    fn encode(&self) -> Result<Vec<u8>> {
        // Most programs fit, and then need no second allocation.
        let mut bytes = Vec::with_capacity(128);
        bytes.push(VERSION);
        postcard::serialize_with_flavor(self, bytes).map_err(|_| malformed())
    }
}

/// One step of a flat expression.
enum Part<'a> {
    Known(Instruction),
    /// It is the same for all rows, but can differ between runs.
    Fixed(&'a Expr),
}

impl Part<'_> {
    fn into_instruction(self, evaluator: &mut Evaluator<'_>) -> Instruction {
        match self {
            Self::Known(instruction) => instruction,
            // An error counts only if a row reaches it.
            Self::Fixed(expr) => {
                let op = evaluator.immediate(expr).map_or_else(SentOp::Fail, SentOp::Constant);
                Instruction { op, ty: expr.ty, arg_count: 0 }
            }
        }
    }
}

fn flatten<'a>(expr: &'a Expr, row: Vars, columns: &ColumnMap, add: &mut dyn FnMut(Part<'a>)) {
    let (op, args) = match expr.as_var().and_then(|var| row.position(var)) {
        Some(position) => (Op::Var(Var(columns.in_leaf(position))), &[][..]),
        None if expr.is_fixed_for(row) => return add(Part::Fixed(expr)),
        None => (expr.op.clone(), &expr.args[..]),
    };
    let op = SentOp::of(op).unwrap_or_else(|| SentOp::Fail(malformed()));
    add(Part::Known(Instruction { op, ty: expr.ty, arg_count: args.len() }));
    args.iter().for_each(|arg| flatten(arg, row, columns, add));
}

fn malformed() -> SqlError {
    SqlError::internal("the program for a range is malformed")
}

/// Loads the code of a pushed filter or aggregate.
///
/// # Errors
/// 0A000 for another version of the format, and XX000 for code that this node cannot decode.
pub fn load_program(bytes: &[u8]) -> Result<Box<dyn Program>> {
    let (&version, bytes) = bytes.split_first().ok_or_else(malformed)?;
    if version != VERSION {
        return Err(SqlError::unsupported(format_args!(
            "version {version} of programs for ranges"
        )));
    }
    let SentProgram(Code { filter, keys, calls }) =
        postcard::from_bytes(bytes).map_err(|_| malformed())?;
    let calls = calls.into_iter().map(|Call { function, args, filter }| {
        let function = Some(function).filter(Function::can_merge).ok_or_else(malformed)?;
        Ok(Call { function, args: trees(args)?, filter: trees(filter)? })
    });
    let code =
        Code { filter: trees(filter)?, keys: trees(keys)?, calls: calls.collect::<Result<_>>()? };
    Ok(Box::new(Loaded {
        code,
        context: FormatSettings::default(),
        format: FormatSettings::default(),
        groups: IndexMap::default(),
        scratch: Vec::new(),
    }))
}

fn trees(list: Vec<Instruction>) -> Result<Vec<Expr>> {
    fn tree(rest: &mut std::vec::IntoIter<Instruction>, depth_left: usize) -> Result<Expr> {
        let Instruction { op, ty, arg_count } =
            rest.next().filter(|_| depth_left > 0).ok_or_else(malformed)?;
        Ok(Expr::new(
            op.into_op().ok_or_else(malformed)?,
            (0..arg_count).map(|_| tree(rest, depth_left - 1)).collect::<Result<_>>()?,
            ty,
        ))
    }
    let mut rest = list.into_iter();
    std::iter::from_fn(|| (rest.len() > 0).then(|| tree(&mut rest, PUSHED_DEPTH_MAX))).collect()
}

struct Loaded {
    code: Code<Vec<Expr>>,
    context: FormatSettings,
    /// For aggregates, while an evaluator borrows the context.
    format: FormatSettings,
    /// The storage finishes after each page, which bounds this.
    groups: IndexMap<Row, Vec<AggregateState>, Hasher>,
    scratch: Row,
}

/// Most lists are empty, or one column. They need no copy.
#[inline(always)]
fn values_of<'a>(
    exprs: &[Expr],
    row: &'a [Value],
    scratch: &'a mut Row,
    evaluator: &mut Evaluator<'_>,
) -> Result<&'a [Value]> {
    if exprs.is_empty() {
        return Ok(&[]);
    }
    if let [only] = exprs
        && let Some(value) = only.as_var().and_then(|var| row.get(var.0))
    {
        return Ok(std::slice::from_ref(value));
    }
    evaluate_all(exprs, scratch, evaluator)
}

fn evaluate_all<'a>(
    exprs: &[Expr],
    scratch: &'a mut Row,
    evaluator: &mut Evaluator<'_>,
) -> Result<&'a [Value]> {
    scratch.clear();
    for expr in exprs {
        scratch.push(evaluator.immediate(expr)?);
    }
    Ok(scratch)
}

impl Program for Loaded {
    fn tested_columns(&self) -> Vec<usize> {
        let mut positions = Vec::new();
        self.code.filter.iter().for_each(|test| test.each_var(&mut |var| positions.push(var.0)));
        positions
    }

    fn reads(&self, position: usize) -> bool {
        let Code { filter, keys, calls } = &self.code;
        let in_calls = calls.iter().flat_map(|call| call.args.iter().chain(&call.filter));
        filter.iter().chain(keys).chain(in_calls).any(|expr| expr.reads(&|var| var.0 == position))
    }

    fn has_filter(&self) -> bool {
        !self.code.filter.is_empty()
    }

    fn matches(&mut self, row: &[Value]) -> Result<bool> {
        let filter = &self.code.filter;
        Ok(filter.is_empty() || Evaluator::new(row, &[], &mut self.context).holds(filter)?)
    }

    fn accumulate(&mut self, row: &[Value]) -> Result<()> {
        let Self { code, context, format, groups, scratch } = self;
        let evaluator = &mut Evaluator::new(row, &[], context);
        let key = values_of(&code.keys, row, scratch, evaluator)?;
        let found =
            if key.is_empty() { groups.len().checked_sub(1) } else { groups.get_index_of(key) };
        let group = match found {
            Some(group) => group,
            None => {
                let states = code.calls.iter().map(|call| call.function.aggregate());
                groups.insert_full(key.to_vec(), states.collect::<Result<_>>()?).0
            }
        };
        for (call, state) in code.calls.iter().zip(&mut groups[group]) {
            if call.filter.is_empty() || evaluator.holds(&call.filter)? {
                state.update(values_of(&call.args, row, scratch, evaluator)?, format)?;
            }
        }
        Ok(())
    }

    fn accumulate_all(&mut self, rows: &[&[Value]]) -> Result<()> {
        let is_plain = |call: &Call<Vec<Expr>>| {
            call.filter.is_empty()
                && call.args.len() <= 1
                && call.args.iter().all(|arg| arg.as_var().is_some())
        };
        let is_by_column = self.code.keys.is_empty() && self.code.calls.iter().all(is_plain);
        // The first row creates the only group.
        let (single, rest) =
            rows.split_at(if is_by_column { rows.len().min(1) } else { rows.len() });
        single.iter().try_for_each(|row| self.accumulate(row))?;
        let Some((_, states)) = self.groups.first_mut().filter(|_| !rest.is_empty()) else {
            return Ok(());
        };
        for (call, state) in self.code.calls.iter().zip(states) {
            let columns =
                call.args.first().and_then(Expr::as_var).map_or(0..0, |var| var.0..var.0 + 1);
            for row in rest {
                state.update(row.get(columns.clone()).ok_or_else(malformed)?, &self.format)?;
            }
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<Row>> {
        let rows = self.groups.drain(..).map(|(mut row, states)| {
            row.extend(states.iter().map(AggregateState::partial));
            row
        });
        Ok(rows.collect())
    }
}
