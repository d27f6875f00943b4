//! The names of users' types in messages.
//!
//! A [`Type`] is a handle, and only the catalog knows the name of a user's type. Most errors arise
//! where there is no catalog, so the session inserts the names before it sends a message.

use crate::{FormatContext, SqlError, Type};

/// Encloses the OID that an enum's type prints instead of its name. No text of SQL can hold this
/// character, so a user's input in the same message is never mistaken for a type.
pub(crate) const MARKER: char = '\0';

/// Inserts the names of enums into a text that `Display` of [`Type`] has contributed to.
pub fn name_types(mut text: &str, context: &dyn FormatContext) -> String {
    let mut named = String::new();
    while let Some((before, rest)) = text.split_once(MARKER)
        && let Some((digits, after)) = rest.split_once(MARKER)
        && let Ok(oid) = digits.parse()
    {
        named
            .extend([before, context.object_name(Type::REGTYPE, oid).as_deref().unwrap_or(digits)]);
        text = after;
    }
    named + text
}

impl SqlError {
    /// Applies [`name_types`] to the texts. A session does so before it sends the error.
    #[must_use]
    pub fn name_types(mut self, context: &dyn FormatContext) -> Self {
        let report = &mut *self;
        let texts = [Some(&mut report.message), report.detail.as_mut(), report.hint.as_mut()];
        texts.into_iter().flatten().for_each(|text| *text = name_types(text, context));
        self
    }
}
