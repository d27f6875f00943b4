-- A hash for each object of the schema. Raw columns need no lock, unlike pg_get_viewdef and its
-- relatives. VACUUM, TRUNCATE, REINDEX and the import's own changes leave these columns alone.
WITH schemas AS (
    SELECT * FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), relations AS (
    SELECT c.* FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind NOT IN ('i', 'I') AND relrewrite = 0
), parts (relation, part) AS (
    SELECT oid, ROW(oid, relpersistence, relowner, relacl, relrowsecurity, relforcerowsecurity,
        relpartbound, CASE relkind WHEN 'v' THEN reloptions END)::text FROM relations
    UNION ALL SELECT attrelid, ROW(attnum, attname, atttypid, atttypmod, attcollation, attnotnull,
        attidentity, attgenerated, attacl)::text
        FROM pg_attribute WHERE attrelid >= 16384 AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT adrelid, ROW(adnum, adbin)::text FROM pg_attrdef
    UNION ALL SELECT conrelid, ROW(oid, conname, condeferrable, condeferred, convalidated)::text
        FROM pg_constraint
    UNION ALL SELECT indrelid, ROW(relname, indisunique, indkey, indclass, indoption,
        regexp_replace(concat(indexprs, indpred), ':\w*(location|list_start|list_end) -?\d+', '', 'g'))::text
        FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indisvalid
    UNION ALL SELECT tgrelid, t::text FROM pg_trigger t WHERE NOT tgisinternal
    UNION ALL SELECT ev_class, md5(ev_action) FROM pg_rewrite WHERE ev_class >= 16384
    UNION ALL SELECT polrelid, p::text FROM pg_policy p
    UNION ALL SELECT seqrelid, s::text FROM pg_sequence s
    UNION ALL SELECT inhrelid, i::text FROM pg_inherits i
), objects (name, part) AS (
    SELECT relation::regclass::text, part FROM parts JOIN relations ON oid = relation
    UNION ALL SELECT 'the routine ' || p.oid::regproc, p::text
        FROM pg_proc p JOIN schemas n ON n.oid = pronamespace
    UNION ALL SELECT 'the type ' || t.oid::regtype, ROW(t,
        ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
        ARRAY(SELECT oid FROM pg_constraint WHERE contypid = t.oid ORDER BY 1))::text
        FROM pg_type t JOIN schemas n ON n.oid = typnamespace WHERE typtype IN ('d', 'e', 'r')
    UNION ALL SELECT 'the schema ' || nspname, n::text FROM schemas n
    UNION ALL SELECT 'the extension ' || extname, extversion FROM pg_extension
    UNION ALL SELECT 'the collation ' || collname, oid::text FROM pg_collation WHERE oid >= 16384
    UNION ALL SELECT 'the set of casts', c::text FROM pg_cast c WHERE oid >= 16384
    UNION ALL SELECT 'the set of operators', oid::text FROM pg_operator WHERE oid >= 16384
    UNION ALL SELECT 'the dictionary ' || dictname, d::text FROM pg_ts_dict d WHERE oid >= 16384
    UNION ALL SELECT 'the search configuration ' || mapcfg::regconfig, m::text
        FROM pg_ts_config_map m WHERE mapcfg >= 16384
    UNION ALL SELECT 'the set of default privileges', a::text FROM pg_default_acl a
    UNION ALL SELECT 'a large object', '' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
    UNION ALL SELECT 'the access to the database', ROW(datdba, datacl)::text
        FROM pg_database WHERE datname = current_database()
)
SELECT name, md5(string_agg(part, ',' ORDER BY part COLLATE "C")) FROM objects GROUP BY name
