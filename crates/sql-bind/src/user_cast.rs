//! The casts that users have created. A stored text sees only those that it has used from the start.

use std::sync::Arc;

use quorate_sql_functions::{Resolver, find_cast};
use quorate_sql_plan::expr::{Expr, Guard, Op, Var};
use quorate_sql_schema::UserCast;
use quorate_sql_types::{CastContext, Category, Result, Type};

use crate::domain::relabelled;
use crate::stored::add_once;
use crate::{Binder, Reach, error};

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

impl<'a> Binder<'a> {
    fn recorded_casts(&self) -> Option<impl Iterator<Item = &'a Arc<UserCast>> + use<'a>> {
        let catalog = self.scope.catalog;
        Some(self.text.stored?.casts.iter().filter_map(|oid| catalog.cast(*oid)))
    }

    pub(crate) fn resolver(&self) -> Resolver {
        let implicit = |cast: &Arc<UserCast>| {
            (cast.context == CastContext::Implicit).then_some([cast.source, cast.target])
        };
        let implicit_casts = match self.recorded_casts() {
            Some(casts) => casts.filter_map(implicit).collect(),
            None => self
                .scope
                .catalog
                .user_casts(self.scope.path.database)
                .filter_map(implicit)
                .collect(),
        };
        Resolver { implicit_casts }
    }

    /// The cast between these types, or else between their elements.
    pub(crate) fn user_cast(&self, source: Type, target: Type) -> Option<&'a UserCast> {
        let (source, target) = (source.base(), target.base());
        let direct = match self.recorded_casts() {
            Some(mut casts) => casts.find(|cast| cast.source == source && cast.target == target),
            None => self.scope.catalog.user_cast(self.scope.path.database, source, target),
        };
        direct.map(Arc::as_ref).or_else(|| self.user_cast(source.element()?, target.element()?))
    }

    /// The caller enforces the domains of `ty` itself, and of its elements.
    pub(crate) fn apply_user_cast(
        &mut self,
        cast: &UserCast,
        value: Expr,
        ty: Type,
    ) -> Result<Expr> {
        self.plan.reads_catalog = true;
        if let Some(sql) = self.recorded() {
            add_once(&mut sql.casts, cast.oid);
        }
        if self.printer.is_some() {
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
        self.need_execute(function);
        self.nested(|binder| {
            let result = binder.call_by_oid(function, vec![value])?;
            binder.cast(result, ty)
        })
    }
}
