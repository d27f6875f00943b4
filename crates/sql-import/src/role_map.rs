//! Gives roles other names in the copy, for `--map-role`.
//!
//! Whatever reads roles from the source translates their names at once. So the stored dump, the
//! output and `--skip` all have the copy's names.
//!
//! A mapped role keeps its objects, grants, policies, memberships and settings. It keeps its
//! attributes too, unless Quorate already has a role of the new name.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::{ImportError, Result, dump, state};

/// A longer name would be cut, and could then be that of another role.
const NAME_BYTES_MAX: usize = 63;

/// The new name of each mapped role, by its old one. No two roles get the same.
pub(crate) struct RoleMap(RefCell<BTreeMap<String, String>>);

impl RoleMap {
    /// Takes the values of the flag.
    pub(crate) fn parse(values: &[String]) -> Result<Self> {
        let (mut names, mut taken) = (BTreeMap::new(), BTreeSet::new());
        for value in values {
            let problem = match value.split_once('=') {
                None => "write OLD=NEW",
                Some((old, new)) if !is_ordinary(old) || !is_ordinary(new) => {
                    "a name is empty, reserved or too long"
                }
                Some((_, "quorate")) => "\"$user\" in the search path would find Quorate's schema",
                Some((old, new)) if !taken.insert(old) || !taken.insert(new) => {
                    "a name appears twice"
                }
                Some((old, new)) => {
                    names.insert(old.into(), new.into());
                    continue;
                }
            };
            return Err(ImportError::Refused(format!("--map-role {value}: {problem}")));
        }
        Ok(Self(RefCell::new(names)))
    }

    /// The old names of the mapped roles.
    pub(crate) fn old_names(&self) -> Vec<String> {
        self.0.borrow().keys().cloned().collect()
    }

    /// A role's name in the copy.
    pub(crate) fn name(&self, old: &str) -> String {
        self.0.borrow().get(old).map_or(old, String::as_str).into()
    }

    /// The same as an expression, for a column of names.
    pub(crate) fn expression(&self, column: &str) -> String {
        let names = self.0.borrow();
        names.iter().fold(format!("{column}::text"), |others, (old, new)| {
            format!("CASE {column} WHEN {} THEN {} ELSE {others} END", literal(old), literal(new))
        })
    }

    /// Translates the owners, grantors and grantees in statements that `pg_dump` could have written.
    pub(crate) fn translate(&self, sql: &str) -> String {
        let (names, mut translated, mut copied) = (self.0.borrow(), String::new(), 0);
        for word in dump::words(sql).split(|word| *word == ";").flat_map(role_words) {
            if let Some(new) = names.get(&unquoted(word)) {
                let start = word.as_ptr().addr() - sql.as_ptr().addr();
                translated.extend([&sql[copied..start], &identifier(new)]);
                copied = start + word.len();
            }
        }
        translated + &sql[copied..]
    }

    /// Fails if a new name would change a role's rights, or the tables that it finds.
    pub(crate) async fn check(&self, source: &mut Session) -> Result<()> {
        let names = self.0.borrow().clone();
        for (old, new) in &names {
            let [old_text, new_text] = [old, new].map(|name| literal(name));
            // The two roles would become one, with the rights of both.
            if source.holds(&format!("{new_text} IN (SELECT rolname FROM pg_roles)")).await? {
                return Err(ImportError::Refused(format!(
                    "PostgreSQL has a role {new}, so --map-role cannot give that name to another"
                )));
            }
            let sql = format!(
                "SELECT nspname FROM pg_namespace WHERE nspname IN ({old_text}, {new_text})"
            );
            if let Some(schema) = source.column(&sql).await?.pop() {
                let choice =
                    if schema == *new { "another new name" } else { "no --map-role for it" };
                return Err(ImportError::Refused(format!(
                    "PostgreSQL has a schema {schema}, so \"$user\" in the search path of the role \
                     {old} would find other tables after --map-role {old}={new}. Rename the \
                     schema, or start with {choice}"
                )));
            }
        }
        Ok(())
    }

    /// Lets later commands do without the flag.
    pub(crate) async fn record(&self, target: &mut Session) -> Result<()> {
        let names = self.0.borrow().clone();
        let rows = names.iter().map(|(old, new)| format!("({}, {})", literal(old), literal(new)));
        state::insert(target, "role_map", rows, "").await
    }

    /// Takes the names with which the import has begun.
    pub(crate) async fn adopt(&self, target: &mut Session) -> Result<()> {
        let rows = target.rows::<2>("SELECT * FROM quorate_import.role_map").await?;
        let stored = BTreeMap::from_iter(rows.into_iter().map(<(_, _)>::from));
        let given = self.0.replace(stored.clone());
        if given.iter().all(|(old, new)| stored.get(old) == Some(new)) {
            return Ok(());
        }
        let begun = match list(stored.iter().map(|(old, new)| format!("{old}={new}"))) {
            names if names.is_empty() => "without --map-role".into(),
            names => format!("with --map-role {names}"),
        };
        Err(ImportError::Refused(format!(
            "the import has begun {begun}: leave out the flag, or start again"
        )))
    }
}

fn is_ordinary(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with("pg_")
        && !["public", "none"].contains(&name)
}

/// The words of a statement that name roles. A name in capitals would be quoted, so the words in
/// these patterns are keywords.
fn role_words<'a>(statement: &[&'a str]) -> Vec<&'a str> {
    let words = match statement {
        ["SET", "SESSION", "AUTHORIZATION", role] | ["ALTER", .., "OWNER", "TO", role] => {
            return vec![role];
        }
        ["GRANT" | "REVOKE", words @ ..] | ["ALTER", "DEFAULT", "PRIVILEGES", words @ ..] => words,
        // Its expressions can have a FROM too.
        ["CREATE", "POLICY", words @ ..] => {
            words.split(|word| ["USING", "WITH"].contains(word)).next().unwrap_or(words)
        }
        _ => return Vec::new(),
    };
    let (mut roles, mut is_role) = (Vec::new(), false);
    for word in words {
        if is_role {
            roles.push(word.trim_end_matches(','));
        }
        is_role = is_role && word.ends_with(',') || ["TO", "FROM", "ROLE"].contains(word);
    }
    roles
}

fn unquoted(word: &str) -> String {
    match word.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => word.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `@` stands where a role does.
    const SQL: &str = r#"ALTER TABLE boss.boss OWNER TO @;
        CREATE FUNCTION f() RETURNS int AS $$ SELECT 1; GRANT ALL ON t TO boss; $$;
        SET SESSION AUTHORIZATION @; GRANT SELECT(boss) ON TABLE boss TO @ WITH GRANT OPTION;
        REVOKE ALL ON SCHEMA boss FROM PUBLIC, @; ALTER ROUTINE "a TO boss" OWNER TO "Boss";
        ALTER DEFAULT PRIVILEGES FOR ROLE @ IN SCHEMA boss GRANT ALL ON TABLES TO @;
        CREATE POLICY boss ON t TO "a, boss", @, b USING (EXISTS (SELECT FROM boss WHERE true));"#;

    fn map(values: &[&str]) -> Result<RoleMap> {
        RoleMap::parse(&Vec::from_iter(values.iter().map(|value| value.to_string())))
    }

    #[test]
    fn only_roles_are_translated() {
        let map = map(&["boss=new\"; one", "é \"TO\",=other"]).unwrap();
        for (old, new) in [("boss", r#""new""; one""#), (r#""é ""TO"",""#, r#""other""#)] {
            assert_eq!(map.translate(&SQL.replace('@', old)), SQL.replace('@', new));
        }
    }

    #[test]
    fn no_two_roles_become_one() {
        let long = format!("a={}", "b".repeat(NAME_BYTES_MAX + 1));
        let reserved = ["a=public", "a=pg_monitor", "a=quorate"];
        for value in ["a", "a=", "a=a", &long, "a=y", "x=b", "y=b"].into_iter().chain(reserved) {
            assert!(map(&["x=y", value]).is_err(), "{value}");
        }
    }

    #[test]
    fn fuzz_statements() {
        let map = map(&["boss=chief"]).unwrap();
        quorate_fuzz::fuzz(1, &[SQL.replace('@', "boss")], |text| {
            map.translate(&String::from_utf8_lossy(text)).contains("chief")
        });
    }
}
