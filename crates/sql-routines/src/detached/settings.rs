//! The settings under which a routine runs in an index.

use std::collections::BTreeMap;

use quorate_sql_schema::{Catalog, RoutineSetting, SearchPath, Table};
use quorate_sql_types::{
    ByteaOutput, DateStyle, FormatSettings, IntervalStyle, MonetaryLocale, Oid, Result, SqlError,
    StringSyntax, TimeZone, split_identifiers,
};

/// What the interpreter itself reads.
const LANGUAGE_DEFAULTS: [(&str, &str); 5] = [
    ("plpgsql.check_asserts", "on"),
    ("plpgsql.extra_errors", "none"),
    ("plpgsql.extra_warnings", "none"),
    ("plpgsql.print_strict_params", "off"),
    ("plpgsql.variable_conflict", "error"),
];

#[derive(Clone)]
pub(super) struct Settings {
    /// What SET clauses have assigned, by the name in lower case.
    assigned: BTreeMap<String, String>,
    pub(super) path: SearchPath,
    pub(super) format: FormatSettings,
}

impl Settings {
    pub(super) fn fixed(catalog: &Catalog, table: &Table) -> Self {
        let database = catalog.schema(table.schema).and_then(|schema| schema.database);
        Self {
            assigned: BTreeMap::new(),
            path: catalog.search_path(database.unwrap_or_default(), table.owner, "", &[]),
            format: FormatSettings { is_for_index: true, ..FormatSettings::default() },
        }
    }

    pub(super) fn with(
        &self,
        clauses: &[RoutineSetting],
        catalog: &Catalog,
        owner: Oid,
    ) -> Result<Self> {
        let Self { mut assigned, mut path, mut format } = self.clone();
        for RoutineSetting { name, value } in clauses {
            let (name, mut value) = (name.to_ascii_lowercase(), value.clone());
            let invalid = || SqlError::corrupt("setting of a routine");
            match name.as_str() {
                "search_path" => {
                    let schemas = split_identifiers(&value, ',').ok_or_else(invalid)?;
                    path = catalog.search_path(path.database, owner, "", &schemas);
                }
                "datestyle" => {
                    format.date_style = DateStyle::parse(&value, format.date_style)?;
                    // A value can name only one half of the style.
                    value = format.date_style.to_string();
                }
                "timezone" => format.time_zone = TimeZone::parse(&value)?,
                "intervalstyle" => format.interval_style = IntervalStyle::parse(&value)?,
                "bytea_output" => format.bytea_output = ByteaOutput::parse(&value)?,
                MonetaryLocale::SETTING => format.monetary_locale = MonetaryLocale::parse(&value)?,
                StringSyntax::SETTING => format.string_syntax = StringSyntax::of_setting(&value),
                "extra_float_digits" => {
                    format.extra_float_digits = value.trim().parse().map_err(|_| invalid())?;
                }
                _ => {}
            }
            assigned.insert(name, value);
        }
        Ok(Self { assigned, path, format })
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.assigned == other.assigned
    }

    /// `None` if the value would be a session's.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let name = name.to_ascii_lowercase();
        let default = || LANGUAGE_DEFAULTS.iter().find(|(known, _)| *known == name);
        self.assigned.get(&name).map(String::as_str).or_else(|| default().map(|(_, value)| *value))
    }
}
