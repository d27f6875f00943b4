//! Storage parameters.

use std::ops::RangeInclusive;

use quorate_sql_parser::ddl::Parameter;
use quorate_sql_schema::{DeclaredMethod, Table};
use quorate_sql_store::ClusterSetting;
use quorate_sql_types::{Result, SqlError, text};

const INTEGER_MAX: f64 = i32::MAX as f64;
/// The parameters of tables that have no form with `toast.`.
const NOT_FOR_TOAST: [&str; 6] = [
    "autovacuum_analyze_scale_factor",
    "autovacuum_analyze_threshold",
    "fillfactor",
    "parallel_workers",
    "toast_tuple_target",
    "user_catalog_table",
];

/// What can have parameters.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Holder {
    Table,
    Index(DeclaredMethod),
    Class(Summary),
    View,
    Column,
}

/// What an operator class with parameters stores in PostgreSQL.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Summary {
    Signature,
    Bloom,
    Intervals,
}

/// The values of a parameter.
enum Domain {
    Boolean,
    Integer(RangeInclusive<f64>),
    Real(RangeInclusive<f64>),
    Words(&'static [&'static str]),
}

fn domain(holder: Holder, name: &str) -> Option<Domain> {
    use DeclaredMethod::{Brin, Btree, Gin, Gist, Hash, Hnsw, IvfFlat, SpGist};
    Some(match (holder, name) {
        (Holder::Table | Holder::Index(Btree | Hash | Gist | SpGist), "fillfactor") => {
            Domain::Integer(10.0..=100.0)
        }
        (Holder::Index(Btree), "deduplicate_items")
        | (Holder::Index(Gin), "fastupdate")
        | (Holder::Index(Brin), "autosummarize")
        | (Holder::Table, "autovacuum_enabled" | "vacuum_truncate" | "user_catalog_table")
        | (Holder::View, "security_barrier" | "security_invoker") => Domain::Boolean,
        (Holder::Index(Gin), "gin_pending_list_limit") => Domain::Integer(64.0..=INTEGER_MAX),
        (Holder::Index(Gist), "buffering") => Domain::Words(&["auto", "on", "off"]),
        (Holder::Index(Brin), "pages_per_range") => Domain::Integer(1.0..=131_072.0),
        (Holder::Index(Hnsw), "m") => Domain::Integer(2.0..=100.0),
        (Holder::Index(Hnsw), "ef_construction") => Domain::Integer(4.0..=1000.0),
        (Holder::Index(IvfFlat), "lists") => Domain::Integer(1.0..=32_768.0),
        (Holder::Class(Summary::Signature), "siglen") => Domain::Integer(1.0..=2024.0),
        (Holder::Class(Summary::Bloom), "n_distinct_per_range") => Domain::Real(-1.0..=INTEGER_MAX),
        (Holder::Class(Summary::Bloom), "false_positive_rate") => Domain::Real(0.0001..=0.25),
        (Holder::Class(Summary::Intervals), "values_per_range") => Domain::Integer(8.0..=256.0),
        (Holder::View, "check_option") => Domain::Words(&["local", "cascaded"]),
        (Holder::Table, "parallel_workers") => Domain::Integer(0.0..=1024.0),
        (Holder::Table, "toast_tuple_target") => Domain::Integer(128.0..=8160.0),
        (Holder::Table, "log_autovacuum_min_duration") => Domain::Integer(-1.0..=INTEGER_MAX),
        (Holder::Column, "n_distinct" | "n_distinct_inherited") => Domain::Real(-1.0..=f64::MAX),
        (Holder::Table, "vacuum_max_eager_freeze_failure_rate") => Domain::Real(0.0..=1.0),
        (Holder::Table, "vacuum_index_cleanup") => {
            Domain::Words(&["auto", "on", "off", "true", "false", "yes", "no", "1", "0"])
        }
        (Holder::Table, _) if name.contains('.') => {
            let own = name.strip_prefix(Table::TOAST_PREFIX);
            domain(holder, own.filter(|own| !own.contains('.') && !NOT_FOR_TOAST.contains(own))?)?
        }
        (Holder::Table, _) => match name.strip_prefix("autovacuum_")? {
            "vacuum_threshold" | "analyze_threshold" => Domain::Integer(0.0..=INTEGER_MAX),
            "vacuum_insert_threshold" | "vacuum_max_threshold" => {
                Domain::Integer(-1.0..=INTEGER_MAX)
            }
            "freeze_min_age" | "multixact_freeze_min_age" => Domain::Integer(0.0..=1e9),
            "freeze_table_age" | "multixact_freeze_table_age" => Domain::Integer(0.0..=2e9),
            "freeze_max_age" => Domain::Integer(1e5..=2e9),
            "multixact_freeze_max_age" => Domain::Integer(1e4..=2e9),
            "vacuum_cost_limit" => Domain::Integer(1.0..=10_000.0),
            "vacuum_scale_factor"
            | "vacuum_insert_scale_factor"
            | "analyze_scale_factor"
            | "vacuum_cost_delay" => Domain::Real(0.0..=100.0),
            _ => return None,
        },
        _ => return None,
    })
}

impl Domain {
    fn check(&self, Parameter { name, value }: &Parameter) -> Result<()> {
        let invalid = |ty| {
            error!(INVALID_PARAMETER_VALUE, "invalid value for {ty} option \"{name}\": {value}")
        };
        let (ty, range) = match self {
            Self::Boolean => {
                return text::parse_bool(value).map(drop).ok_or_else(|| invalid("boolean"));
            }
            Self::Words(words) => {
                // Views compare the stored word.
                let word =
                    if name == "check_option" { value.clone() } else { value.to_lowercase() };
                return words.contains(&&*word).then_some(()).ok_or_else(|| invalid("enum"));
            }
            Self::Integer(range) => ("integer", range),
            Self::Real(range) => ("floating point", range),
        };
        if range.contains(&value.parse().map_err(|_| invalid(ty))?) {
            return Ok(());
        }
        Err(error!(INVALID_PARAMETER_VALUE, "value {value} out of bounds for option \"{name}\"")
            .with_detail(format!(
                "The option takes values from {} to {}.",
                range.start(),
                range.end()
            )))
    }
}

/// Checks parameters, and returns them as the catalog lists them. PostgreSQL's own for tables and
/// indexes tune how it treats its pages, so they have no further effect.
pub(crate) fn storage_options(holder: Holder, parameters: &[Parameter]) -> Result<Vec<String>> {
    let mut options = Vec::new();
    for (place, parameter @ Parameter { name, value }) in parameters.iter().enumerate() {
        if parameters[..place].iter().any(|earlier| earlier.name == *name) {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "parameter \"{name}\" specified more than once"
            ));
        }
        if let (Some(setting), Holder::Table) = (ClusterSetting::of_option(name), holder) {
            options.push(format!("{name}={}", setting.normalize(name, value)?));
            continue;
        }
        match (domain(holder, name), holder) {
            (Some(domain), _) => domain.check(parameter)?,
            (_, Holder::Table) if name == "oids" && text::parse_bool(value) == Some(false) => {
                continue;
            }
            (_, Holder::Table) if name == "oids" => {
                return Err(SqlError::unsupported(format_args!("storage parameter \"{name}\"")));
            }
            _ => return Err(unrecognized(name)),
        }
        options.push(format!("{name}={value}"));
    }
    Ok(options)
}

/// The two parameters have no effect here, but PostgreSQL could not restore a dump that breaks this rule.
pub(crate) fn check_graph_size(options: &[String]) -> Result<()> {
    let value = |prefix: &str, default: f64| {
        options.iter().find_map(|own| own.strip_prefix(prefix)?.parse().ok()).unwrap_or(default)
    };
    if value("ef_construction=", 64.0) < 2.0 * value("m=", 16.0) {
        return Err(error!(INVALID_PARAMETER_VALUE, "ef_construction must be at least twice m"));
    }
    Ok(())
}

/// The same for the parameters of an operator class.
pub(crate) fn class_options(
    method: DeclaredMethod,
    class: &str,
    parameters: &[Parameter],
) -> Result<Vec<String>> {
    let summary = match class {
        "tsvector_ops" | "gist_trgm_ops" | "gist_ltree_ops" | "gist__ltree_ops"
        | "gist_hstore_ops"
            if method == DeclaredMethod::Gist =>
        {
            Summary::Signature
        }
        _ if class.ends_with("_bloom_ops") => Summary::Bloom,
        _ if class.ends_with("_minmax_multi_ops") => Summary::Intervals,
        _ => return Err(error!(INVALID_PARAMETER_VALUE, "operator class {class} has no options")),
    };
    let options = storage_options(Holder::Class(summary), parameters)?;
    let is_aligned =
        |length: &Parameter| length.value.parse().is_ok_and(|bytes: u32| bytes.is_multiple_of(4));
    if class == "gist_ltree_ops" && !parameters.iter().all(is_aligned) {
        return Err(error!(INVALID_PARAMETER_VALUE, "siglen value must be a multiple of 4"));
    }
    Ok(options)
}

/// The options after RESET and SET.
pub(crate) fn changed_options(
    holder: Holder,
    options: &[String],
    removed: &[String],
    new: &[Parameter],
) -> Result<Vec<String>> {
    let mut kept = parameters_of(options);
    kept.retain(|old| !removed.contains(&old.name) && new.iter().all(|own| own.name != old.name));
    storage_options(holder, &[&kept, new].concat())
}

fn unrecognized(name: &str) -> SqlError {
    let mut error = error!(INVALID_PARAMETER_VALUE, "unrecognized parameter \"{name}\"");
    error.hint = ["replica", "zone"].iter().any(|part| name.contains(part)).then(|| {
        "A table has the options replicas, zones and leader_zone, and its indexes follow it.".into()
    });
    error
}

/// The reverse of `storage_options`.
pub(crate) fn parameters_of(options: &[String]) -> Vec<Parameter> {
    let pairs = options.iter().filter_map(|option| option.split_once('='));
    pairs.map(|(name, value)| Parameter { name: name.into(), value: value.into() }).collect()
}
