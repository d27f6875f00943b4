-- The sample shop of `quorate demo`. All names are invented.
BEGIN;
CREATE TABLE customers (
    id serial PRIMARY KEY,
    name text NOT NULL,
    city text NOT NULL
);
CREATE TABLE products (
    id serial PRIMARY KEY,
    name text NOT NULL UNIQUE,
    price numeric(8, 2) NOT NULL CHECK (price > 0),
    details jsonb NOT NULL DEFAULT '{}'
);
-- placed_at lacks an index on purpose: the tutorial finds the statement that needs one.
CREATE TABLE orders (
    id bigserial PRIMARY KEY,
    customer_id integer NOT NULL REFERENCES customers,
    product_id integer NOT NULL REFERENCES products,
    quantity integer NOT NULL CHECK (quantity > 0),
    status text NOT NULL DEFAULT 'new',
    placed_at timestamptz NOT NULL DEFAULT now()
);

INSERT INTO customers (name, city)
SELECT (ARRAY['Zoë', 'José', 'Łucja', 'Søren', 'Ελένη', 'Олена', 'さくら', 'Amara', 'Çağla', 'Nguyên', 'Oliver'])[1 + n % 11]
           || ' ' || chr(65 + n % 26) || '.',
       (ARRAY['Zürich', 'São Paulo', 'Kraków', 'København', 'Αθήνα', 'Київ', '東京', 'Lagos', 'İzmir', 'Hà Nội', 'Montréal'])[1 + n % 11]
FROM generate_series(0, 249) AS n;

INSERT INTO products (name, price, details)
SELECT name || ', ' || grams || ' g', price * grams / 100,
       jsonb_build_object('origin', origin, 'pack', jsonb_build_object('grams', grams), 'tags', jsonb_build_array(kind))
FROM (VALUES ('Café crème', 3.20, 'Brasil', 'coffee'), ('抹茶 Matcha', 14.00, '日本', 'tea'),
             ('Rize çayı', 2.10, 'Türkiye', 'tea'), ('Gruyère', 3.90, 'Suisse', 'cheese'),
             ('Φέτα', 1.80, 'Ελλάδα', 'cheese'), ('Jalapeños', 1.40, 'México', 'spice'),
             ('Knäckebröd', 0.90, 'Sverige', 'bread'), ('Honey 🍯', 2.60, 'Україна', 'sweet'))
         AS goods (name, price, origin, kind),
     (VALUES (100), (250), (500)) AS packs (grams)
ORDER BY 1;

INSERT INTO orders (customer_id, product_id, quantity, status, placed_at)
SELECT 1 + n * 37 % 250, 1 + n * n % 101 % 24, 1 + n % 3, 'shipped', now() - (20000 - n) * interval '5 minutes'
FROM generate_series(1, 20000) AS n;
COMMIT;
