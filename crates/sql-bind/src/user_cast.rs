//! The casts that users have created. A stored text sees only the casts that it has used from the start.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_sql_functions::{Function, Resolver, find_cast, is_listed_cast};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::{Expr, Guard, Op, Var};
use quorate_sql_schema::{RoutineKind, UserCast};
use quorate_sql_types::{CastContext, Category, Result, Type};

use crate::call::{check_no_aggregate_clause, shape_of, types_of};
use crate::coerce::modified;
use crate::domain::relabelled;
use crate::lookup::Lookup;
use crate::routine::need_execute;
use crate::stored::{add_once, parts_of};
use crate::typer::Typer;
use crate::{Reach, Scope, error, has_values_of, resolve_type};

/// WITH INOUT. The built-in casts to and from strings do its work.
fn through_text(value: Expr, target: Type) -> Result<Expr> {
    let string = match value.ty.base() {
        ty if ty.category() == Category::String => ty,
        _ if target.category() == Category::String => target,
        // Their casts to `text` differ from their text forms.
        Type::BOOL | Type::INET => Type::NAME,
        _ => Type::TEXT,
    };
    [string, target].into_iter().try_fold(value, |value, ty| {
        let cast = find_cast(value.ty, ty, CastContext::Explicit);
        let cast =
            cast.ok_or_else(|| error!(CANNOT_COERCE, 0, "cannot cast type {} to {ty}", value.ty))?;
        Ok(Expr::new(Op::Cast(cast), vec![value], ty))
    })
}

impl Typer<'_, '_> {
    /// Applies users' casts to the arguments of `||` or `quote_literal`. Returns the overload for them.
    pub(crate) fn follow_casts_to_text(
        &mut self,
        function: Function,
        args: &mut [Expr],
    ) -> Result<Function> {
        let has_cast = |arg: &&mut Expr| {
            self.lookup.user_cast(arg.ty, Type::TEXT).is_some_and(|cast| cast.function.is_some())
        };
        let Some(arg) = args.iter_mut().find(has_cast) else { return Ok(function) };
        let mut text = self.cast(arg.as_operand(), Type::TEXT)?;
        if function.is_strict() {
            // The cast might turn a NULL into a string.
            let is_present =
                Expr::new(Op::IsDistinct, vec![arg.as_operand(), Expr::null(arg.ty)], Type::BOOL);
            text = Expr::new(Op::Case, vec![is_present, text, Expr::null(Type::TEXT)], Type::TEXT);
        }
        *arg = Expr::new(Op::Let, vec![std::mem::take(arg), text], Type::TEXT);
        Ok(Resolver::default().function(function.name(), &types_of(args))?.function)
    }

    /// The type that has the name of a call.
    pub(crate) fn type_called(&self, name: &ast::QualifiedName) -> Option<Type> {
        if let Some(sql) = self.lookup.stored() {
            return sql.types.iter().find(|own| own.name == parts_of(name)).map(|own| own.ty);
        }
        let written = ast::TypeName { name: name.clone(), modifiers: Vec::new(), is_array: false };
        let mut path = Cow::Borrowed(self.lookup.path());
        // As with routines, only its schema's name reaches a temporary type.
        if let Some(temporary) = path.temporary.filter(|_| name.schema.is_none()) {
            let permanent = path.to_mut();
            permanent.temporary = None;
            permanent.schemas.retain(|schema| *schema != temporary);
        }
        let scope = Scope { path: &path, ..*self.lookup.scope() };
        resolve_type(&written, &scope).ok().map(|(ty, _)| ty)
    }

    /// `name(value)` is a cast to that enum, domain or type of an extension, if it needs no function.
    pub(crate) fn call_as_cast(&mut self, call: &ast::Call, value: &Expr) -> Result<Option<Expr>> {
        let written =
            ast::TypeName { name: call.name.clone(), modifiers: Vec::new(), is_array: false };
        let is_callable = |ty: &Type| {
            ty.is_enum()
                || ty.is_domain()
                || ty.extension().is_some()
                || ty.is_user_defined() && ty.is_range()
        };
        let Some(ty) = self.type_called(&call.name).filter(is_callable) else { return Ok(None) };
        // Only a routine for exactly this type comes before the cast.
        let types = [value.ty];
        let routine =
            self.lookup.find_routine(&call.name, shape_of(call, &types), RoutineKind::Function);
        if matches!(routine, Ok(Some(chosen)) if chosen.matched.types == types)
            || !call.argument_names.is_empty()
            || !self.lookup.casts_without_function(value.ty.base(), ty.base())
            // A new type must not change the meaning of a built-in function.
            || self.lookup.resolver().function(&call.name.name, &types).is_ok()
        {
            return Ok(None);
        }
        check_no_aggregate_clause(call)?;
        self.lookup.note_type(self.plan, &written, ty);
        let target = modified(ty, &written)?;
        let mut converted = self.cast_to_fit(value.clone(), target, call.name.position)?;
        let source = ast::ExprKind::Cast(ast::ExprKind::Null.at(0).into(), written.into()).at(0);
        self.printer.show(|out| out.expression(&source, &mut converted));
        Ok(Some(converted))
    }

    /// The caller enforces the domains of `ty` itself, and of its elements.
    pub(crate) fn apply_user_cast(
        &mut self,
        cast: &UserCast,
        value: Expr,
        ty: Type,
    ) -> Result<Expr> {
        self.plan.reads_catalog = true;
        if let Some(sql) = self.lookup.recorded() {
            add_once(&mut sql.casts, cast.oid);
        }
        if self.printer.is_active() {
            return Ok(relabelled(value, ty));
        }
        if value.ty.base() != cast.source
            && let (Some(from), Some(to)) = (value.ty.base().element(), ty.element())
        {
            let each = self.apply_user_cast(cast, Expr::var(Var(0), from), to.base())?;
            let steps = vec![Guard::Elements(vec![Guard::Convert(each)].into())];
            return Ok(Expr::new(Op::Guard(steps.into()), vec![value], ty));
        }
        let Some(function) = cast.function else {
            return self.guarded(through_text(value, ty)?, CastContext::Assignment, Reach::Nested);
        };
        need_execute(self.plan, function);
        self.nested(|typer| {
            let result = typer.call_by_oid(function, vec![value])?;
            typer.cast(result, ty)
        })
    }
}

impl<'a> Lookup<'a> {
    fn recorded_casts(&self) -> Option<impl Iterator<Item = &'a Arc<UserCast>> + use<'a>> {
        let catalog = self.catalog();
        Some(self.stored()?.casts.iter().filter_map(|oid| catalog.cast(*oid)))
    }

    pub(crate) fn resolver(&self) -> Resolver {
        let implicit = |cast: &Arc<UserCast>| {
            (cast.context == CastContext::Implicit).then_some([cast.source, cast.target])
        };
        let implicit_casts = match self.recorded_casts() {
            Some(casts) => casts.filter_map(implicit).collect(),
            None => self.catalog().user_casts(self.path().database).filter_map(implicit).collect(),
        };
        Resolver { implicit_casts }
    }

    /// The cast between these types, or else between their elements.
    pub(crate) fn user_cast(&self, source: Type, target: Type) -> Option<&'a UserCast> {
        let source = source.base();
        let target = target.base();
        let direct = match self.recorded_casts() {
            Some(mut casts) => casts.find(|cast| cast.source == source && cast.target == target),
            None => self.catalog().user_cast(self.path().database, source, target),
        };
        direct.map(Arc::as_ref).or_else(|| self.user_cast(source.element()?, target.element()?))
    }

    fn casts_without_function(&self, source: Type, target: Type) -> bool {
        let has_string = [source, target].iter().any(|ty| ty.category() == Category::String);
        match (source, target) {
            _ if source.is_row() => false,
            (Type::UNKNOWN, _) | (Type::TEXT | Type::VARCHAR, Type::BPCHAR) => true,
            _ if let Some(cast) = self.user_cast(source, target) => cast.function.is_none(),
            _ => has_values_of(source, target) || has_string && !is_listed_cast(source, target),
        }
    }
}
