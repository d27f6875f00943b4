-- A shop with skewed data: shop 1 has 60 % of the customers, 95 % of the orders are done, and low IDs are popular.
create table countries (id int primary key, code text not null unique, region text not null);
create table categories (id int primary key, parent_id int references categories, name text not null);
create table suppliers (id int primary key, country_id int not null references countries, name text not null);
create table customers (id bigint primary key, shop_id int not null, email varchar(200) not null unique,
  phone text, name text not null, created_at timestamptz not null, deleted_at timestamptz);
create index on customers (shop_id);
create index on customers (deleted_at);
create index on customers (phone);
create index on customers (lower(name));
create table addresses (id bigint primary key, customer_id bigint not null references customers on delete cascade,
  country_id int not null references countries, city text not null);
create index on addresses (customer_id);
create table products (id bigint primary key, sku text not null unique, category_id int not null references categories,
  supplier_id int not null references suppliers, title text not null, price numeric(10,2) not null,
  stock int not null, attributes jsonb not null, tags text[] not null, description text not null);
create index on products (category_id);
create index on products (supplier_id);
create index on products (price);
create index on products using gin (attributes);
create index on products using gin (tags);
create table orders (id bigint primary key, shop_id int not null,
  customer_id bigint not null references customers on delete cascade, status text not null, reference text not null,
  total numeric(10,2) not null, created_at timestamptz not null, shipped_at timestamptz, note text);
create index on orders (shop_id);
create index on orders (status);
create index on orders (customer_id, created_at);
create index on orders (created_at);
create index on orders (reference);
create table items (id bigint primary key, order_id bigint not null references orders on delete cascade,
  product_id bigint not null references products, quantity int not null, price numeric(10,2) not null);
create index on items (order_id);
create index on items (product_id);
create table reviews (id bigint primary key, product_id bigint not null references products,
  customer_id bigint not null references customers on delete cascade, stars int not null, created_at timestamptz not null);
create index on reviews (product_id);
create index on reviews (customer_id);
create index on reviews (created_at);
create table events (id uuid primary key, kind text not null, subject_id bigint not null,
  created_at timestamptz not null, payload jsonb not null);
create index on events (kind, subject_id);
create index on events (created_at);
create view customer_totals as select customer_id, count(*) orders, sum(total) total from orders group by customer_id;
create view order_lines as select i.id, i.order_id, p.title, i.quantity from items i join products p on p.id = i.product_id;
create view activity as select id, customer_id, created_at, 'order' kind from orders
  union all select id, customer_id, created_at, 'review' from reviews;
create table files (id int primary key, owner int, body text);

-- For each number, three fractions that look random and are the same on every server. Their powers are skewed.
create view draws as select i,
  (i * i % 1000003 * 7919 + i * 104729) % 1000003 / 1000003::float8 u,
  (i * i % 999983 * 15013 + i * 611953) % 999983 / 999983::float8 v,
  (i * i % 999979 * 32003 + i * 350377) % 999979 / 999979::float8 w
  from generate_series(1::bigint, 100000 * :scale) i;

insert into countries select i, 'C' || i, 'region ' || i % 5 from generate_series(1, 30) i;
insert into categories select i, nullif(i / 4, 0), 'category ' || i from generate_series(1, 200) i;
insert into suppliers select i, 1 + floor(30 * u * u), 'supplier ' || i from draws where i <= 100;
insert into files select i, i % 20, repeat(md5(i::text), 2000) from generate_series(1, 400) i;

-- The times of each table span 2023 and 2024.
insert into customers select i, case when i % 5 < 3 then 1 else 2 + i % 47 end, 'user' || i || '@example.com', 'p' || i * 7,
  'Customer ' || i, to_timestamp(1672531200 + i * 6315 / :scale), case when i % 53 = 0 then timestamptz '2025-01-01' end
  from draws where i <= 10000 * :scale;
insert into addresses select i, i, 1 + floor(30 * u * u * u), 'city ' || floor(500 * v * v) from draws where i <= 10000 * :scale;
insert into products select i, 'SKU-' || lpad(i::text, 6, '0'), 1 + floor(200 * u * u), 1 + floor(100 * v * v), 'product ' || i,
  (50000 * w * w)::int / 100.0, i % 100, jsonb_build_object('colour', 'c' || i % 12, 'brand', 'b' || i % 307, 'size', i % 9),
  array['t' || i % 20, 't' || i % 499], repeat('text ' || i || ' ', 40) from draws where i <= 5000 * :scale;
insert into orders select i, case when customer % 5 < 3 then 1 else 2 + customer % 47 end, customer, status,
  'R' || lpad((i * 7919 % 1000003)::text, 7, '0'), (99999 * v * v * v)::int / 100.0, created,
  case when status = 'done' then created + interval '2 days' end, case when i % 10 = 0 then 'note ' || i end
  from (select i, v, to_timestamp(1672531200 + i * 1263 / :scale) created,
    -- The queries name customer 5000, who must have orders at every scale.
    case when i in (1000, 20000, 40000) then 5000 else 1 + floor(10000 * :scale * u * u)::int end customer,
    case when i > 49500 * :scale then 'new' when i % 997 = 0 then 'held' when i % 25 = 0 then 'cancelled' else 'done' end status
    from draws where i <= 50000 * :scale) drawn;
insert into items select i, (i + 1) / 2, 1 + floor(5000 * :scale * w * w * w), 1 + floor(5 * v * v), (9999 * u)::int / 100.0 from draws;
insert into reviews select i, 1 + floor(5000 * :scale * v * v * v), 1 + floor(10000 * :scale * w), 5 - floor(5 * u * u * u),
  to_timestamp(1672531200 + i * 6315 / :scale) from draws where i <= 10000 * :scale;
insert into events select md5(i::text)::uuid, 'kind' || 1 + floor(6 * u * u * u), i * 5 / 3, to_timestamp(1672531200 + i * 2105 / :scale),
  jsonb_build_object('page', '/p/' || floor(100 * v * v), 'ms', (900 * w)::int) from draws where i <= 30000 * :scale;
vacuum analyze;
