-- Each right that a role has on an object in its own name. A missing list of grants stands for the
-- default of the server's version, so it is spelt out. The labels are those of pg_dump's entries.
-- `whole` is the object without which the right cannot exist.
-- The members of an extension are left out: Quorate has its own, and a dump keeps no owner of them.
WITH schemas AS (
    SELECT oid, nspname, nspowner, nspacl, format('ACL SCHEMA %I', nspname) AS label
    FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
), relations AS (
    SELECT c.oid, relkind, relowner, relacl, format('%s.%I', nspname, relname) AS name
    FROM pg_class c JOIN schemas n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'v', 'm', 'S') AND c.oid NOT IN (
        SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')
), objects (label, kind, owner, acl) AS (
    SELECT 'ACL DATABASE', 'd', datdba, datacl FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT label, 'n', nspowner, nspacl FROM schemas
    UNION ALL SELECT 'ACL TABLE ' || name, 'r', relowner, relacl FROM relations WHERE relkind <> 'S'
    UNION ALL SELECT 'ACL SEQUENCE ' || name, 's', relowner, relacl FROM relations WHERE relkind = 'S'
    UNION ALL SELECT format('ACL %s %s.%I(%s)', CASE prokind WHEN 'p' THEN 'PROCEDURE' ELSE 'FUNCTION' END,
            nspname, proname, pg_get_function_identity_arguments(p.oid)), 'f', proowner, proacl
        FROM pg_proc p JOIN schemas n ON n.oid = pronamespace WHERE p.oid NOT IN (
            SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype IN ('e', 'i'))
    UNION ALL SELECT format('ACL TYPE %s.%I', nspname, typname), 'T', typowner, typacl
        FROM pg_type t JOIN schemas n ON n.oid = typnamespace
        WHERE typtype IN ('d', 'e', 'r', 'c') AND t.oid NOT IN (
            SELECT objid FROM pg_depend WHERE classid = 'pg_type'::regclass AND deptype = 'e')
), lists (whole, label, kind, owner, creator, acl) AS (
    SELECT label, label, kind, owner, NULL::oid, coalesce(acl, acldefault(kind::"char", owner)) FROM objects
    UNION ALL SELECT 'ACL TABLE ' || name, format('ACL COLUMN %s.%I', name, attname), 'c', relowner, NULL, attacl
        FROM pg_attribute JOIN relations r ON r.oid = attrelid WHERE attacl IS NOT NULL AND NOT attisdropped
    -- A default for one schema only adds rights, so it gets no kind, and its creator no MAINTAIN below.
    UNION ALL SELECT coalesce(label, 'ACL DATABASE'),
            concat('DEFAULT ACL ', nspname || '.', 'DEFAULT PRIVILEGES FOR ', CASE defaclobjtype
                WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS'
                WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END),
            CASE defaclnamespace WHEN 0 THEN defaclobjtype::text END, defaclrole, defaclrole, defaclacl
        FROM pg_default_acl LEFT JOIN schemas n ON n.oid = defaclnamespace
), rights (whole, label, holder, creator, privilege) AS (
    SELECT label, label, owner, NULL::oid, 'ownership' FROM objects
    UNION ALL SELECT whole, label, grantee, creator, privilege_type || suffix
        FROM lists, aclexplode(acl), (VALUES (''), (' WITH GRANT OPTION')) suffixes (suffix)
        WHERE suffix = '' OR is_grantable
    -- Before version 17, this right has no name, and an owner cannot lose it.
    UNION ALL SELECT whole, label, owner, creator, 'MAINTAIN' FROM lists
        WHERE kind = 'r' AND current_setting('server_version_num')::int < 170000
)
SELECT whole, label, h.rolname, c.rolname, privilege
FROM rights LEFT JOIN pg_roles h ON h.oid = holder LEFT JOIN pg_roles c ON c.oid = creator
