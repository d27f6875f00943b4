//! Compares what each role may do on both sides.
//!
//! A role may do what its attributes, its grants, its groups and the grants to PUBLIC allow.
//! So these parts are compared, instead of each pair of a role and an object. The work then grows
//! only with the grants, and each difference is reported once, at its cause.

use std::collections::{BTreeMap, BTreeSet};

use crate::quote::list;
use crate::roles::MEMBERSHIPS;
use crate::side::Session;
use crate::{Import, ImportError, Result, Server, state};

/// Starts the name for `--skip` that accepts other attributes and groups of a role.
pub(crate) const ROLE_LABEL: &str = "RIGHTS OF ";
const MEMBERSHIP: &str = "membership in ";
const LABELS_SHOWN_MAX: usize = 20;
const OBJECTS: &str = include_str!("rights.sql");
/// A superuser needs no attribute but LOGIN. Before version 16, CREATEROLE gives power over all
/// roles but superusers.
const ATTRIBUTES: &str = "SELECT rolname, word FROM pg_roles, LATERAL (VALUES \
      (true, 'SUPERUSER', rolsuper), (true, 'CREATEROLE', rolcreaterole), \
      (true, 'CREATEDB', rolcreatedb), (true, 'REPLICATION', rolreplication), \
      (true, 'BYPASSRLS', rolbypassrls), (false, 'LOGIN', rolcanlogin), \
      (false, 'VALID UNTIL ' || rolvaliduntil::text, rolvaliduntil < 'infinity'), \
      (false, 'CONNECTION LIMIT ' || rolconnlimit, rolconnlimit >= 0 AND NOT rolsuper), \
      (true, 'power over roles that it has not created', \
        rolcreaterole AND current_setting('server_version_num')::int < 160000) \
    ) attributes (is_implied, word, has) WHERE has OR is_implied AND rolsuper";
/// Since version 15.
const PARAMETERS: &str = "SELECT rolname, privilege_type || ' on the setting ' || parname \
    FROM pg_parameter_acl, aclexplode(paracl) LEFT JOIN pg_roles r ON r.oid = grantee \
    WHERE rolsuper IS NOT TRUE";
/// The groups of a superuser without members change no role's rights.
const LONE_SUPERUSERS: &str = "SELECT rolname FROM pg_roles \
    WHERE rolsuper AND oid NOT IN (SELECT roleid FROM pg_auth_members)";

/// All names are those of the copy.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Right {
    /// The name for `--skip` that accepts a difference in it.
    label: String,
    holder: String,
    privilege: String,
}

impl Right {
    fn of_role(holder: String, privilege: String) -> Self {
        Self { label: format!("{ROLE_LABEL}{holder}"), holder, privilege }
    }
}

/// Fails if the owner or the grants of an object differ, and the user has not named that.
pub(crate) async fn check_objects(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    let (theirs, ours) = (source.rows::<5>(OBJECTS).await?, target.rows::<5>(OBJECTS).await?);
    // A skipped object has no rights to compare, nor has an object that only Quorate needs.
    let mut shared = BTreeSet::from_iter(theirs.iter().map(|[whole, ..]| whole));
    let copied = BTreeSet::from_iter(ours.iter().map(|[whole, ..]| whole));
    shared.retain(|whole| copied.contains(whole));
    let rights = |rows: &[[String; 5]], server: Server| {
        let rows = rows.iter().filter(|[whole, ..]| shared.contains(whole));
        BTreeSet::from_iter(rows.map(|[_, label, holder, creator, privilege]| Right {
            label: label.clone(),
            holder: name_in_copy(import, server, holder),
            privilege: match creator.as_str() {
                "" => privilege.clone(),
                role => {
                    format!("{privilege} on new objects of {}", name_in_copy(import, server, role))
                }
            },
        }))
    };
    import.skips.extend(state::skipped(target).await?);
    require_equal(import, &rights(&theirs, Server::Source), &rights(&ours, Server::Target))
}

/// Fails if the attributes or the groups of a role differ, and the user has not named that.
pub(crate) async fn check_roles(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    let names = source.column("SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_'").await?;
    let roles = BTreeSet::from_iter(names.iter().map(|name| import.role_map.name(name)));
    let mut theirs = of_roles(import, Server::Source, source, &roles).await?;
    let mut ours = of_roles(import, Server::Target, target, &roles).await?;
    let lone = target.column(LONE_SUPERUSERS).await?;
    let matters =
        |right: &Right| !lone.contains(&right.holder) || !right.privilege.starts_with(MEMBERSHIP);
    theirs.retain(matters);
    ours.retain(|right| {
        let is_allowed = import.options.allow_stronger_role.contains(&right.holder);
        matters(right) && (!is_allowed || theirs.contains(right))
    });
    require_equal(import, &theirs, &ours)
}

/// Leaves out all that concerns none of the source's `roles`.
async fn of_roles(
    import: &Import<'_>,
    server: Server,
    session: &mut Session,
    roles: &BTreeSet<String>,
) -> Result<BTreeSet<Right>> {
    let (mut rows, mut rights) = (session.rows::<2>(ATTRIBUTES).await?, BTreeSet::new());
    if session.major_version().await? >= 15 {
        rows.extend(session.rows::<2>(PARAMETERS).await?);
    }
    for [role, privilege] in rows {
        let holder = name_in_copy(import, server, &role);
        if role.is_empty() || roles.contains(&holder) {
            rights.insert(Right::of_role(holder, privilege));
        }
    }
    for [group, member, options] in session.rows(MEMBERSHIPS).await? {
        let [group, member] = [group, member].map(|role| name_in_copy(import, server, &role));
        if (roles.contains(&group) || roles.contains(&member)) && !is_skipped(import, &group) {
            rights.insert(Right::of_role(member, format!("{MEMBERSHIP}{group} ({options})")));
        }
    }
    Ok(rights)
}

/// A grant to PUBLIC has no role.
fn name_in_copy(import: &Import<'_>, server: Server, role: &str) -> String {
    match server {
        _ if role.is_empty() => "PUBLIC".into(),
        Server::Source => import.role_map.name(role),
        Server::Target => role.into(),
    }
}

fn is_skipped(import: &Import<'_>, role: &str) -> bool {
    import.skips.has(&format!("ROLE {role}"))
}

fn require_equal(
    import: &Import<'_>,
    source: &BTreeSet<Right>,
    target: &BTreeSet<Right>,
) -> Result<()> {
    let mut changes = BTreeMap::<&str, Vec<String>>::new();
    for right @ Right { label, holder, privilege } in source.symmetric_difference(target) {
        if !import.skips.has(label) && !is_skipped(import, holder) {
            let verb = if source.contains(right) { "loses" } else { "gains" };
            changes.entry(label.as_str()).or_default().push(format!("{holder} {verb} {privilege}"));
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    let shown = changes.iter().take(LABELS_SHOWN_MAX);
    let mut lines =
        String::from_iter(shown.map(|(label, changes)| format!("\n  {label}: {}", list(changes))));
    if changes.len() > LABELS_SHOWN_MAX {
        lines += &format!("\n  and {} more", changes.len() - LABELS_SHOWN_MAX);
    }
    Err(ImportError::Refused(format!(
        "roles have other rights in Quorate than in PostgreSQL:{lines}\nMake both sides equal. To \
         accept a difference, add --skip with the name before its colon"
    )))
}
