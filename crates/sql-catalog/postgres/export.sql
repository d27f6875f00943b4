-- Lists the tables of PostgreSQL's catalog, and the rows that never change. Run it in this
-- directory, on a new database of PostgreSQL 18: psql -XAtq -f export.sql

-- A `!` marks a column that is NOT NULL.
SELECT c.oid, relnamespace::regnamespace, relname, relkind,
    CASE WHEN has_any_column_privilege('public', c.oid, 'SELECT') THEN 'public'
        WHEN has_table_privilege('pg_read_all_stats', c.oid, 'SELECT') THEN 'statistics'
        ELSE 'restricted' END,
    string_agg(concat(attname, ':', typname, CASE WHEN attnotnull THEN '!' END), ' ' ORDER BY attnum)
FROM pg_class c
JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
JOIN pg_type t ON t.oid = pg_basetype(atttypid)
WHERE relkind IN ('r', 'v') AND c.oid < 16384 AND relname !~ '^_'
GROUP BY c.oid ORDER BY 2, 3 \g tables.txt

SELECT word, catcode, barelabel FROM pg_get_keywords() \g keywords.txt

-- Defaults that name PostgreSQL's files are left out.
SELECT name, context, vartype, unit, min_val, max_val, array_to_string(enumvals, ','),
    CASE WHEN vartype <> 'string' OR name !~ 'file|director' THEN boot_val END, category
FROM pg_settings ORDER BY lower(name) COLLATE "C" \g settings.txt

SELECT abbrev, is_dst FROM pg_timezone_abbrevs_abbrevs() ORDER BY 1 \g abbreviations.txt

-- The names of operators can contain `|`.
\pset fieldsep ':'
\o rows.txt
SELECT 'pg_am', * FROM pg_am ORDER BY oid;
SELECT 'pg_cast', * FROM pg_cast ORDER BY oid;
SELECT 'pg_language', * FROM pg_language WHERE lanname <> 'c' ORDER BY oid;
SELECT 'pg_opclass', * FROM pg_opclass ORDER BY oid;
SELECT 'pg_operator', oid, oprname, oprnamespace, oprowner, oprkind, oprcanmerge, oprcanhash,
    oprleft, oprright, oprresult, oprcom, oprnegate, oprcode::oid, 0, 0
FROM pg_operator ORDER BY oid;
SELECT 'pg_opfamily', * FROM pg_opfamily ORDER BY oid;
SELECT 'pg_range', * FROM pg_range ORDER BY rngtypid;
SELECT 'pg_tablespace', * FROM pg_tablespace ORDER BY oid;
SELECT 'pg_type', * FROM pg_type WHERE oid < 10000 AND typtype IN ('b', 'p', 'r')
  AND typelem NOT IN (SELECT reltype FROM pg_class WHERE reltype <> 0) ORDER BY oid;

\o family_members.txt
SELECT 'pg_amop', * FROM pg_amop ORDER BY oid;
SELECT 'pg_amproc', oid, amprocfamily, amproclefttype, amprocrighttype, amprocnum, amproc::oid
FROM pg_amproc ORDER BY oid;
