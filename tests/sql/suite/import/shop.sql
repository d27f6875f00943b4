CREATE ROLE readers;
CREATE USER app PASSWORD 'secret' IN ROLE readers;
ALTER ROLE app SET search_path = "$user", "Odd, one", public;
ALTER DATABASE shop SET app.mode = 'it''s';
CREATE SCHEMA "Odd, one";
CREATE TYPE mood AS ENUM ('sad', 'ok');

CREATE TABLE accounts (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, seat int UNIQUE, balance numeric,
    doubled numeric GENERATED ALWAYS AS (2 * balance) STORED, body text);
CREATE TABLE "Odd, one"."li""nes" (account int REFERENCES accounts ON DELETE CASCADE ON UPDATE CASCADE,
    name varchar(9), body text, n int, PRIMARY KEY (name, account));
CREATE TABLE log (n int, note json, moods mood[], ok bool, body text, next int GENERATED ALWAYS AS (n + 1) STORED);
CREATE TABLE places (place int PRIMARY KEY DEFERRABLE, name text);
CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
CREATE TABLE early PARTITION OF visits FOR VALUES FROM (0) TO (10);
CREATE TABLE late PARTITION OF visits DEFAULT;
CREATE INDEX ON visits (page);
CREATE UNLOGGED TABLE cache (visit int REFERENCES visits);
CREATE TABLE audit (id serial PRIMARY KEY, what text);

-- Without compression, a few kilobytes are enough for a slot to omit the value.
ALTER TABLE accounts ALTER body SET STORAGE EXTERNAL;
ALTER TABLE "Odd, one"."li""nes" ALTER body SET STORAGE EXTERNAL;
ALTER TABLE log ALTER body SET STORAGE EXTERNAL;

-- The import's own statements must not call this.
CREATE FUNCTION concat(bool) RETURNS text LANGUAGE sql RETURN 'wrong';
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO public.audit (what) VALUES (TG_NAME); RETURN NULL; END $$;
CREATE TRIGGER plain AFTER INSERT OR UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER always AFTER INSERT ON visits FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER replica AFTER INSERT ON accounts EXECUTE FUNCTION audit();
ALTER TABLE visits ENABLE ALWAYS TRIGGER always;
ALTER TABLE accounts ENABLE REPLICA TRIGGER replica;
CREATE MATERIALIZED VIEW total AS SELECT sum(balance) FROM accounts;
CREATE MATERIALIZED VIEW half AS SELECT sum / 2 AS half FROM total;
GRANT SELECT ON accounts TO readers;

INSERT INTO accounts (seat, balance, body) SELECT n, 0, CASE WHEN n <= 5 THEN repeat('é' || n, 1000) END FROM generate_series(1, 9) n;
INSERT INTO "Odd, one"."li""nes" SELECT id, 'a''b', body, 0 FROM accounts;
INSERT INTO log SELECT nullif(n % 3, 0), '{"a":  1}', '{ok,NULL}', true, repeat('x', 3000) FROM generate_series(1, 9) n;
INSERT INTO places VALUES (1, 'a'), (2, 'b');
INSERT INTO visits VALUES (1, '/'), (11, '/');
REFRESH MATERIALIZED VIEW total;
REFRESH MATERIALIZED VIEW half;
