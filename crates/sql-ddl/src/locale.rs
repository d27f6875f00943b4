//! The locale of a new database.

use quorate_sql_parser::ddl::Parameter;
use quorate_sql_schema::{Database, Locale, Provider};
use quorate_sql_types::{Collation, Notice, Result, SqlError, SqlState};

use crate::parts::{Notices, Writer};

/// The options of CREATE DATABASE that this module reads.
pub(crate) const OPTIONS: [&str; 6] =
    ["builtin_locale", "icu_locale", "lc_collate", "lc_ctype", "locale", "locale_provider"];

/// What a new database stores. `None` is the locale C.
pub(crate) fn database_locale(
    writer: &Writer<'_>,
    notices: &mut Notices<'_>,
    options: &[Parameter],
    template: Option<&Database>,
) -> Result<Option<Locale>> {
    // The template's indexes hold keys of its own locale.
    if let Some(template) = template {
        let own = template.locale.clone().unwrap_or_else(Locale::c);
        if chosen(&own, options)?.rules != own.rules {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "the new locale is incompatible with that of the template database"
            )
            .with_hint("Omit the locale, or use template0 as the template."));
        }
        return Ok(template.locale.clone());
    }

    let locale = chosen(&writer.catalog().default_locale(), options)?;
    warn_of_unknown_language(notices, &locale);
    Ok((locale != Locale::c()).then_some(locale))
}

pub(crate) fn warn_of_unknown_language(notices: &mut Notices<'_>, locale: &Locale) {
    if let (false, Some(tag)) = (locale.has_known_language(), &locale.name) {
        let message = format!("ICU locale \"{tag}\" has an unknown language");
        notices.push(Notice::warning(SqlState::WARNING, message));
    }
}

/// The cluster's default stands in for PostgreSQL's template: it supplies what the options omit.
fn chosen(default: &Locale, options: &[Parameter]) -> Result<Locale> {
    let get =
        |name: &str| options.iter().find(|given| given.name == name).map(|given| &*given.value);
    // ICU has no locale C.
    let implied = match get("locale").is_some_and(is_c) && get("icu_locale").is_none() {
        true if default.provider == Provider::Icu => Provider::Libc,
        _ => default.provider,
    };
    let provider = get("locale_provider").map_or(Ok(implied), |word| {
        let unknown = || error!(INVALID_OBJECT_DEFINITION, "unrecognized locale provider: {word}");
        Provider::parse(word).ok_or_else(unknown)
    })?;
    for (option, own, word) in
        [("icu_locale", Provider::Icu, "icu"), ("builtin_locale", Provider::Builtin, "builtin")]
    {
        // Unlike PostgreSQL, this accepts C under the option of another provider.
        if provider != own && get(option).is_some_and(|name| !is_c(name)) {
            let option = option.to_uppercase();
            return Err(error!(INVALID_OBJECT_DEFINITION, "{option} needs LOCALE_PROVIDER {word}"));
        }
    }
    // With another provider, LOCALE can be a name that the C library lacks.
    let shared =
        get("locale").filter(|name| provider == Provider::Libc || Locale::libc(name, name).is_ok());
    let collate = get("lc_collate").or(shared).unwrap_or(&default.collate);
    let ctype = get("lc_ctype").or(shared).unwrap_or(&default.ctype);
    let libc = Locale::libc(collate, ctype).map_err(as_wrong_name)?;
    let inherited = default.name.as_deref().filter(|_| default.provider == provider);
    let name = |option| get(option).or(get("locale")).or(inherited);
    let own = match provider {
        Provider::Libc => return Ok(libc),
        Provider::Builtin => {
            Locale::builtin(name("builtin_locale").filter(|name| !is_c(name)).unwrap_or("C"))?
        }
        Provider::Icu => Locale::icu(name("icu_locale").ok_or_else(|| {
            error!(INVALID_PARAMETER_VALUE, "LOCALE or ICU_LOCALE must be specified")
        })?)?,
    };
    Ok(Locale { collate: libc.collate, ctype: libc.ctype, ..own })
}

fn is_c(name: &str) -> bool {
    Collation::of_libc(name) == Some(Collation::C)
}

/// PostgreSQL has another code here than in CREATE COLLATION.
fn as_wrong_name(mut error: SqlError) -> SqlError {
    error.code = SqlState::WRONG_OBJECT_TYPE;
    error
}
