-- Swap unique values, in rows with and without an omitted value.
UPDATE accounts SET seat = -seat;
UPDATE accounts SET seat = 10 + seat, balance = balance + 1.50;
UPDATE places SET place = 3 - place;
-- Change a key beside an omitted value, and cascade.
UPDATE "Odd, one"."li""nes" SET n = n + 1;
UPDATE "Odd, one"."li""nes" SET n = n + 1;
DELETE FROM accounts WHERE id IN (2, 9);
UPDATE accounts SET id = DEFAULT WHERE id = 1;
INSERT INTO accounts (body) VALUES (repeat(E'\\.\n\t\r😀', 500)), ('\N');
UPDATE accounts SET balance = 7 WHERE balance IS NULL;
-- A hot row must keep the large value that an earlier update of the batch has set.
UPDATE accounts SET body = body || '!' WHERE id = 4;
DO $$ BEGIN FOR n IN 1..20 LOOP UPDATE accounts SET balance = n WHERE id IN (4, 5); END LOOP; END $$;
-- Change only some of several equal rows.
DELETE FROM log WHERE ctid IN (SELECT ctid FROM log WHERE n = 1 LIMIT 2);
UPDATE log SET ok = NULL WHERE ctid IN (SELECT ctid FROM log WHERE n IS NULL LIMIT 2);
INSERT INTO visits VALUES (2, 'lost');
TRUNCATE visits, cache;
INSERT INTO visits VALUES (3, 'stays'), (4, 'moves');
UPDATE visits SET id = 14 WHERE id = 4;
INSERT INTO cache VALUES (3);
ALTER ROLE app PASSWORD 'newer';
REFRESH MATERIALIZED VIEW total;
REFRESH MATERIALIZED VIEW half;
