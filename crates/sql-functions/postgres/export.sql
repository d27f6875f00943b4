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

-- The flags are the kind, the volatility, `!` if strict, `*` if variadic, and `L` if leakproof. The
-- number of defaults and the OID follow. Then come, as far as they exist, the names of the
-- parameters, their defaults, and the OUT parameters.
SELECT proname, pg_temp.names(VARIADIC proargtypes::oid[]), pg_temp.names(prorettype),
    concat(CASE WHEN proretset THEN 's' ELSE prokind END, provolatile,
        CASE WHEN proisstrict THEN '!' END, CASE WHEN provariadic <> 0 THEN '*' END,
        CASE WHEN proleakproof THEN 'L' END),
    pronargdefaults,
    rtrim(format('%s;%s;%s;%s',
        p.oid, inputs, regexp_replace(pg_get_expr(proargdefaults, 0), '::[^,]*|['',]', '', 'g'), outputs), ';')
FROM pg_proc p,
LATERAL (
    SELECT string_agg(name, ' ') FILTER (WHERE mode IS DISTINCT FROM 'o' AND name <> ''),
        string_agg(name || ':' || type, ' ') FILTER (WHERE mode = 'o')
    FROM unnest(proargnames, proargmodes, proallargtypes) parameter (name, mode, type)
) parameters (inputs, outputs)
WHERE p.oid < 16384
    AND (2281 <> ALL (proargtypes) OR proname ~ 'recv$|typanalyze$|handler$')
UNION ALL
SELECT oprname, pg_temp.names(oprleft, oprright), pg_temp.names(oprresult),
    concat('o', provolatile, CASE WHEN proisstrict THEN '!' END, CASE WHEN proleakproof THEN 'L' END), 0, o.oid::text
FROM pg_operator o JOIN pg_proc p ON p.oid = oprcode
ORDER BY 1, 2 \g (fieldsep=';') signatures.txt

SELECT oid, oprcode::oid FROM pg_operator ORDER BY 1 \g operators.txt
