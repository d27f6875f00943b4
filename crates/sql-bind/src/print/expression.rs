//! The terms of expressions.

use std::mem::discriminant;

use crate::layout::Piece::{self, Bare, Operand};
use crate::layout::{Case, Connective, Conversion, Kind, Term, list, pieces};
use quorate_sql_functions::{Comparison, resolve_operator};
use quorate_sql_parser::ast::{self, ExprKind, Quantifier, Subscript, Test};
use quorate_sql_plan::expr::{Expr, Op, symbol};
use quorate_sql_types::{CastContext, Category, Type, Typmod, Value, quote_identifier, text};

use super::call::hidden_home;
use super::{Note, Printer};
use crate::Scope;

/// An infix operator, with its schema if the search path lacks that. Without the schema, PostgreSQL would
/// take an extension's operator for that of `text`, or find none.
pub fn print_operator(left: Type, symbol: &str, right: Type, scope: &Scope<'_>) -> String {
    let resolved = resolve_operator(symbol, Some(left), right).ok();
    let home = resolved.and_then(|resolved| hidden_home(resolved.function, scope));
    match home.and_then(|oid| scope.catalog.schema(oid)) {
        Some(schema) => format!("OPERATOR({}.{symbol})", quote_identifier(&schema.name)),
        None => symbol.into(),
    }
}

impl Printer<'_> {
    /// The attached term, or else the term that the operation alone decides.
    pub(crate) fn term(&self, expr: &Expr) -> Term {
        let args = &expr.args;
        let all = || list(self.terms(args), ", ");
        match (self.note(expr), &expr.op) {
            (Some(Note::Term(term, _)), _) => term.clone(),
            (Some(Note::Collation(name)), Op::Constant(value)) => {
                Term::Collate(self.constant(value, expr).into(), name.clone())
            }
            (_, Op::Constant(value)) => self.constant(value, expr),
            (_, Op::Cast(_) | Op::Fit(..)) => self.cast(expr, CastContext::Implicit),
            (_, Op::Compare(comparison)) => self.operator(symbol(*comparison), expr),
            (_, Op::Call(function)) if function.is_operator() => {
                self.operator(function.name(), expr)
            }
            (_, Op::Mark(_)) => self.term(&args[0]),
            (_, Op::And) => Term::Logical(Connective::And, self.terms(args).collect()),
            (_, Op::Or) => Term::Logical(Connective::Or, self.terms(args).collect()),
            (_, Op::Not) => Term::Logical(Connective::Not, self.terms(args).collect()),
            (_, Op::IsDistinct) => {
                Kind::Test.of(list(self.operands(expr).map(Operand), " IS DISTINCT FROM "))
            }
            (_, Op::Any(function)) => self.quantified(function.name(), "ANY", expr),
            (_, Op::All(function)) => self.quantified(function.name(), "ALL", expr),
            (_, Op::Coalesce) => Kind::CallLike.of(pieces!["COALESCE(", all(), ")"]),
            (_, Op::Greatest) => Kind::CallLike.of(pieces!["GREATEST(", all(), ")"]),
            (_, Op::Least) => Kind::CallLike.of(pieces!["LEAST(", all(), ")"]),
            (_, Op::Grouping(_)) => Kind::Closed.of(pieces!["GROUPING(", all(), ")"]),
            (_, Op::Row(_)) => Kind::Closed.of(pieces![
                "ROW(",
                list(self.terms(args).map(|it| self.listed(it)), ", "),
                ")"
            ]),
            (_, Op::Array | Op::NestedArray) => {
                let ty =
                    args.is_empty().then(|| pieces!["::", self.type_name(expr.ty, Typmod::NONE)]);
                Kind::Closed.of(pieces!["ARRAY[", all(), "]", ty])
            }
            _ => Term::Internal,
        }
    }

    pub(crate) fn terms<'e>(&'e self, exprs: &'e [Expr]) -> impl Iterator<Item = Term> + 'e {
        exprs.iter().map(|expr| self.term(expr))
    }

    /// In a list of columns or fields, a whole row needs a cast, or its star would expand.
    pub(super) fn listed(&self, term: Term) -> Term {
        let Term::Row(range) = term else { return term };
        Kind::Closed.of(pieces![term, "::", self.row_types[range].clone()])
    }

    /// Attaches the term of an expression that has just been bound from `source`.
    pub(crate) fn expression(&mut self, source: &ast::Expr, bound: &mut Expr) {
        let term = match (&source.kind, self.note(bound)) {
            (ExprKind::Collate(..), _) if bound.ty == Type::UNKNOWN => {
                return self.add_note(bound, Note::Collation(self.collation_name(bound)));
            }
            (ExprKind::Collate(..), _) => {
                Term::Collate(self.term(bound).into(), self.collation_name(bound))
            }
            (ExprKind::Cast(..), Some(Note::Term(term, typmod))) if *typmod != bound.typmod => {
                self.converted(term.clone(), bound, Conversion::Transparent, CastContext::Explicit)
            }
            (_, Some(_)) => return,
            _ if bound.as_constant().is_some() => return,
            (kind, None) => self.subquery(kind).unwrap_or_else(|| self.written(source, bound)),
        };
        self.attach(bound, term);
    }

    /// Restores the syntax that binding has replaced.
    fn written(&self, source: &ast::Expr, bound: &Expr) -> Term {
        let args = &bound.args;
        match (&source.kind, &bound.op) {
            (ExprKind::Cast(..), Op::Cast(_) | Op::Fit(..)) => {
                self.cast(bound, CastContext::Explicit)
            }

            (ExprKind::Cast(..), Op::Row(_)) => Kind::Closed.of(pieces![
                self.term(bound),
                "::",
                self.type_name(bound.ty, Typmod::NONE)
            ]),
            (ExprKind::Infix(_, operator, _), Op::Compare(_)) => self.operator(operator, bound),
            (ExprKind::And(parts) | ExprKind::Or(parts), _) => self.chain(source, &parts[0], bound),
            (ExprKind::Not(inner), _) if inner.position == source.position => {
                self.negated(inner, &args[0]).unwrap_or_else(|| self.term(bound))
            }
            (ExprKind::Is(_, test), _) => self.test(*test, "", bound),
            (ExprKind::IsDistinct(..), _) => {
                self.null_test(bound, " IS NOT NULL").unwrap_or_else(|| self.term(bound))
            }
            (ExprKind::InList(..), Op::Or) => nest(Connective::Or, self.terms(args).collect()),
            (ExprKind::Case(_), Op::Case) => {
                Term::Case(Case { operand: None, parts: self.terms(args).collect() }.into())
            }
            (ExprKind::Case(_), _) => {
                let parts = args[1].args.chunks(2).flat_map(|branch| match branch {
                    [when, then] => vec![self.term(&when.args[1]), self.term(then)],
                    otherwise => self.terms(otherwise).collect(),
                });
                Term::Case(
                    Case { operand: Some(self.term(&args[0])), parts: parts.collect() }.into(),
                )
            }
            (ExprKind::NullIf(..), _) => {
                let right = self.operands(&args[1].args[0]).last();
                Kind::CallLike.of(pieces!["NULLIF(", self.term(&args[0]), ", ", right, ")"])
            }
            (ExprKind::SessionValue(word, precision), _) => Kind::CallLike
                .of(pieces![word.to_uppercase(), precision.map(|digits| format!("({digits})"))]),
            (ExprKind::MergeAction, _) => Kind::CallLike.of("MERGE_ACTION()".into()),
            (ExprKind::Subscript(_, subscripts), _) => self.subscripted(subscripts, bound),
            _ => self.term(bound),
        }
    }

    fn constant(&self, value: &Value, &Expr { ty, typmod, .. }: &Expr) -> Term {
        let Ok(text) = text::to_string(value, ty, self.scope.format) else { return Term::Internal };
        let is_unsigned = text.starts_with(|first: char| first.is_ascii_digit());
        let (text, needs_type) = match value {
            Value::Null => ("NULL".into(), true),
            Value::Bool(truth) => (truth.to_string(), false),
            _ if is_unsigned && (ty == Type::INT4 || ty == Type::NUMERIC && text.contains('.')) => {
                (text, false)
            }
            _ => (self.scope.string_syntax().quote(&text), ty != Type::UNKNOWN),
        };
        Term::Constant { text: text.into(), ty: self.type_name(ty, typmod), needs_type }
    }

    pub(super) fn cast(&self, cast: &Expr, context: CastContext) -> Term {
        let operand = &cast.args[0];
        let conversion = match (&cast.op, &operand.op) {
            // The fields of an interval belong to its literal.
            (Op::Fit(typmod, _), Op::Constant(value @ Value::Interval(_))) => {
                return typmod
                    .apply(value.clone(), context)
                    .map_or(Term::Internal, |it| self.constant(&it, cast));
            }
            (Op::Fit(..), _) => Conversion::Modifier,
            _ => conversion(operand.ty, cast.ty),
        };
        self.converted(self.term(operand), cast, conversion, context)
    }

    fn converted(
        &self,
        operand: Term,
        result: &Expr,
        conversion: Conversion,
        context: CastContext,
    ) -> Term {
        if let Term::Collate(inner, name) = operand {
            let cast = self.converted(Term::clone(&inner), result, conversion, context);
            return if result.ty.is_collatable() { Term::Collate(cast.into(), name) } else { cast };
        }
        let (ty, is_implicit) =
            (self.type_name(result.ty, result.typmod), context != CastContext::Explicit);
        Term::Cast { operand: operand.into(), ty, is_implicit, conversion }
    }

    /// PostgreSQL compares some types directly, where we widen one side.
    fn operands<'e>(&'e self, expr: &'e Expr) -> impl Iterator<Item = Term> + 'e {
        expr.args.iter().map(|arg| match &arg.op {
            Op::Cast(cast) if self.note(arg).is_none() && !matches!(expr.op, Op::Call(_)) => {
                let source = cast.source().element().unwrap_or(cast.source());
                self.term(if matches!(source, Type::FLOAT4 | Type::DATE | Type::TIMESTAMP) {
                    &arg.args[0]
                } else {
                    arg
                })
            }
            _ => self.term(arg),
        })
    }

    fn operator(&self, name: &str, expr: &Expr) -> Term {
        Term::Operator(self.operator_name(name, expr), self.operands(expr).collect())
    }

    fn operator_name(&self, written: &str, expr: &Expr) -> String {
        let symbol = written.rsplit('.').next().unwrap_or(written);
        let [left, right] = &expr.args[..] else { return symbol.into() };
        let is_quantified = matches!(expr.op, Op::Any(_) | Op::All(_));
        let right = right.ty.element().filter(|_| is_quantified).unwrap_or(right.ty);
        print_operator(left.ty, symbol, right, &self.scope)
    }

    fn quantified(&self, operator: &str, quantifier: &str, expr: &Expr) -> Term {
        let (mut operands, array) = (self.operands(expr).map(Operand), &expr.args[1]);
        // Without a cast, this would read as a comparison with the rows of the subquery.
        let is_scalar = matches!(self.term(array), Term::Form(Kind::Subquery, _));
        let cast = is_scalar.then(|| pieces!["::", self.type_name(array.ty, array.typmod)]);
        Kind::Quantified.of(pieces![
            operands.next(),
            format!(" {} {quantifier} (", self.operator_name(operator, expr)),
            operands.next(),
            cast,
            ")"
        ])
    }

    /// `(a AND b) AND c` is one list.
    fn chain(&self, source: &ast::Expr, first: &ast::Expr, bound: &Expr) -> Term {
        match self.term(&bound.args[0]) {
            Term::Logical(connective, head)
                if discriminant(&first.kind) == discriminant(&source.kind) =>
            {
                Term::Logical(
                    connective,
                    head.iter().cloned().chain(self.terms(&bound.args[1..])).collect(),
                )
            }
            _ => self.term(bound),
        }
    }

    fn test(&self, test: Test, negation: &'static str, bound: &Expr) -> Term {
        let operand = &bound.args[0];
        let (operand, word) = match test {
            Test::Null => (operand, "NULL"),
            Test::NotNull => (operand, "NOT NULL"),
            Test::True => (operand, "TRUE"),
            Test::False => (&operand.args[0], "FALSE"),
            Test::Unknown => (operand, "UNKNOWN"),
        };
        Kind::Test.of(pieces![Operand(self.term(operand)), " IS ", negation, word])
    }

    /// IS DISTINCT FROM NULL is a test for NULL, except on a record.
    fn null_test(&self, distinct: &Expr, test: &'static str) -> Option<Term> {
        let null = distinct.args.iter().rposition(|arg| *arg == Expr::default())?;
        let operand = Some(&distinct.args[1 - null]).filter(|it| !it.ty.is_row())?;
        Some(Kind::Test.of(pieces![Operand(self.term(operand)), test]))
    }

    /// The forms with NOT in their middle.
    fn negated(&self, source: &ast::Expr, bound: &Expr) -> Option<Term> {
        match (&source.kind, &bound.op) {
            (ExprKind::Is(_, test), _) => Some(self.test(*test, "NOT ", bound)),
            (ExprKind::IsDistinct(..), _) => self.null_test(bound, " IS NULL"),
            (ExprKind::Infix(..), _) => Some(self.operator("!~", bound)),
            (ExprKind::InList(..), Op::Or) => Some(nest(
                Connective::And,
                bound.args.iter().map(|it| self.opposite(it)).collect::<Option<_>>()?,
            )),
            (ExprKind::InList(..) | ExprKind::Between(_) | ExprKind::BetweenSymmetric(_), _) => {
                self.opposite(bound)
            }
            _ => None,
        }
    }

    fn opposite(&self, test: &Expr) -> Option<Term> {
        let parts = || test.args.iter().map(|part| self.opposite(part)).collect::<Option<_>>();
        Some(match test.op {
            Op::And => Term::Logical(Connective::Or, parts()?),
            Op::Or => Term::Logical(Connective::And, parts()?),
            Op::Any(_) => self.quantified("<>", "ALL", test),
            Op::Compare(Comparison::Eq) => self.operator("<>", test),
            Op::Compare(Comparison::Ge) => self.operator("<", test),
            Op::Compare(Comparison::Le) => self.operator(">", test),
            _ => return None,
        })
    }

    fn subscripted(&self, subscripts: &[Subscript], bound: &Expr) -> Term {
        let mut ends = self.terms(&bound.args[1..]).map(Bare);
        let brackets = subscripts.iter().map(|subscript| match subscript {
            Subscript::Index(_) if bound.op != Op::Slice => pieces!["[", ends.next(), "]"],
            Subscript::Index(_) => pieces!["[", ends.next(), ":", ends.next(), "]"],
            Subscript::Slice(lower, upper) => pieces![
                "[",
                lower.as_ref().and(ends.next()),
                ":",
                upper.as_ref().and(ends.next()),
                "]"
            ],
        });
        let array = match &bound.args[0] {
            cast @ Expr { op: Op::Cast(_), args, .. } if self.note(cast).is_none() => &args[0],
            array => array,
        };
        let base = match self.term(array) {
            base @ (Term::Column { .. } | Term::Name(..) | Term::Form(Kind::Field, _)) => {
                base.into()
            }
            base => pieces!["(", base, ")"],
        };
        Kind::Closed.of(pieces![base, list(brackets, "")])
    }

    pub(crate) fn keyword(&mut self, value: &mut Expr, word: &'static str) {
        self.attach(value, Kind::Closed.of(pieces![word]));
    }

    /// For the conversion of a record that is no row constructor.
    pub(crate) fn record_cast(&mut self, cast: &mut Expr, context: CastContext) {
        let term = self.converted(self.term(&cast.args[0]), cast, Conversion::Transparent, context);
        self.attach(cast, term);
    }

    pub(crate) fn field(&mut self, record: &Expr, place: usize, name: &str, bound: &mut Expr) {
        let term = match self.term(record) {
            // In a join, an added column moves the later ones, so the field's own term comes first.
            Term::Row(range) => {
                match record.args.get(1).and_then(|row| self.note(&row.args[place])) {
                    Some(Note::Term(column, _)) => column.clone(),
                    _ => Term::Column { range, place },
                }
            }
            record @ Term::Form(Kind::Field, _) => {
                Kind::Field.of(pieces![record, ".", Piece::name(name)])
            }
            record => Kind::Field.of(pieces!["(", record, ").", Piece::name(name)]),
        };
        self.attach(bound, term);
    }

    /// Sees the comparison of each pair of fields. Returns the term for an ordered comparison.
    pub(crate) fn rows(&mut self, operator: &str, tests: &[Expr]) -> Term {
        let [left, right] = [0, 1].map(|side| {
            Vec::from_iter(
                tests
                    .iter()
                    .filter_map(|test| self.operands(test).nth(side))
                    .map(|it| self.listed(it)),
            )
        });
        self.compared = match tests {
            // A single operand is in no list, so a whole row needs no cast.
            [only] => self.operands(only).take(1).collect(),
            _ => left.clone(),
        };
        self.compared_by =
            tests.first().map_or(operator.into(), |test| self.operator_name(operator, test));
        Kind::RowComparison.of(pieces![
            "(ROW(",
            list(left, ", "),
            format!(") {} ROW(", self.compared_by),
            list(right, ", "),
            "))"
        ])
    }

    /// The term of an expression whose own query has just been bound. `None` for any other.
    fn subquery(&mut self, source: &ExprKind) -> Option<Term> {
        let comparison = |operator: String| match &self.compared[..] {
            [only] => pieces!["(", only.clone(), operator, " ("],
            fields => pieces!["((", list(fields.to_vec(), ", "), ")", operator, " ("],
        };
        let operator = &self.compared_by;
        let (start, end) = match source {
            ExprKind::Subquery(_) => (Piece::from("("), ")"),
            ExprKind::ArrayQuery(_) => {
                return Some(Kind::ArrayQuery.of(pieces![
                    "ARRAY(",
                    Piece::Query(self.take_query().into()),
                    ")"
                ]));
            }
            ExprKind::Exists(_) => ("(EXISTS (".into(), "))"),
            ExprKind::QuantifiedQuery(_, _, quantifier, _) => (
                comparison(match quantifier {
                    Quantifier::Any if operator == "=" => " IN".into(),
                    Quantifier::Any => format!(" {operator} ANY"),
                    Quantifier::All => format!(" {operator} ALL"),
                }),
                "))",
            ),
            _ => return None,
        };
        Some(Kind::Subquery.of(pieces![start, Piece::Query(self.take_query().into()), end]))
    }

    /// `(a, b) = (SELECT …)`.
    pub(crate) fn row_subquery(&mut self, operator: &str, bound: &mut Expr) {
        let (fields, query) =
            (list(self.compared.clone(), ", "), Piece::Query(self.take_query().into()));
        self.attach(
            bound,
            Kind::Subquery.of(pieces!["((", fields, format!(") {operator} ("), query, "))"]),
        );
    }
}

/// The comparisons of an IN list nest to the left, as long as that keeps the tree low.
fn nest(connective: Connective, tests: Vec<Term>) -> Term {
    const NESTED_MAX: usize = 32;
    if tests.len() > NESTED_MAX {
        return Term::Logical(connective, tests.into());
    }
    tests
        .into_iter()
        .reduce(|left, right| Term::Logical(connective, [left, right].into()))
        .unwrap_or(Term::Internal)
}

fn conversion(from: Type, to: Type) -> Conversion {
    let is_string = |ty: Type| ty.category() == Category::String;
    let is_number = |ty: Type| ty.holds_oid() || ty == Type::INT4;
    let has_function = match (from, to) {
        _ if from.is_domain() || to.is_domain() => false,
        (Type::TEXT | Type::VARCHAR, Type::TEXT | Type::VARCHAR | Type::BPCHAR) => false,
        _ if from.extension().or(to.extension()).is_some() && is_string(from) && is_string(to) => {
            false
        }
        (Type::BIT, Type::VARBIT) | (Type::VARBIT, Type::BIT) => false,
        (Type::JSON, _) | (_, Type::JSON) | (Type::CIDR, Type::INET) => false,
        _ if from.is_array() || is_number(from) && is_number(to) => false,
        (Type::BOOL | Type::CHAR | Type::INET | Type::CIDR, _)
        | (_, Type::CHAR | Type::REGCLASS) => true,
        _ => is_string(from) == is_string(to),
    };
    if has_function { Conversion::Function } else { Conversion::Transparent }
}
