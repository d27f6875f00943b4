//! Rehearses the roles and the schema.

use super::findings::{Refusal, Verdict};
use super::rehearsal::Rehearsal;
use crate::Result;
use crate::dump::Entry;
use crate::quote::literal;
use crate::roles::{self, Password};
use crate::table::LABEL;

/// A missing table, type or other object, function, and schema.
const UNDEFINED: [&str; 4] = ["42P01", "42704", "42883", "3F000"];

impl Rehearsal<'_> {
    pub(super) async fn try_roles(&mut self) -> Result<()> {
        let existing = self.target.column("SELECT rolname FROM pg_roles").await?;
        for role in roles::read(self.import, self.source).await? {
            let label = format!("ROLE {}", role.name);
            if self.import.skips.has(&label) || role.name == self.import.target.address.user() {
                continue;
            }
            if existing.contains(&role.name) {
                let problem =
                    "These roles exist in Quorate, and keep their passwords and attributes.";
                let advice =
                    "Make sure that they are the same users: they get the source's rights.";
                self.findings.add(Verdict::Differs, problem, advice, label);
            } else if let Some(refusal) = self.attempt(&role.create()).await? {
                self.refuse(&label, &refusal);
            } else if role.can_login {
                let reason = match role.password {
                    Password::Scram(_) => continue,
                    Password::None => "it has none",
                    Password::Md5 => "its hash is MD5",
                    Password::Unreadable => "the user cannot read pg_authid",
                };
                let problem = "These roles arrive without a password.";
                let advice = "Run ALTER ROLE ... PASSWORD in Quorate before the switch.";
                self.findings.add(Verdict::Differs, problem, advice, format!("{label}: {reason}"));
            }
        }
        let memberships = "SELECT DISTINCT g.rolname, u.rolname FROM pg_auth_members \
            JOIN pg_roles g ON g.oid = roleid JOIN pg_roles u ON u.oid = member \
            WHERE g.rolname ~ '^pg_' AND u.rolname !~ '^pg_' ORDER BY 1, 2";
        for [group, member] in self.source.rows(memberships).await? {
            let (label, member) = (format!("ROLE {group}"), self.import.role_map.name(&member));
            let is_copied =
                !existing.contains(&member) && !self.import.skips.has(&format!("ROLE {member}"));
            if is_copied && !existing.contains(&group) && !self.import.skips.has(&label) {
                let problem = "Quorate lacks these predefined groups.";
                let advice = "If their members can do without them, add --skip 'ROLE name'.";
                self.findings.add(Verdict::Fails, problem, advice, format!("{label}: {member}"));
            }
        }
        Ok(())
    }

    /// Returns the objects that Quorate has accepted.
    pub(super) async fn try_schema<'e>(&mut self, entries: &'e [Entry]) -> Result<Vec<&'e Entry>> {
        let (mut created, mut absent) = (Vec::new(), Vec::new());
        for entry in entries {
            let label = entry.label.as_str();
            if self.import.skips.has(label) {
                absent.push(label);
                continue;
            }
            let Some(refusal) = self.attempt(&entry.sql).await? else {
                created.push(entry);
                continue;
            };
            let cause = absent.iter().find(|label| mentions(refusal.message(), label));
            match cause.filter(|_| UNDEFINED.contains(&refusal.sqlstate())) {
                Some(cause) => self.findings.add(
                    Verdict::Fails,
                    "These objects need a refused or skipped one, so they could not be tried.",
                    "Correct that one and check again, or skip them too.",
                    format!("{label}: needs {cause}"),
                ),
                None => self.refuse(label, &refusal),
            }
            if label.starts_with("TABLE ") {
                self.try_columns(label).await?;
            }
            absent.push(label);
        }
        Ok(created)
    }

    fn refuse(&mut self, label: &str, refusal: &Refusal) {
        self.findings.add(
            Verdict::Fails,
            "Quorate refuses these objects.",
            "Replace or drop each in PostgreSQL, or leave it out with --skip 'KIND name'.",
            format!("{label}: {refusal}"),
        );
    }

    /// The error of a table names only its first problem.
    async fn try_columns(&mut self, label: &str) -> Result<()> {
        let columns = format!(
            "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute \
             JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE {LABEL} = {} \
               AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
            literal(label)
        );
        for [column, type_name] in self.source.rows(&columns).await? {
            let sql = format!("CREATE TEMP TABLE probe (value {type_name}); DROP TABLE probe");
            if self.attempt(&sql).await?.is_some() {
                self.findings.add(
                    Verdict::Fails,
                    "Quorate lacks the types of these columns.",
                    "Change them in PostgreSQL, for example to text, numeric or jsonb.",
                    format!("{label}, column {column}: {type_name}"),
                );
            }
        }
        Ok(())
    }

    /// The import creates routines unchecked, since a body can name objects that come later.
    pub(super) async fn try_bodies(&mut self, created: &[&Entry]) -> Result<()> {
        self.target.query("SET LOCAL check_function_bodies = on").await?;
        for Entry { label, sql, .. } in created {
            if (label.starts_with("FUNCTION ") || label.starts_with("PROCEDURE "))
                && let Some(refusal) =
                    self.attempt(&sql.replacen("CREATE ", "CREATE OR REPLACE ", 1)).await?
            {
                self.findings.add(
                    Verdict::Differs,
                    "These routines are copied, but fail when they run.",
                    "Rewrite them, unless they are unused or only need another search path.",
                    format!("{label}: {refusal}"),
                );
            }
        }
        Ok(())
    }
}

/// Whether an error names the object with this label, as a whole word.
fn mentions(message: &str, label: &str) -> bool {
    let without_arguments = label.split('(').next().unwrap_or(label);
    let name = without_arguments.rsplit([' ', '.']).next();
    message.split([' ', '.', '"', '(', '[']).skip(1).any(|word| Some(word) == name)
}
