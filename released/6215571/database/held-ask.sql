-- Run in the database shop, with psql -XAq -v VERBOSITY=sqlstate. It changes only a sequence.
select count(*), md5(string_agg(id || ':' || body, ',' order by id)) from notes;
select count(*) from notes where owner = 'USER2';
select id from notes where words @@ to_tsquery('english', 'elect') order by 1;
select length(body) from notes where id = 7;
select * from costs order by 1;
select tableoid::regclass, what, count(*) from audit group by 1, 2 order by 1, 2;
insert into notes (owner, cost) values ('new', -1);
begin;
insert into notes (owner) values ('new') returning id > 300;
select count(*) from audit;
rollback;
