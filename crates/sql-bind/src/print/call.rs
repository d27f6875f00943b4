//! The terms of calls and windows.

use crate::layout::Piece::{self, Bare, Operand, SortKey};
use crate::layout::{Kind, Term, list, pieces};
use quorate_sql_functions::{
    Argument, CallShape, Function, Home, Role, arrange_arguments, home_of,
};
use quorate_sql_parser::ast::{self, Exclusion, ExprKind, FrameBound, FrameUnit};
use quorate_sql_plan::expr::{Aggregator, Expr, Op};
use quorate_sql_plan::tree::FrameEdge;
use quorate_sql_types::key::Order;
use quorate_sql_types::{CastContext, Oid, Type, Typmod};

use super::Printer;
use super::routine::found_without_schema;
use crate::Scope;
use crate::call::{installed_extension, is_own, types_of};
use crate::lookup::Lookup;
use crate::window::BoundWindow;

/// The schema of an extension's function, unless the search path has it.
pub(super) fn hidden_home(function: Function, scope: &Scope<'_>) -> Option<Oid> {
    let name = function.entry().extension()?.name;
    let installed = &scope.catalog.database(scope.path.database)?.extensions;
    let schema = installed.iter().find(|extension| extension.name == name)?.schema;
    scope.path.searched().all(|searched| searched != schema).then_some(schema)
}

/// An argument before its function was chosen.
pub(crate) struct Given {
    term: Term,
    ty: Type,
}

impl Printer<'_> {
    pub(crate) fn given(&self, args: &[Expr]) -> Vec<Given> {
        args.iter().map(|arg| Given { term: self.term(arg), ty: arg.ty }).collect()
    }

    pub(crate) fn call(
        &mut self,
        call: &ast::Call,
        given: &[Given],
        windows: &[BoundWindow],
        bound: &mut Expr,
    ) {
        let term = match (&bound.op, &bound.args[..]) {
            // A cast that is written as a call.
            (Op::Call(function), [only]) if function.role() == Some(Role::Identity) => {
                match (&only.op, self.note(only)) {
                    (Op::Cast(_), None) => self.cast(only, CastContext::Explicit),
                    _ => self.term(only),
                }
            }
            (Op::Call(function), _) => self.plain_call(call, *function, given, bound, None),
            (Op::Aggregate { spec, .. }, _) if let Some(function) = spec.function.built_in() => {
                self.with_clauses(call, windows, bound, &|order| {
                    self.plain_call(call, function, given, bound, order)
                })
            }
            (Op::Window(Aggregator::BuiltIn(function), _), _) => {
                self.with_clauses(call, windows, bound, &|order| {
                    self.plain_call(call, *function, given, bound, order)
                })
            }
            (Op::Json(..), args) => Kind::Call.of(pieces![
                Piece::name(&call.name.name),
                "(",
                list(self.terms(args), ", "),
                ")"
            ]),
            _ if call.has_keywords => {
                Kind::Call.of(pieces!["COLLATION FOR (", given[0].term.clone(), ")"])
            }
            _ => Kind::Call.of(pieces![
                Piece::name(&call.name.name),
                "(",
                given[0].term.clone(),
                ")"
            ]),
        };
        self.attach(bound, term);
    }

    /// It has the present name of its type.
    pub(crate) fn range_constructor(&mut self, bound: &mut Expr) {
        let (catalog, path) = (self.scope.catalog, self.scope.path);
        // A routine with this name could take the call over.
        let has_rival =
            |name: &str| self.scope.signatures_named(None, name).is_ok_and(|own| !own.is_empty());
        let name = match catalog.type_name(path.database, bound.ty) {
            Some((schema, name)) if has_rival(&name) => self.qualified(Some(schema), &name),
            _ => pieces![catalog.format_type(path, bound.ty, Typmod::NONE)],
        };
        let arguments = list(self.terms(&bound.args), ", ");
        self.attach(bound, Kind::Call.of(pieces![name, "(", arguments, ")"]));
    }

    /// An aggregate or a window function. `head` writes it up to its closing parenthesis, around
    /// any ORDER BY that stands within.
    pub(crate) fn with_clauses(
        &self,
        call: &ast::Call,
        windows: &[BoundWindow],
        bound: &Expr,
        head: &dyn Fn(Option<Piece>) -> Term,
    ) -> Term {
        match (&bound.op, &bound.args[..]) {
            (Op::Aggregate { spec, .. }, [rest @ .., filter]) => {
                let keys =
                    rest[rest.len() - spec.order.len()..].iter().zip(spec.order.iter().copied());
                let order =
                    (!spec.order.is_empty()).then(|| pieces!["ORDER BY ", self.order(keys)]);
                let (inner, outer) = if call.within_group { (None, order) } else { (order, None) };
                let group = outer.map(|order| pieces![" WITHIN GROUP (", order, ")"]);
                Kind::Call.of(pieces![head(inner), group, self.filter(call, filter)])
            }
            (Op::Window(_, place), [.., filter]) => {
                let window = &windows[*place];
                let over = window.name.as_deref().map_or_else(|| self.window(window), Piece::name);
                Kind::Call.of(pieces![head(None), self.filter(call, filter), " OVER ", over])
            }
            _ => Term::Internal,
        }
    }

    fn filter(&self, call: &ast::Call, filter: &Expr) -> Option<Piece> {
        call.filter.as_ref().map(|_| pieces![" FILTER (WHERE ", Bare(self.term(filter)), ")"])
    }

    /// Up to the closing parenthesis.
    fn plain_call(
        &self,
        call: &ast::Call,
        function: Function,
        given: &[Given],
        bound: &Expr,
        order: Option<Piece>,
    ) -> Term {
        let count = call.arguments.len();
        let names = &call.argument_names;
        let types = Vec::from_iter(given.iter().map(|argument| argument.ty));
        let arranged = (!names.is_empty())
            .then(|| arrange_arguments(function.name(), &types, names).ok())
            .flatten();
        let terms = Vec::from_iter((0..count).map(|written| {
            let place = arranged
                .iter()
                .flatten()
                .position(|argument| matches!(argument, Argument::Given(from) if *from == written))
                .unwrap_or(written);
            let is_unchanged =
                function.takes_any(place) || matches!(given[written].ty, Type::JSON | Type::JSONB);
            if is_unchanged { given[written].term.clone() } else { self.term(&bound.args[place]) }
        }));
        let order = order.map(|order| pieces![" ", order]);
        if call.has_keywords {
            return with_keywords(call, &terms, bound);
        }
        let mut arguments = Vec::from_iter(terms.into_iter().enumerate().map(|(place, term)| {
            let name = place
                .checked_sub(count - names.len())
                .map(|index| pieces![Piece::name(&names[index]), " => "]);
            pieces![
                (function.spreads_array() && place + 1 == count).then_some("VARIADIC "),
                name,
                term
            ]
        }));
        if let Some(first) =
            function.variadic_from().filter(|first| *first < count && !call.variadic)
        {
            let elements = arguments.split_off(first);
            arguments.push(pieces!["VARIADIC ARRAY[", list(elements, ", "), "]"]);
        }
        let distinct = call.distinct.then_some("DISTINCT ");
        let star = call.star.then_some("*");
        Kind::Call.of(pieces![
            self.function_name(&call.name, function, &bound.args[..count]),
            "(",
            distinct,
            star,
            list(arguments, ", "),
            order,
            ")"
        ])
    }

    /// Whether a user's routine would take a call of this function of `pg_catalog`.
    fn is_shadowed(&self, function: Function, args: &[Expr]) -> bool {
        let lookup = Lookup::new(&self.scope, None);
        let types = types_of(args);
        function.entry().home == Home::Catalog
            && !matches!(
                found_without_schema(&lookup, function.name(), CallShape::positional(&types)),
                Ok(None)
            )
    }

    fn function_name(&self, name: &ast::QualifiedName, function: Function, args: &[Expr]) -> Piece {
        if self.is_shadowed(function, args) {
            return self.qualified(Some(quorate_sql_schema::oids::PG_CATALOG), &name.name);
        }
        if function.entry().extension().is_some() {
            return self.qualified(hidden_home(function, &self.scope), &name.name);
        }
        if is_own(name) {
            return self.qualified(Some(quorate_sql_schema::oids::QUORATE), &name.name);
        }
        let home = home_of(&name.name);
        let schema = match installed_extension(name, &self.scope) {
            None if home == Home::InformationSchema => {
                Some(quorate_sql_schema::oids::INFORMATION_SCHEMA)
            }
            extension => extension.map(|extension| extension.schema),
        };
        // `pg_catalog` can have a function with the name of an extension's.
        let is_hidden =
            |schema: &_| home == Home::Catalog || !self.scope.path.schemas.contains(schema);
        self.qualified(schema.filter(is_hidden), &name.name)
    }

    pub(super) fn order<'e>(&self, keys: impl Iterator<Item = (&'e Expr, Order)>) -> Piece {
        list(keys.map(|(key, order)| pieces![SortKey(self.term(key)), direction(order)]), ", ")
    }

    pub(super) fn window(
        &self,
        BoundWindow { written, partition, order, frame, .. }: &BoundWindow,
    ) -> Piece {
        let mut parts = Vec::from_iter(written.base.iter().map(|base| Piece::name(&base.name)));
        if !written.partition_by.is_empty() {
            parts.push(pieces!["PARTITION BY ", list(self.terms(partition).map(SortKey), ", ")]);
        }
        if !written.order_by.is_empty() {
            parts.push(pieces![
                "ORDER BY ",
                self.order(order.iter().map(|(key, order)| (key, *order)))
            ]);
        }
        if let Some(ast::Frame { unit, start, end, exclusion }) = &written.frame {
            let unit = match unit {
                FrameUnit::Rows => "ROWS ",
                FrameUnit::Range => "RANGE ",
                FrameUnit::Groups => "GROUPS ",
            };
            let exclusion = match exclusion {
                Exclusion::NoOthers => "",
                Exclusion::CurrentRow => " EXCLUDE CURRENT ROW",
                Exclusion::Group => " EXCLUDE GROUP",
                Exclusion::Ties => " EXCLUDE TIES",
            };
            let end = end.as_ref().map(|end| pieces![" AND ", self.edge(end, frame.end.as_ref())]);
            parts.push(pieces![
                unit,
                end.is_some().then_some("BETWEEN "),
                self.edge(start, frame.start.as_ref()),
                end,
                exclusion
            ]);
        }
        pieces!["(", list(parts, " "), ")"]
    }

    fn edge(&self, written: &FrameBound, edge: Option<&FrameEdge>) -> Piece {
        let distance = edge.map_or("UNBOUNDED".into(), |edge| Bare(self.term(&edge.distance)));
        match written {
            FrameBound::Preceding(_) => pieces![distance, " PRECEDING"],
            FrameBound::Current => "CURRENT ROW".into(),
            FrameBound::Following(_) => pieces![distance, " FOLLOWING"],
        }
    }
}

pub(super) fn direction(order: Order) -> &'static str {
    match (order.descending, order.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}

fn with_keywords(call: &ast::Call, terms: &[Term], bound: &Expr) -> Term {
    let at = |place: usize| terms.get(place).cloned().map(Bare);
    let after = |word: &'static str, place| at(place).map(|value| pieces![word, value]);
    let operand = |place: usize| match &terms[place] {
        Term::Cast { is_implicit: true, .. } => Bare(terms[place].clone()),
        term => Operand(term.clone()),
    };
    let word = |place: usize| {
        if let ExprKind::String(word) = &call.arguments[place].kind { word.as_str() } else { "" }
    };
    let trim = |side: &'static str| pieces!["TRIM(", side, after(" ", 1), " FROM ", at(0), ")"];
    Kind::Call.of(match call.name.name.as_str() {
        "extract" if word(0).chars().all(char::is_alphabetic) => {
            pieces![format!("EXTRACT({} FROM ", word(0)), at(1), ")"]
        }
        "extract" => pieces!["EXTRACT(", Piece::name(word(0)), " FROM ", at(1), ")"],
        "timezone" if terms.len() == 1 => pieces!["(", operand(0), " AT LOCAL)"],
        "timezone" => pieces!["(", operand(1), " AT TIME ZONE ", operand(0), ")"],
        "overlaps" => pieces!["((", at(0), ", ", at(1), ") OVERLAPS (", at(2), ", ", at(3), "))"],
        "position" => pieces!["POSITION((", at(1), ") IN (", at(0), "))"],
        "overlay" => {
            pieces!["OVERLAY(", at(0), " PLACING ", at(1), " FROM ", at(2), after(" FOR ", 3), ")"]
        }
        "substring" => match (bound.args[1].ty, terms.len()) {
            (Type::TEXT, 2) => pieces!["\"substring\"(", list(terms.to_vec(), ", "), ")"],
            (Type::TEXT, _) => {
                pieces!["SUBSTRING(", at(0), " SIMILAR ", at(1), " ESCAPE ", at(2), ")"]
            }
            _ => pieces!["SUBSTRING(", at(0), " FROM ", at(1), after(" FOR ", 2), ")"],
        },
        "normalize" => pieces!["NORMALIZE(", at(0), at(1).map(|_| format!(", {}", word(1))), ")"],
        "is_normalized" => {
            pieces!["(", operand(0), " IS ", at(1).map(|_| format!("{} ", word(1))), "NORMALIZED)"]
        }
        "btrim" => trim("BOTH"),
        "ltrim" => trim("LEADING"),
        "rtrim" => trim("TRAILING"),
        _ => return Term::Internal,
    })
}
