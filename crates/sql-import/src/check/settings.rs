//! Finds the defaults that sessions would lose.

use super::findings::Verdict;
use super::rehearsal::Rehearsal;
use crate::quote::{identifier, literal};
use crate::{Result, database};

/// The settings of a server that change what an application sees.
const DEFAULTS: &str = "SELECT name, reset_val FROM pg_settings WHERE name IN ('array_nulls', \
    'backslash_quote', 'bytea_output', 'DateStyle', 'default_text_search_config', \
    'default_transaction_isolation', 'extra_float_digits', 'idle_in_transaction_session_timeout', \
    'idle_session_timeout', 'IntervalStyle', 'lc_monetary', 'lc_numeric', 'lc_time', \
    'lock_timeout', 'search_path', 'standard_conforming_strings', 'statement_timeout', 'TimeZone', \
    'timezone_abbreviations', 'transaction_timeout', 'transform_null_equals') ORDER BY name";
const REFUSED: &str = "Quorate refuses these settings, so they are left out.";
const TEST_WITHOUT: &str = "Test the application without them.";

impl Rehearsal<'_> {
    /// Tries the settings of the database and of roles, which the import copies.
    pub(super) async fn try_settings(&mut self) -> Result<()> {
        for setting in database::settings(self.import, self.source, self.database).await? {
            if let Some(refusal) = self.attempt(&setting.sql).await? {
                let holder = if setting.role.is_empty() { "the database" } else { &setting.role };
                let subject = format!("{} of {holder}: {refusal}", setting.name);
                self.findings.add(Verdict::Differs, REFUSED, TEST_WITHOUT, subject);
            }
        }
        Ok(())
    }

    /// Compares the settings of both servers, which the import does not copy.
    pub(super) async fn compare_defaults(&mut self) -> Result<()> {
        let mut copied = database::settings(self.import, self.source, self.database).await?;
        let user = self.import.role_map.name(self.import.source.address.user());
        copied.retain(|setting| setting.role.is_empty() || setting.role == user);
        let ours = self.target.rows::<2>(DEFAULTS).await?;
        for [name, value] in self.source.rows(DEFAULTS).await? {
            if copied.iter().any(|setting| setting.name.eq_ignore_ascii_case(&name))
                || ours.iter().any(|[other, own]| *other == name && meaning(own) == meaning(&value))
            {
                continue;
            }
            let is_list = name == "search_path";
            let value = if is_list { database::names_as_literals(&value) } else { literal(&value) };
            let set =
                |database| format!("ALTER DATABASE {} SET {name} = {value};", identifier(database));
            if self.attempt(&set(self.database)).await?.is_some() {
                let subject = format!("{name} of the server: {value}");
                self.findings.add(Verdict::Differs, REFUSED, TEST_WITHOUT, subject);
            } else {
                self.findings.add(
                    Verdict::Differs,
                    "PostgreSQL's configuration has other defaults than the cluster.",
                    "To keep them, run these statements in PostgreSQL before the import.",
                    set(self.import.source.database()),
                );
            }
        }
        Ok(())
    }
}

/// Unifies the usual synonyms.
fn meaning(value: &str) -> &str {
    match value {
        "Etc/UTC" | "GMT" => "UTC",
        "POSIX" | "C.UTF-8" | "C.utf8" => "C",
        other => other,
    }
}
