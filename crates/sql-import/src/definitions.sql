-- A hash for each object of the schema. Raw columns need no lock, unlike pg_get_viewdef and its
-- relatives. VACUUM, TRUNCATE, REINDEX and the import's own changes leave these columns alone.
-- Indexes, rights and the bounds of a partition have their own names, because they may change.
-- Roles count by name, as in the copy. A sequence counts for the table that owns it, and goes with that.
-- A cast to regclass would print a number for a table that is dropped during this query.
WITH schemas AS (
    SELECT * FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), relations AS (
    SELECT c.*, format('%I.%I', nspname, relname) AS name, coalesce(refobjid, c.oid) AS whole
    FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    LEFT JOIN pg_depend ON relkind = 'S' AND classid = 'pg_class'::regclass AND objid = c.oid
        AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
    WHERE relkind NOT IN ('i', 'I') AND relrewrite = 0
), publications AS (
    SELECT * FROM pg_publication WHERE pubname !~ '^quorate_import_'
), parts (relation, prefix, part) AS (
    SELECT oid, '', ROW(oid, name, relpersistence, relowner::regrole, relrowsecurity, relforcerowsecurity,
        CASE relkind WHEN 'v' THEN reloptions END)::text FROM relations
    UNION ALL SELECT oid, 'the table ', oid::text FROM relations WHERE relkind = 'r'
    UNION ALL SELECT attrelid, '', ROW(attnum, attname, atttypid, atttypmod, attcollation,
        attnotnull, attidentity, attgenerated)::text
        FROM pg_attribute WHERE attrelid >= 16384 AND attnum > 0 AND NOT attisdropped
    UNION ALL SELECT adrelid, '', ROW(adnum, adbin)::text FROM pg_attrdef
    UNION ALL SELECT conrelid, '', ROW(oid, conname, condeferrable, condeferred, convalidated)::text
        FROM pg_constraint WHERE contype <> 'f' OR conparentid = 0
    UNION ALL SELECT tgrelid, CASE tgparentid WHEN 0 THEN '' ELSE 'the partition ' END, t::text
        FROM pg_trigger t WHERE NOT tgisinternal
    UNION ALL SELECT ev_class, '', md5(ev_action) FROM pg_rewrite WHERE ev_class >= 16384
    UNION ALL SELECT polrelid, '', ROW(p, polroles::regrole[])::text FROM pg_policy p
    UNION ALL SELECT prrelid, 'the publishing of ', (to_jsonb(r) - 'oid')::text
        FROM pg_publication_rel r JOIN publications p ON p.oid = prpubid
    UNION ALL SELECT seqrelid, '', s::text FROM pg_sequence s
    UNION ALL SELECT inhrelid, CASE WHEN relispartition THEN 'the partition ' ELSE '' END,
        ROW(i, relpartbound)::text FROM pg_inherits i JOIN relations ON oid = inhrelid
    UNION ALL SELECT indrelid, 'the indexes of ', ROW(relname, relam, indisunique, indkey, indclass,
        indcollation, indoption, to_jsonb(i)->'indnullsnotdistinct',
        regexp_replace(concat(indexprs, indpred), ':\w*(location|list_start|list_end) -?\d+', '', 'g'))::text
        FROM pg_index i JOIN pg_class ON oid = indexrelid WHERE indisvalid
    UNION ALL SELECT oid, 'the rights on ', relacl::text FROM relations WHERE relacl IS NOT NULL
    UNION ALL SELECT attrelid, 'the rights on ', ROW(attnum, attacl)::text
        FROM pg_attribute WHERE attacl IS NOT NULL
), routines AS (
    SELECT p.* FROM pg_proc p JOIN schemas n ON n.oid = pronamespace
), types AS (
    SELECT t.* FROM pg_type t JOIN schemas n ON n.oid = typnamespace
), objects (name, part) AS (
    SELECT prefix || whole.name, part FROM parts JOIN relations own ON own.oid = relation
        JOIN relations whole ON whole.oid = own.whole
    UNION ALL SELECT 'the routine ' || oid::regprocedure,
        ROW(to_jsonb(p) - 'proacl', proowner::regrole)::text FROM routines p
    UNION ALL SELECT 'the type ' || t.oid::regtype, ROW(to_jsonb(t) - 'typacl', typowner::regrole,
        ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
        ARRAY(SELECT oid FROM pg_constraint WHERE contypid = t.oid ORDER BY 1))::text
        FROM types t WHERE typtype IN ('d', 'e', 'r')
    UNION ALL SELECT 'the schema ' || nspname, ROW(oid, nspowner::regrole)::text FROM schemas
    UNION ALL SELECT 'the rights on routines', ROW(oid, proacl)::text FROM routines WHERE proacl IS NOT NULL
    UNION ALL SELECT 'the rights on types', ROW(oid, typacl)::text FROM types WHERE typacl IS NOT NULL
    UNION ALL SELECT 'the rights on schemas', ROW(oid, nspacl)::text FROM schemas
    UNION ALL SELECT 'the rights on built-in objects', ROW(oid, acl)::text FROM (
        SELECT oid, proacl FROM pg_proc UNION ALL SELECT oid, relacl FROM pg_class
        UNION ALL SELECT oid, lanacl FROM pg_language UNION ALL SELECT oid, nspacl FROM pg_namespace
    ) built_in (oid, acl) WHERE oid < 16384 AND acl IS NOT NULL
    UNION ALL SELECT 'the comments on objects', d::text FROM pg_description d
        WHERE CASE classoid WHEN 'pg_largeobject'::regclass THEN false
            WHEN 'pg_publication'::regclass THEN objoid IN (SELECT oid FROM publications)
            WHEN 'pg_namespace'::regclass THEN objoid IN (SELECT oid FROM schemas)
            ELSE objoid >= 16384 END
    UNION ALL SELECT 'the publication ' || pubname, p::text FROM publications p
    -- Version 14 lacks this catalog, so only its dependencies can be read.
    UNION ALL SELECT format('the publishing of the schema %I in %I', nspname, pubname), ''
        FROM pg_depend of_schema JOIN pg_depend of_publication USING (classid, objid)
        JOIN schemas n ON of_schema.refclassid = 'pg_namespace'::regclass AND n.oid = of_schema.refobjid
        JOIN publications p ON of_publication.refclassid = 'pg_publication'::regclass
            AND p.oid = of_publication.refobjid
        WHERE classid = to_regclass('pg_publication_namespace')
    UNION ALL SELECT 'the event triggers', oid::text FROM pg_event_trigger
    UNION ALL SELECT 'the operator ' || oid::regoperator, o::text FROM pg_operator o WHERE oid >= 16384
    UNION ALL SELECT 'the extension ' || extname, extversion FROM pg_extension
    UNION ALL SELECT 'the collation ' || collname, oid::text FROM pg_collation WHERE oid >= 16384
    UNION ALL SELECT format('the cast from %s to %s', castsource::regtype, casttarget::regtype),
        c::text FROM pg_cast c WHERE oid >= 16384
    UNION ALL SELECT 'the dictionary ' || dictname, d::text FROM pg_ts_dict d WHERE oid >= 16384
    UNION ALL SELECT 'the search configuration ' || mapcfg::regconfig, m::text
        FROM pg_ts_config_map m WHERE mapcfg >= 16384
    UNION ALL SELECT 'the rights on future objects', a::text FROM pg_default_acl a
    UNION ALL SELECT 'the rights on the database', ROW(datdba::regrole, datconnlimit, a,
        shobj_description(oid, 'pg_database'))::text
        FROM pg_database, unnest(coalesce(datacl, acldefault('d', datdba))) a
        WHERE datname = current_database()
)
SELECT name, md5(string_agg(part, ',' ORDER BY part COLLATE "C")) FROM objects GROUP BY name
