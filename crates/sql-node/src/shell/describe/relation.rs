//! `\d NAME`. In the queries, `$1` stands for the relation's OID.

use std::io::Write as _;

use super::lists::{RELATION_TYPE, from_relations};
use super::pattern::Filter;
use crate::shell::{Result, Shell, ShellError};
use crate::table::{Expansion, Format, Style, printable, printable_lines};

const SEQUENCE: &str = r#"SELECT format_type(seqtypid, NULL) AS "Type", seqstart AS "Start",
    seqmin AS "Minimum", seqmax AS "Maximum", seqincrement AS "Increment",
    CASE WHEN seqcycle THEN 'yes' ELSE 'no' END AS "Cycles?", seqcache AS "Cache"
    FROM pg_sequence WHERE seqrelid = $1"#;

/// Lines below the columns.
struct Section {
    title: &'static str,
    /// The values of `relkind` that can have it.
    kinds: &'static str,
    query: &'static str,
}

const SECTIONS: [Section; 14] = [
    Section {
        title: "Partition of",
        kinds: "rpiI",
        query: "SELECT concat_ws(' ', inhparent::regclass, pg_get_expr(relpartbound, oid))
            FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhrelid = $1",
    },
    Section { title: "Partition key", kinds: "p", query: "SELECT pg_get_partkeydef($1)" },
    Section {
        title: "Partitions",
        kinds: "pI",
        query: "SELECT concat_ws(' ', oid::regclass, pg_get_expr(relpartbound, oid))
            FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE inhparent = $1 ORDER BY relname",
    },
    Section {
        title: "Indexes",
        kinds: "rpm",
        query: r#"SELECT concat('"', relname, '" ', CASE WHEN indisprimary THEN 'PRIMARY KEY, '
            WHEN EXISTS (SELECT FROM pg_constraint WHERE conindid = c.oid AND contype = 'u')
            THEN 'UNIQUE CONSTRAINT, ' WHEN indisunique THEN 'UNIQUE, ' END,
            substring(pg_get_indexdef(c.oid, 0, true), ' USING (.*)'),
            CASE WHEN NOT indisvalid THEN ' INVALID' END)
            FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = $1
            ORDER BY indisprimary DESC, relname"#,
    },
    Section {
        title: "Check constraints",
        kinds: "rp",
        query: r#"SELECT format('"%s" %s', conname, pg_get_constraintdef(oid, true))
            FROM pg_constraint WHERE conrelid = $1 AND contype = 'c' ORDER BY conname"#,
    },
    Section {
        title: "Foreign-key constraints",
        kinds: "rp",
        query: r#"SELECT format('"%s" %s', conname, pg_get_constraintdef(oid, true))
            FROM pg_constraint WHERE conrelid = $1 AND contype = 'f'
                AND conparentid NOT IN (SELECT oid FROM pg_constraint WHERE conrelid = $1) ORDER BY conname"#,
    },
    Section {
        title: "Referenced by",
        kinds: "rp",
        query: r#"SELECT format('TABLE "%s" CONSTRAINT "%s" %s', conrelid::regclass::text, conname,
            pg_get_constraintdef(oid, true))
            FROM pg_constraint WHERE confrelid = $1 AND contype = 'f' ORDER BY conname"#,
    },
    Section {
        title: "Row security",
        kinds: "rp",
        query: "SELECT CASE WHEN NOT relrowsecurity THEN 'disabled'
            WHEN relforcerowsecurity THEN 'enabled, also for the owner' ELSE 'enabled' END
            FROM pg_class WHERE oid = $1
            AND (relrowsecurity OR EXISTS (SELECT FROM pg_policy WHERE polrelid = $1))",
    },
    Section {
        title: "Policies",
        kinds: "rp",
        query: r#"SELECT concat('"', policyname, '" AS ', permissive, ' FOR ', cmd,
            ' TO ', array_to_string(roles, ', '), ' USING (' || qual || ')',
            ' WITH CHECK (' || with_check || ')')
            FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
            JOIN pg_policies ON tablename = relname AND schemaname = nspname
            WHERE c.oid = $1 ORDER BY policyname"#,
    },
    Section {
        title: "Triggers",
        kinds: "rpv",
        query: "SELECT concat(substring(pg_get_triggerdef(oid, true), ' TRIGGER (.*)'),
            CASE tgenabled WHEN 'D' THEN ' (disabled)' WHEN 'R' THEN ' (on replicas only)'
            WHEN 'A' THEN ' (always)' END)
            FROM pg_trigger WHERE tgrelid = $1 AND NOT tgisinternal ORDER BY tgname",
    },
    Section { title: "Definition", kinds: "iI", query: "SELECT pg_get_indexdef($1)" },
    Section { title: "View definition", kinds: "vm", query: "SELECT pg_get_viewdef($1, true)" },
    Section {
        title: "Options",
        kinds: "rpvm",
        query: "SELECT array_to_string(reloptions, ', ') FROM pg_class WHERE oid = $1",
    },
    Section { title: "Comment", kinds: "rpvmiIS", query: "SELECT obj_description($1, 'pg_class')" },
];

fn columns(filter: &Filter) -> String {
    format!(
        r#"SELECT attname AS "Column", format_type(atttypid, atttypmod) AS "Type",
        (SELECT collname FROM pg_collation c, pg_type t WHERE c.oid = attcollation
         AND t.oid = atttypid AND attcollation <> typcollation) AS "Collation",
        CASE WHEN attnotnull THEN 'not null' END AS "Nullable",
        CASE WHEN attidentity = 'a' THEN 'generated always as identity'
        WHEN attidentity = 'd' THEN 'generated by default as identity'
        WHEN attgenerated IN ('s', 'v') THEN concat('generated always as (',
            pg_get_expr(adbin, adrelid, true), ')', CASE attgenerated WHEN 's' THEN ' stored' END)
        ELSE pg_get_expr(adbin, adrelid, true) END AS "Default" {}
        FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum"#,
        filter.detail(r#", col_description(attrelid, attnum) AS "Description""#),
    )
}

impl Shell {
    pub(super) async fn describe_relations(&mut self, pattern: &str, filter: &Filter) -> Result {
        let query = format!(
            r#"SELECT c.oid, relkind, format('%s "%s.%s"', initcap({RELATION_TYPE}), nspname, relname)
            {} ORDER BY nspname, relname"#,
            from_relations(filter)
        );
        let relations = self.ask_texts(&query).await?;
        if relations.is_empty() {
            return Err(ShellError::NotFound(pattern.into()));
        }
        let style =
            Style { has_footer: false, expansion: Expansion::Never, ..self.settings.style.clone() };
        let is_bare = !style.has_header || matches!(style.format, Format::Csv | Format::Json);
        let mut text = Vec::new();
        for [oid, kind, title] in relations.as_chunks().0 {
            let bound = |query: &str| query.replace("$1", &format!("'{oid}'::oid"));
            let table = self
                .ask(&if kind == "S" { bound(SEQUENCE) } else { bound(&columns(filter)) })
                .await?;
            if !is_bare {
                let gap = if text.is_empty() { "" } else { "\n" };
                writeln!(text, "{gap}{}", printable(title))?;
            }
            super::print(table, &style, &mut text)?;
            for section in
                SECTIONS.iter().filter(|section| !is_bare && section.kinds.contains(kind))
            {
                let lines =
                    printable_lines(&self.ask_texts(&bound(section.query)).await?.join("\n"));
                if !lines.is_empty() {
                    writeln!(text, "{}:\n    {}", section.title, lines.replace('\n', "\n    "))?;
                }
            }
        }
        self.page(&String::from_utf8_lossy(&text))
    }
}
