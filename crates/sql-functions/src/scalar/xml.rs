//! Tests whether a text is well-formed XML.

use quorate_sql_types::xml::{self, Form};
use quorate_sql_types::{Result, SqlState, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    // The setting `xmloption` is always `content`.
    scalar("xml_is_well_formed, xml_is_well_formed_content", |c| is_well_formed(c, Form::Content)),
    scalar("xml_is_well_formed_document", |c| is_well_formed(c, Form::Document)),
    scalar("xml", |c| c.cast(c.value(0)?.clone(), c.function.types[0])),
];

fn is_well_formed(call: &Call<'_>, form: Form) -> Result<Value> {
    match xml::check(call.text(0)?, form) {
        Err(error) if error.code != SqlState::INVALID_XML_CONTENT => Err(error),
        checked => Ok(checked.is_ok().into()),
    }
}
