//! The options of commands, and of `pgoutput`.

use std::collections::BTreeMap;

use quorate_sql_types::text::parse_bool;
use quorate_sql_types::{Result, SqlError, SqlState, split_identifiers};

/// The only output plugin.
pub const PLUGIN: &str = "pgoutput";
/// No command knows more.
const OPTIONS_MAX: usize = 16;
/// Enough for the names of a thousand publications.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Fails with 0A000 for any other name than [`PLUGIN`].
pub fn check_plugin(name: &str) -> Result<()> {
    if name == PLUGIN {
        return Ok(());
    }
    Err(SqlError::unsupported(format_args!("output plugin \"{name}\"")).with_hint("Use pgoutput."))
}

/// The options of `pgoutput` that change its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputOptions {
    /// At least one.
    pub publications: Vec<String>,
    /// Whether values have their binary form.
    pub is_binary: bool,
    /// Whether the consumer wants the messages of `pg_logical_emit_message`.
    pub has_messages: bool,
}

impl TryFrom<Options> for OutputOptions {
    type Error = SqlError;

    fn try_from(mut options: Options) -> Result<Self> {
        let missing = |name| SqlError::invalid_parameter(format!("option \"{name}\" missing"));
        // Later versions, and the next options, permit messages about things that never happen here:
        // unfinished or prepared transactions, and changes with another origin.
        let version = |text: &str| text.parse::<u8>().ok().filter(|it| (1..=4).contains(it));
        options.read("proto_version", version)?.ok_or_else(|| missing("proto_version"))?;
        options.read("streaming", |it| {
            parse_bool(it).or(it.eq_ignore_ascii_case("parallel").then_some(true))
        })?;
        options.flag("two_phase")?;
        options.read("origin", |it| {
            ["any", "none"].into_iter().find(|word| word.eq_ignore_ascii_case(it))
        })?;

        let names = |text: &str| split_identifiers(text, ',').filter(|it| !it.is_empty());
        let publications = options
            .read("publication_names", names)?
            .ok_or_else(|| missing("publication_names"))?;
        let is_binary = options.flag("binary")?.unwrap_or(false);
        let has_messages = options.flag("messages")?.unwrap_or(false);
        options.finish().map(|()| Self { publications, is_binary, has_messages })
    }
}

/// The options that were not read yet.
#[derive(Default)]
pub(crate) struct Options(BTreeMap<String, String>);

impl Options {
    pub(crate) fn add(&mut self, name: String, value: String) -> Result<()> {
        if self.0.len() == OPTIONS_MAX || value.len() > VALUE_BYTES_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the options are too long",
            ));
        }
        match self.0.insert(name, value) {
            Some(_) => {
                Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn read<T>(
        &mut self,
        name: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some(value) = self.0.remove(name) else { return Ok(None) };
        parse(&value).map(Some).ok_or_else(|| {
            SqlError::invalid_parameter(format!("invalid value for option \"{name}\": \"{value}\""))
        })
    }

    pub(crate) fn flag(&mut self, name: &str) -> Result<Option<bool>> {
        self.read(name, parse_bool)
    }

    pub(crate) fn finish(self) -> Result<()> {
        match self.0.keys().next() {
            Some(name) => {
                Err(SqlError::invalid_parameter(format!("unrecognized option \"{name}\"")))
            }
            None => Ok(()),
        }
    }
}
