//! Runs a path for SQL/JSON, whose variables are values of SQL and not members of an object.

use quorate_sql_types::json::Draft;
use quorate_sql_types::json::path::JsonPath;
use quorate_sql_types::{Category, Collation, FormatContext, Jsonb, Result, Type, Value};

use super::{Kept, Moment, Run, Variables};
use crate::JsonVariable;
use crate::json::{build, convert};

/// A variable from PASSING.
pub(crate) struct Passed {
    pub(super) name: String,
    pub(super) value: Kept,
}

impl Passed {
    /// Whether a value of this type becomes an item without passing through its text.
    pub(crate) fn takes_directly(ty: Type) -> bool {
        ty.category() == Category::DateTime || matches!(ty, Type::FLOAT4 | Type::FLOAT8)
    }

    pub(crate) fn all(
        variables: &[JsonVariable],
        values: &[Value],
        context: &dyn FormatContext,
    ) -> Result<Vec<Self>> {
        let pass = |(JsonVariable { name, ty }, value): (&JsonVariable, &Value)| {
            let parsed = |value: &Value| Jsonb::parse(&build::json_text(value, *ty, context)?);
            let value = match value {
                Value::Null => Kept::Json(Draft::Null.finish()?),
                Value::Jsonb(document) => Kept::Json(document.clone()),
                Value::Float4(_) | Value::Float8(_) => {
                    Kept::Json(parsed(&convert(value.clone(), *ty, Type::NUMERIC)?)?)
                }
                _ if Self::takes_directly(*ty) => {
                    Kept::Moment(Moment { value: value.clone(), ty: *ty, east: 0 }.into())
                }
                _ => Kept::Json(parsed(value)?),
            };
            Ok(Self { name: name.clone(), value })
        };
        variables.iter().zip(values).map(pass).collect()
    }
}

pub(crate) struct Search<'a> {
    pub(crate) path: &'a JsonPath,
    pub(crate) variables: &'a [Passed],
    pub(crate) session: Option<&'a dyn FormatContext>,
    /// For `like_regex`.
    pub(crate) collation: Collation,
    /// Whether the caller will suppress an error that the document causes.
    pub(crate) is_silent: bool,
}

impl<'a> Search<'a> {
    pub(crate) fn exists(&self, document: &'a Jsonb) -> Result<bool> {
        let run = self.start(document);
        run.has_items(&self.path.expr, run.scope())
    }

    pub(crate) fn items(&self, document: &'a Jsonb) -> Result<Vec<Kept>> {
        let run = self.start(document);
        Ok(run.items(&self.path.expr, run.scope())?.into_items())
    }

    fn start(&self, document: &'a Jsonb) -> Run<'a> {
        Run {
            path: self.path,
            root: document.root(),
            variables: Variables::Passed(self.variables),
            session: self.session,
            collation: self.collation,
            is_silent: self.is_silent,
            work: Default::default(),
            kept_bytes: Default::default(),
            foreign_objects: Default::default(),
        }
    }
}
