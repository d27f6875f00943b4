-- The roles of shop.sql.
CREATE ROLE "shop readers";
CREATE USER shop_app PASSWORD 'for tests' CONNECTION LIMIT 20 VALID UNTIL '2099-01-01' IN ROLE "shop readers";
CREATE ROLE shop_owner CREATEDB NOINHERIT;
ALTER ROLE shop_app SET search_path = public, stock;
ALTER ROLE shop_app SET random_page_cost = 1.1;
COMMENT ON ROLE shop_app IS 'The web servers';
