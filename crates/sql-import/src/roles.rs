//! Copies roles, with their memberships and settings.

use crate::compare::rights::{self, ROLE_LABEL};
use crate::quote::{identifier, literal};
use crate::settings::{self, Settings};
use crate::side::Session;
use crate::skips::Omission;
use crate::{Import, ImportError, Result, gains, state};

/// Version 16 has added two options, and a row for each grantor.
pub(crate) const MEMBERSHIPS: &str = "SELECT g.rolname, u.rolname, 'ADMIN ' || bool_or(admin_option) \
      || ', INHERIT ' || bool_or(coalesce((to_jsonb(m)->>'inherit_option')::bool, u.rolinherit)) \
      || ', SET ' || bool_or(coalesce((to_jsonb(m)->>'set_option')::bool, true)) \
    FROM pg_auth_members m JOIN pg_roles g ON g.oid = roleid JOIN pg_roles u ON u.oid = member \
    GROUP BY 1, 2 ORDER BY 1, 2";
/// Begins the comment on a role of an unfinished import of this source. The digest of its copied
/// password follows, which reveals nothing without the hash's salt.
const MARK: &str =
    "(SELECT 'Belongs to the unfinished import of ' || source || ': ' FROM quorate_import.state)";

pub(crate) struct Role {
    /// Not quoted.
    pub(crate) name: String,
    pub(crate) password: Password,
    pub(crate) can_login: bool,
    attributes: String,
}

#[derive(PartialEq, Eq)]
pub(crate) enum Password {
    None,
    Scram(String),
    /// Quorate refuses such a hash.
    Md5,
    /// Managed services hide `pg_authid`.
    Unreadable,
}

impl Role {
    pub(crate) fn create(&self) -> String {
        format!("CREATE ROLE {}", self.definition())
    }

    /// Without a usable hash, it keeps a password that the user has set in the target.
    fn definition(&self) -> String {
        let password = match &self.password {
            Password::Scram(hash) => format!(" PASSWORD {}", literal(hash)),
            Password::None | Password::Md5 | Password::Unreadable => String::new(),
        };
        format!("{} {}{password}", identifier(&self.name), self.attributes)
    }

    /// The statement that notes the role as the import's, with a digest of any copied password.
    fn record(&self) -> String {
        format!(
            "INSERT INTO quorate_import.roles SELECT rolname, CASE WHEN {} THEN md5(rolpassword) END \
             FROM pg_authid WHERE rolname = {} \
             ON CONFLICT (name) DO UPDATE SET password_digest = excluded.password_digest",
            matches!(self.password, Password::Scram(_)),
            literal(&self.name)
        )
    }
}

pub(crate) async fn read(import: &Import<'_>, source: &mut Session) -> Result<Vec<Role>> {
    let sees_hashes = source.holds("has_table_privilege('pg_authid', 'SELECT')").await?;
    let table = if sees_hashes { "pg_authid" } else { "pg_roles" };
    let sql = format!(
        "SELECT rolname, rolpassword, rolcanlogin, concat_ws(' ', \
           (SELECT string_agg(CASE WHEN has THEN word ELSE 'NO' || word END, ' ') FROM (VALUES \
             (rolsuper, 'SUPERUSER'), (rolinherit, 'INHERIT'), (rolcreaterole, 'CREATEROLE'), \
             (rolcreatedb, 'CREATEDB'), (rolcanlogin, 'LOGIN'), (rolreplication, 'REPLICATION'), \
             (rolbypassrls, 'BYPASSRLS')) attributes (has, word)), \
           'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil)) \
         FROM {table} WHERE rolname !~ '^pg_' ORDER BY 1"
    );
    let roles = source.rows(&sql).await?.into_iter().map(|[name, hash, can_login, attributes]| {
        let password = match hash.as_str() {
            _ if !sees_hashes => Password::Unreadable,
            "" => Password::None,
            _ if hash.starts_with("md5") => Password::Md5,
            _ => Password::Scram(hash),
        };
        let name = import.role_map.name(&name);
        Role { name, password, can_login: can_login == "t", attributes }
    });
    Ok(roles.collect())
}

/// All that [`copy`] takes from the source, to tell whether it has changed.
#[derive(PartialEq, Eq)]
pub(crate) struct Description {
    roles: Vec<String>,
    memberships: Vec<[String; 3]>,
    settings: Settings,
}

pub(crate) async fn describe(import: &Import<'_>, source: &mut Session) -> Result<Description> {
    Ok(Description {
        roles: read(import, source).await?.iter().map(Role::definition).collect(),
        memberships: source.rows(MEMBERSHIPS).await?,
        settings: Settings::read(import).await?,
    })
}

/// Copies the roles for the switch, and fails if that leaves out anything that the user has not
/// named. Returns what it has copied.
pub(crate) async fn hand_over(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<Description> {
    let copied = describe(import, source).await?;
    copy(import, source, target).await?;
    check_passwords(import, source, target).await?;
    let compared = rights::check_roles(import, source, target).await;
    if matches!(compared, Err(ImportError::Refused(_))) && describe(import, source).await? != copied
    {
        return Err(ImportError::Disturbed("roles have changed during their comparison".into()));
    }
    compared.map(|()| copied)
}

/// Roles outlast an abandoned or dropped copy, and the state in it. Without a mark, they would keep
/// outdated passwords and logins through the next import.
async fn mark_own(target: &mut Session) -> Result<()> {
    let sql = format!(
        "SELECT format('COMMENT ON ROLE %I IS %L', name, mark) \
         FROM quorate_import.roles JOIN pg_roles r ON rolname = name, \
           concat({MARK}, password_digest) mark \
         WHERE shobj_description(r.oid, 'pg_authid') IS DISTINCT FROM mark"
    );
    run_all(target, &sql).await
}

/// Makes the marked roles of an earlier import this import's own.
pub(crate) async fn adopt_marked(target: &mut Session) -> Result<()> {
    let sql = format!(
        "INSERT INTO quorate_import.roles \
         SELECT rolname, nullif(substr(mark, length({MARK}) + 1), '') \
         FROM pg_roles r, shobj_description(r.oid, 'pg_authid') mark WHERE starts_with(mark, {MARK})"
    );
    target.query(&sql).await.map(drop)
}

/// After the switch, no import may change these roles.
pub(crate) async fn remove_marks(target: &mut Session) -> Result<()> {
    let sql = format!(
        "SELECT format('COMMENT ON ROLE %I IS NULL', rolname) FROM pg_roles r \
         WHERE starts_with(shobj_description(r.oid, 'pg_authid'), {MARK})"
    );
    run_all(target, &sql).await
}

/// Runs the statements that a query returns.
async fn run_all(target: &mut Session, sql: &str) -> Result<()> {
    let statements = target.column(sql).await?;
    if !statements.is_empty() {
        target.query(&statements.join(";")).await?;
    }
    Ok(())
}

/// Lets a switch without `--skip` leave out the parts of the server that the user has named.
pub(crate) async fn record_skipped(import: &Import<'_>, target: &mut Session) -> Result<()> {
    let kinds = [
        "ROLE ",
        "SETTING ",
        "PASSWORD ",
        "SLOT ",
        "TABLESPACE ",
        "CONFIGURATION ",
        "ACCESS RULES",
        ROLE_LABEL,
    ];
    for label in &import.options.skip {
        if kinds.iter().any(|kind| label.starts_with(kind)) {
            state::record_skipped(target, label).await?;
        }
    }
    Ok(())
}

/// Fails if the switch would lock out a copied role, because its password could not move.
pub(crate) async fn check_passwords(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    let sql = "SELECT name FROM quorate_import.roles JOIN pg_authid ON rolname = name \
        WHERE rolpassword IS NULL AND rolcanlogin";
    let (without, mut roles) = (target.column(sql).await?, read(import, source).await?);
    roles.retain(|role| {
        matches!(role.password, Password::Md5 | Password::Unreadable)
            && without.contains(&role.name)
    });
    import.skips.require(
        roles.iter().map(|role| Omission {
            label: format!("PASSWORD {}", role.name),
            reason: "it could not be copied. ALTER ROLE ... PASSWORD sets one in Quorate",
        }),
        "not switched: these roles would lose their logins",
    )
}

/// Fails if the copy would widen anyone's rights. Returns the roles that must get no members.
async fn check_gains(
    import: &Import<'_>,
    own: &[String],
    source: &mut Session,
    target: &mut Session,
) -> Result<Vec<String>> {
    let mut closed = Vec::new();
    for gain in gains::find(import, source, target, own).await? {
        if gain.stops(import) {
            return Err(ImportError::Refused(format!("in Quorate, {gain}\n{}", gains::ADVICE)));
        }
        import.report(format_args!("Warning: in Quorate, {gain}"));
        if gain.can_pass_on() && !gain.is_allowed(import) {
            closed.push(gain.role);
        }
    }
    Ok(closed)
}

/// Creates the missing roles, and updates the roles that it has created before. The others may
/// serve other databases, and stay as they are.
pub(crate) async fn copy(
    import: &Import<'_>,
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    import.role_map.check(source).await?;
    let mut roles = read(import, source).await?;
    import.skips.extend(state::skipped(target).await?);
    roles.retain(|role| !import.skips.has(&format!("ROLE {}", role.name)));
    remove_old_passwords(import, &roles, target).await?;
    let existing = target.column("SELECT rolname FROM pg_roles").await?;
    let mut own = target.column("SELECT name FROM quorate_import.roles").await?;
    let closed = check_gains(import, &own, source, target).await?;
    let is_dropped = |name: &&String| roles.iter().all(|role| role.name != **name);
    for name in own.iter().filter(is_dropped).filter(|name| existing.contains(name)) {
        let sql = format!("ALTER ROLE {} NOLOGIN", identifier(name));
        run(target, format!("lock the dropped role {name}"), &sql).await?;
    }
    // No role may exist without its mark.
    target.query("BEGIN").await?;
    for role in &roles {
        let name = &role.name;
        let sql = if !existing.contains(name) {
            own.push(name.clone());
            if role.can_login && !matches!(role.password, Password::Scram(_)) {
                import.report(format_args!("Warning: the role {name} needs a new password."));
            }
            role.create()
        } else if own.contains(name) {
            format!("ALTER ROLE {}", role.definition())
        } else {
            if name != import.target.address.user() {
                import
                    .report(format_args!("The role {name} exists in Quorate, and is not changed."));
            }
            continue;
        };
        run(target, format!("copy ROLE {name}"), &format!("{sql}; {}", role.record())).await?;
    }
    mark_own(target).await?;
    target.query("COMMIT").await?;
    copy_memberships(import, &own, &closed, source, target).await?;
    settings::copy(import, target).await
}

/// Removes each copied password that the source has since dropped, or replaced with an MD5 hash.
async fn remove_old_passwords(
    import: &Import<'_>,
    roles: &[Role],
    target: &mut Session,
) -> Result<()> {
    let sql = "SELECT name FROM quorate_import.roles JOIN pg_authid ON rolname = name \
        WHERE md5(rolpassword) = password_digest";
    let copied = target.column(sql).await?;
    for Role { name, password, .. } in roles {
        if matches!(password, Password::None | Password::Md5) && copied.contains(name) {
            import.report(format_args!("Warning: the role {name} loses its old password."));
            target.query(&format!("ALTER ROLE {} PASSWORD NULL", identifier(name))).await?;
        }
    }
    Ok(())
}

async fn copy_memberships(
    import: &Import<'_>,
    own: &[String],
    closed: &[String],
    source: &mut Session,
    target: &mut Session,
) -> Result<()> {
    let (mut wanted, present) = (source.rows(MEMBERSHIPS).await?, target.rows(MEMBERSHIPS).await?);
    for [group, member, _] in &mut wanted {
        (*group, *member) = (import.role_map.name(group), import.role_map.name(member));
    }
    let is_skipped = |role: &String| import.skips.has(&format!("ROLE {role}"));
    wanted.retain(|[group, member, _]| {
        !closed.contains(group) && !is_skipped(group) && !is_skipped(member)
    });
    let existing = target.column("SELECT rolname FROM pg_roles").await?;
    for [group, member, _] in present.iter().filter(|row| !wanted.contains(row)) {
        if own.contains(group) || own.contains(member) {
            let sql = format!("REVOKE {} FROM {}", identifier(group), identifier(member));
            run(target, format!("revoke {group} from {member}"), &sql).await?;
        }
    }
    for [group, member, options] in wanted.iter().filter(|row| !present.contains(row)) {
        if own.contains(group) || own.contains(member) {
            let sql =
                format!("GRANT {} TO {} WITH {options}", identifier(group), identifier(member));
            match run(target, format!("grant {group} to {member}"), &sql).await {
                // Quorate lacks some of PostgreSQL's predefined groups.
                Err(error) if !existing.contains(group) => {
                    return Err(error.in_step(&format!("ROLE {group}")));
                }
                granted => granted?,
            }
        }
    }
    Ok(())
}

async fn run(target: &mut Session, task: String, sql: &str) -> Result<()> {
    target.query(sql).await.map(drop).map_err(|error| error.during(task))
}
