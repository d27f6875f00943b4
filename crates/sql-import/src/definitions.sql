-- A hash for each object of the schema. Raw columns need no lock, unlike pg_get_viewdef and its
-- relatives. VACUUM, TRUNCATE, REINDEX and the import's own changes leave these columns alone.
-- Indexes, rights and the bounds of a partition have their own names, because they may change.
WITH schemas AS (
    SELECT * FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), relations AS (
    SELECT c.* FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind NOT IN ('i', 'I') AND relrewrite = 0
), parts (relation, prefix, part) AS (
    SELECT oid, '', ROW(oid, relpersistence, relowner, relrowsecurity, relforcerowsecurity,
        CASE relkind WHEN 'v' THEN reloptions END)::text FROM relations
    UNION ALL SELECT attrelid, '', ROW(attnum, attname, atttypid, atttypmod, attcollation,
        attnotnull, attidentity, attgenerated)::text
        FROM pg_attribute WHERE attrelid >= 16384 AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT adrelid, '', ROW(adnum, adbin)::text FROM pg_attrdef
    UNION ALL SELECT conrelid, '', ROW(oid, conname, condeferrable, condeferred, convalidated)::text
        FROM pg_constraint WHERE contype <> 'f' OR conparentid = 0
    UNION ALL SELECT tgrelid, CASE tgparentid WHEN 0 THEN '' ELSE 'the partition ' END, t::text
        FROM pg_trigger t WHERE NOT tgisinternal
    UNION ALL SELECT ev_class, '', md5(ev_action) FROM pg_rewrite WHERE ev_class >= 16384
    UNION ALL SELECT polrelid, '', p::text FROM pg_policy p
    UNION ALL SELECT seqrelid, '', s::text FROM pg_sequence s
    UNION ALL SELECT inhrelid, CASE WHEN relispartition THEN 'the partition ' ELSE '' END,
        ROW(i, relpartbound)::text FROM pg_inherits i JOIN relations ON oid = inhrelid
    UNION ALL SELECT indrelid, 'the indexes of ', ROW(relname, indisunique, indkey, indclass, indoption,
        regexp_replace(concat(indexprs, indpred), ':\w*(location|list_start|list_end) -?\d+', '', 'g'))::text
        FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indisvalid
    UNION ALL SELECT oid, 'the rights on ', relacl::text FROM relations WHERE relacl IS NOT NULL
    UNION ALL SELECT attrelid, 'the rights on ', ROW(attnum, attacl)::text
        FROM pg_attribute WHERE attacl IS NOT NULL
), routines AS (
    SELECT p.* FROM pg_proc p JOIN schemas n ON n.oid = pronamespace
), types AS (
    SELECT t.* FROM pg_type t JOIN schemas n ON n.oid = typnamespace
), objects (name, part) AS (
    SELECT prefix || relation::regclass::text, part FROM parts JOIN relations ON oid = relation
    UNION ALL SELECT 'the routine ' || oid::regprocedure, (to_jsonb(p) - 'proacl')::text FROM routines p
    UNION ALL SELECT 'the type ' || t.oid::regtype, ROW(to_jsonb(t) - 'typacl',
        ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
        ARRAY(SELECT oid FROM pg_constraint WHERE contypid = t.oid ORDER BY 1))::text
        FROM types t WHERE typtype IN ('d', 'e', 'r')
    UNION ALL SELECT 'the schema ' || nspname, ROW(oid, nspowner)::text FROM schemas
    UNION ALL SELECT 'the rights on routines', ROW(oid, proacl)::text FROM routines WHERE proacl IS NOT NULL
    UNION ALL SELECT 'the rights on types', ROW(oid, typacl)::text FROM types WHERE typacl IS NOT NULL
    UNION ALL SELECT 'the rights on schemas', ROW(oid, nspacl)::text FROM schemas
    UNION ALL SELECT 'the extension ' || extname, extversion FROM pg_extension
    UNION ALL SELECT 'the collation ' || collname, oid::text FROM pg_collation WHERE oid >= 16384
    UNION ALL SELECT 'the set of casts', c::text FROM pg_cast c WHERE oid >= 16384
    UNION ALL SELECT 'the set of operators', oid::text FROM pg_operator WHERE oid >= 16384
    UNION ALL SELECT 'the dictionary ' || dictname, d::text FROM pg_ts_dict d WHERE oid >= 16384
    UNION ALL SELECT 'the search configuration ' || mapcfg::regconfig, m::text
        FROM pg_ts_config_map m WHERE mapcfg >= 16384
    UNION ALL SELECT 'the rights on future objects', a::text FROM pg_default_acl a
    UNION ALL SELECT 'a large object', '' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
    UNION ALL SELECT 'the rights on the database', ROW(datdba, a)::text
        FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba))) a
        WHERE datname = current_database()
)
SELECT name, md5(string_agg(part, ',' ORDER BY part COLLATE "C")) FROM objects GROUP BY name
