-- Rights of every kind, in statements that PostgreSQL 14 knows.
CREATE ROLE staff;
CREATE ROLE interns NOINHERIT IN ROLE staff;
CREATE ROLE keeper ROLE mover;
GRANT staff TO keeper WITH ADMIN OPTION;
CREATE SCHEMA "Back office" AUTHORIZATION keeper;
GRANT USAGE ON SCHEMA "Back office" TO staff;
REVOKE TEMPORARY ON DATABASE shop FROM PUBLIC;
GRANT CREATE ON DATABASE shop TO keeper;
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON TABLES TO staff;
ALTER DEFAULT PRIVILEGES FOR ROLE keeper REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
ALTER DEFAULT PRIVILEGES FOR ROLE keeper IN SCHEMA "Back office" GRANT USAGE ON SEQUENCES TO staff;

SET ROLE keeper;
CREATE DOMAIN "Back office".grade AS int;
REVOKE USAGE ON TYPE "Back office".grade FROM PUBLIC;
CREATE TABLE "Back office".wages (id serial PRIMARY KEY, name text, amount int);
INSERT INTO "Back office".wages (name, amount) VALUES ('a', 1);
GRANT ALL ON "Back office".wages TO interns;
GRANT UPDATE (name) ON "Back office".wages TO staff WITH GRANT OPTION;
CREATE FUNCTION "Back office".raise(amount int, OUT higher int) LANGUAGE sql AS 'SELECT amount + 1';
CREATE PROCEDURE "Back office".pay(INOUT amount int) LANGUAGE sql AS 'SELECT amount';
GRANT EXECUTE ON ALL ROUTINES IN SCHEMA "Back office" TO staff;
RESET ROLE;
