-- Lists PostgreSQL's types, casts and signatures. Run it in this directory, on a new database of
-- PostgreSQL 18: psql -XAtq -f export.sql
CREATE FUNCTION pg_temp.names(VARIADIC oid[]) RETURNS text LANGUAGE sql AS $$
    SELECT string_agg(typname, ' ' ORDER BY place)
    FROM unnest($1) WITH ORDINALITY given (id, place) JOIN pg_type ON oid = id
$$;

SELECT oid, typname, typcategory, typispreferred, CASE typlen WHEN -1 THEN typelem ELSE 0 END
FROM pg_type WHERE oid < 10000 ORDER BY 1 \g types.txt

SELECT pg_temp.names(castsource), pg_temp.names(casttarget), castcontext, coalesce(provolatile, 'i')
FROM pg_cast LEFT JOIN pg_proc p ON p.oid = castfunc
WHERE castsource <> casttarget ORDER BY 1, 2 \g casts.txt

-- The flags are the kind, the volatility, `!` if strict, and `*` if variadic.
SELECT proname, pg_temp.names(VARIADIC proargtypes::oid[]), pg_temp.names(prorettype),
    concat(CASE WHEN proretset THEN 's' ELSE prokind END, provolatile,
        CASE WHEN proisstrict THEN '!' END, CASE WHEN provariadic <> 0 THEN '*' END),
    pronargdefaults, oid
FROM pg_proc WHERE oid < 16384 AND (2281 <> ALL (proargtypes) OR proname ~ 'recv$|typanalyze$|handler$')
UNION ALL
SELECT oprname, pg_temp.names(oprleft, oprright), pg_temp.names(oprresult),
    concat('o', provolatile, CASE WHEN proisstrict THEN '!' END), 0, o.oid
FROM pg_operator o JOIN pg_proc p ON p.oid = oprcode
ORDER BY 1, 2 \g (fieldsep=';') signatures.txt
