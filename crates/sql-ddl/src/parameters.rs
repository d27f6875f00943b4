//! Storage parameters, and the cluster's settings.

use std::ops::RangeInclusive;

use quorate_sql_parser::ddl::{ObjectKind, Parameter};
use quorate_sql_schema::{Object, Settings};
use quorate_sql_types::{Result, SqlError, text};

use crate::Context;

const RANGE_MAX_BYTES: &str = "quorate.range_max_bytes";
const RANGE_BYTES: RangeInclusive<u64> = 1 << 10..=1 << 40;
const FILLFACTORS: RangeInclusive<f64> = 10.0..=100.0;
/// The beginnings of PostgreSQL's other storage parameters.
const UNSUPPORTED: &str = "autovacuum_ deduplicate_items log_autovacuum_ oids parallel_workers \
    toast user_catalog_table vacuum_";

/// Checks parameters, and returns them as the catalog lists them. They tune how PostgreSQL treats
/// its pages, so they have no further effect.
pub(crate) fn storage_options(kind: ObjectKind, parameters: &[Parameter]) -> Result<Vec<String>> {
    let mut options = Vec::new();
    for (place, Parameter { name, value }) in parameters.iter().enumerate() {
        if parameters[..place].iter().any(|earlier| earlier.name == *name) {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "parameter \"{name}\" specified more than once"
            ));
        }
        let invalid = |ty| {
            error!(INVALID_PARAMETER_VALUE, "invalid value for {ty} option \"{name}\": {value}")
        };
        match (&**name, kind) {
            ("fillfactor", _) => {
                if !FILLFACTORS.contains(&value.parse().map_err(|_| invalid("integer"))?) {
                    return Err(error!(
                        INVALID_PARAMETER_VALUE,
                        "value {value} out of bounds for option \"{name}\""
                    )
                    .with_detail("Valid values are between \"10\" and \"100\"."));
                }
            }
            ("autovacuum_enabled", ObjectKind::Table) => {
                text::parse_bool(value).ok_or_else(|| invalid("boolean"))?;
            }
            ("oids", ObjectKind::Table) if text::parse_bool(value) == Some(false) => continue,
            _ if UNSUPPORTED.split(' ').any(|known| name.starts_with(known)) => {
                return Err(SqlError::unsupported(format_args!("storage parameter \"{name}\"")));
            }
            _ => return Err(error!(INVALID_PARAMETER_VALUE, "unrecognized parameter \"{name}\"")),
        }
        options.push(format!("{name}={value}"));
    }
    Ok(options)
}

impl Context<'_> {
    pub(crate) fn alter_system(
        &mut self,
        setting: Option<&str>,
        value: Option<&str>,
    ) -> Result<()> {
        let name = setting.unwrap_or(RANGE_MAX_BYTES);
        if !self.is_superuser() {
            return Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "permission denied to set parameter \"{name}\""
            ));
        }
        if name != RANGE_MAX_BYTES {
            return Err(match name.starts_with("quorate.") {
                true => error!(UNDEFINED_OBJECT, "unrecognized configuration parameter \"{name}\""),
                false => SqlError::unsupported(format_args!("ALTER SYSTEM for \"{name}\"")),
            });
        }
        let parse = |value| {
            bytes(value).filter(|bytes| RANGE_BYTES.contains(bytes)).ok_or_else(|| {
                error!(
                    INVALID_PARAMETER_VALUE,
                    "invalid value for parameter \"{name}\": \"{value}\""
                )
                .with_hint("Give a size from 1kB to 1TB, in the unit B, kB, MB, GB or TB.")
            })
        };
        let range_max_bytes = value.map(parse).transpose()?;
        self.transaction.put(Object::Settings(Settings { range_max_bytes }));
        Ok(())
    }
}

/// Takes PostgreSQL's units, and those of the node's flags.
fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let power = match unit.trim() {
        "" | "B" => 0,
        "kB" | "KiB" => 1,
        "MB" | "MiB" => 2,
        "GB" | "GiB" => 3,
        "TB" | "TiB" => 4,
        _ => return None,
    };
    Some((number.trim().parse::<f64>().ok()? * 1024_f64.powi(power)) as u64)
}
