//! Functions of enums. They take NULL, since the type alone names the labels.

use quorate_sql_types::{Result, SqlError, SqlState, Value, labels_of};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("enum_first", |c| all(c)?.into_iter().next().ok_or_else(|| empty(c))).reads_catalog(),
    scalar("enum_last", |c| all(c)?.pop().ok_or_else(|| empty(c))).reads_catalog(),
    scalar("enum_range", |c| {
        let mut values = all(c)?;
        if let [first, last] = c.arguments {
            values.retain(|it| (first.is_null() || first <= it) && (last.is_null() || it <= last));
        }
        Ok(Value::array(values))
    })
    .reads_catalog(),
];

fn all(call: &Call<'_>) -> Result<Vec<Value>> {
    let ty = call.function.types[0];
    Ok(labels_of(ty, call.context)?.iter().map(|label| label.value(ty)).collect())
}

fn empty(call: &Call<'_>) -> SqlError {
    let message = format!("enum {} contains no values", call.function.result);
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
