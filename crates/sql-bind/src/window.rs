//! Window functions, and the operators that compute them.

use quorate_sql_functions::{FunctionKind, resolve_operator};
use quorate_sql_parser::ast::{self, Exclusion, FrameBound, FrameUnit, Over};
use quorate_sql_plan::expr::{AggregateSpec, Aggregator, Expr, Op};
use quorate_sql_plan::tree::{AggregateCall, Frame, FrameEdge, Kind, Measure, Window};
use quorate_sql_plan::{Plan, too_complex};
use quorate_sql_types::key::Order;
use quorate_sql_types::{CastContext, Result, SqlError, Type};

use crate::aggregate::check_form;
use crate::call::misplaced_set;
use crate::collation::{Compared, finish_call};
use crate::names::{Clause, Names};
use crate::order::order_of;
use crate::select::check_column_count;
use crate::transaction_id::TransactionIds;
use crate::typer::Typer;
use crate::{Binder, Rows, error, unsupported};

/// The most windows in one query. Each adds operators to its plan.
const WINDOWS_MAX: usize = 256;

/// A window of the open query.
pub(crate) struct BoundWindow {
    pub(crate) name: Option<String>,
    pub(crate) written: ast::Window,
    pub(crate) partition: Vec<Expr>,
    pub(crate) order: Vec<(Expr, Order)>,
    pub(crate) frame: Frame,
}

impl BoundWindow {
    pub(crate) fn keys(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.partition.iter_mut().chain(self.order.iter_mut().map(|(key, _)| key))
    }
}

pub(crate) fn is_window_call(expr: &Expr) -> bool {
    matches!(expr.op, Op::Window(..))
}

pub(crate) fn misplaced_window(clause: Clause) -> SqlError {
    error!(WINDOWING_ERROR, 0, "window functions are not allowed in {}", clause.name())
}

impl Binder<'_> {
    pub(crate) fn named_windows(&mut self, windows: &[ast::NamedWindow]) -> Result<()> {
        for ast::NamedWindow { name, window } in windows {
            if window_named(&self.text.names, name).is_ok() {
                return Err(error!(
                    WINDOWING_ERROR,
                    name.position, "window \"{}\" is already defined", name.name
                ));
            }
            self.add_window(Some(name.name.clone()), window)?;
        }
        Ok(())
    }

    pub(crate) fn window_call(
        &mut self,
        call: &ast::Call,
        over: &Over,
        function: Aggregator,
        bound: Expr,
    ) -> Result<Expr> {
        let Expr { mut args, ty, .. } = bound;
        check_form(call, &function)?;
        if call.distinct || !call.order_by.is_empty() {
            return Err(unsupported("DISTINCT, ORDER BY or WITHIN GROUP in a window function", 0));
        }
        if call.filter.is_some() && function.kind() != FunctionKind::Aggregate {
            return Err(unsupported("FILTER on a window function that is not an aggregate", 0));
        }
        if args.iter().any(|arg| arg.any(&is_window_call)) {
            return Err(error!(WINDOWING_ERROR, 0, "window function calls cannot be nested"));
        }
        if args.iter().any(|arg| arg.any(&Expr::returns_set)) {
            return Err(misplaced_set("window function calls"));
        }
        if self.level().clause != Clause::Select {
            return Err(misplaced_window(self.level().clause));
        }
        let collating = self.comparer().collate_aggregator(&function, &mut args)?;
        args.push(Expr::connect(Op::And, self.filter(call.filter.as_ref(), Clause::Filter)?));
        let place = match over {
            Over::Name(name) => window_named(&self.text.names, name)?,
            Over::Window(window) => {
                match self.level().windows.iter().position(|known| known.written == **window) {
                    Some(place) => place,
                    None => self.add_window(None, window)?,
                }
            }
        };
        Ok(finish_call(Expr::new(Op::Window(function, place), args, ty), &collating))
    }

    fn add_window(&mut self, name: Option<String>, window: &ast::Window) -> Result<usize> {
        let ast::Window { base, partition_by, order_by, frame } = window;
        if self.level().windows.len() == WINDOWS_MAX {
            return Err(too_complex(WINDOWS_MAX, "windows in one query"));
        }
        self.budget.count_relation()?;
        check_column_count(partition_by.len() + order_by.len())?;
        let mut partition = Vec::new();
        let mut order = Vec::new();
        if let Some(base) = base {
            let place = window_named(&self.text.names, base)?;
            let copied = &self.level().windows[place];
            let problems = [
                (!partition_by.is_empty(), "override PARTITION BY clause"),
                (!order_by.is_empty() && !copied.order.is_empty(), "override ORDER BY clause"),
                (copied.written.frame.is_some(), "copy the frame clause"),
            ];
            if let Some((_, what)) = problems.iter().find(|(applies, _)| *applies) {
                return Err(error!(
                    WINDOWING_ERROR,
                    base.position, "cannot {what} of window \"{}\"", base.name
                ));
            }
            partition = copied.partition.clone();
            order = copied.order.clone();
            self.budget.spend(
                partition.iter().chain(order.iter().map(|(key, _)| key)).map(Expr::size).sum(),
            )?;
        }
        let outer = std::mem::replace(&mut self.level().clause, Clause::Window);
        for item in order_by {
            order.push((self.window_key(&item.expr)?, order_of(item)));
        }
        for key in partition_by {
            partition.push(self.window_key(key)?);
        }
        self.level().clause = Clause::FrameOffset;
        let frame = self.frame(frame.as_ref(), &order)?;
        let level = self.level();
        level.clause = outer;
        level.windows.push(BoundWindow { name, written: window.clone(), partition, order, frame });
        Ok(level.windows.len() - 1)
    }

    fn window_key(&mut self, key: &ast::Expr) -> Result<Expr> {
        let mut key = self.expr(key)?;
        self.typer().settle(&mut key)?;
        self.comparer().check_ordered(&key).map(|()| key)
    }

    fn frame(&mut self, frame: Option<&ast::Frame>, order: &[(Expr, Order)]) -> Result<Frame> {
        let usual = ast::Frame {
            unit: FrameUnit::Range,
            start: FrameBound::Preceding(None),
            end: None,
            exclusion: Exclusion::NoOthers,
        };
        let ast::Frame { unit, start, end, exclusion } = frame.unwrap_or(&usual);
        if *unit == FrameUnit::Groups && order.is_empty() {
            return Err(error!(WINDOWING_ERROR, 0, "a GROUPS frame needs ORDER BY"));
        }
        Ok(Frame {
            start: self.edge(*unit, start, order)?,
            end: self.edge(*unit, end.as_ref().unwrap_or(&FrameBound::Current), order)?,
            key: Expr::default(),
            excludes_current: matches!(exclusion, Exclusion::CurrentRow | Exclusion::Group),
            excludes_ties: matches!(exclusion, Exclusion::Ties | Exclusion::Group),
        })
    }

    fn edge(
        &mut self,
        unit: FrameUnit,
        bound: &FrameBound,
        order: &[(Expr, Order)],
    ) -> Result<Option<FrameEdge>> {
        let precedes = matches!(bound, FrameBound::Preceding(_));
        let mut measure = if unit == FrameUnit::Rows { Measure::Rows } else { Measure::Groups };
        let distance = match bound {
            FrameBound::Current => {
                return Ok(Some(FrameEdge { measure, distance: Expr::bigint(0), precedes }));
            }
            FrameBound::Preceding(None) | FrameBound::Following(None) => return Ok(None),
            FrameBound::Preceding(Some(offset)) | FrameBound::Following(Some(offset)) => {
                self.expr(offset)?
            }
        };
        let first_var = self.level().first_var;
        if distance.reads(&|var| var >= first_var) {
            return Err(error!(
                INVALID_COLUMN_REFERENCE,
                distance.position, "a frame offset must not contain variables"
            ));
        }
        let distance = match (unit, order) {
            (FrameUnit::Range, [(key, order)]) => {
                let [wide, step] = range_types(key.ty)?;
                let operator = if precedes == order.descending { "+" } else { "-" };
                measure = Measure::Key {
                    shift: resolve_operator(operator, Some(wide), step)?.function,
                    order: *order,
                };
                let accepted = match distance.ty {
                    _ if !key.ty.base().is_integer() => step,
                    Type::UNKNOWN => key.ty.base(),
                    _ => Type::INT8,
                };
                let distance =
                    self.typer().convert(distance, accepted, CastContext::Implicit, &|from| {
                        unsupported(
                            format_args!("RANGE on type {} with an offset of type {from}", key.ty),
                            0,
                        )
                    })?;
                self.typer().cast(distance, step)?
            }
            (FrameUnit::Range, _) => {
                let rule = "needs an ORDER BY with a single key";
                return Err(error!(WINDOWING_ERROR, 0, "a RANGE frame with an offset {rule}"));
            }
            _ => self.typer().require(distance, Type::INT8, "ROWS or GROUPS")?,
        };
        Ok(Some(FrameEdge { measure, distance, precedes }))
    }
}

fn window_named(
    names: &Names<'_>,
    ast::Identifier { name, position }: &ast::Identifier,
) -> Result<usize> {
    let place =
        names.innermost().windows.iter().position(|window| window.name.as_ref() == Some(name));
    place.ok_or_else(|| error!(UNDEFINED_OBJECT, *position, "window \"{name}\" does not exist"))
}

/// Adds a sort and an operator for each window, and has the columns read their results.
pub(crate) fn apply_windows(
    typer: &mut Typer<'_, '_>,
    rows: &mut Rows<'_>,
    windows: Vec<BoundWindow>,
) -> Result<()> {
    let mut steps = Vec::new();
    let mut computed = Vec::new();
    for (place, mut window) in windows.into_iter().enumerate() {
        let calls = take_calls(typer.plan, typer.xids, rows, place);
        if calls.is_empty() {
            continue;
        }
        for key in window.keys().filter(|key| key.as_var().is_none_or(|var| var < rows.first_var)) {
            *key = typer.extractor().define_once(&mut computed, key);
        }
        check_column_count(computed.len())?;
        let BoundWindow { partition, order, mut frame, .. } = window;
        if frame
            .start
            .iter()
            .chain(&frame.end)
            .any(|edge| matches!(edge.measure, Measure::Key { .. }))
        {
            let (key, _) = &order[0];
            frame.key = typer.cast(key.clone(), range_types(key.ty)?[0])?;
        }
        let keys = partition
            .iter()
            .map(|key| (key, Order::ASC))
            .chain(order.iter().map(|(key, order)| (key, *order)));
        let sort: Vec<_> = keys
            .map(|(key, order)| typer.collator().sort_key(key, order))
            .collect::<Result<_>>()?;
        let equal = |key| typer.comparer().collated(key, Compared::Equality);
        let partition = partition.into_iter().map(equal).collect::<Result<_>>()?;
        let order = order.into_iter().map(|(key, _)| equal(key)).collect::<Result<_>>()?;
        steps.push((sort, Window { partition, order, frame, calls }));
    }
    rows.push(Kind::Compute(computed));
    // As in PostgreSQL, the first window usually sorts last. One sort serves all its prefixes.
    while let Some((last, _)) = steps.last() {
        let sorts = steps.iter().map(|(sort, _)| sort).filter(|sort| sort.starts_with(last));
        let longest = sorts.max_by_key(|sort| sort.len()).unwrap_or(last).clone();
        let served = Vec::from_iter(steps.extract_if(.., |(sort, _)| longest.starts_with(sort)));
        rows.push(Kind::Sort(longest));
        served.into_iter().for_each(|(_, window)| rows.push(Kind::Window(window.into())));
    }
    Ok(())
}

/// Replaces the calls over one window with variables.
fn take_calls(
    plan: &mut Plan,
    xids: &mut TransactionIds,
    rows: &mut Rows<'_>,
    window: usize,
) -> Vec<AggregateCall> {
    let mut calls = Vec::new();
    for column in &mut rows.columns {
        column.expr.replace(&mut |part| match (&part.op, &part.args[..]) {
            (Op::Window(function, place), [args @ .., filter]) if *place == window => {
                let var = plan.new_var();
                xids.trace_xids(plan, part, var);
                let spec = AggregateSpec {
                    function: function.clone(),
                    distinct: false,
                    order: Vec::new(),
                };
                calls.push(AggregateCall {
                    var,
                    spec,
                    args: args.to_vec(),
                    filter: filter.clone().into_conjuncts(),
                });
                Some(part.stand_in(var))
            }
            _ => None,
        });
    }
    calls
}

/// The types of a key and a distance, such that their sum cannot overflow an integer.
fn range_types(key: Type) -> Result<[Type; 2]> {
    let key = key.base();
    Ok(match key {
        Type::INT2 | Type::INT4 | Type::INT8 | Type::NUMERIC => [Type::NUMERIC; 2],
        Type::FLOAT4 | Type::FLOAT8 => [Type::FLOAT8; 2],
        Type::DATE => [Type::TIMESTAMP, Type::INTERVAL],
        Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL => {
            [key, Type::INTERVAL]
        }
        _ => return Err(unsupported(format_args!("RANGE with an offset on type {key}"), 0)),
    })
}
