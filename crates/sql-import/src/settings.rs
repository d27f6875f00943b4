//! Gives the copy's sessions the defaults that they had in the source.
//!
//! The settings of the database and of roles are all copied. So are those of the server's
//! configuration that change answers: they become settings of the copy. A setting that Quorate
//! refuses stops the import, unless `--skip` names it.

use std::collections::{BTreeMap, BTreeSet};

use crate::database::{OWN_OID, READ_ONLY};
use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::{Import, ImportError, Result};

pub(crate) const HIDDEN: &str =
    "A value of the import's user or URL hides the server's default of these settings.";
pub(crate) const REVEAL: &str = "In PostgreSQL, give the database that default with ALTER DATABASE \
    ... SET, or import as another user. To accept Quorate's default, add --skip 'SETTING name'.";

/// The settings of a server that change what an application sees or may do.
const MEANINGFUL: &[&str] = &[
    "array_nulls",
    "backslash_quote",
    "bytea_output",
    "check_function_bodies",
    "createrole_self_grant",
    "datestyle",
    "default_text_search_config",
    "default_transaction_deferrable",
    "default_transaction_isolation",
    "exit_on_error",
    "extra_float_digits",
    "hnsw.ef_search",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "intervalstyle",
    "ivfflat.probes",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "lo_compat_privileges",
    "lock_timeout",
    "pg_trgm.similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "plpgsql.check_asserts",
    "plpgsql.extra_errors",
    "plpgsql.variable_conflict",
    "quote_all_identifiers",
    "restrict_nonsystem_relation_kind",
    "row_security",
    "search_path",
    "session_replication_role",
    "standard_conforming_strings",
    "statement_timeout",
    "timezone",
    "timezone_abbreviations",
    "transaction_timeout",
    "transform_null_equals",
    "xmloption",
];
/// Whether the user can run [`CUSTOM_NAMES`].
pub(crate) const READS_CONFIGURATION: &str = "has_table_privilege('pg_file_settings', 'SELECT') \
    AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE') \
    AND has_function_privilege('pg_read_file(text)', 'EXECUTE')";
/// No view lists an application's own settings. They stand in the configuration files, or on the
/// server's command line, as is usual in a container.
const CUSTOM_NAMES: &str = r#"SELECT lower(name) FROM pg_file_settings WHERE name ~ '[.]'
    UNION SELECT translate(lower(found[1]), '-', '_') FROM regexp_matches(
      pg_read_file('postmaster.opts'), '"(?:--|-c)?([\w$-]+[.][\w$.-]+)=', 'g') found"#;
/// Shows all that the locales of amounts, numbers and dates decide.
const LOCALE_SAMPLE: &str = "SELECT concat(1234567.89::money, (-1.5)::money, \
    to_char(1234567.89, 'L9G999G999D99'), to_char(-1, 'S9'), to_char(1, 'S9'), \
    string_agg(to_char(date '2001-01-01' + 31 * n, 'TMMonth TMMon TMDay TMDy'), '')) \
    FROM generate_series(0, 11) n";

/// A default for the sessions of the copy. The cluster's other databases keep their behaviour.
#[derive(PartialEq, Eq)]
pub(crate) struct Setting {
    /// Its name in the copy. Empty if the setting applies to all roles.
    role: String,
    /// In lower case.
    name: String,
    value: String,
}

impl Setting {
    /// Its name for `--skip`.
    pub(crate) fn label(&self) -> String {
        label(&self.name, &self.role)
    }

    pub(crate) fn set(&self, database: &str) -> String {
        let value = match self.name.as_str() {
            "search_path" | "temp_tablespaces" => names_as_literals(&self.value),
            _ => literal(&self.value),
        };
        format!("ALTER {} SET {} = {value}", self.holder(database), identifier(&self.name))
    }

    fn reset(&self, database: &str) -> String {
        format!("ALTER {} RESET {}", self.holder(database), identifier(&self.name))
    }

    fn holder(&self, database: &str) -> String {
        match self.role.as_str() {
            "" => format!("DATABASE {}", identifier(database)),
            role => format!("ROLE {} IN DATABASE {}", identifier(role), identifier(database)),
        }
    }
}

fn label(name: &str, role: &str) -> String {
    if role.is_empty() { format!("SETTING {name}") } else { format!("SETTING {name} OF {role}") }
}

/// The defaults that apply in the source.
#[derive(PartialEq, Eq)]
pub(crate) struct Settings {
    /// Of the server's configuration, unless the database has its own value.
    configured: Vec<Setting>,
    /// Of the database and of roles. Later ones take precedence.
    stored: Vec<Setting>,
    /// The names whose configured value the import cannot see.
    hidden: Vec<String>,
}

impl Settings {
    pub(crate) async fn read(import: &Import<'_>) -> Result<Self> {
        // An older session would show the defaults from the time of its login.
        let source = &mut import.source.open().await?;
        let mut stored = read_stored(import, source).await?;
        let user = import.role_map.name(&source.value::<String>("SELECT session_user").await?);
        let options = import.source.address.parameters.get("options").map_or("", String::as_str);
        let (mut configured, mut hidden) = (Vec::new(), Vec::new());
        for [name, value] in read_configured(source).await? {
            let is_stored_for =
                |role: &str| stored.iter().any(|it| it.name == name && it.role == role);
            if is_stored_for("") {
                continue;
            }
            // The import's own client_encoding does not hide the database's encoding.
            if name != "client_encoding" && (is_stored_for(&user) || sets(options, &name)) {
                hidden.push(name);
            } else {
                configured.push(Setting { role: String::new(), name, value });
            }
        }
        for setting in configured.iter_mut().chain(&mut stored) {
            normalize(source, setting).await?;
        }
        Ok(Self { configured, stored, hidden })
    }

    /// The labels of the unknown defaults that the user has not skipped.
    pub(crate) fn hidden(&self, import: &Import<'_>) -> Vec<String> {
        let labels = self.hidden.iter().map(|name| label(name, ""));
        labels.filter(|label| !import.skips.has(label)).collect()
    }

    /// The settings that the copy needs, in the order of their statements.
    pub(crate) async fn needed(
        self,
        import: &Import<'_>,
        target: &mut Session,
    ) -> Result<Vec<Setting>> {
        let sql = "SELECT lower(name), boot_val FROM pg_settings";
        let mut defaults = BTreeMap::from_iter(
            target.rows(sql).await?.into_iter().map(|[name, value]| (name, value)),
        );
        // ALTER ROLE ALL replaces a default in the whole cluster.
        let sql = "SELECT unnest(setconfig) FROM pg_db_role_setting \
            WHERE setdatabase = 0 AND setrole = 0";
        for assignment in target.column(sql).await? {
            defaults.remove(&assignment.split('=').next().unwrap_or_default().to_ascii_lowercase());
        }
        let mut needed = self.configured;
        needed.retain(|setting| defaults.get(&setting.name) != Some(&setting.value));
        needed.extend(self.stored);
        needed.retain(|setting| {
            !import.skips.has(&setting.label())
                && !import.skips.has(&format!("ROLE {}", setting.role))
        });
        Ok(needed)
    }
}

/// Also resets the copied settings that the source no longer has. The user's own ones stay.
pub(crate) async fn copy(import: &Import<'_>, target: &mut Session) -> Result<()> {
    let (settings, copy) = (Settings::read(import).await?, import.target.database());
    let hidden = settings.hidden(import);
    if !hidden.is_empty() {
        return Err(ImportError::Refused(format!("{HIDDEN}\n  {}\n{REVEAL}", hidden.join("\n  "))));
    }
    let needed = settings.needed(import, target).await?;
    let resets = BTreeSet::from_iter(needed.iter().map(|setting| setting.reset(copy)));
    for reset in target.column("SELECT reset FROM quorate_import.settings").await? {
        if resets.contains(&reset) {
            continue;
        }
        match target.query(&reset).await {
            // Its role is gone, or Quorate has never accepted it.
            Err(error) if matches!(error.sqlstate(), Some("42704" | "55P02")) => {}
            result => drop(result.map_err(|error| error.during(format!("run {reset}")))?),
        }
        let sql = format!("DELETE FROM quorate_import.settings WHERE reset = {}", literal(&reset));
        target.query(&sql).await?;
    }
    for setting in &needed {
        let sql = format!(
            "{}; INSERT INTO quorate_import.settings VALUES ({}) ON CONFLICT DO NOTHING",
            setting.set(copy),
            literal(&setting.reset(copy))
        );
        target.query(&sql).await.map_err(|error| error.in_step(&setting.label()))?;
    }
    Ok(())
}

async fn read_stored(import: &Import<'_>, source: &mut Session) -> Result<Vec<Setting>> {
    let sql = format!(
        "SELECT rolname, unnest(setconfig) FROM pg_db_role_setting \
         LEFT JOIN pg_roles r ON r.oid = setrole WHERE setdatabase IN (0, {OWN_OID}) \
         ORDER BY setdatabase, setrole"
    );
    let settings = source.rows(&sql).await?.into_iter().filter_map(|[role, assignment]| {
        let (name, value) = assignment.split_once('=')?;
        let value = if name == "role" { import.role_map.name(value) } else { value.into() };
        // The import uses this one itself.
        let is_fence = role.is_empty() && name == READ_ONLY;
        let role = import.role_map.name(&role);
        (!is_fence).then(|| Setting { role, name: name.to_ascii_lowercase(), value })
    });
    Ok(settings.collect())
}

/// Each name with the value that this session had at its login.
async fn read_configured(source: &mut Session) -> Result<Vec<[String; 2]>> {
    let mut names =
        format!("SELECT unnest(ARRAY[{}])", list(MEANINGFUL.iter().copied().map(literal)));
    if source.holds(READS_CONFIGURATION).await? {
        names += &format!(" UNION ({CUSTOM_NAMES} EXCEPT SELECT lower(name) FROM pg_settings)");
    }
    // pg_settings also lacks those of an extension that the session has not loaded.
    let sql = format!(
        "SELECT * FROM (SELECT wanted, coalesce(reset_val, current_setting(wanted, true)) \
           FROM ({names}) names (wanted) LEFT JOIN pg_settings ON lower(name) = wanted \
           UNION ALL SELECT 'client_encoding', getdatabaseencoding()::text) known (name, value) \
         WHERE value IS NOT NULL ORDER BY name"
    );
    source.rows(&sql).await
}

/// Gives a value the form that means the same in Quorate.
async fn normalize(source: &mut Session, setting: &mut Setting) -> Result<()> {
    let assign = |value: &str| {
        format!("SELECT set_config({}, {}, true)", literal(&setting.name), literal(value))
    };
    match setting.name.as_str() {
        // A value can name only the style or only the order, and inherit the rest.
        "datestyle" => {
            let sql = format!("SET LOCAL DateStyle TO DEFAULT; {}", assign(&setting.value));
            setting.value = source.value(&sql).await?;
        }
        // Many locales equal C. Quorate has no other, except en_US for amounts.
        "lc_monetary" | "lc_numeric" | "lc_time" if setting.value != "C" => {
            let [own, plain] =
                [&*setting.value, "C"].map(|it| format!("{}; {LOCALE_SAMPLE}", assign(it)));
            if source.column(&own).await? == source.column(&plain).await? {
                setting.value = "C".into();
            }
        }
        _ => {}
    }
    Ok(())
}

/// Whether the `options` of a URL have `-c name=value` or `--name=value`.
fn sets(options: &str, name: &str) -> bool {
    options.split_whitespace().filter_map(|word| word.split_once('=')).any(|(own, _)| {
        let own = own.strip_prefix("--").or(own.strip_prefix("-c")).unwrap_or(own);
        own.replace('-', "_").eq_ignore_ascii_case(name)
    })
}

/// SET would take a single literal for a single name.
pub(crate) fn names_as_literals(names: &str) -> String {
    let mut is_quoted = false;
    let names = names.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    });
    list(names.map(str::trim).map(|name| {
        match name.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => literal(&quoted.replace("\"\"", "\"")),
            None => literal(&name.to_ascii_lowercase()),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_have_several_forms() {
        for options in ["-c Lock_Timeout=1", "-clock_timeout=1", "-c a=b --lock-timeout=1"] {
            assert!(sets(options, "lock_timeout"), "{options}");
        }
        assert!(!sets("-c deadlock_timeout=1 -c a=lock_timeout", "lock_timeout"));
    }

    #[test]
    fn a_search_path_keeps_its_names() {
        assert_eq!(
            names_as_literals(r#""$user", App,"a,""'", """#),
            r#"'$user', 'app', 'a,"''', ''"#
        );
    }
}
