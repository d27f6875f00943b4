//! The collations of `pg_catalog`.
//!
//! Columns store their OIDs, which follow from the places in two lists of CLDR's locales. So a new
//! locale goes at the end of its list, and none is ever removed.

use std::sync::LazyLock;

use quorate_sql_types::{CollationId, Oid};

use super::{Locale, NamedCollation};
use crate::oids;

pub(super) const ICU_SUFFIX: &str = "-x-icu";
pub(super) const OF_LEVEL_1: [&str; 4] = ["default", "C", "POSIX", "ucs_basic"];

/// These have PostgreSQL's OIDs, except the last, which `initdb` numbers.
const FIXED: [(Oid, &str); 8] = [
    (CollationId::DEFAULT.0, "default"),
    (811, "pg_c_utf8"),
    (CollationId::C.0, "C"),
    (951, "POSIX"),
    (962, "ucs_basic"),
    (963, "unicode"),
    (6411, "pg_unicode_fast"),
    (10_999, "C.utf8"),
];

/// A run of OIDs, with one collation for each locale of a list.
struct Series {
    first_oid: Oid,
    locales: &'static LazyLock<Vec<&'static str>>,
    suffix: &'static str,
}

static ICU_LOCALES: LazyLock<Vec<&str>> =
    LazyLock::new(|| include_str!("icu-locales.txt").split_whitespace().collect());
static LIBC_LOCALES: LazyLock<Vec<&str>> =
    LazyLock::new(|| include_str!("libc-locales.txt").split_whitespace().collect());

static SERIES: [Series; 3] = [
    Series { first_oid: 11_000, locales: &LIBC_LOCALES, suffix: "" },
    Series { first_oid: 14_000, locales: &ICU_LOCALES, suffix: ICU_SUFFIX },
    Series { first_oid: 10_200, locales: &LIBC_LOCALES, suffix: ".utf8" },
];

pub(super) fn all_oids() -> impl Iterator<Item = Oid> {
    let runs = SERIES.iter().flat_map(|series| (series.first_oid..).take(series.locales.len()));
    FIXED.into_iter().map(|(oid, _)| oid).chain(runs)
}

pub(super) fn oid_of(name: &str) -> Option<Oid> {
    // Systems other than Linux spell the encoding like this.
    if let Some(locale) = name.strip_suffix(".UTF-8") {
        return oid_of(&format!("{locale}.utf8"));
    }
    let in_series = |series: &Series| {
        let locale = name.strip_suffix(series.suffix)?;
        Some(series.first_oid + series.locales.iter().position(|known| *known == locale)? as Oid)
    };
    let fixed = FIXED.into_iter().find(|(_, known)| *known == name);
    fixed.map(|(oid, _)| oid).or_else(|| SERIES.iter().find_map(in_series))
}

pub(super) fn with_oid(oid: Oid) -> Option<NamedCollation> {
    let in_series = |series: &Series| {
        let locale = series.locales.get(oid.checked_sub(series.first_oid)? as usize)?;
        Some(format!("{locale}{}", series.suffix))
    };
    let fixed = FIXED.into_iter().find(|(known, _)| *known == oid);
    let name =
        fixed.map(|(_, name)| name.to_owned()).or_else(|| SERIES.iter().find_map(in_series))?;
    let locale = match (&*name, name.strip_suffix(ICU_SUFFIX)) {
        ("default", _) => Ok(Locale::c()),
        ("pg_c_utf8", _) => Locale::builtin("C.UTF-8"),
        ("ucs_basic", _) => Locale::builtin("C"),
        ("pg_unicode_fast", _) => Locale::builtin("PG_UNICODE_FAST"),
        ("unicode", _) => Locale::icu("und"),
        (_, Some(tag)) => Locale::icu(tag),
        (place, None) if place.contains('_') && !place.contains('.') => {
            let full = format!("{place}.utf8");
            Locale::libc(&full, &full)
        }
        (full, None) => Locale::libc(full, full),
    };
    let locale = locale.expect("the lists have only valid locales");
    Some(NamedCollation { oid, schema: oids::PG_CATALOG, name, owner: oids::FIRST_ROLE, locale })
}

pub(super) fn has_language(language: &str) -> bool {
    ICU_LOCALES.contains(&language)
}
