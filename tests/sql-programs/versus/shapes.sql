-- Everyday queries on the tables of shop.sql. The values of a query's parameters follow its name.
-- Rows are compared in order, so each query needs a complete one.

-- shape: plain/by-key | 4711
select * from orders where id = $1

-- shape: plain/latest-of-customer | 42
select * from orders where customer_id = $1 order by created_at desc limit 20

-- shape: plain/in-list
select * from items where order_id in (137, 237, 337, 437, 537, 637, 737, 837, 937, 1037, 1137, 1237, 1337, 1437, 1537, 1637,
1737, 1837, 1937, 2037, 2137, 2237, 2337, 2437, 2537, 2637, 2737, 2837, 2937, 3037, 3137, 3237, 3337, 3437, 3537, 3637, 3737,
3837, 3937, 4037, 4137, 4237, 4337, 4437, 4537, 4637, 4737, 4837, 4937, 5037, 5137, 5237, 5337, 5437, 5537, 5637, 5737, 5837,
5937, 6037, 6137, 6237, 6337, 6437, 6537, 6637, 6737, 6837, 6937, 7037, 7137, 7237, 7337, 7437, 7537, 7637, 7737, 7837, 7937,
8037, 8137, 8237, 8337, 8437, 8537, 8637, 8737, 8837, 8937, 9037, 9137, 9237, 9337, 9437, 9537, 9637, 9737, 9837, 9937, 10037)
order by id

-- shape: plain/keyset | 2024-03-01 | 29000
select * from orders where (created_at, id) < ($1, $2) order by created_at desc, id desc limit 25

-- shape: plain/latest-with-join
select o.id, o.total, c.name from orders o join customers c on c.id = o.customer_id order by o.created_at desc limit 25

-- shape: plain/min-max
select min(created_at), max(created_at) from orders

-- shape: plain/like-constant
select id, sku from products where sku like 'SKU-0012%' order by sku

-- shape: plain/jsonb-contains | {"brand": "b17"}
select id, title from products where attributes @> $1 order by id

-- shape: plain/view-with-filter
select * from customer_totals where customer_id = 900

-- shape: plain/tree
with recursive tree as (select id from categories where id = 2 union all select c.id from categories c join tree t on c.parent_id = t.id)
select count(*) from products where category_id in (select id from tree)

-- shape: plain/eight-tables
select i.id, p.title, s.name, k.name, n.code from items i join products p on p.id = i.product_id
join suppliers s on s.id = p.supplier_id join categories k on k.id = p.category_id join orders o on o.id = i.order_id
join addresses a on a.customer_id = o.customer_id join countries n on n.id = a.country_id
join customers c on c.id = o.customer_id where c.email = 'user500@example.com' order by i.id

-- shape: index/tenant-and-customer | 1 | 5000
select * from orders where shop_id = $1 and customer_id = $2 order by id

-- shape: index/soft-delete | p35000
select * from customers where phone = $1 and deleted_at is null order by id limit 1

-- shape: index/status-since
select count(*), sum(total) from orders where status = 'done' and created_at >= '2024-12-20'

-- shape: index/common-value
select sum(total) from orders where status = 'done'

-- shape: index/latest-of-tenant
select * from orders where shop_id = 1 order by created_at desc limit 20

-- shape: index/or-of-two | R0007919 | 5000
select * from orders where reference = $1 or customer_id = $2 order by id

-- shape: index/second-column
select * from events where subject_id in (100, 200, 300, 400) order by id

-- shape: parameter/like-prefix | R00079%
select id, reference from orders where reference like $1 order by id

-- shape: parameter/optional-filter | 5000 | NULL
select * from orders where ($1::bigint is null or customer_id = $1) and ($2::text is null or status = $2) order by id

-- shape: order/deep-offset
select * from orders order by created_at desc limit 25 offset 10000

-- shape: order/second-key
select * from orders order by created_at desc, total limit 25

-- shape: order/distinct-page
select distinct o.id, o.created_at from orders o left join items i on i.order_id = o.id order by o.id desc limit 25

-- shape: order/grouped-page
select c.id, c.name, count(o.id) from customers c left join orders o on o.customer_id = c.id group by c.id order by c.id desc limit 25

-- shape: order/union-feed
select * from activity order by created_at desc, kind limit 20

-- shape: order/row-number-page
select id, row_number() over (order by id) from orders order by id limit 30

-- shape: order/distinct-on
select distinct on (customer_id) customer_id, id from orders where customer_id between 1000 and 1500 order by customer_id, created_at desc

-- shape: join/left-join-to-view
select o.id, l.title, l.quantity from orders o left join order_lines l on l.order_id = o.id where o.customer_id = 5000 order by l.id

-- shape: join/to-union-view
select a.* from customers c join activity a on a.customer_id = c.id where c.email = 'user500@example.com' order by a.kind, a.id

-- shape: join/unused-left-join
select count(*) from orders o left join customers c on c.id = o.customer_id

-- shape: join/on-range
select d::date, count(o.id) from generate_series(timestamptz '2024-06-01', '2024-06-30', '1 day') d
left join orders o on o.created_at >= d and o.created_at < d + interval '1 day' group by 1 order by 1

-- shape: join/tenant-and-recent
select o.id, c.name from orders o join customers c on c.id = o.customer_id
where c.shop_id = 1 and o.created_at > '2024-12-31' order by o.id

-- shape: subquery/exists-with-join
select o.id from orders o where o.customer_id = 500 and exists
(select from items i join products p on p.id = i.product_id where i.order_id = o.id and p.price > 20) order by 1

-- shape: subquery/not-exists
select count(*) from customers c where not exists (select from orders o where o.customer_id = c.id)

-- shape: subquery/count-for-each
select p.id, (select count(*) from reviews r where r.product_id = p.id) from products p where p.id > 4000 order by p.id limit 200

-- shape: subquery/lateral-top
select c.id, o.id from customers c, lateral (select id from orders where customer_id = c.id order by created_at desc limit 3) o
where c.shop_id = 7 order by 1, 2

-- shape: subquery/exists-under-or
select count(*) from orders o where o.status = 'held' or exists (select from customers c where c.id = o.customer_id and c.shop_id = 7)

-- shape: subquery/exists-with-many-matches
select p.id from products p where p.id <= 10 and exists (select from items i where i.product_id = p.id and i.quantity > 1) order by 1

-- shape: join/or-over-both-tables
select sum(i.price) from items i join products p on p.id = i.product_id
where (p.title = 'product 3000' and i.quantity = 1) or (p.title = 'product 4000' and i.quantity = 2)

-- shape: report/count
select count(*) from items

-- shape: report/by-month
select date_trunc('month', created_at), count(*), count(distinct customer_id), sum(total) from orders group by 1 order by 1

-- shape: report/rank
select count(*), sum(total) from (select total, rank() over (partition by customer_id order by total desc) r from orders) t where r <= 2

-- shape: report/text-search
select count(*) from products where title ilike '%ct 12%' or description ilike '%xt 77%'

-- shape: storage/wide-rows
select owner, count(*) from files group by 1 order by 1
