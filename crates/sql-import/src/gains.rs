//! Finds the roles that exist on both sides, and have more rights in Quorate. On a managed service,
//! `postgres` is such a role.
//!
//! If such a role passes no rights on, the import only warns, and leaves out its own user's
//! membership in that role. It also warns of a role that can log in only in Quorate, and of a role
//! in Quorate that is a member of one of the source's roles. The switch then refuses these roles
//! too, unless the user names them. The early check remains because the copy has rows long before.

use std::collections::BTreeMap;
use std::fmt;

use crate::quote::{list, literal};
use crate::side::Session;
use crate::table::USER_SCHEMA;
use crate::{Import, Result};

pub(crate) const ADVICE: &str = "Start the import with --map-role NAME=OTHER, so that the role gets \
    another name in Quorate. Or give these objects another owner in PostgreSQL, and revoke these \
    memberships. To accept the wider rights, add --allow-stronger-role NAME to each command.";
/// Each role with each of its attributes and groups. A superuser needs nothing else.
const POWERS: &str = "SELECT rolname, word, '' FROM pg_roles, LATERAL (VALUES \
      (rolsuper, 'SUPERUSER'), (rolcreaterole, 'CREATEROLE'), (rolcreatedb, 'CREATEDB'), \
      (rolreplication, 'REPLICATION'), (rolbypassrls, 'BYPASSRLS'), \
      (rolcanlogin, 'LOGIN')) attributes (has, word) \
    WHERE has AND (word = 'SUPERUSER' OR NOT rolsuper) AND rolname !~ '^pg_' \
    UNION SELECT u.rolname, 'membership in ', g.rolname::text FROM pg_auth_members \
      JOIN pg_roles g ON g.oid = roleid JOIN pg_roles u ON u.oid = member \
    WHERE NOT u.rolsuper AND u.rolname !~ '^pg_'";

pub(crate) struct Gain {
    pub(crate) role: String,
    powers: Vec<String>,
    /// The views, routines and members through which others would get these powers.
    borrowers: Vec<String>,
}

impl Gain {
    pub(crate) fn is_allowed(&self, import: &Import<'_>) -> bool {
        import.options.allow_stronger_role.contains(&self.role)
    }

    /// Neither a member nor a view gets a role's right to log in.
    pub(crate) fn can_pass_on(&self) -> bool {
        self.powers != ["LOGIN"]
    }

    /// Without borrowers, only a user who can already log in to Quorate as this role has its powers.
    pub(crate) fn stops(&self, import: &Import<'_>) -> bool {
        !self.borrowers.is_empty() && !self.is_allowed(import)
    }
}

impl fmt::Display for Gain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ROLE {} gains {}", self.role, list(&self.powers))?;
        self.borrowers.iter().try_for_each(|borrower| write!(f, "\n  and so does {borrower}"))
    }
}

/// Leaves out the roles in `own`, which the import has created and keeps equal.
pub(crate) async fn find(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
    own: &[String],
) -> Result<Vec<Gain>> {
    let name = import.role_map.expression("rolname");
    let ordinary =
        source.column(&format!("SELECT {name} FROM pg_roles WHERE NOT rolsuper")).await?;
    let all =
        source.column(&format!("SELECT {name} FROM pg_roles WHERE rolname !~ '^pg_'")).await?;
    let (mut before, mut gained) = (source.rows::<3>(POWERS).await?, BTreeMap::<_, Vec<_>>::new());
    for [role, _, group] in &mut before {
        (*role, *group) = (import.role_map.name(role), import.role_map.name(group));
    }
    for row in target.rows::<3>(POWERS).await?.into_iter().filter(|row| !before.contains(row)) {
        let [role, power, group] = row;
        // A member that only Quorate has would get the group's rights on the copy.
        let is_stranger = !all.contains(&role) && all.contains(&group);
        if (ordinary.contains(&role) || is_stranger)
            && !own.contains(&role)
            && !own.contains(&group)
        {
            gained.entry(role).or_default().push(power + &group);
        }
    }
    let mut gains = Vec::new();
    for (role, mut powers) in gained {
        powers.sort();
        let mut gain = Gain { role, powers, borrowers: Vec::new() };
        if gain.can_pass_on() {
            gain.borrowers = source.column(&borrowers_of(&name, &gain.role)).await?;
            gain.borrowers.retain(|label| !import.skips.has(label));
        }
        gains.push(gain);
    }
    Ok(gains)
}

/// The import's own user is a member only for the move, so it just loses that membership.
/// `name` is the expression for a role's name in the copy.
fn borrowers_of(name: &str, role: &str) -> String {
    let role = format!("(SELECT oid FROM pg_roles WHERE {name} = {})", literal(role));
    format!(
        "SELECT format('%s %s.%s', kind, nspname, name) FROM ( \
           SELECT CASE relkind WHEN 'v' THEN 'VIEW' ELSE 'MATERIALIZED VIEW' END, relname::text, \
             relnamespace, tableoid, oid FROM pg_class \
           WHERE relkind IN ('v', 'm') AND relowner = {role} AND NOT EXISTS ( \
             SELECT FROM pg_options_to_table(reloptions) \
             WHERE CASE option_name WHEN 'security_invoker' THEN option_value::bool END) \
           UNION ALL SELECT CASE prokind WHEN 'p' THEN 'PROCEDURE' ELSE 'FUNCTION' END, \
             format('%s(%s)', proname, oidvectortypes(proargtypes)), pronamespace, tableoid, oid \
           FROM pg_proc WHERE prosecdef AND proowner = {role}) o (kind, name, schema, class, id) \
         JOIN pg_namespace n ON n.oid = schema WHERE {USER_SCHEMA} AND NOT EXISTS ( \
           SELECT FROM pg_depend WHERE classid = class AND objid = id AND deptype = 'e') \
         UNION SELECT 'ROLE ' || {name} FROM pg_auth_members JOIN pg_roles u ON u.oid = member \
         WHERE roleid = {role} AND NOT rolsuper AND rolname <> session_user ORDER BY 1"
    )
}
