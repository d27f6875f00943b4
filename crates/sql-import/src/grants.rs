//! Takes back the grants of a dump. `pg_dump` describes an object's rights as changes to its
//! defaults, so reversing the old changes prepares it for the new ones.

use crate::dump::{self, Entry};

/// One GRANT or REVOKE, also within ALTER DEFAULT PRIVILEGES.
struct Statement<'a> {
    /// Such as `TABLE public.orders`, also for one of its columns.
    object: String,
    /// The role that has run it, unless that is the owner.
    grantor: Option<&'a str>,
    reversal: String,
}

/// The object whose rights an entry sets.
pub(crate) fn object_of(entry: &Entry) -> Option<String> {
    let statement = entry.label.starts_with("ACL ").then(|| statements(&entry.sql).pop())??;
    Some(statement.object)
}

/// The same if that is a table, a view or a sequence, as a quoted name.
pub(crate) fn relation_of(entry: &Entry) -> Option<String> {
    let object = object_of(entry)?;
    object.strip_prefix("TABLE ").or_else(|| object.strip_prefix("SEQUENCE ")).map(Into::into)
}

/// The statements that undo these entries.
pub(crate) fn undo<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    let all = Vec::from_iter(entries.into_iter().flat_map(|entry| statements(&entry.sql)));
    let reversals =
        all.into_iter().rev().map(|Statement { grantor, reversal, .. }| match grantor {
            Some(role) => {
                format!(
                    "SET SESSION AUTHORIZATION {role}; {reversal}; RESET SESSION AUTHORIZATION;"
                )
            }
            None => reversal + ";",
        });
    reversals.collect()
}

fn statements(sql: &str) -> Vec<Statement<'_>> {
    let (words, mut statements, mut grantor) = (dump::words(sql), Vec::new(), None);
    for words in words.split(|word| *word == ";") {
        match words {
            ["SET", "SESSION", "AUTHORIZATION", role] => grantor = Some(*role),
            ["RESET", "SESSION", "AUTHORIZATION"] => grantor = None,
            _ => statements.extend(parse(words, grantor)),
        }
    }
    statements
}

/// A name in capitals would be quoted, so these words are keywords.
fn parse<'a>(words: &[&str], grantor: Option<&'a str>) -> Option<Statement<'a>> {
    let words = words.strip_suffix(&["WITH", "GRANT", "OPTION"]).unwrap_or(words);
    let [words @ .., "TO" | "FROM", grantee] = words else { return None };
    let verb = words.iter().position(|word| ["GRANT", "REVOKE"].contains(word))?;
    let on = words.iter().position(|word| *word == "ON")?;
    let (prefix, rights) = (words[..verb].join(" "), words[verb + 1..].join(" "));
    let reversal = match words[verb] {
        "GRANT" => format!("{prefix} REVOKE {rights} FROM {grantee} CASCADE"),
        _ => format!("{prefix} GRANT {rights} TO {grantee}"),
    };
    Some(Statement { object: words[on + 1..].join(" "), grantor, reversal })
}

/// Every user can call a new routine by default, and the copy may have rows before its rights. So if these rights
/// exclude PUBLIC, the step that creates the routine does too.
pub(crate) fn close_routine(steps: &mut [Entry], rights: &Entry) {
    let Some(object) = object_of(rights) else { return };
    let revocation = format!("REVOKE ALL ON {object} FROM PUBLIC;");
    if !rights.sql.contains(&revocation) {
        return;
    }
    let ownership = format!("\nALTER {object} OWNER TO ");
    // An aggregate's statements spell it in another way than its rights, but its label has the same types.
    let aggregate = dump::as_label(&object).replacen("FUNCTION ", "AGGREGATE ", 1).replace('"', "");
    let creates = |step: &Entry| {
        step.sql.contains(&ownership)
            || step.label.replace('"', "").replace("(*)", "()") == aggregate
    };
    for step in steps.iter_mut().filter(|step| creates(step)) {
        step.sql += &revocation;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dump::Stage;

    #[test]
    fn grants_are_reversed_in_order_and_by_their_grantors() {
        let sql = r#"REVOKE ALL ON TABLE s."a TO b;" FROM boss;
            GRANT SELECT(x) ON TABLE s."a TO b;" TO r WITH GRANT OPTION;
            SET SESSION AUTHORIZATION r;
            GRANT SELECT(x) ON TABLE s."a TO b;" TO PUBLIC;
            RESET SESSION AUTHORIZATION;"#;
        let entry = Entry { label: "ACL TABLE".into(), sql: sql.into(), stage: Stage::Tables };
        assert_eq!(object_of(&entry).unwrap(), r#"TABLE s."a TO b;""#);
        let expected = r#"SET SESSION AUTHORIZATION r;
            REVOKE SELECT(x) ON TABLE s."a TO b;" FROM PUBLIC CASCADE;
            RESET SESSION AUTHORIZATION;
            REVOKE SELECT(x) ON TABLE s."a TO b;" FROM r CASCADE;
            GRANT ALL ON TABLE s."a TO b;" TO boss;"#;
        assert_eq!(dump::words(&undo([&entry])), dump::words(expected));
    }
}
