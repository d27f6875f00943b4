//! One value for each setting: as text for SHOW, and parsed where statements need it.

use std::collections::BTreeMap;

use quorate_range_placement::Timestamp;
use quorate_sql_store::{Isolation, ReadMode};
use quorate_sql_types::{
    ByteaOutput, DateStyle, Encoding, FormatSettings, IntervalStyle, MonetaryLocale, Result,
    Severity, SqlError, SqlState, StringSyntax, TimeZone, split_identifiers,
};

use super::Identity;
use super::definitions::{
    ALLOW_UNMATCHED_OIDS, COPY_SKIPS_CHECKS, Definition, MAX_STALENESS, READ_AT, REPLICATION_ROLE,
    on_off,
};
use super::origin::{Entry, Origin};
use super::planning::{PlanCacheMode, Planning, decides_rules, rules_with};
use super::postgres::RESTRICTED_KINDS;
use crate::logging::{LogSettings, ascii_name};

/// The names and values of all settings of a session, which include those of its application.
const TEXT_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct Values {
    /// What differs from the definitions. An application's names are in lower case.
    pub(super) texts: BTreeMap<String, Entry>,
    pub(crate) identity: Identity,
    pub(crate) format: FormatSettings,
    pub(crate) search_path: Vec<String>,
    pub(crate) timeouts: Timeouts,
    pub(crate) work_bytes: usize,
    pub(crate) file_bytes_max: Option<u64>,
    pub(crate) restricts_views: bool,
    pub(crate) planning: Planning,
    pub(crate) logging: LogSettings,
    pub(crate) default_modes: Modes,
    /// `None` if the client wants only errors.
    pub(crate) least_notice: Option<Severity>,
    pub(crate) is_replica: bool,
    pub(crate) copy_skips_checks: bool,
    pub(crate) allows_unmatched_oids: bool,
    pub(crate) refuses_policies: bool,
    staleness_ms: Option<u64>,
    read_at: Option<Timestamp>,
}

/// In milliseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timeouts {
    pub(crate) statement: Option<u64>,
    pub(crate) lock: Option<u64>,
    pub(crate) transaction: Option<u64>,
    pub(crate) idle_in_transaction: Option<u64>,
    pub(crate) idle: Option<u64>,
    pub(crate) silent_consumer: Option<u64>,
}

/// The characteristics of a transaction.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    pub(crate) isolation: Isolation,
    /// READ UNCOMMITTED is another name for READ COMMITTED, but SHOW repeats it.
    is_called_uncommitted: bool,
    pub(crate) is_read_only: bool,
    is_deferrable: bool,
}

impl Modes {
    pub(super) fn get(self, name: &str) -> Option<&'static str> {
        Some(match (name, self.isolation) {
            ("transaction_isolation", _) if self.is_called_uncommitted => "read uncommitted",
            ("transaction_isolation", Isolation::ReadCommitted) => "read committed",
            ("transaction_isolation", Isolation::RepeatableRead) => "repeatable read",
            ("transaction_isolation", Isolation::Serializable) => "serializable",
            ("transaction_read_only", _) => on_off(self.is_read_only),
            ("transaction_deferrable", _) => on_off(self.is_deferrable),
            _ => return None,
        })
    }

    /// Takes a normalized value. Other names change nothing.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        match name {
            "transaction_isolation" => {
                self.is_called_uncommitted = value == "read uncommitted";
                self.isolation = match value {
                    "serializable" => Isolation::Serializable,
                    "repeatable read" => Isolation::RepeatableRead,
                    _ => Isolation::ReadCommitted,
                };
            }
            "transaction_read_only" => self.is_read_only = value == "on",
            "transaction_deferrable" => self.is_deferrable = value == "on",
            _ => {}
        }
    }
}

impl Values {
    /// About its memory.
    pub(crate) fn bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 96;
        let texts =
            self.texts.iter().map(|(name, entry)| ENTRY_BYTES + name.len() + entry.text.len());
        let path = self.search_path.iter().map(|schema| size_of::<String>() + schema.len());
        size_of::<Self>() + texts.chain(path).sum::<usize>()
    }

    /// The defaults, and the values that the node fixes.
    pub(crate) fn new(
        identity: Identity,
        fixed: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Self {
        Self {
            texts: fixed
                .into_iter()
                .map(|(name, value)| (name.into(), Entry::new(value, Origin::Default)))
                .collect(),
            identity,
            format: FormatSettings::default(),
            search_path: vec!["$user".into(), "public".into()],
            timeouts: Timeouts { silent_consumer: Some(60_000), ..Timeouts::default() },
            work_bytes: 4 << 20,
            file_bytes_max: None,
            restricts_views: false,
            planning: Planning::default(),
            logging: LogSettings::default(),
            default_modes: Modes::default(),
            least_notice: Some(Severity::Notice),
            is_replica: false,
            copy_skips_checks: false,
            allows_unmatched_oids: false,
            refuses_policies: false,
            staleness_ms: None,
            read_at: None,
        }
    }

    pub(crate) fn read_mode(&self) -> ReadMode {
        let stale = self.staleness_ms.map(|bound_ms| ReadMode::Stale { bound_ms });
        self.read_at.map(ReadMode::At).or(stale).unwrap_or_default()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        match Definition::find(name) {
            Some(known) => {
                let stored = self.texts.get(known.name).map_or(known.default, |entry| &entry.text);
                self.identity.get(known.name).or(Some(stored))
            }
            None => self.texts.get(&name.to_ascii_lowercase()).map(|entry| &*entry.text),
        }
    }

    pub(super) fn lacks_names_of(&self, other: &Self) -> bool {
        other.texts.keys().any(|name| self.get(name).is_none())
    }

    /// Adds the other state's settings of an application with empty values, as far as there is room.
    pub(super) fn with_names_of(&self, other: &Self) -> Self {
        let mut values = self.clone();
        let mut bytes: usize =
            self.texts.iter().map(|(name, entry)| name.len() + entry.text.len()).sum();
        for name in other.texts.keys().filter(|name| self.get(name).is_none()) {
            bytes += name.len();
            if bytes <= TEXT_BYTES_MAX {
                values.texts.insert(name.clone(), Entry::new("", Origin::Default));
            }
        }
        values
    }

    pub(crate) fn set(&mut self, name: &str, text: &str, origin: Origin) -> Result<()> {
        let others = self.texts.iter().filter(|(other, _)| !other.eq_ignore_ascii_case(name));
        let bytes: usize = others.map(|(name, entry)| name.len() + entry.text.len()).sum();
        if bytes + name.len() + text.len() > TEXT_BYTES_MAX {
            let message = format!("the settings of a session exceed {TEXT_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let Some(definition) = Definition::find(name) else {
            return self.set_custom(name.to_ascii_lowercase(), Entry::new(text, origin));
        };
        let text = definition.normalize(text)?;
        let text = self.set_format(definition, &text)?.unwrap_or(text);
        let timeout = || definition.number(&text).ok().map(i64::unsigned_abs).filter(|&ms| ms > 0);
        match definition.name {
            "statement_timeout" => self.timeouts.statement = timeout(),
            "lock_timeout" => self.timeouts.lock = timeout(),
            "transaction_timeout" => self.timeouts.transaction = timeout(),
            "idle_in_transaction_session_timeout" => self.timeouts.idle_in_transaction = timeout(),
            "idle_session_timeout" => self.timeouts.idle = timeout(),
            MAX_STALENESS => self.staleness_ms = timeout(),
            READ_AT if text.is_empty() => self.read_at = None,
            READ_AT => {
                self.read_at =
                    Some(Timestamp(text.parse().map_err(|_| definition.invalid(&text))?));
            }
            "wal_sender_timeout" => self.timeouts.silent_consumer = timeout(),
            "client_min_messages" => self.least_notice = severity_named(&text),
            REPLICATION_ROLE => self.is_replica = text == "replica",
            ALLOW_UNMATCHED_OIDS => self.allows_unmatched_oids = text == "on",
            COPY_SKIPS_CHECKS => self.copy_skips_checks = text == "on",
            "row_security" => self.refuses_policies = text == "off",
            "work_mem" => self.work_bytes = (definition.number(&text)? as usize) << 10,
            "temp_file_limit" => {
                self.file_bytes_max = (definition.number(&text)? << 10).try_into().ok();
            }
            "extra_float_digits" => {
                self.format.extra_float_digits = definition.number(&text)? as i32;
            }
            StringSyntax::SETTING => self.format.string_syntax = StringSyntax::of_setting(&text),
            "search_path" => {
                self.search_path =
                    split_identifiers(&text, ',').ok_or_else(|| definition.invalid(&text))?;
            }
            "default_statistics_target" => {
                self.planning.statistics_target = definition.number(&text)? as usize;
            }
            "plan_cache_mode" => {
                self.planning.mode = match text.as_str() {
                    "force_generic_plan" => PlanCacheMode::Generic,
                    "force_custom_plan" => PlanCacheMode::Custom,
                    _ => PlanCacheMode::Auto,
                };
            }
            name if decides_rules(name) => self.planning.rules = rules_with(self, name, &text)?,
            name => {
                self.logging.set(definition, &text)?;
                self.default_modes.set(name.strip_prefix("default_").unwrap_or_default(), &text);
            }
        }
        self.texts.insert(definition.name.into(), Entry::new(text, origin));
        Ok(())
    }

    /// For a setting of the application, such as `app.region`.
    fn set_custom(&mut self, name: String, entry: Entry) -> Result<()> {
        if !name.contains('.') || name.starts_with("quorate.") {
            return Err(unrecognized(&name));
        }
        if !name.split('.').all(is_plain_identifier) {
            let message = format!("invalid configuration parameter name \"{name}\"");
            return Err(SqlError::new(SqlState::INVALID_NAME, message)
                .with_detail("Each part of the name must be an identifier that needs no quotes."));
        }
        self.texts.insert(name, entry);
        Ok(())
    }

    /// Handles the settings that have a syntax of their own, and returns their normal form.
    fn set_format(&mut self, definition: &Definition, text: &str) -> Result<Option<String>> {
        let format = &mut self.format;
        Ok(Some(match definition.name {
            "TimeZone" => {
                format.time_zone = TimeZone::parse(text)?;
                format.time_zone.name().into()
            }
            "DateStyle" => {
                format.date_style = DateStyle::parse(text, format.date_style)?;
                format.date_style.to_string()
            }
            "IntervalStyle" => {
                format.interval_style = IntervalStyle::parse(text)?;
                format.interval_style.to_string()
            }
            "bytea_output" => {
                format.bytea_output = ByteaOutput::parse(text)?;
                format.bytea_output.to_string()
            }
            MonetaryLocale::SETTING => {
                format.monetary_locale = MonetaryLocale::parse(text)?;
                text.into()
            }
            "client_encoding" => {
                format.client_encoding = Encoding::parse(text)?;
                format.client_encoding.name().into()
            }
            "plpgsql.extra_errors" | "plpgsql.extra_warnings" if !names_checks(text) => {
                return Err(definition.invalid(text));
            }
            RESTRICTED_KINDS => {
                let is_kind = |kind: &String| kind == "view" || kind == "foreign-table";
                let kinds = split_identifiers(text, ',').filter(|kinds| kinds.iter().all(is_kind));
                self.restricts_views = kinds
                    .ok_or_else(|| definition.invalid(text))?
                    .iter()
                    .any(|kind| kind == "view");
                text.into()
            }
            "application_name" => ascii_name(text),
            _ => return Ok(None),
        }))
    }
}

fn severity_named(level: &str) -> Option<Severity> {
    Some(match level {
        "error" => return None,
        "warning" => Severity::Warning,
        "notice" => Severity::Notice,
        "info" => Severity::Info,
        "log" => Severity::Log,
        _ => Severity::Debug,
    })
}

fn names_checks(list: &str) -> bool {
    let checks = ["shadowed_variables", "strict_multi_assignment", "too_many_rows"];
    split_identifiers(list, ',').is_some_and(|names| {
        names == ["all"] || names == ["none"] || names.iter().all(|name| checks.contains(&&**name))
    })
}

fn is_plain_identifier(part: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
    part.starts_with(is_letter)
        && part.chars().all(|c| is_letter(c) || matches!(c, '0'..='9' | '$'))
}

pub(crate) fn unrecognized(name: &str) -> SqlError {
    let message = format!("unrecognized configuration parameter \"{name}\"");
    // Users of other databases try SHOW for these lists.
    let lists =
        [["tables", "dt"], ["databases", "l"], ["schemas", "dn"], ["users", "du"], ["roles", "du"]];
    let hint = match lists.iter().find(|[objects, _]| name.eq_ignore_ascii_case(objects)) {
        Some([objects, command]) => {
            format!("In psql and in quorate sql shell, \\{command} lists the {objects}.")
        }
        None => "SHOW ALL lists the settings that Quorate has.".into(),
    };
    SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(hint)
}
