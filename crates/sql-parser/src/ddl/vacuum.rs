//! VACUUM and ANALYZE. Most options tune how PostgreSQL treats its pages, so they are only checked.

use std::ops::RangeInclusive;

use quorate_sql_types::{Result, SqlError, text};

use super::ast::*;
use super::{column_names, value};
use crate::Tokens;

const SWITCHES: &str = "analyze disable_page_skipping freeze full only_database_stats \
    process_main process_toast skip_database_stats truncate";
const WORKERS_MAX: u32 = 1024;
const BUFFER_KIB: RangeInclusive<f64> = 128.0..=16_777_216.0;

/// An option in parentheses. A number above zero counts as on.
struct Switch {
    name: String,
    is_on: bool,
}

pub(super) fn vacuum(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let mut options = Vec::new();
    let analyzes = if tokens.peek("(") {
        options = tokens.parenthesized_list(|tokens| option(tokens, Maintenance::Vacuum))?;
        check_combination(tokens, &options)?;
        state(&options, "analyze") == Some(true)
    } else {
        for hint in ["full", "freeze", "verbose"] {
            tokens.eat(hint);
        }
        tokens.eat_any(&["analyze", "analyse"]).is_some()
    };
    tables(
        tokens,
        if analyzes { Maintenance::VacuumAnalyze } else { Maintenance::Vacuum },
        &options,
    )
}

pub(super) fn analyze(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let mut options = Vec::new();
    if !tokens.eat("verbose") && tokens.peek("(") {
        options = tokens.parenthesized_list(|tokens| option(tokens, Maintenance::Analyze))?;
    }
    tables(tokens, Maintenance::Analyze, &options)
}

/// The value of an option in parentheses, which is true if it is omitted.
pub(super) fn boolean(tokens: &mut Tokens<'_>) -> Result<bool> {
    if matches!(tokens.symbol(0), "," | ")") {
        return Ok(true);
    }
    text::parse_bool(&value(tokens)?)
        .ok_or_else(|| tokens.error("the option requires a Boolean value"))
}

fn option(tokens: &mut Tokens<'_>, work: Maintenance) -> Result<Switch> {
    let name = tokens.label()?.replace("analyse", "analyze");
    let value = if matches!(tokens.symbol(0), "," | ")") { "on".into() } else { value(tokens)? };
    let invalid = |expected| tokens.error(format!("option \"{name}\" requires {expected}"));
    let switch = || text::parse_bool(&value).ok_or_else(|| invalid("a Boolean value"));
    let is_on = match (&*name, work) {
        ("verbose" | "skip_locked", _) => switch()?,
        ("buffer_usage_limit", _) => check_buffer_size(&value).map(|()| true)?,
        ("index_cleanup", Maintenance::Vacuum) => value.eq_ignore_ascii_case("auto") || switch()?,
        ("parallel", Maintenance::Vacuum) => {
            let workers = value.parse::<u32>().ok().filter(|workers| *workers <= WORKERS_MAX);
            workers.ok_or_else(|| invalid("a number of workers"))? > 0
        }
        (_, Maintenance::Vacuum) if SWITCHES.split(' ').any(|known| known == name) => switch()?,
        _ => {
            let command = if work == Maintenance::Vacuum { "VACUUM" } else { "ANALYZE" };
            return Err(tokens.error(format!("unrecognized {command} option \"{name}\"")));
        }
    };
    Ok(Switch { name, is_on })
}

fn check_buffer_size(size: &str) -> Result<()> {
    let number = size.trim().trim_end_matches(char::is_alphabetic);
    let unit = Some(&size.trim()[number.len()..]).filter(|it| !it.is_empty()).unwrap_or("kB");
    let power = (-1..).zip(["B", "kB", "MB", "GB", "TB"]).find(|(_, known)| *known == unit);
    let kib = number.trim().parse::<f64>().ok().zip(power).map(|(n, (p, _))| n * 1024_f64.powi(p));
    if kib.is_some_and(|kib| kib == 0.0 || BUFFER_KIB.contains(&kib)) {
        return Ok(());
    }
    Err(SqlError::invalid_parameter("BUFFER_USAGE_LIMIT must be 0, or from 128 kB to 16 GB"))
}

/// The last mention of an option decides.
fn state(options: &[Switch], name: &str) -> Option<bool> {
    options.iter().rfind(|option| option.name == name).map(|option| option.is_on)
}

fn check_combination(tokens: &Tokens<'_>, options: &[Switch]) -> Result<()> {
    let is_on = |name| state(options, name) == Some(true);
    let needs_pages = is_on("parallel")
        || is_on("disable_page_skipping")
        || is_on("buffer_usage_limit") && !is_on("analyze")
        || state(options, "process_toast") == Some(false);
    if is_on("full") && needs_pages {
        return Err(tokens.unsupported("VACUUM FULL with these options"));
    }
    let works = ["analyze", "freeze", "full", "disable_page_skipping", "skip_database_stats"];
    if is_on("only_database_stats") && (!tokens.at_end() || works.into_iter().any(is_on)) {
        return Err(tokens.unsupported("ONLY_DATABASE_STATS with tables or other work"));
    }
    Ok(())
}

fn tables(tokens: &mut Tokens<'_>, work: Maintenance, options: &[Switch]) -> Result<Ddl> {
    let table = |tokens: &mut Tokens<'_>| {
        Ok(MaintainedTable {
            only: tokens.peek("only"),
            name: tokens.relation()?,
            columns: column_names(tokens)?,
        })
    };
    let skips = state(options, "skip_locked") == Some(true);
    let locked = if skips { LockedTables::Skip } else { LockedTables::Await };
    Ok(Ddl::Maintain(work, if tokens.at_end() { Vec::new() } else { tokens.list(table)? }, locked))
}
