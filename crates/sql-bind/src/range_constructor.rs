//! Calls that build a value of a user's range type. The catalog has no routines for them.

use std::cmp::Ordering;

use quorate_sql_functions::{Resolved, range_constructor};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::Expr;
use quorate_sql_schema::{Class, RoutineKind};
use quorate_sql_types::{Category, Oid, Result, Type, TypeKind};

use crate::call::{check_no_aggregate_clause, shape_of};
use crate::lookup::Lookup;
use crate::typer::Typer;

impl Typer<'_, '_> {
    /// The constructor that a call means, if it has the name of such a type.
    pub(crate) fn find_range_constructor(
        &mut self,
        call: &ast::Call,
        types: &[Type],
    ) -> Option<Resolved> {
        if !call.argument_names.is_empty() || call.variadic {
            return None;
        }
        let ty = self.type_called(&call.name).filter(|ty| ty.kind() == TypeKind::Range)?;
        let resolved = range_constructor(ty, types.len())?;
        let resolver = self.lookup.resolver();
        let mut pairs = types.iter().zip(&resolved.arguments);
        let routine =
            self.lookup.find_routine(&call.name, shape_of(call, types), RoutineKind::Function);
        // Any built-in function comes first, and so does a routine that fits better.
        let own_fit = fit(types, &resolved.arguments);
        let loses_to_routine = matches!(routine, Ok(Some(chosen)) if match fit(types, &chosen.matched.types).cmp(&own_fit) {
            Ordering::Equal => !self.lookup.finds_type_first(&call.name, ty, chosen.routine.schema),
            order => order.is_gt(),
        });
        let is_meant = pairs.all(|(given, wanted)| resolver.is_implicit(*given, wanted.oid()))
            && !loses_to_routine
            && resolver.function(&call.name.name, types).is_err();
        is_meant.then_some(resolved)
    }

    pub(crate) fn construct_range(
        &mut self,
        call: &ast::Call,
        constructor: &Resolved,
        args: Vec<Expr>,
    ) -> Result<Expr> {
        check_no_aggregate_clause(call)?;
        // A stored text then depends on the type, and follows it to another name.
        let written =
            ast::TypeName { name: call.name.clone(), modifiers: Vec::new(), is_array: false };
        self.lookup.note_type(self.plan, &written, constructor.result);
        let mut bound = self.apply(constructor, args)?;
        self.printer.show(|out| out.range_constructor(&mut bound));
        Ok(bound)
    }
}

/// Ranks the parameters of an overload: first by exact types, and then by literals that stay strings.
fn fit(arguments: &[Type], parameters: &[Type]) -> [usize; 2] {
    let (mut exact, mut strings) = (0, 0);
    for (&argument, &parameter) in arguments.iter().zip(parameters) {
        if argument == Type::UNKNOWN {
            strings += usize::from(parameter.category() == Category::String);
        } else {
            exact += usize::from(parameter == argument || parameter == argument.base());
        }
    }
    [exact, strings]
}

impl Lookup<'_> {
    /// Whether the search path has the type's schema before the routine's. If the routine won then, any role
    /// that may create in a later schema could take over the call. A stored text has recorded its winner.
    fn finds_type_first(&self, name: &ast::QualifiedName, ty: Type, routine_schema: Oid) -> bool {
        let type_schema = self.catalog().header(ty.oid()).and_then(|header| header.parent);
        let mut earlier =
            self.path().searched_for_routines().take_while(|schema| *schema != routine_schema);
        self.stored().is_none()
            && name.schema.is_none()
            && earlier.any(|schema| Some(schema) == type_schema)
    }

    /// A cheap test that most calls fail.
    pub(crate) fn may_name_type(&self, name: &str) -> bool {
        match self.stored() {
            Some(sql) => !sql.types.is_empty(),
            None => self.catalog().members_named(None, name).any(|own| own.class == Class::Type),
        }
    }
}
