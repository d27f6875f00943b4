//! The queries that list objects.

use super::pattern::Filter;

pub(super) const RELATION_TYPE: &str = "CASE relkind WHEN 'r' THEN 'table' WHEN 'v' THEN 'view' \
    WHEN 'm' THEN 'materialized view' WHEN 'i' THEN 'index' WHEN 'S' THEN 'sequence' \
    WHEN 'p' THEN 'partitioned table' WHEN 'I' THEN 'partitioned index' \
    WHEN 'c' THEN 'composite type' ELSE 'relation' END";

pub(super) fn query(command: &str, filter: &Filter) -> Option<String> {
    Some(match command {
        "d" => relations("tvms", filter)?,
        "df" => functions(filter),
        "dn" => schemas(filter),
        "dp" | "z" => privileges(filter),
        "dT" => types(filter),
        "du" | "dg" => roles(filter),
        "dx" => extensions(filter),
        "l" | "list" => databases(filter),
        _ => relations(command.strip_prefix('d')?, filter)?,
    })
}

pub(super) fn from_relations(filter: &Filter) -> String {
    let condition = filter.qualified("relname", "pg_table_is_visible(c.oid)");
    format!("FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE {condition}")
}

fn relations(letters: &str, filter: &Filter) -> Option<String> {
    let kinds = letters.chars().map(|letter| match letter {
        't' => Some("'r', 'p'"),
        'i' => Some("'i', 'I'"),
        'v' => Some("'v'"),
        'm' => Some("'m'"),
        's' => Some("'S'"),
        _ => None,
    });
    let table =
        r#", (SELECT indrelid::regclass FROM pg_index WHERE indexrelid = c.oid) AS "Table""#;
    Some(format!(
        r#"SELECT nspname AS "Schema", relname AS "Name", {RELATION_TYPE} AS "Type",
        pg_get_userbyid(relowner) AS "Owner" {} {} {} AND relkind IN ({}) ORDER BY 1, 2"#,
        if letters.contains('i') { table } else { "" },
        filter.detail(
            r#", pg_size_pretty(pg_table_size(c.oid)) AS "Size",
            obj_description(c.oid, 'pg_class') AS "Description""#
        ),
        from_relations(filter),
        kinds.collect::<Option<Vec<_>>>()?.join(", "),
    ))
}

fn functions(filter: &Filter) -> String {
    format!(
        r#"SELECT nspname AS "Schema", proname AS "Name",
        pg_get_function_result(p.oid) AS "Result data type",
        pg_get_function_arguments(p.oid) AS "Argument data types",
        CASE prokind WHEN 'a' THEN 'agg' WHEN 'w' THEN 'window' WHEN 'p' THEN 'proc' ELSE 'func' END
        AS "Type" {}
        FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE {} ORDER BY 1, 2, 4"#,
        filter.detail(
            r#", CASE provolatile WHEN 'i' THEN 'immutable' WHEN 's' THEN 'stable' ELSE 'volatile' END
            AS "Volatility", pg_get_userbyid(proowner) AS "Owner",
            CASE WHEN prosecdef THEN 'definer' ELSE 'invoker' END AS "Security",
            (SELECT lanname FROM pg_language l WHERE l.oid = prolang) AS "Language",
            obj_description(p.oid, 'pg_proc') AS "Description""#
        ),
        filter.qualified("proname", "pg_function_is_visible(p.oid)"),
    )
}

fn schemas(filter: &Filter) -> String {
    format!(
        r#"SELECT nspname AS "Name", pg_get_userbyid(nspowner) AS "Owner" {}
        FROM pg_namespace WHERE {} AND {} ORDER BY 1"#,
        filter.detail(
            r#", array_to_string(nspacl, E'\n') AS "Access privileges",
            obj_description(oid, 'pg_namespace') AS "Description""#
        ),
        filter.named("nspname"),
        filter.own("nspname"),
    )
}

fn privileges(filter: &Filter) -> String {
    format!(
        r#"SELECT nspname AS "Schema", relname AS "Name", {RELATION_TYPE} AS "Type",
        array_to_string(relacl, E'\n') AS "Access privileges",
        (SELECT string_agg(attname || ': ' || array_to_string(attacl, ', '), E'\n' ORDER BY attnum)
         FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) AS "Column privileges"
        {} AND relkind IN ('r', 'p', 'v', 'm', 'S') ORDER BY 1, 2"#,
        from_relations(filter),
    )
}

fn types(filter: &Filter) -> String {
    format!(
        r#"SELECT nspname AS "Schema", format_type(t.oid, NULL) AS "Name" {},
        obj_description(t.oid, 'pg_type') AS "Description"
        FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace
        WHERE (typrelid = 0 OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c'))
        AND t.oid NOT IN (SELECT typarray FROM pg_type) AND {} ORDER BY 1, 2"#,
        filter.detail(
            r#", (SELECT string_agg(enumlabel::text, E'\n' ORDER BY enumsortorder) FROM pg_enum
            WHERE enumtypid = t.oid) AS "Elements", pg_get_userbyid(typowner) AS "Owner""#
        ),
        filter.qualified("typname", "pg_type_is_visible(t.oid)"),
    )
}

fn roles(filter: &Filter) -> String {
    format!(
        r#"SELECT rolname AS "Role name", concat_ws(', ', CASE WHEN rolsuper THEN 'Superuser' END,
        CASE WHEN NOT rolinherit THEN 'No inheritance' END,
        CASE WHEN rolcreaterole THEN 'Create role' END, CASE WHEN rolcreatedb THEN 'Create DB' END,
        CASE WHEN NOT rolcanlogin THEN 'Cannot login' END,
        CASE WHEN rolreplication THEN 'Replication' END, CASE WHEN rolbypassrls THEN 'Bypass RLS' END,
        nullif(rolconnlimit, -1)::text || ' connections',
        'Password valid until ' || rolvaliduntil::text) AS "Attributes" {}
        FROM pg_roles r WHERE {} AND {} ORDER BY 1"#,
        filter.detail(
            r#", (SELECT string_agg(DISTINCT pg_get_userbyid(roleid)::text, ', ') FROM pg_auth_members
            WHERE member = r.oid) AS "Member of", shobj_description(r.oid, 'pg_authid') AS "Description""#
        ),
        filter.named("rolname"),
        filter.own("rolname"),
    )
}

fn extensions(filter: &Filter) -> String {
    format!(
        r#"SELECT extname AS "Name", extversion AS "Version", nspname AS "Schema"
        FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace WHERE {} ORDER BY 1"#,
        filter.named("extname"),
    )
}

fn databases(filter: &Filter) -> String {
    format!(
        r#"SELECT datname AS "Name", pg_get_userbyid(datdba) AS "Owner",
        coalesce(datlocale, datcollate) AS "Locale",
        array_to_string(datacl, E'\n') AS "Access privileges" {} FROM pg_database WHERE {} ORDER BY 1"#,
        filter.detail(
            r#", CASE WHEN has_database_privilege(oid, 'CONNECT')
            THEN pg_size_pretty(pg_database_size(oid)) END AS "Size",
            shobj_description(oid, 'pg_database') AS "Description""#
        ),
        filter.named("datname"),
    )
}
