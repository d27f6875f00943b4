//! The database itself: its locale, owner and rights.

use crate::quote::{identifier, literal};
use crate::side::Session;
use crate::table::USER_SCHEMA;
use crate::{Import, ImportError, Result};

/// The database from which the import creates the copy.
pub(crate) const MAINTENANCE: &str = "postgres";
pub(crate) const READ_ONLY: &str = "default_transaction_read_only";
pub(crate) const OWN_OID: &str = "(SELECT oid FROM pg_database WHERE datname = current_database())";

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Locale {
    pub(crate) collate: String,
    pub(crate) ctype: String,
    /// `c` for libc, `i` for ICU, or `b` for the built-in one.
    pub(crate) provider: String,
    /// Empty for libc.
    pub(crate) name: String,
    rules: String,
}

impl Locale {
    pub(crate) async fn of(session: &mut Session) -> Result<Self> {
        // Each version has other columns.
        let sql = "SELECT d->>'datcollate', d->>'datctype', coalesce(d->>'datlocprovider', 'c'), \
              coalesce(d->>'datlocale', d->>'daticulocale'), d->>'daticurules' \
            FROM (SELECT to_jsonb(p) d FROM pg_database p WHERE datname = current_database()) own";
        let [collate, ctype, provider, name, rules] = session.row(sql).await?;
        Ok(Self { collate: in_utf8(&collate), ctype: in_utf8(&ctype), provider, name, rules })
    }

    /// The options of CREATE DATABASE.
    pub(crate) fn clause(&self) -> String {
        let [collate, ctype, name, rules] =
            [&self.collate, &self.ctype, &self.name, &self.rules].map(|text| literal(text));
        let provider = match self.provider.as_str() {
            "i" if self.rules.is_empty() => format!("icu ICU_LOCALE {name}"),
            "i" => format!("icu ICU_LOCALE {name} ICU_RULES {rules}"),
            "b" => format!("builtin BUILTIN_LOCALE {name}"),
            _ => "libc".into(),
        };
        format!(
            "TEMPLATE template0 LC_COLLATE {collate} LC_CTYPE {ctype} LOCALE_PROVIDER {provider}"
        )
    }
}

/// The same language in Quorate's only encoding.
fn in_utf8(locale: &str) -> String {
    if ["C", "POSIX"].contains(&locale) {
        return "C".into();
    }
    let (name, modifier) = locale.split_at(locale.find('@').unwrap_or(locale.len()));
    let language = name.split_once('.').map_or(name, |(language, _encoding)| language);
    format!("{language}.UTF-8{}", modifier.trim_end_matches("@euro"))
}

/// `None` if the database does not exist.
pub(crate) async fn open_copy(import: &Import<'_>) -> Result<Option<Session>> {
    match import.target.open().await {
        Err(error) if error.sqlstate() == Some("3D000") => Ok(None),
        opened => opened.map(Some),
    }
}

/// Creates the copy, or accepts an empty database with the right locale.
pub(crate) async fn create(import: &Import<'_>, source: &mut Session) -> Result<Session> {
    let (locale, name) = (Locale::of(source).await?, identifier(import.target.database()));
    let Some(mut target) = open_copy(import).await? else {
        let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
        cluster.query(&format!("CREATE DATABASE {name} {}", locale.clause())).await?;
        return import.target.open().await;
    };
    check_existing(import, &mut target, &locale).await?;
    Ok(target)
}

/// Fails unless an existing database can become the copy.
pub(crate) async fn check_existing(
    import: &Import<'_>,
    target: &mut Session,
    locale: &Locale,
) -> Result<()> {
    let name = identifier(import.target.database());
    let has_relations = format!(
        "EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE {USER_SCHEMA} AND n.nspname <> 'quorate')"
    );
    let problem = if target.holds(&has_relations).await? {
        "is not empty"
    } else if Locale::of(target).await? != *locale {
        "has another locale than the source"
    } else {
        return Ok(());
    };
    Err(ImportError::Refused(format!(
        "the database {name} in Quorate {problem}: name a new one in --url"
    )))
}

/// The statements that give the copy the source's owner, connection limit, comment and rights.
pub(crate) async fn properties(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<String> {
    let grantees = format!(
        "SELECT DISTINCT rolname FROM pg_database d, aclexplode(datacl) \
         JOIN pg_roles r ON r.oid = grantee WHERE d.oid = {OWN_OID} AND grantee <> datdba"
    );
    let copy = identifier(import.target.database());
    let revoke =
        |role: &String| format!("REVOKE ALL ON DATABASE {copy} FROM {} CASCADE;", identifier(role));
    let revocations = String::from_iter(target.column(&grantees).await?.iter().map(revoke));
    let name = literal(import.target.database());
    let sql = format!(
        "SELECT format('ALTER DATABASE %1$I OWNER TO %2$s; \
             ALTER DATABASE %1$I CONNECTION LIMIT %3$s; COMMENT ON DATABASE %1$I IS %4$L', \
             {name}, datdba::regrole, datconnlimit, shobj_description(oid, 'pg_database')), \
           CASE WHEN datacl IS NOT NULL THEN \
             format('REVOKE ALL ON DATABASE %I FROM PUBLIC, %s', {name}, datdba::regrole) END, \
           (SELECT string_agg(format('GRANT %s ON DATABASE %I TO %s %s', privilege_type, {name}, \
             CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, \
             CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), ';') FROM aclexplode(datacl)) \
         FROM pg_database WHERE datname = current_database()"
    );
    Ok(revocations + &import.role_map.translate(&source.row::<3>(&sql).await?.join(";")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locale_keeps_its_language() {
        let locales = ["POSIX", "C.utf8", "de_DE@euro", "sr_RS.ISO-8859-2@latin"].map(in_utf8);
        assert_eq!(locales, ["C", "C.UTF-8", "de_DE.UTF-8", "sr_RS.UTF-8@latin"]);
    }
}
