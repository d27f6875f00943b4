//! Subqueries in expressions.

use quorate_sql_plan::expr::SubqueryRef;
use quorate_sql_plan::{SubqueryKind, Tree};
use quorate_sql_resources::Reservation;
use quorate_sql_types::{ARRAY_ELEMENTS_MAX, Array, Result, SqlError, SqlState, Value};

use crate::Host;
use crate::operator::{Cursor, Demand};
use crate::run::Run;

/// The last result of a subquery or a routine. One without arguments therefore runs only once.
pub(crate) struct Remembered {
    arguments: Vec<Value>,
    result: Value,
    _memory: Reservation,
}

impl Remembered {
    pub(crate) fn new(arguments: Vec<Value>, result: &Value, host: &dyn Host) -> Result<Self> {
        let mut memory = Reservation::default();
        memory.grow(result.memory_size(), host.share())?;
        Ok(Self { arguments, result: result.clone(), _memory: memory })
    }

    pub(crate) fn result_for(&self, arguments: &[Value]) -> Option<Value> {
        let are_same = self.arguments.iter().zip(arguments).all(|(a, b)| a.is_identical(b));
        are_same.then(|| self.result.clone())
    }
}

impl Run<'_> {
    pub(crate) async fn subquery(
        &mut self,
        reference: SubqueryRef,
        arguments: Vec<Value>,
    ) -> Result<Value> {
        self.pace().await;
        if let Some(last) = self.state.stores.subqueries.get(&reference.id)
            && !reference.is_volatile
            && let Some(result) = last.result_for(&arguments)
        {
            return Ok(result);
        }
        let subquery = &self.plan.subqueries[reference.id];
        let tree = subquery.tree.as_ref().expect("a subquery in use is planned");
        self.state.row.restore(&subquery.parameters, arguments.iter().cloned());
        let result = match subquery.kind {
            SubqueryKind::Scalar => self.scalar(tree).await?,
            SubqueryKind::Exists => {
                self.pull(&tree.root, &mut Cursor::default(), Demand::AtMost(1)).await?.into()
            }
            SubqueryKind::Array => self.array(tree).await?,
            SubqueryKind::Any { .. } | SubqueryKind::HashedAny => {
                self.any(tree, subquery.kind).await?
            }
        };
        self.state
            .stores
            .make()
            .subqueries
            .insert(reference.id, Remembered::new(arguments, &result, self.host)?);
        Ok(result)
    }

    async fn scalar(&mut self, tree: &Tree) -> Result<Value> {
        let mut cursor = Cursor::default();
        if !self.pull(&tree.root, &mut cursor, Demand::AtMost(2)).await? {
            return Ok(Value::Null);
        }
        let value = self.value(&tree.outputs[0]).await?;
        if self.pull(&tree.root, &mut cursor, Demand::AtMost(1)).await? {
            let message = "more than one row returned by a subquery used as an expression";
            return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
        }
        Ok(value)
    }

    async fn array(&mut self, tree: &Tree) -> Result<Value> {
        let (mut cursor, mut memory, mut elements) =
            (Cursor::default(), Reservation::default(), Vec::new());
        while self.pull(&tree.root, &mut cursor, Demand::All).await? {
            let element = self.value(&tree.outputs[0]).await?;
            memory.grow(element.memory_size(), self.host.share())?;
            if elements.len() == ARRAY_ELEMENTS_MAX {
                let message =
                    format!("array size exceeds the maximum allowed ({ARRAY_ELEMENTS_MAX})");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            elements.push(element);
        }
        if tree.outputs[0].ty.array().is_some() {
            return Ok(Value::array(elements));
        }
        match elements
            .iter()
            .map(Value::as_array)
            .find(|part| part.is_none_or(|part| part.elements().is_empty()))
        {
            None => Ok(Array::from_subarrays(&elements)?.into()),
            Some(None) => Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "cannot accumulate null arrays",
            )),
            Some(Some(_)) => Err(SqlError::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "cannot accumulate empty arrays",
            )),
        }
    }

    async fn any(&mut self, tree: &Tree, kind: SubqueryKind) -> Result<Value> {
        let (mut cursor, mut result) = (Cursor::default(), Some(false));
        while self.pull(&tree.root, &mut cursor, Demand::All).await? {
            match self.value(&tree.outputs[0]).await?.as_bool() {
                Some(false) => {}
                None if kind != SubqueryKind::HashedAny => result = None,
                decided => return Ok(decided.into()),
            }
        }
        Ok(result.into())
    }
}
