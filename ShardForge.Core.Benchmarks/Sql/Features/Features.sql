-- Each block is a feature: its name, and its small and large size for tables of a million rows. {n} is the size, and $1 is a random
-- id with {n} rows behind it. "before" runs untimed. At the large size, PostgreSQL's vacuum of the table in "writes" counts too.

-- read by key: 1, 1000
select * from orders where id between $1 and $1 + {n} - 1

-- read by a list of keys: 5, 1000
select id, amount from orders where id = any (array(select $1 + generate_series(0, {n} - 1)))

-- read by index: 1, 1000
select id, amount from orders where customer between $1 / 10 and $1 / 10 + {n} - 1

-- page with its total: 100, 1000000
select id, amount, count(*) over () from orders where id between $1 and $1 + {n} - 1 and status = 'paid' order by amount, id limit 20

-- count: 100, 1000000
select count(*) from orders where id between $1 and $1 + {n} - 1

-- group by: 100, 1000000
select status, sum(amount), max(created) from orders where id between $1 and $1 + {n} - 1 group by status

-- group by a wide column: 100, 1000000
select count(*) from (select note, sum(amount) from orders where id between $1 and $1 + {n} - 1 group by note) groups

-- sort: 100, 300000
select id from orders where id between $1 and $1 + {n} - 1 order by note, id offset {n} - 10

-- join: 10, 1000000
select region, sum(amount) from orders o join customers c on c.id = o.customer where o.id between $1 and $1 + {n} - 1 group by region

-- window function: 100, 300000
select max(place) from (select rank() over (partition by status order by amount) as place from orders
    where id between $1 and $1 + {n} - 1) ranked

-- recursive query: 10, 100000
with recursive walk (id, n) as (select $1, 1 union all select o.id + 1, n + 1 from walk join orders o using (id) where n < {n})
select max(id) from walk

-- like: 100, 1000000
select count(*) from orders where id between $1 and $1 + {n} - 1 and note like '%abc%'

-- filter on jsonb: 10, 100000
select count(*) from documents where id between $1 / 10 and $1 / 10 + {n} - 1 and data @> '{"tags": [3]}'

-- full-text search: 1, 20
select id from documents where words @@ to_tsquery('simple', 'w' || (4000 / {n} / {n} - 1 - $1 % 5))
order by ts_rank(words, to_tsquery('simple', 'w1')) desc, id limit 10

-- row-level security: 1, 300000
begin; set local role reader; select count(*) from orders where id between $1 and $1 + {n} - 1; commit

-- PL/pgSQL loop of queries: 10, 100000
select total($1, {n})

-- cursor: 10, 100000
begin; declare c cursor for select * from orders order by id; fetch {n} from c; commit

-- copy out: 100, 300000
copy (select * from orders where id <= {n}) to stdout

-- insert: 1, 1000
-- before: truncate log
-- writes: log
insert into log (a, note) select ($1 + i) * 7919::bigint % 1000003, 'note ' || i from generate_series(1, {n}) i

-- copy in: 100, 1000000
-- before: truncate log
-- writes: log
copy log (a, note) from stdin

-- update: 1, 1000000
-- before: truncate log; insert into log select i, noise(i), 'note ' || i from generate_series(1, {rows}) i
-- writes: log
update log set a = a + 1 where id between $1 and $1 + {n} - 1

-- delete: 1, 1000000
-- before: truncate log; insert into log select i, noise(i), 'note ' || i from generate_series(1, {rows}) i
-- writes: log
delete from log where id between $1 and $1 + {n} - 1

-- upsert: 1, 1000
-- before: truncate log
-- writes: log
insert into log select ($1 + i) % 20000, i, 'note' from generate_series(1, {n}) i on conflict (id) do update set a = log.a + 1

-- merge: 1, 1000
-- before: truncate log
-- writes: log
merge into log using (select ($1 + i) % 20000 as id from generate_series(1, {n}) i) s on log.id = s.id
when matched then update set a = log.a + 1 when not matched then insert values (s.id, 0, 'note')

-- insert with a foreign key: 1, 1000
insert into lines (customer, n) select 1 + ($1 + i) % ({rows} / 10), i from generate_series(1, {n}) i

-- trigger: 1, 1000
-- before: truncate log, audited
insert into audited (n) select $1 + i from generate_series(1, {n}) i

-- insert into partitions: 1, 1000
insert into events select ($1 + i) % 300, i from generate_series(1, {n}) i

-- large value: 300, 30000
-- writes: files
insert into files select $1 % 20, string_agg(md5(($1 + i)::text), '') from generate_series(1, {n}) i
on conflict (id) do update set content = excluded.content

-- serializable transaction: 1, 1000
begin isolation level serializable; select sum(amount) from orders where id between $1 and $1 + {n} - 1;
insert into log (a) values ($1); commit

-- savepoint: 1, 1000
begin; savepoint s; insert into log (a) select $1 + generate_series(1, {n}); rollback to s; insert into log (a) values ($1); commit

-- select for update: 1, 10000
select id from orders where id between $1 and $1 + {n} - 1 for update

-- advisory lock: 1, 50
select pg_advisory_xact_lock($1 + i) from generate_series(1, {n}) i

-- notify: 1, 100
select pg_notify('changes', ($1 + i)::text) from generate_series(1, {n}) i

-- sequence: 1, 100000
select max(nextval('log_id_seq')) - $1 from generate_series(1, {n})

-- temporary table: 10, 100000
create temporary table picked as select * from orders where id <= {n}; select count(*) from picked; drop table picked

-- create, alter and drop a table: 1, 1000
create table made (id int primary key, a int unique, note text); insert into made select i, i from generate_series(1, {n}) i;
alter table made add column b int default 0; drop table made

-- create index: 100, 1000000
-- before: drop table if exists copied; create table copied {quiet} as select id, amount from orders where id <= {n}
create index built on copied (amount); drop index built

-- create a GIN index: 10, 100000
-- before: drop table if exists copied; create table copied {quiet} as select id, words from documents where id <= {n}
create index built on copied using gin (words); drop index built

-- analyze: 100, 1000000
-- before: drop table if exists copied; create table copied {quiet} as select id, status, amount from orders where id <= {n}
analyze copied

-- catalog query: 1, 100
select attname, format_type(atttypid, atttypmod) from pg_attribute
where attrelid in (select oid from pg_class where relnamespace = 'public'::regnamespace order by relname limit {n}) and attnum > 0
