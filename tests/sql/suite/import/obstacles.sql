-- The check must report all of these, except the objects named "harmless".
SET password_encryption = md5;
CREATE USER reports PASSWORD 'old';
ALTER ROLE reports SET transform_null_equals = on;
CREATE EXTENSION cube;
SELECT lo_create(0);

CREATE TABLE rooms (id int PRIMARY KEY, area circle, booked tsmultirange);
CREATE UNLOGGED TABLE cache (id int PRIMARY KEY, object oid);
CREATE TABLE log (line text);
CREATE RULE keep AS ON DELETE TO log DO INSTEAD NOTHING;
CREATE FUNCTION origin() RETURNS text LANGUAGE sql AS $$ SELECT '(0,0),0'::circle::text $$;

-- PostgreSQL compresses a key. The longest one is neither among the first rows, nor in the longest.
CREATE TABLE links (id int PRIMARY KEY, url text UNIQUE, body text);
INSERT INTO links SELECT n, n FROM generate_series(1, 30) n;
INSERT INTO links VALUES (31, repeat('x', 6000), ''), (32, '', repeat('x', 9000));

CREATE FUNCTION lines(int) RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT count(*) + $1 FROM public.log';
CREATE TABLE counted (id int PRIMARY KEY);
CREATE INDEX ON counted (lines(id));
INSERT INTO counted VALUES (1);

CREATE TABLE harmless (id int PRIMARY KEY REFERENCES links, url text, price money);
INSERT INTO harmless VALUES (1, repeat('x', 6000));
CREATE INDEX ON harmless (md5(url));
ALTER TABLE harmless ADD CHECK (id > 1) NOT VALID;
CREATE FUNCTION harmless() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'fired'; END $$;
CREATE TRIGGER harmless BEFORE INSERT ON harmless EXECUTE FUNCTION harmless();
ALTER TABLE harmless ENABLE ALWAYS TRIGGER harmless;
