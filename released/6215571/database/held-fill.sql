-- Run in the database postgres, with psql.
create database shop;
\c shop
create extension citext;
create domain price as numeric(8, 2) check (value >= 0);
create table notes (id serial primary key, owner citext not null, cost price, body text, words tsvector generated always as (to_tsvector('english', left(body, 40))) stored);
create index on notes (owner);
create index on notes using gin (words);
create table audit (id int, what text) partition by range (id);
create table audit_low partition of audit for values from (0) to (100);
create table audit_rest partition of audit default;
create function record_change() returns trigger language plpgsql as $$ begin insert into audit values (new.id, tg_op); return new; end $$;
create trigger recorded after insert or update on notes for each row execute function record_change();
insert into notes (owner, cost, body) select 'User' || i % 5, i / 4.0, 'note ' || i || case when i % 50 = 0 then ' about elections' else '' end from generate_series(1, 300) i;
update notes set body = repeat('large value ', 20000) where id = 7;
delete from notes where id % 10 = 1;
create view costs as select owner, sum(cost) from notes group by owner;
