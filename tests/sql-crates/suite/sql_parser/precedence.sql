-- Records how PostgreSQL groups each pair of operators. It changes nothing for good.
--   psql -qAtX -f precedence.sql > precedence.txt
BEGIN;
SET LOCAL check_function_bodies = off;

-- Lets every operator take texts and booleans, so that only the grammar decides.
CREATE CAST (text AS boolean) WITH INOUT AS IMPLICIT;
UPDATE pg_cast SET castcontext = 'i' WHERE (castsource, casttarget) = (16, 25);
SELECT format('CREATE FUNCTION f(%s) RETURNS text LANGUAGE sql AS ''''', types)
FROM unnest('{text, "text, text"}'::text[]) types \gexec
SELECT format('CREATE FUNCTION g(%s) RETURNS bool LANGUAGE sql AS ''''', types)
FROM unnest('{"bool, text", "text, bool"}'::text[]) types \gexec
CREATE FUNCTION pg_catalog.timezone(text, text) RETURNS text LANGUAGE sql AS '';
SELECT format('CREATE OPERATOR %s (FUNCTION = f, LEFTARG = text, RIGHTARG = text)', name)
FROM unnest('{+, -, *, /, %, ^, &, <<}'::text[]) name \gexec
SELECT format('CREATE OPERATOR %s (FUNCTION = f, RIGHTARG = text)', name)
FROM unnest('{+, -, ~}'::text[]) name \gexec
SELECT format('CREATE OPERATOR %s (FUNCTION = g, LEFTARG = %s, RIGHTARG = %s)', name, l, r)
FROM unnest('{=, <>, <, <=, >, >=}'::text[]) name,
  (VALUES ('bool', 'text'), ('text', 'bool')) sides (l, r) \gexec

CREATE FUNCTION meaning(expression text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE format('CREATE TEMP VIEW v AS SELECT (%s) AS e FROM lower('''') x', expression);
  RAISE '%', pg_get_viewdef('v');
EXCEPTION WHEN OTHERS THEN
  RETURN SQLSTATE || SQLERRM;
END $$;

-- L: the first operator applies first. R: the second does. !: a syntax error.
-- ?: both groupings mean the same. -: the pair is no expression.
WITH forms (form, place) AS (
  SELECT * FROM unnest(ARRAY[
    'x OR x', 'x AND x', 'NOT x', 'x IS NULL', 'x NOTNULL', 'x IS NOT TRUE',
    'x IS DISTINCT FROM x', 'x = x', 'x <> x', 'x < x', 'x <= x', 'x > x', 'x >= x',
    'x = ANY (NULL)', 'x BETWEEN x AND x', 'x NOT BETWEEN x AND x', 'x IN (x)', 'x NOT IN (x)',
    'x LIKE x', 'x NOT ILIKE x', 'x LIKE x ESCAPE x', 'x SIMILAR TO x', 'x || x', 'x ~ x', 'x & x',
    'x << x', 'x OPERATOR(pg_catalog.=) x', 'x ~ ALL (NULL)', '~ x', 'x + x', 'x - x', 'x * x',
    'x / x', 'x % x', 'x ^ x', 'x AT TIME ZONE x', 'x COLLATE "C"', '+ x', '- x', 'x ::varchar'
  ]) WITH ORDINALITY
)
SELECT string_agg(CASE
    WHEN second.form NOT LIKE 'x%' THEN '-'
    WHEN plain LIKE '42601%' THEN '!'
    WHEN first.form NOT LIKE '%x' THEN 'L'
    WHEN plain <> meaning(left(first.form, -1) || '(' || second.form || ')') THEN 'L'
    WHEN plain <> meaning('(' || first.form || ')' || substr(second.form, 2)) THEN 'R'
    ELSE '?'
  END, '' ORDER BY second.place) || ' ' || first.form
FROM forms first, forms second, meaning(first.form || substr(second.form, 2)) plain
GROUP BY first.form, first.place ORDER BY first.place;
ROLLBACK;
