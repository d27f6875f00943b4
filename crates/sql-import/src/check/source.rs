//! What the source's catalog shows: its settings, the user's rights, and what a slot omits.

use std::ops::RangeInclusive;

use super::findings::{Findings, Refusal, Verdict};
use super::unskipped;
use crate::side::Session;
use crate::skips::Omission;
use crate::table::{NOT_OF_EXTENSION, Table, Tracking, USER_SCHEMA};
use crate::{Import, ImportError, Result, omissions, slot, way_back};

const VERSIONS: RangeInclusive<u32> = 14..=18;

struct Rule {
    verdict: Verdict,
    /// A query for the subjects that have the problem. It can read `relations`.
    subjects: &'static str,
    problem: &'static str,
    advice: &'static str,
}

const REQUIREMENTS: &[Rule] = &[
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT 'wal_level = ' || level FROM current_setting('wal_level') level \
            WHERE level <> 'logical'",
        problem: "PostgreSQL's log lacks the changed rows.",
        advice: "Run ALTER SYSTEM SET wal_level = logical, and restart PostgreSQL.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT format('%s = %s, with %s in use', name, current_setting(name), used) \
            FROM (SELECT 'max_replication_slots', count(*) FROM pg_replication_slots UNION ALL \
              SELECT 'max_wal_senders', count(*) FROM pg_stat_replication) limits (name, used) \
            WHERE current_setting(name)::int < used + 2",
        problem: "The import needs two free replication slots, and two free senders.",
        advice: "Raise the setting, and restart PostgreSQL.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: slot::SYNCHRONOUS,
        problem: "The import would count as a synchronous standby.",
        advice: slot::NAME_STANDBYS,
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT oid::regprocedure FROM pg_proc WHERE proname = 'pg_logical_emit_message' \
            AND NOT has_function_privilege(oid, 'EXECUTE')",
        problem: "The user cannot mark a position in the log.",
        advice: "Grant it EXECUTE on these functions.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT '' WHERE pg_is_in_recovery()",
        problem: "The source is a standby.",
        advice: "Import from its primary.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT label FROM relations \
              WHERE relkind = 'r' AND NOT pg_has_role(relowner, 'USAGE') \
            UNION ALL SELECT 'DATABASE ' || datname FROM pg_database \
              WHERE datname = current_database() \
                AND NOT (pg_has_role(datdba, 'USAGE') AND has_database_privilege(oid, 'CREATE'))",
        problem: "The user lacks the owner's rights, which publishing and switching need.",
        advice: "Use a superuser, or run GRANT owner TO user for each owner.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT label FROM relations WHERE relkind IN ('r', 'S') AND NOT \
            (has_table_privilege(oid, 'SELECT') AND has_schema_privilege(relnamespace, 'USAGE'))",
        problem: "The user cannot read all tables and sequences.",
        advice: "Grant it pg_read_all_data.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT label FROM relations WHERE relkind = 'r' AND row_security_active(oid)",
        problem: "Row security hides rows from the user.",
        advice: "Give it BYPASSRLS.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT 'LARGE OBJECTS' FROM pg_largeobject_metadata \
            WHERE NOT has_table_privilege('pg_largeobject', 'SELECT') LIMIT 1",
        problem: "The database has large objects, and the user cannot read pg_largeobject.",
        advice: "Grant it pg_read_all_data. To leave them behind, add --skip 'LARGE OBJECTS'.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT 'SUBSCRIPTION ' || subname FROM pg_subscription \
            JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()",
        problem: "Quorate cannot subscribe.",
        advice: "Add --skip 'SUBSCRIPTION name'. Disable each before the switch, and deliver its \
            rows in another way.",
    },
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT label FROM relations r JOIN pg_index ON indexrelid = r.oid \
            WHERE relkind = 'i' AND NOT indisvalid",
        problem: "Invalid indexes are not copied.",
        advice: "Run REINDEX first, drop them, or add --skip 'INDEX name'.",
    },
    // A value of money counts the smallest units of the reader's locale. This query tries that locale
    // on a literal, in a setting that lasts only as long as its transaction.
    Rule {
        verdict: Verdict::Fails,
        subjects: "SELECT 'lc_monetary = ' || reset_val FROM pg_settings WHERE name = 'lc_monetary' \
            AND EXISTS (SELECT FROM (SELECT atttypid FROM pg_attribute \
                UNION ALL SELECT typbasetype FROM pg_type) used (id) \
              WHERE id IN ('money'::regtype, 'money[]'::regtype)) \
            AND CASE WHEN name = 'lc_monetary' THEN int8send(100) <> \
              cash_send(('1' || left(set_config(name, reset_val, true), 0))::money) END",
        problem: "The source's money does not have two decimal places, so all amounts would change.",
        advice: "Change those columns to numeric first.",
    },
];

const DIFFERENCES: &[Rule] = &[
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT 'LARGE OBJECTS' FROM pg_largeobject_metadata LIMIT 1",
        problem: "The database has large objects. The copy gets their changes only at the switch.",
        advice: "Allow for two scans of pg_largeobject in --max-pause.",
    },
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT name FROM getdatabaseencoding() name WHERE name <> 'UTF8'",
        problem: "The encoding becomes UTF8.",
        advice: "Clients still get the old one by default. Lengths in bytes and hashes of text \
            change, also in generated columns.",
    },
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT datcollate::text FROM pg_database d WHERE datname = current_database() \
              AND coalesce(to_jsonb(d)->>'datlocprovider', 'c') = 'c' \
              AND datcollate !~ '^(C|POSIX)($|[.])' \
            UNION SELECT collcollate FROM relations r JOIN pg_attribute ON attrelid = r.oid \
              JOIN pg_collation l ON l.oid = attcollation \
              WHERE collprovider = 'c' AND collcollate !~ '^(C|POSIX)($|[.])'",
        problem: "Locales of libc get ICU's rules, which sort some punctuation and scripts otherwise.",
        advice: "Test the queries that rely on that order. Equality stays the same.",
    },
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT format('%s, column %s', label, attname) \
            FROM relations r JOIN pg_attribute ON attrelid = r.oid \
            WHERE relkind = 'r' AND attnum > 0 AND atttypid IN ('oid'::regtype, 'oid[]'::regtype)",
        problem: "Columns of the type oid keep their numbers, but all objects get new OIDs.",
        advice: "If they refer to objects, give them a type such as regclass first.",
    },
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT label FROM relations WHERE relkind = 'm' AND relispopulated",
        problem: "Materialized views are refreshed before the switch, instead of copied.",
        advice: "If you need their old rows, save them in a table first.",
    },
    Rule {
        verdict: Verdict::Differs,
        subjects: "SELECT 'max_prepared_transactions = ' || most \
            FROM current_setting('max_prepared_transactions') most WHERE most <> '0'",
        problem: "Quorate has no prepared transactions.",
        advice: "Make sure that the application does not use PREPARE TRANSACTION.",
    },
    Rule {
        verdict: Verdict::Note,
        subjects: "SELECT format('the session %s', pid) FROM pg_stat_activity \
              WHERE backend_xid IS NOT NULL AND xact_start < now() - interval '1 minute' \
            UNION ALL SELECT format('the prepared transaction %L', gid) FROM pg_prepared_xacts",
        problem: "The copy and each comparison first wait for the open transactions that have written.",
        advice: "End the long ones.",
    },
    Rule {
        verdict: Verdict::Note,
        subjects: "SELECT name || ' = ' || current_setting(name) FROM pg_settings \
            WHERE name = 'max_slot_wal_keep_size' AND setting <> '-1' \
              OR name = 'idle_replication_slot_timeout' AND setting <> '0'",
        problem: "PostgreSQL can give up the slot during a long copy.",
        advice: "Make sure that the limit covers the whole copy. Otherwise it must start again.",
    },
    Rule {
        verdict: Verdict::Note,
        subjects: "SELECT 'max_slot_wal_keep_size = -1' \
            WHERE current_setting('max_slot_wal_keep_size') = '-1'",
        problem: "PostgreSQL keeps its whole log during the copy, and while the import is stopped.",
        advice: "Watch its disk, or set a limit.",
    },
    Rule {
        verdict: Verdict::Note,
        subjects: "SELECT 'pg_hba.conf'",
        problem: "PostgreSQL's access rules belong to its server, and are not copied.",
        advice: "If they limit who may log in, give them to the nodes with --hba-file.",
    },
    Rule {
        verdict: Verdict::Note,
        subjects: "SELECT current_user WHERE NOT pg_has_role('pg_signal_backend', 'USAGE')",
        problem: "The user cannot end the sessions of other roles at the switch.",
        advice: "Grant it pg_signal_backend, or stop those clients yourself.",
    },
];

/// The other checks rely on the catalog of these versions.
pub(super) async fn require_version(source: &mut Session) -> Result<()> {
    match source.major_version().await? {
        version if VERSIONS.contains(&version) => Ok(()),
        version => Err(ImportError::Refused(format!(
            "the import needs PostgreSQL {} to {}, not {version}: move the database with pg_dump",
            VERSIONS.start(),
            VERSIONS.end()
        ))),
    }
}

pub(super) async fn check_requirements(
    import: &Import<'_>,
    source: &mut Session,
    findings: &mut Findings,
) -> Result<()> {
    apply(REQUIREMENTS, import, source, findings).await?;
    for Omission { label, reason } in omissions::find(import, source).await? {
        if !import.skips.has(&label) {
            let advice = "To accept that, add --skip with each name, as in --skip 'KIND name'.";
            let problem = "These parts of the server do not move.";
            findings.add(Verdict::Fails, problem, advice, format!("{label}: {reason}"));
        }
    }
    // Managed services grant this right in their own ways, so only a login shows it.
    let refusal = match import.source.with("replication", "database").open().await {
        // A rule has reported the lack of senders.
        Err(error) if error.sqlstate() == Some("53300") => None,
        login => Refusal::of(login)?,
    };
    if let Some(refusal) = refusal {
        let advice = "Run ALTER ROLE user REPLICATION, and connect without a pooler.";
        findings.add(Verdict::Fails, "The user cannot read a slot.", advice, refusal.to_string());
    }
    Ok(())
}

pub(super) async fn check_differences(
    import: &Import<'_>,
    source: &mut Session,
    tables: &[Table],
    findings: &mut Findings,
) -> Result<()> {
    for table in tables {
        let (problem, advice) = match table.tracking {
            Tracking::AtSwitch => (
                "These tables cannot be followed, so the switch copies them while the writers wait.",
                "If one is large, give it a primary key, and run ALTER TABLE ... SET LOGGED first.",
            ),
            _ if table.key.is_empty() => (
                "These tables have no usable key, so an update or a deletion can scan the copy.",
                "Add a primary key to the large ones. The others get REPLICA IDENTITY FULL until \
                 the import ends.",
            ),
            Tracking::NeedsFullIdentity => (
                "These tables get REPLICA IDENTITY FULL until the import ends, which logs more.",
                "To avoid that, set REPLICA IDENTITY DEFAULT.",
            ),
            Tracking::Slot => continue,
        };
        findings.add(Verdict::Note, problem, advice, table.label.clone());
    }
    apply(DIFFERENCES, import, source, findings).await
}

pub(super) async fn check_way_back(
    source: &mut Session,
    tables: &[Table],
    findings: &mut Findings,
) -> Result<()> {
    let mut subjects = way_back::cautions(source).await?;
    for table in tables {
        let obstacle = way_back::obstacle(source, table).await?;
        subjects.extend(obstacle.map(|obstacle| format!("{} is left out: {obstacle}", table.name)));
    }
    for subject in subjects {
        let advice = "A primary key lets a logged table take part. The switch asks for --skip for \
            the others. Copy them before you return.";
        findings.add(Verdict::Note, "These tables limit --way-back.", advice, subject);
    }
    Ok(())
}

async fn apply(
    rules: &[Rule],
    import: &Import<'_>,
    source: &mut Session,
    findings: &mut Findings,
) -> Result<()> {
    let relations = format!(
        "WITH relations AS (SELECT c.*, format('%s %s.%s', CASE relkind WHEN 'S' THEN 'SEQUENCE' \
             WHEN 'm' THEN 'MATERIALIZED VIEW' WHEN 'i' THEN 'INDEX' ELSE 'TABLE' END, \
             nspname, relname) AS label \
           FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
           WHERE {USER_SCHEMA} AND {NOT_OF_EXTENSION})"
    );
    for rule in rules {
        for subject in unskipped(import, source, &format!("{relations} {}", rule.subjects)).await? {
            findings.add(rule.verdict, rule.problem, rule.advice, subject);
        }
    }
    Ok(())
}
