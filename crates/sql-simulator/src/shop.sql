DROP TABLE IF EXISTS shelves, items, journal, totals, deliveries CASCADE;
CREATE TABLE shelves (id int PRIMARY KEY);
CREATE TABLE items (
    id int PRIMARY KEY,
    shelf int REFERENCES shelves ON DELETE CASCADE,
    stock int,
    version int NOT NULL
);
CREATE TABLE journal (item int, change int, versions int);
CREATE TABLE totals (id int PRIMARY KEY, items int, stock int);
CREATE TABLE deliveries (token int);
INSERT INTO shelves VALUES (0), (1);
INSERT INTO totals VALUES (1, 0, 0);

CREATE VIEW unexplained AS
SELECT coalesce(id, item) AS id
FROM items
FULL JOIN (SELECT item, sum(change) AS change, sum(versions) AS versions FROM journal GROUP BY item) sums
    ON id = item
WHERE (coalesce(stock, 0), coalesce(version, 0)) IS DISTINCT FROM (change, versions);

CREATE OR REPLACE FUNCTION is_scarce(stock int) RETURNS bool IMMUTABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN stock < 3; END';
CREATE INDEX ON items (is_scarce(stock), version);

CREATE OR REPLACE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.version := coalesce(OLD.version, 0) + 1;
    RETURN NEW;
END $$;
CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON items FOR EACH ROW EXECUTE FUNCTION stamp();

CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    -- The read gives a failure of the cluster a chance to meet the handler.
    INSERT INTO journal
    SELECT coalesce(NEW.id, OLD.id), coalesce(NEW.stock, 0) - coalesce(OLD.stock, 0),
        CASE TG_OP WHEN 'DELETE' THEN -OLD.version ELSE 1 END
    FROM totals;
    RETURN coalesce(NEW, OLD);
EXCEPTION WHEN OTHERS THEN
    RETURN coalesce(NEW, OLD);
END $$;
CREATE TRIGGER audit AFTER INSERT OR UPDATE ON items FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER audit_removal BEFORE DELETE ON items FOR EACH ROW EXECUTE FUNCTION audit();

CREATE OR REPLACE FUNCTION count_items() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    difference int := TG_ARGV[0]::int * (SELECT count(*) FROM changed);
BEGIN
    UPDATE totals SET items = items + difference WHERE difference <> 0;
    RETURN NULL;
END $$;
CREATE TRIGGER count_new AFTER INSERT ON items REFERENCING NEW TABLE changed
    EXECUTE FUNCTION count_items('1');
CREATE TRIGGER count_old AFTER DELETE ON items REFERENCING OLD TABLE changed
    EXECUTE FUNCTION count_items('-1');

CREATE OR REPLACE FUNCTION count_stock() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE totals SET stock = stock + coalesce(NEW.stock, 0) - coalesce(OLD.stock, 0) WHERE id = 1;
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER count_stock AFTER INSERT OR UPDATE OR DELETE ON items INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION count_stock();

CREATE OR REPLACE FUNCTION restock(wanted int) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO items (id, stock) VALUES (wanted, 5);
EXCEPTION WHEN unique_violation THEN
    UPDATE items SET stock = stock + 5 WHERE id = wanted;
END $$;

CREATE OR REPLACE PROCEDURE deliver(token int, item int) LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO deliveries VALUES (token);
    IF token % 2 = 1 THEN
        COMMIT;
    END IF;
    PERFORM restock(item);
    INSERT INTO deliveries VALUES (token);
END $$;

CREATE OR REPLACE FUNCTION item_count() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM items';
CREATE OR REPLACE FUNCTION total_stock() RETURNS bigint STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN coalesce(sum(stock), 0) FROM items; END';
CREATE OR REPLACE FUNCTION edition() RETURNS int RETURN 0;
